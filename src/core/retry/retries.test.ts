import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../base/utf8.ts";
import { COLLECTION_BUSY_DETAIL, failed } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { clientRequest } from "../protocol/requests.ts";
import { keyOf } from "../model/keys/key.ts";
import { asConnectionLoss, type CallFailure, unavailable } from "./call-outcome.ts";
import { isRetryable, Retries, retryBudget } from "./retries.ts";

const KEY = keyOf("users", "ada@example.com");
const GET = clientRequest({ operation: "get", key: KEY });
const UNAVAILABLE = unavailable("no node is reachable");
const UNKNOWN = failed("OUTCOME_UNKNOWN", "no answer in time");
const CALL = { timeMs: 1, nonce: 1, caller: 0, keyHash: 0, isResent: false, ageMs: 0 };
const PUT = { ...clientRequest({ operation: "put", key: KEY }), call: CALL };
const WRONG_TIME = failed("STALE_CALL", "wrong time", { needed: 500, got: 500 });
const WRONG_KIND = failed("STALE_CALL", "wrong kind");

function retriesOf(request: ClientRequest, retries: number, deadlineAt = Infinity): Retries {
  return new Retries(request, retries, deadlineAt, retryBudget());
}

test("retries: retries up to the limit, then reports the failure", () => {
  const retries = retriesOf(GET, 2);
  assert.equal(retries.waitMsAfter(UNAVAILABLE, 0, 0), 0);
  assert.equal(retries.waitMsAfter(UNAVAILABLE, 0, 0), 0);
  assert.equal(retries.waitMsAfter(UNAVAILABLE, 0, 0), undefined);
  assert.equal(retries.failure, UNAVAILABLE);
});

test("retries: the delay is retryAfterMs plus a jittered backoff that doubles up to one second", () => {
  const retries = retriesOf(GET, 20);
  const busy = failed("OVERLOADED", "full", { retryAfterMs: 100 });
  const waits = Array.from({ length: 9 }, () => retries.waitMsAfter(busy, 0, 0.5));
  assert.deepEqual(waits, [105, 110, 120, 140, 180, 260, 420, 600, 600]);
});

test("retries: a retry gets the remaining timeout, and none is made after the deadline", () => {
  const retries = retriesOf(clientRequest({ operation: "get", key: KEY, timeoutMs: 50 }), 5, 50);
  assert.equal(retries.waitMsAfter(UNAVAILABLE, 20, 0.5), 5);
  assert.equal(retries.next(25.5, 0, 0)?.timeoutMs, 24);
  assert.equal(retries.next(49.5, 0, 0), undefined);
  assert.equal(retries.waitMsAfter(UNAVAILABLE, 45, 0.5), undefined);
});

test("retries: without a timeout, each attempt uses the node's default", () => {
  assert.equal(retriesOf(GET, 1).next(1e9, 0, 0)?.timeoutMs, 0);
});

test("retries: a shared budget limits retries to 10% of calls, and the failure reports it", () => {
  const budget = retryBudget();
  let repeated = 0;
  for (let call = 0; call < 5_000; call++) {
    budget.deposit();
    const retries = new Retries(GET, 3, Infinity, budget);
    while (retries.waitMsAfter(UNAVAILABLE, 0, 0.5) !== undefined) repeated++;
    if (call < 30) assert.equal(retries.failure.throttled, undefined);
    if (call > 100) assert.equal(retries.failure.throttled, "retry-budget");
  }
  assert.ok(repeated > 5_000 / 10 && repeated <= 5_000 / 10 + 100, `${repeated}`);
});

test("retries: one retry after a lost connection is exempt from the budget", () => {
  const budget = retryBudget();
  while (budget.take());
  const lost = asConnectionLoss(UNAVAILABLE);
  for (let call = 0; call < 1_000; call++) {
    const retries = new Retries(GET, 3, Infinity, budget);
    assert.equal(retries.waitMsAfter(lost, 0, 0.5), 5);
    assert.equal(retries.waitMsAfter(lost, 0, 0.5), undefined);
    assert.equal(retries.failure.throttled, "retry-budget");
  }
});

test("retries: a lost connection is not retried if retries are disabled", () => {
  assert.equal(retriesOf(GET, 0).waitMsAfter(asConnectionLoss(UNAVAILABLE), 0, 0), undefined);
});

test("retries: a call without retries is not reported as throttled", () => {
  const budget = retryBudget();
  while (budget.take());
  const retries = new Retries(GET, 0, Infinity, budget);
  assert.equal(retries.waitMsAfter(UNAVAILABLE, 0, 0), undefined);
  assert.equal(retries.failure.throttled, undefined);
});

test("retries: a later failure does not hide an earlier OUTCOME_UNKNOWN", () => {
  const retries = retriesOf(PUT, 2);
  retries.waitMsAfter(UNKNOWN, 0, 0);
  retries.waitMsAfter(UNAVAILABLE, 0, 0);
  assert.equal(retries.failure, UNKNOWN);
});

test("isRetryable: a failure without effect is retryable for any operation", () => {
  for (const code of ["QUORUM_NOT_MET", "OVERLOADED", "UNAVAILABLE", "DAMAGED"] as const) {
    for (const operation of ["get", "put", "delete"] as const) {
      assert.equal(isRetryable(code, clientRequest({ operation, key: KEY })), true, code);
    }
  }
});

