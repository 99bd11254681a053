/** How the TypeScript client forms its runs, and retries and resends its calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Call, type KindCheck, type SuccessOutcome } from "#src/client/request/call.ts";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import { runUpdateCallback } from "#src/client/request/running-callback.ts";
import { failed } from "#src/core/protocol/outcomes.ts";
import { RUN_BYTES_MAX } from "#src/core/protocol/run.ts";
import type { CallFailure } from "#src/core/retry/call-outcome.ts";
import {
  lasting,
  ModelServer,
  NO_QUORUM,
  settled,
  UNKNOWN,
} from "../../support/scenarios/model-server.ts";
import { ModelStore, requestOf } from "../../support/scenarios/model-store.ts";

const IN_DOUBT = "-OUTCOME_UNKNOWN";
const CONFLICT = failed("CONFLICT", "the key has changed");
const FORBIDDEN = failed("FORBIDDEN", "the token has expired");
const WRONG_TIME = failed("STALE_CALL", "wrong time", { needed: 7_000, got: 7_000 });

function start() {
  const model = new ModelServer();
  return { model, store: new ModelStore(model) };
}

/** The store has a call that never ends, so that the later ones form runs. */
function startBusy() {
  const { model, store } = start();
  store.start(requestOf("get busy"));
  model.open.length = model.submitted.length = store.results.length = 0;
  return { model, store };
}

/** Names each call ID by a letter, which is a capital for a resend. A dash stands for none. */
function callIdsOf({ submitted }: ModelServer): string {
  const nonces = [...new Set(submitted.flatMap(({ request }) => request.call?.nonce ?? []))];
  const letters = submitted.map(({ request: { call } }) => {
    if (call === undefined) return "-";
    return (call.isResent ? "ABCDEF" : "abcdef")[nonces.indexOf(call.nonce)];
  });
  return letters.join("");
}

test("rule R1: a write whose response is lost keeps its call ID through refusals, and acts once", async () => {
  const { model, store } = start();
  await store.send("append a 1");
  await model.fail(NO_QUORUM);
  model.run();
  for (const failure of [UNKNOWN, NO_QUORUM, WRONG_TIME, UNKNOWN]) await model.fail(failure);
  await model.serve();
  assert.deepEqual([callIdsOf(model), store.results, model.writes.length], ["abBBBB", [1], 1]);
});

test("rule R1: a resend states for how long its call ID has been in use", async () => {
  const { model, store } = start();
  const ages: number[] = [];
  for (const failures of [[UNKNOWN], [UNKNOWN, UNKNOWN], [NO_QUORUM], [NO_QUORUM, UNKNOWN]]) {
    await store.send("set a 1");
    for (const failure of failures) await model.fail({ ...failure, retryAfterMs: 1_000 });
    ages.push(Math.floor(model.open[0]!.request.call!.ageMs / 1_000));
    await model.serve();
  }
  assert.deepEqual(ages, [1, 2, 0, 1]);
});

test("rule R2: after an unknown outcome, a read of a Dynamo bucket is sent again, and a write is not", async () => {
  for (const line of ["get a", "set a 1", "del a", "append a 1"]) {
    const { model, store } = start();
    store.start(requestOf(line, "default"));
    await model.fail(NO_QUORUM);
    await model.fail(UNKNOWN);
    await model.serveAll();
    const expected = line === "get a" ? ["---", [null]] : ["--", [IN_DOUBT]];
    assert.deepEqual([callIdsOf(model), store.results], expected);
  }
});

test("rule R2: a write that has lost its call ID to a change of kind is not resent", async () => {
  const { model, store } = start();
  await store.send("append a 1");
  model.setBuckets({ db0: { kind: "dynamo" } });
  await model.fail(model.run() as CallFailure);
  model.setBuckets({});
  await model.fail(UNKNOWN);
  assert.deepEqual([callIdsOf(model), store.results], ["a-", [IN_DOUBT]]);
});

