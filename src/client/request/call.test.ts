import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { unavailable } from "../../core/retry/call-outcome.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import { callOf } from "../../core/commands/command.ts";
import { CLEAR_SIGNATURE } from "../../core/commands/signatures.ts";
import { commandItem } from "../../core/protocol/atomic-batch.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { keyOf } from "../../core/model/keys/key.ts";
import type { AnyOptions } from "./call-options.ts";
import type { SuccessOutcome, CallScope } from "./call.ts";
import { CallQueue } from "./call-queue.ts";
import { Call } from "./call.ts";
import type { GrammeError } from "./gramme-error.ts";
import {
  ScriptedBackend,
  NOT_FOUND,
  NO_QUORUM,
  STORED,
  UNKNOWN,
} from "./scripted-backend.fixture.ts";

const KEY = keyOf("bucket", "key");
const GET = clientRequest({ operation: "get", key: KEY });
const PUT = clientRequest({ operation: "put", key: KEY });

function scopeFor(backend: ScriptedBackend, isClosed = false): CallScope {
  return { backend, retryBudget: retryBudget(), isClosed };
}

function call(
  backend: ScriptedBackend,
  request: ClientRequest,
  options: AnyOptions = {},
  scope: CallScope = scopeFor(backend),
): Promise<SuccessOutcome["kind"]> {
  return new Promise((resolve, reject) => {
    const read = (done: SuccessOutcome): SuccessOutcome["kind"] => done.kind;
    new Call(scope, request, options, { read, resolve, reject }).start();
  });
}

test("call: resolves on success", async () => {
  const backend = new ScriptedBackend(() => STORED);
  assert.equal(await call(backend, PUT), "stored");
  assert.equal(backend.requests.length, 1);
});

test("call: a batch whose outcome is unknown is resent for longer, the more scopes it has", async () => {
  const secondsOf = async (keys: number, failure: typeof UNKNOWN): Promise<number> => {
    let now = 0;
    const after = (ms: number, run: () => void) => {
      now += ms;
      queueMicrotask(run);
      return () => {};
    };
    const clock = { now: () => now, random: () => 0.1, after };
    const backend = Object.assign(new ScriptedBackend(() => failure), { clock });
    const items = Array.from({ length: keys }, (_, at) =>
      commandItem(keyOf("bucket", `key ${at}`), callOf(CLEAR_SIGNATURE, undefined)),
    );
    const body = { checks: [], items };
    await assert.rejects(
      call(backend, clientRequest({ operation: "batch", key: items[0]!.key, body })),
    );
    return Math.round(now / 1_000);
  };
  const ofUnknown = await Promise.all([1, 11, 100].map((keys) => secondsOf(keys, UNKNOWN)));
  assert.deepEqual([...ofUnknown, await secondsOf(100, NO_QUORUM)], [10, 14, 50, 10]);
});

test("call: rejects if reading the outcome throws", async () => {
  const backend = new ScriptedBackend(() => NOT_FOUND);
  const read = (): never => {
    throw new Error("cannot be read");
  };
  const scope = scopeFor(backend);
  const promise = new Promise((resolve, reject) => {
    new Call(scope, GET, {}, { read, resolve, reject }).start();
  });
  await assert.rejects(promise, /cannot be read/);
});

test("call: retries until it succeeds, and reports the failure at its deadline", async () => {
  const late = new ScriptedBackend((_request, index) => (index < 5 ? NO_QUORUM : NOT_FOUND));
  assert.equal(await call(late, GET), "not-found");
  const failing = call(new ScriptedBackend(() => NO_QUORUM), { ...GET, timeoutMs: 50 });
  await assert.rejects(failing, { code: "QUORUM_NOT_MET", needed: 2, got: 1 });
});

test("call: a queued call is not sent if it expires, is aborted or does not fit", async () => {
  const backend = new ScriptedBackend((_request, index) => (index === 0 ? "silence" : STORED));
  const queue = new CallQueue({ inFlightMax: 1, inFlightBytesMax: 10_000, drainMs: 0 });
  const scope = { ...scopeFor(backend), queue };
  const large = { ...PUT, value: new Uint8Array(10_000) };
  const controller = new AbortController();
  const { signal } = controller;
  const aborted = [call(backend, PUT, { signal }, scope), call(backend, PUT, { signal }, scope)];
  const last = call(backend, PUT, {}, scope);
  await assert.rejects(call(backend, large, {}, scope), /OVERLOADED.*would exceed 10000 bytes/);
  await assert.rejects(call(backend, { ...PUT, timeoutMs: 10 }, {}, scope), /OVERLOADED.*not sent/);
  controller.abort();
  await Promise.all(aborted.map((each) => assert.rejects(each, { code: "ABORTED" })));
  assert.equal(await last, "stored");
  assert.equal(backend.requests.length, 2);
  assert.equal(await call(backend, large, {}, scope), "stored");
});

