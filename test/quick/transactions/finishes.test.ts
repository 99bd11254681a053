/** Late and repeated finishes, and the obstacles that a finish must pass. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { failed } from "#src/core/protocol/outcomes.ts";
import { clientRequest, commandRequest } from "#src/core/protocol/requests.ts";
import { intentKeyOf } from "#src/core/protocol/transaction-rows.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import { encodeScript } from "#src/sim/cluster/script.ts";
import { valueOf } from "../../support/scenarios/one-member.ts";
import {
  absent,
  ASKED_MS,
  BUCKET,
  mutate,
  put,
  remove,
  type TestScope,
  type TransactionCluster,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";
import {
  besideOf,
  unknownPrepareOf,
  writeWithoutFollower,
} from "../../support/scenarios/transaction-setup.ts";

test("rule X9: a late finish does not decide a later attempt", () => {
  const { low, high, commit, holdResponses, holdsOf, steps, sendStep, read, settle } =
    transactionCluster();
  const items = [mutate(low.key), mutate(high.key)];
  assert.equal(commit(items).result, "result");
  const prepared = holdResponses("prepare");
  const open = commit(items);
  for (const kind of ["apply", "drop"] as const) {
    assert.equal(sendStep({ ...steps[0]!.step, kind }).result, "result");
    assert.equal(holdsOf(low).length, 1);
  }
  prepared.release();
  assert.deepEqual([open.result, read(low.key), read(high.key)], ["result", "2", "2"]);
  settle();
});

test("rule X12: a client cannot send a step", () => {
  const { low, high, commit, holdResponses, holdsOf, steps, sendTo, read, settle } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  commit([mutate(low.key), mutate(high.key)]);
  for (const kind of ["prepare", "apply", "drop", "ask"] as const) {
    const body = { ...steps[0]!.body, step: { ...steps[0]!.step, kind } };
    for (const forwarded of [false, true]) {
      assert.equal(
        sendTo(low.key, "", { operation: "batch", body, forwarded }, 1).result,
        "FORBIDDEN",
      );
    }
  }
  assert.equal(holdsOf(low).length, 1);
  prepared.release();
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  settle();
});

/** Collects the keys of each entry of the scope's log that its follower is sent from now on. */
function entriesOf({ sim }: TransactionCluster, { partition, follower }: TestScope) {
  const entries = new Map<number, readonly Key[]>();
  sim.observe({
    onSend: (_, to, envelope) => {
      for (const message of envelope.kind === "commit-log" ? envelope.messages : []) {
        if (message.kind !== "log-accept" || message.partition !== partition) continue;
        const keys = message.entry.rows.map(({ key }) => key);
        if (to === follower && keys.length > 0) entries.set(message.sequence, keys);
      }
    },
  });
  return (): readonly (readonly Key[])[] => [...entries.values()];
}

test("rule X9: a finish that follows a pending one applies nothing, and waits for it", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdSteps, holdLog, stepsOf, sendStep, sendTo, settle } = cluster;
  const finishes = holdSteps("apply");
  commit([mutate(low.key), mutate(high.key)]);
  const [written, entries] = [entriesOf(cluster, low), holdLog(low)];
  const { step } = stepsOf("apply")[0]!;
  const copies = [sendStep(step), sendStep(step), sendStep(step)];
  const removal = sendTo(low.key, "getdel");
  assert.deepEqual(copies.map(valueOf), [undefined, undefined, undefined]);
  entries.release();
  finishes.release();
  assert.deepEqual([...copies, removal].map(valueOf), ["result", "result", "result", "1"]);
  assert.deepEqual(written(), [
    [low.key, intentKeyOf(sim.layout.partitioner, low.scope)],
    [low.key],
  ]);
  assert.equal(cluster.read(low.key), "not-found");
  settle();
});

test("rule X9: a repeated finish does not end the hold of the next attempt", () => {
  const { low, high, commit, holdSteps, holdLog, holdsOf, stepsOf, sendStep, sendTo, ...rest } =
    transactionCluster();
  const finishes = holdSteps("apply");
  const items = [mutate(low.key), mutate(high.key)];
  commit(items);
  // The second finish and the next prepare are in the entry after the first finish.
  const entries = holdLog(low);
  for (const _ of [1, 2]) sendStep(stepsOf("apply")[0]!.step);
  const next = commit(items);
  entries.release();
  assert.equal(rest.resultOf(next), "result");
  const { attempt } = stepsOf("prepare")[1]!.step;
  assert.deepEqual(
    holdsOf(low).map((hold) => hold.attempt),
    [attempt],
  );
  const get = sendTo(low.key);
  assert.equal(get.result, undefined);
  finishes.release();
  assert.equal(valueOf(get), "2");
  rest.settle();
});

