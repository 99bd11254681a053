import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../core/base/utf8.ts";
import { unavailable } from "../../core/retry/call-outcome.ts";
import { FAILURE_CODES, failed } from "../../core/protocol/outcomes.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { keyOf } from "../../core/model/keys/key.ts";
import { toGrammeError, GrammeError } from "./gramme-error.ts";

const KEY = keyOf("users", "ada@example.com");

test("the message has the cause, both numbers and a remedy, but no key or value", () => {
  const request = clientRequest({ operation: "put", key: KEY, value: utf8Encode("top secret") });
  const failure = failed("QUORUM_NOT_MET", "too few replicas are reachable", { needed: 2, got: 1 });
  const error = toGrammeError(failure, request);
  assert.equal(
    error.message,
    "QUORUM_NOT_MET: put failed, needed 2, got 1: too few replicas are reachable. " +
      "Retry, and run gramme status for the cause. " +
      "In a Dynamo bucket, you can also lower the consistency level.",
  );
  assert.equal(error.code, "QUORUM_NOT_MET");
  assert.deepEqual([error.needed, error.got, error.retryable], [2, 1, true]);
  assert.equal(error.key, "users/ada@example.com");
  assert.ok(!error.message.includes("ada"));
  assert.ok(!error.message.includes("secret"));
});

test("every node failure code that has a general remedy states it", () => {
  const request = clientRequest({ operation: "get", key: KEY });
  for (const code of FAILURE_CODES) {
    const error = toGrammeError(failed(code, "some detail"), request);
    assert.equal(error.remedy === "", code === "INVALID_REQUEST" || code === "KIND_MISMATCH");
    const remedy = error.remedy && ` ${error.remedy}.`;
    assert.equal(error.message, `${code}: get failed, some detail.${remedy}`);
  }
});

test("unset fields are absent from the error", () => {
  const error = new GrammeError("CLOSED", "the store is closed");
  assert.deepEqual(Object.keys(error).sort(), ["code", "name", "remedy", "retryable"]);
  assert.equal("cause" in error, false);
});

test("an error carries retryAfterMs and its cause", () => {
  const request = clientRequest({ operation: "get", key: KEY });
  assert.equal(toGrammeError(unavailable("no node is reachable", 70), request).retryAfterMs, 70);
  const cause = new Error("cause");
  assert.equal(new GrammeError("OPEN_FAILED", "no", { cause }).cause, cause);
});

test("GrammeError.is narrows by class and by code", () => {
  const error: unknown = new GrammeError("ABORTED", "the signal was aborted");
  assert.equal(GrammeError.is(error), true);
  assert.equal(GrammeError.is(error, "ABORTED"), true);
  assert.equal(GrammeError.is(error, "CLOSED"), false);
  assert.equal(GrammeError.is(new Error("ABORTED"), "ABORTED"), false);
  assert.equal(GrammeError.is(undefined), false);
});