test("call: the retries option sets the number of retries", async () => {
  for (const retries of [0, 3]) {
    const backend = new ScriptedBackend(() => unavailable("no node is reachable"));
    await assert.rejects(call(backend, GET, { retries }), { code: "UNAVAILABLE", retryable: true });
    assert.equal(backend.requests.length, retries + 1);
  }
});

test("call: stops retrying when the retry budget is empty, and reports that in the error", async () => {
  const backend = new ScriptedBackend(() => NO_QUORUM);
  const scope = scopeFor(backend);
  const calls = Array.from({ length: 300 }, () =>
    call(backend, GET, { retries: 1 }, scope).catch((e) => e),
  );
  const errors = (await Promise.all(calls)) as GrammeError[];
  const throttleReason = errors.filter((error) => error.throttleReason === "retry-budget");
  // The budget is capped at 100 retries, and all deposits happen before the first failure.
  assert.equal(throttleReason.length, 200);
  assert.equal(backend.requests.length, 400);
  assert.match(
    throttleReason[0]!.message,
    /too few replicas; not retried because the retry budget is empty/,
  );
  assert.deepEqual(
    [throttleReason[0]!.code, throttleReason[0]!.retryable],
    ["QUORUM_NOT_MET", true],
  );
});

test("call: does not retry a permanent failure", async () => {
  const backend = new ScriptedBackend(() => failed("VALUE_TOO_LARGE", "too large"));
  await assert.rejects(call(backend, PUT), { code: "VALUE_TOO_LARGE", retryable: false });
  assert.equal(backend.requests.length, 1);
});

test("call: does not retry a put to a Dynamo bucket after OUTCOME_UNKNOWN", async () => {
  const backend = new ScriptedBackend(() => UNKNOWN);

  await assert.rejects(call(backend, { ...PUT, key: keyOf("default", "key") }), {
    code: "OUTCOME_UNKNOWN",
    retryable: false,
  });
  assert.equal(backend.requests.length, 1);
});

test("call: a later failure does not hide an earlier OUTCOME_UNKNOWN", async () => {
  const backend = new ScriptedBackend((_request, index) => (index === 0 ? UNKNOWN : NO_QUORUM));
  const request = clientRequest({ operation: "delete", key: KEY, context: Uint8Array.of(1) });
  await assert.rejects(call(backend, request, { retries: 1 }), { code: "OUTCOME_UNKNOWN" });
  assert.equal(backend.requests.length, 2);
});

test("call: a retry gets the remaining time, and is skipped if there is too little", async () => {
  const backend = new ScriptedBackend((_request, index) => (index === 0 ? NO_QUORUM : NOT_FOUND));
  const request = clientRequest({ operation: "get", key: KEY, timeoutMs: 30_000 });
  await call(backend, request, { timeoutMs: 30_000 });
  const [first, second] = backend.requests.map(({ timeoutMs }) => timeoutMs);
  assert.equal(first, 30_000);
  assert.ok(second! > 0 && second! <= 30_000, `${second}`);

  const late = new ScriptedBackend(() => failed("OVERLOADED", "full", { retryAfterMs: 60_000 }));
  await assert.rejects(call(late, request, { timeoutMs: 30_000 }), { code: "OVERLOADED" });
  assert.equal(late.requests.length, 1);
});

test("call: without timeoutMs, every attempt uses the backend's default", async () => {
  const backend = new ScriptedBackend((_request, index) => (index === 0 ? NO_QUORUM : NOT_FOUND));
  await call(backend, GET);
  assert.deepEqual(
    backend.requests.map(({ timeoutMs }) => timeoutMs),
    [0, 0],
  );
});

test("call: waits for retryAfterMs before retrying", async () => {
  const times: number[] = [];
  const backend = new ScriptedBackend((_request, index) => {
    times.push(performance.now());
    return index === 0 ? failed("OVERLOADED", "full", { retryAfterMs: 30 }) : NOT_FOUND;
  });
  await call(backend, GET);
  assert.ok(times[1]! - times[0]! >= 29, `${times[1]! - times[0]!} ms`);
});