test("finishes: a prepare and its drop can be in one entry", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdLog, holdsOf, intentOf, sendStep, sendTo } = cluster;
  const beside = besideOf(cluster, low);
  sendTo(low.key, "incr");
  const entries = holdLog(low);
  sendTo(beside.key, "incr");
  const written = entriesOf(cluster, low);
  const step = unknownPrepareOf(cluster);
  const prepare = sendStep(step, { items: [mutate(low.key)] });
  const drop = sendStep({ ...step, kind: "drop" });
  entries.release();
  const intentKey = intentKeyOf(sim.layout.partitioner, low.scope);
  assert.deepEqual(written().at(-1), [intentKey, intentKey]);
  assert.deepEqual([prepare.result, drop.result], ["result", "result"]);
  assert.deepEqual([holdsOf(low), intentOf(low), cluster.read(low.key)], [[], undefined, "1"]);
  assert.equal(commit([mutate(low.key), mutate(high.key)]).result, "result");
  cluster.settle();
});

test("rule X12: a finish that times out before its entry keeps the hold, and is repeated", () => {
  const cluster = transactionCluster({ config: { requestTimeoutMs: 200 } });
  const { sim, low, high, commit, holdSteps, holdLog, stepsOf, sendTo, ...rest } = cluster;
  const beside = besideOf(cluster, low);
  const finishes = holdSteps("apply");
  commit([mutate(low.key), mutate(high.key)]);
  const entries = holdLog(low);
  sendTo(beside.key, "incr");
  finishes.release();
  sim.runFor(ASKED_MS + 100);
  const asks = rest.holdResponses("ask");
  sim.runFor(ASKED_MS);
  entries.release();
  assert.notEqual(stepsOf("apply")[0]!.result, "result");
  assert.deepEqual([rest.holdsOf(low).length, rest.stored(low.key)], [1, undefined]);
  asks.release();
  rest.settle();
  assert.equal(rest.read(low.key), "1");
});

test("rule X12: a participant asks again after a failure, but not while it waits for a response", () => {
  const { sim, low, high, commit, holdSteps, holdResponses, stepsOf, stored, settle } =
    transactionCluster();
  const [answers] = [holdResponses("ask"), holdSteps("apply")];
  commit([mutate(low.key), mutate(high.key)]);
  sim.runFor(2 * ASKED_MS);
  assert.equal(stepsOf("ask").length, 1);
  answers.stop();
  stepsOf("ask")[0]!.fail(failed("QUORUM_NOT_MET", ""));
  assert.equal(stored(low.key), undefined);
  sim.runFor(ASKED_MS);
  assert.deepEqual([stepsOf("ask").length, stored(low.key)], [2, "1"]);
  settle();
});

test("rule X12: a hold ends without any request after its leader has crashed", () => {
  const { sim, low, high, commit, holdSteps, holdsOf, settle } = transactionCluster();
  holdSteps("apply");
  assert.equal(commit([mutate(high.key)], { checks: [absent(low.key)] }).result, "result");
  sim.node(low.leader).crash();
  assert.equal(holdsOf(low, low.follower).length, 1);
  settle();
});

test("rule X12: a finish and an ask pass the admission limit of a full node", () => {
  const { sim, low, high, commit, holdSteps, sendTo, settle } = transactionCluster({
    config: { inFlightMax: 2 },
  });
  for (const [count, waitMs] of [
    [1, 0],
    [2, ASKED_MS],
  ] as const) {
    const finishes = holdSteps("apply");
    assert.equal(commit([mutate(low.key), mutate(high.key)]).result, "result");
    const gets = [sendTo(low.key), sendTo(low.key), sendTo(low.key)];
    assert.deepEqual(gets.map(valueOf), [undefined, undefined, "OVERLOADED"]);
    sim.runFor(waitMs);
    if (waitMs === 0) finishes.release();
    assert.deepEqual(gets.map(valueOf), [`${count}`, `${count}`, "OVERLOADED"]);
  }
  settle();
});

test("rule X12: a prepare counts toward the admission limit of its participant, but not its home", () => {
  const cluster = transactionCluster({ config: { inFlightMax: 1 } });
  const { low, high, commit, holdLog, sendTo, settle } = cluster;
  const beside = besideOf(cluster, low);
  const items = [mutate(low.key), mutate(high.key)];
  assert.equal(commit(items).result, "result");
  const entries = holdLog(low);
  sendTo(beside.key, "incr");
  assert.equal(commit(items).result, "OVERLOADED");
  entries.release();
  settle();
});

