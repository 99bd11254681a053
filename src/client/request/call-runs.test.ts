import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../core/base/utf8.ts";
import { keyOf, userKeyOf } from "../../core/model/keys/key.ts";
import { callOf } from "../../core/commands/command.ts";
import { CLEAR_SIGNATURE } from "../../core/commands/signatures.ts";
import { failed, type Outcome } from "../../core/protocol/outcomes.ts";
import { type ClientRequest, clientRequest } from "../../core/protocol/requests.ts";
import { RUN_BYTES_MAX, RUN_COMMANDS_MAX } from "../../core/protocol/run.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import { Call, type CallScope, type SuccessOutcome } from "./call.ts";
import type { AnyOptions } from "./call-options.ts";
import { CallQueue } from "./call-queue.ts";
import { CallRuns } from "./call-runs.ts";
import type { GrammeError } from "./gramme-error.ts";
import {
  NO_QUORUM,
  NOT_FOUND,
  type Script,
  ScriptedBackend,
  STORED,
  UNKNOWN,
} from "./scripted-backend.fixture.ts";

/** A line is an operation and a key. All keys with the same tag are in one partition. */
function requestOf(line: string, fields: Partial<ClientRequest> = {}): ClientRequest {
  const [operation, name, bucket = "b"] = line.split(" ") as ["put", string, string?];
  const key = keyOf(bucket, name.includes("{") ? name : `{t}${name}`);
  const body = (operation as string) === "mutate" ? callOf(CLEAR_SIGNATURE, undefined) : undefined;
  return clientRequest({ operation, key, body, ...fields });
}

function outcomeOf({ operation }: ClientRequest): Outcome {
  return operation === "get" ? NOT_FOUND : STORED;
}

function completed(request: ClientRequest, later = request.later.map(outcomeOf)): Outcome {
  return { ...outcomeOf(request), later } as Outcome;
}

/** Returns a store that already has a call in flight. */
function busyStore(script: Script = (request) => completed(request)) {
  const backend = new ScriptedBackend((request, at) =>
    at === 0 ? "silence" : script(request, at),
  );
  const queue = new CallQueue();
  const base = { backend, retryBudget: retryBudget(), queue, isClosed: false };
  const scope: CallScope = { ...base, runs: new CallRuns(base, queue) };
  const send = (call: string | ClientRequest, options: AnyOptions = {}): Promise<SuccessOutcome> =>
    new Promise((resolve, reject) => {
      const request = typeof call === "string" ? requestOf(call) : call;
      new Call(scope, request, options, { read: (done) => done, resolve, reject }).start();
    });
  void send("get first");
  assert.equal(backend.requests.length, 1, "a sole call is sent at once");
  const nameOf = ({ key }: ClientRequest): string => userKeyOf(key).replace("{t}", "");
  return {
    backend,
    queue,
    send,
    results: (...calls: readonly (string | ClientRequest)[]) =>
      Promise.all(
        calls.map((call) =>
          send(call).then(
            ({ kind }) => kind,
            ({ code, key }: GrammeError) => `${code} ${String(key).replace("b/{t}", "")}`,
          ),
        ),
      ),
    sent: () => backend.requests.slice(1).map((each) => [each, ...each.later].map(nameOf).join("")),
  };
}

test("call runs: the calls of a turn share one request for each partition, and one call ID", async () => {
  const { results, sent, backend, queue } = busyStore();
  const kinds = await results("put a", "put {u}", "get b", "delete c");
  assert.deepEqual(kinds, ["stored", "stored", "not-found", "stored"]);
  assert.deepEqual([sent(), queue.running], [["abc", "{u}"], 1]);
  assert.ok(backend.requests[1]!.call !== undefined);
});

test("call runs: each outcome has the fencing token of its run, and counts its own values", async () => {
  const { send } = busyStore((request) => {
    const done = completed(request) as SuccessOutcome;
    return { ...done, receipt: { ...done.receipt, sequence: 7 } };
  });
  const outcomes = await Promise.all(["put a", "get b", "put c"].map((line) => send(line)));
  assert.deepEqual(
    outcomes.map(({ receipt }) => `${receipt.sequence} ${receipt.siblings}`),
    ["7 1", "7 0", "7 1"],
  );
});

test("call runs: a call that cannot join a run leaves after it", async () => {
  for (const [lines, runs] of [
    [
      ["get a", "get b", "put c", "get d"],
      ["ab", "cd"],
    ],
    [
      ["put a", "put b other", "put c other"],
      ["a", "bc"],
    ],
    [
      ["put a default", "put b default"],
      ["a", "b"],
    ],
  ] as const) {
    const { results, sent } = busyStore();
    await results(...lines);
    assert.deepEqual(sent(), runs);
  }
  const alone: readonly (readonly [Partial<ClientRequest>, AnyOptions])[] = [
    [{}, { signal: new AbortController().signal }],
    [{}, { retries: 1 }],
    [{}, { traceparent: `00-${"1".repeat(32)}-${"1".repeat(16)}-01` }],
    [{ timeoutMs: 1_000 }, {}],
    [{ context: utf8Encode("seen") }, {}],
    [{ session: true }, {}],
    [{ operation: "delete", ttlMs: 1 }, {}],
    ...["r", "w", "pr", "pw"].map((level) => [{ [level]: 1 }, {}] as const),
  ];
  for (const [fields, options] of alone) {
    const { send, sent } = busyStore();
    const special = requestOf("put c", fields);
    await Promise.all([send("put a"), send("put b"), send(special, options), send("put d")]);
    assert.deepEqual(sent(), ["ab", "c", "d"], JSON.stringify([fields, options]));
  }
});