test("call: sends nothing if the signal is already aborted", async () => {
  const backend = new ScriptedBackend(() => STORED);
  const reason = new Error("changed my mind");
  const signal = AbortSignal.abort(reason);
  await assert.rejects(call(backend, PUT, { signal }), { code: "ABORTED", cause: reason });
  assert.equal(backend.requests.length, 0);
});

test("call: aborting cancels the pending request in the backend", async () => {
  const controller = new AbortController();
  const backend = new ScriptedBackend(() => "silence");
  const promise = call(backend, PUT, { signal: controller.signal });
  controller.abort();
  await assert.rejects(promise, { code: "ABORTED" });
  assert.deepEqual(backend.cancelled, [1]);
});

test("call: an outcome that arrives after an abort triggers no retry", async () => {
  const controller = new AbortController();
  const backend = new ScriptedBackend(() => "silence");
  const promise = call(backend, PUT, { signal: controller.signal, retries: 5 });
  controller.abort();
  backend.lastSettle!(NO_QUORUM);
  await assert.rejects(promise, { code: "ABORTED" });
  await new Promise((resolve) => setTimeout(resolve, 15));
  assert.equal(backend.requests.length, 1);
});

test("call: aborting during the backoff prevents the retry", async () => {
  const controller = new AbortController();
  const backend = new ScriptedBackend(() => {
    setImmediate(() => controller.abort());
    return failed("OVERLOADED", "full", { retryAfterMs: 9_000 });
  });
  await assert.rejects(call(backend, GET, { signal: controller.signal }), { code: "ABORTED" });
  assert.equal(backend.requests.length, 1);
  assert.deepEqual(backend.cancelled, []);
});

test("call: removes its listener from a long-lived signal", async () => {
  const { signal } = new AbortController();
  const listeners = new Set<unknown>();
  const add = signal.addEventListener.bind(signal);
  const remove = signal.removeEventListener.bind(signal);
  signal.addEventListener = (type: string, listener: never): void => {
    listeners.add(listener);
    add(type, listener);
  };
  signal.removeEventListener = (type: string, listener: never): void => {
    listeners.delete(listener);
    remove(type, listener);
  };
  await call(new ScriptedBackend(() => NOT_FOUND), GET, { signal });
  await assert.rejects(call(new ScriptedBackend(() => NO_QUORUM), GET, { signal, retries: 0 }));
  assert.equal(listeners.size, 0);
});

test("call: a closed store neither sends nor retries requests", async () => {
  const backend = new ScriptedBackend(() => STORED);
  await assert.rejects(call(backend, PUT, {}, scopeFor(backend, true)), { code: "CLOSED" });
  assert.equal(backend.requests.length, 0);

  const other = new ScriptedBackend(() => NO_QUORUM);
  const scope = { backend: other, retryBudget: retryBudget(), isClosed: false };
  const promise = call(other, GET, {}, scope);
  scope.isClosed = true;
  await assert.rejects(promise, { code: "QUORUM_NOT_MET" });
  assert.equal(other.requests.length, 1);
});

test("call: a closing store retries its pending calls, but only for drainMs", async () => {
  for (const [failures, drainMs, expected] of [
    [2, 60_000, "stored"],
    [Infinity, 20, "QUORUM_NOT_MET"],
  ] as const) {
    let attempts = 0;
    const backend = new ScriptedBackend(() => (attempts++ < failures ? NO_QUORUM : STORED));
    const queue = new CallQueue({ inFlightMax: 1, inFlightBytesMax: 10_000, drainMs });
    const scope = { backend, queue, retryBudget: retryBudget(), isClosed: false };
    const result = call(backend, PUT, {}, scope).catch(({ code }) => code);
    scope.isClosed = true;
    await queue.close(async () => {});
    const attemptsAtClose = attempts;
    assert.deepEqual([await result, attempts], [expected, attemptsAtClose]);
  }
});

test("call: a closing store waits for the last of its tasks, even if one fails", async () => {
  const queue = new CallQueue();
  const [first, last] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  for (const { promise } of [first, last]) queue.addTask(promise);
  void queue.close(async () => {});
  first.reject(new Error("the task has failed"));
  await nextTurn();
  assert.equal(queue.isClosed, false);
  last.resolve();
  await nextTurn();
  assert.equal(queue.isClosed, true);
});