test("rule X12: a finish passes a script that holds its key, and the script runs again", () => {
  const { sim, low, high, commit, holdSteps, sendTo, stored, read, resultOf, settle } =
    transactionCluster();
  let tag = 0;
  const plain = (name: string): Key => keyOf(BUCKET, `{${tag}}${name}`);
  while (sim.layout.partitioner.of(plain("a")) !== low.partition) tag++;
  const filler = Array(150).fill(clientRequest({ operation: "get", key: plain("b") }));
  const script = [...filler, commandRequest(plain("a"), redisCall("incr")), ...filler];
  const fields = { operation: "transaction", value: encodeScript(script, true) } as const;
  sendTo(plain("b"));
  sendTo(high.key);
  const finishes = holdSteps("apply");
  const running = sendTo(plain("b"), "", fields, 5);
  assert.equal(commit([put(plain("a"), "5"), mutate(high.key)], { forMs: 50 }).result, "result");
  finishes.release();
  assert.deepEqual([stored(plain("a")), running.result], ["5", undefined]);
  assert.deepEqual([resultOf(running), read(plain("a"))], ["result", "6"]);
  settle();
});

test("rule X12: full disks refuse a prepare, but not a finish", () => {
  const { sim, low, high, commit, holdSteps, sendTo, stored, resultOf, settle } =
    transactionCluster();
  const finishes = holdSteps("apply");
  const items = [put(low.key, "12345678"), put(high.key, "12345678")];
  assert.equal(commit(items).result, "result");
  for (const node of sim.nodes) sim.node(node).fillDisk();
  assert.equal(resultOf(sendTo(high.keyOf("b"), "set 12345678")), "OVERLOADED");
  finishes.release();
  assert.ok(sim.runUntil(() => stored(low.key) === "12345678", { within: 500 }));
  for (const written of [low, high]) {
    const added = put(written.keyOf("b"), "12345678");
    assert.notEqual(resultOf(commit([added, remove(low.key), remove(high.key)])), "result");
    settle();
    assert.deepEqual([stored(added.key), stored(written.key)], [undefined, "12345678"]);
  }
  assert.equal(resultOf(commit([remove(low.key), remove(high.key)])), "result");
  settle();
  assert.deepEqual([stored(low.key), stored(high.key)], [undefined, undefined]);
});

test("finishes: a damaged intent is repaired before it is applied", () => {
  const { sim, low, high, commit, holdSteps, read, settle } = transactionCluster();
  const finishes = holdSteps("apply");
  commit([mutate(low.key), mutate(high.key)], { forMs: 200 });
  assert.ok(sim.node(low.leader).damage(intentKeyOf(sim.layout.partitioner, low.scope)));
  finishes.release();
  assert.equal(read(low.key), "1");
  settle();
});

test("finishes: an expired key is not removed before the deltas that keep it alive", () => {
  const { sim, low, high, commit, holdSteps, sendTo, read, settle } = transactionCluster();
  sendTo(low.key, "set 5 px 100");
  const finishes = holdSteps("apply");
  assert.equal(commit([mutate(low.key, "persist"), mutate(high.key)]).result, "result");
  sim.runFor(100);
  finishes.release();
  assert.equal(read(low.key), "5");
  settle();
});

test("finishes: a leader that has missed a key reads it before it applies a delta to it", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdSteps, holdsOf, sendTo, stored, settle } = cluster;
  writeWithoutFollower(cluster, low, "set 5");
  const finishes = holdSteps("apply");
  assert.equal(commit([mutate(low.key, "expire 100"), mutate(high.key)]).result, "result");
  assert.equal(stored(low.key, low.follower), undefined);
  finishes.stop();
  sim.node(low.leader).crash();
  sendTo(low.keyOf("e"));
  assert.ok(sim.runUntil(() => holdsOf(low, low.follower).length === 0, { within: 500 }));
  // The feed shows the value that the leader has in its row.
  assert.equal(stored(low.key, low.follower), "5");
  settle();
});

test("rule X9: a drop without an attempt leaves the intent of a held scope", () => {
  const { low, high, commit, holdSteps, stepsOf, sendStep, read, settle } = transactionCluster();
  const finishes = holdSteps("apply");
  commit([mutate(low.key), mutate(high.key)]);
  assert.equal(
    sendStep({ ...stepsOf("apply")[0]!.step, kind: "drop", attempt: 0 }).result,
    "result",
  );
  finishes.release();
  assert.equal(read(low.key), "1");
  settle();
});
