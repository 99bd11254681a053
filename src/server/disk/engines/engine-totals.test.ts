import assert from "node:assert/strict";
import { test } from "node:test";
import { DAMAGED } from "../../../core/storage/engine.ts";
import { withChecksum } from "./row-checksum.ts";
import { encodeTotals, decodeTotals } from "./engine-totals.ts";

const TOTALS = {
  keys: 3,
  bytes: 700,
  mark: { store: Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8), writes: 41 },
};

test("engine totals: round-trip and detect corruption", () => {
  const stored = encodeTotals(TOTALS);
  assert.deepEqual(decodeTotals(stored), TOTALS);
  stored[stored.length - 1]! ^= 1;
  assert.equal(decodeTotals(stored), DAMAGED);
  assert.equal(decodeTotals(withChecksum(new Uint8Array(17))), DAMAGED);
  assert.equal(decodeTotals(undefined), undefined);
});

test("engine totals: a row without a store mark is damaged", () => {
  assert.equal(decodeTotals(withChecksum(new Uint8Array(16))), DAMAGED);
});
