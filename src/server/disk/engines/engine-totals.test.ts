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

test("engine totals: the earlier format without a mark gets a new store ID", () => {
  const old = new DataView(new ArrayBuffer(16));
  old.setFloat64(0, TOTALS.keys);
  old.setFloat64(8, TOTALS.bytes);
  const totals = decodeTotals(withChecksum(new Uint8Array(old.buffer)));
  assert.ok(totals !== undefined && totals !== DAMAGED);
  const { keys, bytes, mark } = totals;
  assert.deepEqual([keys, bytes, mark.writes], [TOTALS.keys, TOTALS.bytes, 0]);
  assert.ok(mark.store.some((byte) => byte !== 0));
});