test("rule L20: calls that return a fencing token share no run in which a key changes twice", async () => {
  for (const [lines, runs] of [
    [
      ["put a", "put b", "put a"],
      ["ab", "a"],
    ],
    [
      ["put a", "get b", "put b"],
      ["ab", "b"],
    ],
    [
      ["mutate a", "mutate a", "mutate b", "put c"],
      ["aab", "c"],
    ],
    [
      ["put a", "mutate b", "mutate b"],
      ["ab", "b"],
    ],
    [
      ["mutate a", "put b", "mutate a"],
      ["ab", "a"],
    ],
    [["get a", "get a"], ["aa"]],
  ] as const) {
    const { results, sent } = busyStore();
    await results(...lines);
    assert.deepEqual(sent(), runs);
  }
});

test("call runs: a call does not overtake an earlier one of its key that its run has not reached", async () => {
  for (const firstOutcome of [STORED, NO_QUORUM]) {
    const { results, backend } = busyStore((request, at) =>
      at === 1 ? firstOutcome : completed(request),
    );
    await results("put a", "put k", "delete k", "get k", "put b");
    const commands = backend.requests.slice(2).flatMap((each) => [each, ...each.later]);
    const ofKey = commands.filter(({ key }) => key.endsWith("k"));
    assert.deepEqual(
      ofKey.map(({ operation }) => operation),
      ["put", "delete", "get"],
    );
  }
});

test("call runs: a run stays within its limits", async () => {
  const { results, backend } = busyStore();
  await results(...Array.from({ length: RUN_COMMANDS_MAX + 2 }, (_, at) => `put k${at}`));
  const value = new Uint8Array(0.4 * RUN_BYTES_MAX);
  await results(...["a", "b", "c"].map((name) => requestOf(`put ${name}`, { value })));
  const lengths = backend.requests.slice(1).map(({ later }) => 1 + later.length);
  assert.deepEqual(lengths, [RUN_COMMANDS_MAX, 2, 2, 1]);
});

test("call runs: a command fails by itself, and those that the run has not reached go alone", async () => {
  const { results, sent } = busyStore((request, at) =>
    completed(request, at === 1 ? [failed("WRONG_TYPE", "it is a set")] : []),
  );
  const kinds = await results("put a", "put b", "put c", "put d");
  assert.deepEqual(kinds, ["stored", "WRONG_TYPE b", "stored", "stored"]);
  assert.deepEqual(sent(), ["abcd", "c", "d"]);
});

test("call runs: after a failure without an effect, each call goes alone under a new ID", async () => {
  for (const failure of [NO_QUORUM, failed("FORBIDDEN", "no grant for one key")]) {
    const { results, sent, backend } = busyStore((request, at) =>
      at === 1 ? failure : completed(request),
    );
    assert.deepEqual(await results("put a", "put b"), ["stored", "stored"]);
    assert.deepEqual(sent(), ["ab", "a", "b"]);
    assert.equal(new Set(backend.requests.slice(1).map(({ call }) => call!.nonce)).size, 3);
  }
});

test("call runs: a run in doubt is resent as it is, until its outcome is known", async () => {
  const { results, sent, backend } = busyStore(
    (request, at) => [UNKNOWN, NO_QUORUM][at - 1] ?? completed(request),
  );
  assert.deepEqual(await results("put a", "put b"), ["stored", "stored"]);
  assert.deepEqual(sent(), ["ab", "ab", "ab"]);
  assert.equal(new Set(backend.requests.slice(1).map(({ call }) => call!.nonce)).size, 1);
});

test("call runs: if the outcome stays unknown, the writes fail and the reads are repeated", async () => {
  const { results, sent } = busyStore((request, at) =>
    at === 1 ? { ...UNKNOWN, isSettled: true } : completed(request),
  );
  const kinds = await results("put a", "get b", "put c");
  assert.deepEqual(kinds, ["OUTCOME_UNKNOWN a", "not-found", "OUTCOME_UNKNOWN c"]);
  assert.deepEqual(sent(), ["abc", "b"]);
});

test("call runs: a read fails with a run whose resends have ended", async () => {
  const { results, sent } = busyStore(() => ({ ...UNKNOWN, isFinal: true }));
  assert.deepEqual(await results("put a", "get b"), ["OUTCOME_UNKNOWN a", "UNAVAILABLE b"]);
  assert.deepEqual(sent(), ["ab"]);
});