test("rule R3: after an unknown outcome, only a settled failure says that the write had no effect", async () => {
  for (const [failure, result] of [
    [FORBIDDEN, IN_DOUBT],
    [lasting(NO_QUORUM), IN_DOUBT],
    [{ ...NO_QUORUM, isFinal: true }, IN_DOUBT],
    [settled(UNKNOWN), IN_DOUBT],
    [settled(FORBIDDEN), "-FORBIDDEN"],
  ] as const) {
    const { model, store } = start();
    await store.send("set a 1");
    for (const each of [UNKNOWN, NO_QUORUM, failure]) await model.fail(each);
    assert.deepEqual([callIdsOf(model), store.results], ["aAA", [result]]);
  }
});

test("rule R3: the conflict of a resent write is its result only if it is settled", async () => {
  for (const [failures, expected] of [
    [[CONFLICT], "conflict"],
    [[NO_QUORUM, CONFLICT], "conflict"],
    [[UNKNOWN, CONFLICT], "OUTCOME_UNKNOWN"],
    [[UNKNOWN, settled(CONFLICT)], "conflict"],
    [[FORBIDDEN], "FORBIDDEN"],
  ] as const) {
    const { model, store } = start();
    const results: string[] = [];
    const handler = {
      read: () => "done",
      readConflict: () => "conflict",
      resolve: (result: string) => void results.push(result),
      reject: (error: unknown) => void results.push((error as GrammeError).code),
    };
    new Call(store.scope, requestOf("set a 1"), {}, handler).start();
    for (const failure of failures) await model.fail(failure);
    assert.deepEqual(results, [expected]);
  }
});

test("rule R4: a write has a new call ID after each failure that rules out any effect", async () => {
  const { model, store } = start();
  await store.send("append a 1");
  for (const failure of [NO_QUORUM, UNKNOWN, settled(NO_QUORUM), WRONG_TIME]) {
    await model.fail(failure);
  }
  assert.equal(model.open[0]!.request.call!.timeMs, 7_000);
  await model.fail(NO_QUORUM);
  assert.equal(Math.floor(model.open[0]!.request.call!.timeMs / 1_000), 7);
  await model.serve();
  assert.deepEqual([callIdsOf(model), store.results], ["abBcde", [1]]);
});

test("rule R4: a call that leaves a run has a call ID of its own, unless it only reads", async () => {
  const { model, store } = startBusy();
  await store.send("append a 1", "get b", "append c 22");
  await model.fail(UNKNOWN);
  await model.answer(settled(NO_QUORUM));
  await model.serveAll();
  assert.deepEqual([callIdsOf(model), store.results], ["aAb-c", [1, null, 2]]);
});

test("rule R5: each call of a run gets its own outcome, and only the rest is sent again", async () => {
  const { model, store } = startBusy();
  await store.send("append a 1", "append list 2", "append b 33", "append c 444", "append d 5555");
  await model.serve(3);
  assert.deepEqual(store.results, [1, "-WRONG_TYPE", 2, undefined, undefined]);
  assert.deepEqual(model.openTexts, ["append c 444", "append d 5555"]);
  await model.serveAll();
  assert.deepEqual([store.results.slice(3), store.queue.running], [[3, 4], 1]);
});

test("rule R5: the failure of a later call is final, and each receipt counts its own values", async () => {
  const { model, store } = startBusy();
  const results: unknown[] = [];
  const resolve = (result: unknown): void => void results.push(result);
  const reject = (error: unknown): void => resolve((error as GrammeError).code);
  const handler = { read: (done: SuccessOutcome) => done.receipt.siblings, resolve, reject };
  for (const line of ["set a 1", "del b", "set c 2"]) {
    new Call(store.scope, requestOf(line), {}, handler).start();
  }
  await model.untilQuiet();
  const done = model.run(model.open[0], 2) as SuccessOutcome;
  await model.answer({ ...done, later: [...done.later!, NO_QUORUM] });
  assert.deepEqual([results, model.isIdle], [[1, 0, "QUORUM_NOT_MET"], true]);
});

test("client runs: puts with a TTL share a run, which may fill its limit exactly", async () => {
  const { model, store } = startBusy();
  const half = "v".repeat(RUN_BYTES_MAX / 2 - "db0/a".length);
  for (const key of "abc") store.start({ ...requestOf(`set ${key} ${half}`), ttlMs: 1 });
  await model.untilQuiet();
  assert.deepEqual(
    model.open.map(({ request }) => request.later.length),
    [1, 0],
  );
});

