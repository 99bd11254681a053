import assert from "node:assert/strict";
import { test } from "node:test";
import { checkOptions, readLevel, requestTimeoutMs, writeLevel } from "./call-options.ts";

test("missing and undefined options are accepted", () => {
  assert.deepEqual(checkOptions("get", undefined), {});
  checkOptions("delete", { signal: undefined, timeoutMs: undefined, r: undefined, w: undefined });
});

test("an unknown option is named in the error", () => {
  assert.throws(() => checkOptions("get", { timeout: 5 } as never), {
    code: "INVALID_ARGUMENT",
    message:
      "INVALID_ARGUMENT: unknown option timeout for get. Valid options are signal, " +
      "timeoutMs, retries, consistency, session, traceparent, r, pr.",
  });
  assert.throws(() => checkOptions("get", { w: 1 }), /unknown option w for get/);
  assert.throws(() => checkOptions("put", { r: 1 }), /unknown option r for put/);
  assert.throws(() => checkOptions("update", { context: {} as never }), /unknown option context/);
});

test("the error for an invalid option includes its value", () => {
  const table: readonly [object, RegExp][] = [
    [{ timeoutMs: 0 }, /timeoutMs must be above 0 .*, got 0/],
    [{ timeoutMs: NaN }, /timeoutMs .*, got NaN/],
    [{ timeoutMs: "5" }, /timeoutMs .*, got "5"/],
    [{ timeoutMs: 1e9 }, /timeoutMs/],
    [{ retries: -1 }, /retries must be an integer from 0 to 100, got -1/],
    [{ retries: 1.5 }, /retries/],
    [{ consistency: "most" }, /consistency must be one of one, .*, each-quorum, got "most"/],
    [{ r: 0 }, /r must be one, .*, each-quorum or an integer from 1 to 16, got 0/],
    [{ pr: "two" }, /pr/],
    [{ w: 17 }, /w must/],
    [{ pw: 2.5 }, /pw must/],
    [{ session: "yes" }, /session must be true or false, got "yes"/],
    [{ signal: {} }, /signal must be an AbortSignal, got object/],
  ];
  for (const [options, message] of table) {
    assert.throws(() => checkOptions("delete", options), message);
  }
});

test("consistency sets r and w unless they are explicit", () => {
  assert.equal(readLevel({}), "default");
  assert.equal(writeLevel({}), "default");
  assert.equal(readLevel({ consistency: "all" }), "all");
  assert.equal(writeLevel({ consistency: "all", w: 2 }), 2);
  assert.equal(readLevel({ consistency: "all", w: 2 }), "all");
});

test("the request timeout is rounded up to whole milliseconds, and is 0 by default", () => {
  assert.equal(requestTimeoutMs({}), 0);
  assert.equal(requestTimeoutMs({ timeoutMs: 0.2 }), 1);
  assert.equal(requestTimeoutMs({ timeoutMs: 250 }), 250);
});
