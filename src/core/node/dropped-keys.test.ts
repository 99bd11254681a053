import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_CONTEXT, withDot } from "../model/causality/context.ts";
import { deleteDelta, EXPIRING, putDelta } from "../model/causality/record.ts";
import { expiringPayload } from "../model/causality/register.ts";
import { encodeRow } from "../storage/row.ts";
import { dropsExpiredValue } from "./dropped-keys.ts";

const ACTOR = { high: 1, low: 1, epoch: 1 };
const EXPIRES_MS = 100;
const payload = expiringPayload({ ms: 5, tick: 0 }, EXPIRES_MS, Uint8Array.of(1));
const VALUE = putDelta(EMPTY_CONTEXT, { ...ACTOR, n: 1, kind: EXPIRING, path: "", payload });

test("dropped keys: the removal of a value is an expiry only after its TTL", () => {
  const deleted = encodeRow(0, deleteDelta(VALUE.context));
  assert.equal(dropsExpiredValue(encodeRow(0, VALUE), deleted, EXPIRES_MS - 1), false);
  assert.equal(dropsExpiredValue(encodeRow(0, VALUE), deleted, EXPIRES_MS), true);
});

test("dropped keys: the delete of a value that the replica has missed is not an expiry", () => {
  const deleted = encodeRow(0, deleteDelta(withDot(VALUE.context, ACTOR, 2)));
  assert.equal(dropsExpiredValue(encodeRow(0, VALUE), deleted, EXPIRES_MS), false);
});
