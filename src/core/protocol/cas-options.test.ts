import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ABSENT,
  encodeSince,
  casOptionsForRetry,
  encodeCasOptions,
  decodeCasOptions,
} from "./cas-options.ts";
import { encodeVersion, decodeVersion } from "./cas-options.ts";

const VERSION_TAG = { operationId: 2 ** 52 + 7, counter: 300, expiresAtMs: 1e12 };
const FIRST = encodeCasOptions({ operation: 9, since: 0, expected: VERSION_TAG });

test("cas options: encoding round-trips, and malformed bytes are rejected", () => {
  assert.deepEqual(decodeCasOptions(FIRST), { operation: 9, since: 0, expected: VERSION_TAG });
  assert.deepEqual(decodeCasOptions(new Uint8Array(0))?.operation, 0);
  assert.deepEqual(decodeCasOptions(encodeVersion(ABSENT))?.expected, ABSENT);
  assert.deepEqual(decodeVersion(encodeVersion(VERSION_TAG)), VERSION_TAG);
  const keeping = { operation: 9, since: 4, expected: VERSION_TAG, keepsTtl: true } as const;
  assert.deepEqual(decodeCasOptions(encodeCasOptions(keeping)), keeping);
  assert.equal(decodeVersion(FIRST), undefined);
  for (let end = 1; end < FIRST.length; end++) {
    assert.equal(decodeCasOptions(FIRST.slice(0, end)), undefined, `${end} bytes`);
  }
  assert.equal(decodeCasOptions(Uint8Array.of(...FIRST, 0)), undefined);
  assert.equal(decodeCasOptions(encodeSince(7)), undefined);
});

test("cas options: a retry carries the earliest counter at which the operation may have applied", () => {
  const sinceAfter = (responseContext: Uint8Array, options = FIRST): number | undefined =>
    decodeCasOptions(casOptionsForRetry(options, responseContext))?.since;
  assert.equal(sinceAfter(encodeSince(320)), 320);
  // Without a response, the counter of the expected version is the lower bound.
  assert.equal(sinceAfter(new Uint8Array(0)), 300);
  const blind = encodeCasOptions({ operation: 9, since: 0, expected: undefined });
  assert.equal(sinceAfter(new Uint8Array(0), blind), 1);
  const second = casOptionsForRetry(FIRST, encodeSince(320));
  assert.equal(sinceAfter(encodeSince(400), second), 320);
});