test("isRetryable: a permanent failure is not retryable", () => {
  const request = clientRequest({ operation: "get", key: KEY });
  const codes = [
    "INVALID_REQUEST",
    "CONTEXT_INVALID",
    "VALUE_TOO_LARGE",
    "TOO_MANY_SIBLINGS",
  ] as const;
  for (const code of codes) assert.equal(isRetryable(code, request), false, code);
});

test("isRetryable: after OUTCOME_UNKNOWN, no write may be repeated as a new call", () => {
  for (const operation of ["put", "delete", "mutate", "transaction"] as const) {
    for (const context of ["", "context"]) {
      const request = clientRequest({ operation, key: KEY, context: utf8Encode(context) });
      assert.equal(isRetryable("OUTCOME_UNKNOWN", request), false, `${operation} ${context}`);
    }
  }
});

test("retries: a write without a call ID is not retried after an unknown outcome", () => {
  const context = Uint8Array.of(1);
  const request = clientRequest({ operation: "delete", key: KEY, context });
  assert.equal(isRetryable("QUORUM_NOT_MET", request), true);
  assert.equal(isRetryable("OUTCOME_UNKNOWN", { ...GET, context }), true);
  assert.equal(isRetryable("OUTCOME_UNKNOWN", request), false);
});

test("retries: without a count, a call is retried until its deadline", () => {
  const secondsOf = (request: ClientRequest, failure: CallFailure): number => {
    const retries = new Retries(request, undefined, request.timeoutMs || Infinity, retryBudget());
    for (let now = 0; ;) {
      const waitMs = retries.waitMsAfter(failure, now, 0.1);
      if (waitMs === undefined) return Math.round(now / 1_000);
      now += waitMs;
    }
  };
  const loading = failed("OVERLOADED", COLLECTION_BUSY_DETAIL);
  assert.equal(secondsOf(GET, failed("OVERLOADED", "too many requests")), 10);
  assert.equal(secondsOf(PUT, UNKNOWN), 10);
  assert.equal(secondsOf(GET, UNAVAILABLE), 10);
  assert.equal(secondsOf(GET, loading), 300);
  assert.equal(secondsOf({ ...GET, timeoutMs: 30_000 }, UNAVAILABLE), 29);
  assert.equal(secondsOf({ ...GET, timeoutMs: 30_000 }, loading), 29);
  assert.equal(secondsOf({ ...PUT, timeoutMs: 30_000 }, UNKNOWN), 30);
  assert.equal(secondsOf(GET, failed("DAMAGED", "no intact copy")), 0);
  assert.equal(secondsOf(GET, { ...UNAVAILABLE, isFinal: true }), 0);
  assert.equal(secondsOf(PUT, { ...UNKNOWN, isSettled: true }), 0);
});

/** Returns the call ID of the attempt that follows the failure. */
function callAfter(retries: Retries, failure: CallFailure): ClientRequest["call"] {
  assert.equal(retries.waitMsAfter(failure, 0, 0), 0);
  return retries.next(0, 0, 0.5)!.call;
}

test("retries: a write whose ID has the wrong time gets a new one each time", () => {
  const retries = retriesOf(PUT, 1);
  const times = Array.from({ length: 3 }, () => callAfter(retries, WRONG_TIME)?.timeMs);
  assert.deepEqual(times, [500, 500, 500]);
});

test("retries: a write to a Dynamo bucket loses its ID at once, and is then not resent", () => {
  const retries = retriesOf(PUT, 5);
  assert.equal(callAfter(retries, WRONG_KIND), undefined);
  assert.equal(retries.waitMsAfter(UNKNOWN, 0, 0), undefined);
});

test("retries: a write whose outcome is unknown keeps its ID through any refusals", () => {
  const retries = retriesOf(PUT, 5);
  for (const failure of [UNKNOWN, WRONG_TIME, WRONG_TIME, WRONG_TIME, WRONG_KIND]) {
    assert.deepEqual(callAfter(retries, failure), { ...CALL, isResent: true });
  }
});

test("retries: an attempt starts only with a whole millisecond left", () => {
  for (const retriesMax of [5, undefined]) {
    const retries = new Retries(GET, retriesMax, 10, retryBudget());
    assert.equal(retries.waitMsAfter(UNAVAILABLE, 9, 0), 0);
    assert.equal(retries.next(9, 0, 0)?.timeoutMs, 1);
    assert.equal(retries.waitMsAfter(UNAVAILABLE, 9.5, 0), undefined);
  }
});

test("retries: a call whose ID is always refused for its time ends", () => {
  const retries = retriesOf(PUT, 0);
  const waits = [0, 1, 2].map(() => retries.waitMsAfter(WRONG_TIME, 0, 0));
  assert.deepEqual(waits, [0, 0, undefined]);
});

test("retries: neither a damaged row nor an empty budget ends the resends of a write", () => {
  const budget = retryBudget();
  while (budget.take());
  for (const retriesMax of [undefined, 5]) {
    const retries = new Retries(PUT, retriesMax, Infinity, budget);
    for (const failure of [UNKNOWN, failed("DAMAGED", "no intact copy"), UNKNOWN]) {
      assert.equal(retries.waitMsAfter(failure, 0, 0), 0);
    }
  }
});
