import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { createEntry, EMPTY_CONTEXT } from "../model/causality/context.ts";
import { TIME_ZERO } from "../model/causality/hybrid-time.ts";
import { deleteDelta, EXPIRING, putDelta, REGISTER } from "../model/causality/record.ts";
import { expiringPayload, registerPayload } from "../model/causality/register.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { DUE_SECOND_MAX, NO_SUMMARY, summaryOf, willBeDue } from "./row-index.ts";
import { encodeRow } from "./row.ts";

const ACTOR = { high: 1, low: 2, epoch: 1 };

/** Returns a row that expires in this second. 0 gives a tombstone, and Infinity no TTL. */
export function rowDueAt(second: number, value: Uint8Array = EMPTY_BYTES): Uint8Array {
  if (second === 0) return encodeRow(0, deleteDelta([createEntry(ACTOR, 1)])).slice();
  const content =
    second === Infinity
      ? { kind: REGISTER, payload: registerPayload(TIME_ZERO, value) }
      : { kind: EXPIRING, payload: expiringPayload(TIME_ZERO, second * 1_000, value) };
  return encodeRow(0, putDelta(EMPTY_CONTEXT, { ...ACTOR, n: 1, path: "", ...content })).slice();
}

test("row summary: a row is due in the first whole second in which it is collectable", () => {
  const dueSeconds = [0, 7, 7.5, 2 ** 33].map((second) => summaryOf(0, rowDueAt(second)).dueSecond);
  assert.deepEqual(dueSeconds, [0, 7, 8, DUE_SECOND_MAX]);
  assert.ok(!willBeDue(summaryOf(0, rowDueAt(Infinity))));
  assert.equal(summaryOf(PARTITION_COUNT_MAX, rowDueAt(0)), NO_SUMMARY);
});