test("client runs: a run counts as unsent until its turn ends, and is sent even if the store closes", async () => {
  const { model, store } = startBusy();
  assert.equal(store.scope.runs!.hasUnsent, false);
  for (const line of ["set a 1", "set b 2"]) store.start(requestOf(line));
  assert.equal(store.scope.runs!.hasUnsent, true);
  store.queue.isClosed = true;
  await model.untilQuiet();
  await model.answer(UNKNOWN);
  assert.deepEqual([store.results, model.isIdle], [[IN_DOUBT, IN_DOUBT], true]);
});

test("rule R6: a run of the client has one bucket, and no write after a first read", async () => {
  const { model, store } = startBusy();
  for (const line of ["get a", "get b", "set c 1"]) store.start(requestOf(line));
  // This key is in the partition of the group.
  store.start(requestOf("set k2 2", "sharded"));
  await model.untilQuiet();
  assert.deepEqual(model.openTexts, ["get a, get b", "set c 1", "set k2 2"]);
});

test("rule R7: all writes of a run with an unknown outcome fail, and none is sent again", async () => {
  for (const end of [settled, lasting]) {
    const { model, store } = startBusy();
    await store.send("append a 1", "get b", "del c", "set d 2");
    await model.fail(UNKNOWN);
    await model.fail(NO_QUORUM);
    await model.fail(end(UNKNOWN));
    await model.serveAll();
    const read = end === settled ? null : "-UNAVAILABLE";
    assert.deepEqual([store.results, model.writes], [[IN_DOUBT, read, IN_DOUBT, IN_DOUBT], []]);
  }
});

test("rule R8: a call waits for a run in flight that has its key, unless both only read", async () => {
  for (const [run, later, open] of [
    [["set a 1", "set b 2"], ["get a"], []],
    [["set a 1", "get b"], ["set b 3"], []],
    [["get a", "get b"], ["set b 3", "get b"], []],
    [["get a", "get b"], ["get b"], ["get b"]],
    [["set a 1", "set b 2"], ["set c 3", "set b 4", "set d 5"], ["set c 3, set d 5"]],
  ] as const) {
    const { model, store } = startBusy();
    await store.send(...run);
    await store.send(...later);
    assert.deepEqual(model.openTexts.slice(1), open);
    await model.serveAll();
    assert.equal(store.queue.running, 1);
  }
});

test("rule R8: a write waits for each run in flight that reads its key", async () => {
  for (const first of [0, 1]) {
    const { model, store } = startBusy();
    await store.send("get a", "get b");
    await store.send("get c", "get b");
    await store.send("append b 1", "append b 2");
    await model.serve(Infinity, model.open[first]);
    assert.equal(model.open.length, 1);
    await model.serve();
    assert.deepEqual(model.openTexts, ["append b 1, append b 2"]);
  }
});

test("client calls: an error in the handler of a result does not reject the call too", () => {
  const { model, store } = start();
  const resolve = (): never => assert.fail("the handler is broken");
  const rejections: unknown[] = [];
  const handler = { read: () => 0, resolve, reject: (error: unknown) => rejections.push(error) };
  new Call(store.scope, requestOf("set a 1"), {}, handler).start();
  assert.throws(() => model.open[0]!.settle(model.run()), /the handler is broken/);
  assert.deepEqual(rejections, []);
});

test("client calls: a call states the kind of a new handle, and shares no run until it is verified", async () => {
  for (const isOutdatedNode of [true, false]) {
    const { model, store } = startBusy();
    const check = {
      kind: "linearizable",
      isVerified: false as boolean,
      verify: (): void => void (check.isVerified = true),
      onRefused(): void {
        if (!isOutdatedNode) throw new GrammeError("KIND_MISMATCH", "another kind");
      },
    } satisfies KindCheck;
    const results: string[] = [];
    const send = (line: string): void => {
      const resolve = (result: string): void => void results.push(result);
      const reject = (error: unknown): void => resolve((error as GrammeError).code);
      const handler = { read: () => "done", resolve, reject };
      const call = new Call(store.scope, requestOf(line), {}, handler);
      call.kindCheck = check;
      call.start();
    };
    for (const line of ["set a 1", "set b 2"]) send(line);
    const stated = (): unknown[] => model.open.map(({ request }) => request.statedKind);
    assert.deepEqual(stated(), ["linearizable", "linearizable"]);
    await model.fail(failed("KIND_MISMATCH", "another kind", { got: 1 }));
    await model.answer(failed("KIND_MISMATCH", "an option needs a Dynamo bucket"));
    await model.serveAll();
    assert.deepEqual(results, ["KIND_MISMATCH", isOutdatedNode ? "done" : "KIND_MISMATCH"]);
    assert.deepEqual([check.isVerified, store.queue.running], [isOutdatedNode, 1]);
    check.isVerified = true;
    for (const line of ["set c 3", "set d 4"]) send(line);
    await model.untilQuiet();
    assert.deepEqual(stated(), [undefined]);
  }
});

test("client calls: an aborted call is never sent again, and frees its place once", async () => {
  for (const stage of ["queued", "sent", "retrying", "resent"]) {
    const model = new ModelServer();
    const store = new ModelStore(model, 1);
    const controller = new AbortController();
    await store.send("set a 1");
    store.start(requestOf("set b 2"), { signal: controller.signal });
    if (stage !== "queued") await model.serve();
    if (stage === "retrying") await model.answer(UNKNOWN);
    if (stage === "resent") await model.fail(UNKNOWN);
    controller.abort();
    await model.serveAll();
    assert.deepEqual(store.results, ["stored", "-ABORTED"], stage);
    assert.deepEqual([model.writes.length, store.queue.running], [1, 0], stage);
  }
});

test("client calls: the time that a call has waited for its place counts toward its timeout", async () => {
  const model = new ModelServer();
  const store = new ModelStore(model, 1);
  await store.send("set a 1");
  store.start({ ...requestOf("set b 2"), timeoutMs: 5_000 });
  await model.fail({ ...NO_QUORUM, retryAfterMs: 2_000 });
  await model.serve();
  const { timeoutMs, call } = model.open[0]!.request;
  assert.deepEqual([Math.round(timeoutMs / 1_000), call?.isResent], [3, false]);
  await store.send("set c 3");
  await model.serve();
  assert.equal(model.open[0]!.request.timeoutMs, 0);
});

test("client calls: a conflict is an error unless the caller takes it as a result", async () => {
  const { model, store } = start();
  await store.send("set a 1");
  await model.answer(CONFLICT);
  assert.deepEqual(store.results, ["-CONFLICT"]);
});

test("client calls: a resend whose timer fires after the deadline leaves the outcome unknown", async () => {
  const { model, store } = start();
  store.start({ ...requestOf("set a 1"), timeoutMs: 5_000 });
  await model.answer(UNKNOWN);
  model.clock.now = () => 5_000;
  await model.serveAll();
  assert.deepEqual([callIdsOf(model), store.results], ["a", [IN_DOUBT]]);
});

test("client calls: a callback that may run again can make no call of a store", () => {
  const { model, store } = start();
  const request = requestOf("set a 1");
  assert.throws(() => runUpdateCallback(() => store.start(request)), { code: "INVALID_ARGUMENT" });
  // A gateway has no queue, and may run in the same process.
  const gateway = { backend: model, retryBudget: store.scope.retryBudget, isClosed: false };
  const handler = { read: () => 0, resolve: () => {}, reject: () => {} };
  runUpdateCallback(() => new Call(gateway, request, {}, handler).start());
  assert.deepEqual(model.texts, ["set a 1"]);
});

test("client runs: a call that must go alone does not wait for a run that has its key", async () => {
  const { model, store } = startBusy();
  await store.send("set a 1", "set b 2");
  const handler = { read: () => 0, resolve: () => {}, reject: () => {} };
  const call = new Call(store.scope, requestOf("get a"), {}, handler);
  call.goesAlone = true;
  call.start();
  assert.deepEqual(model.openTexts, ["set a 1, set b 2", "get a"]);
});
