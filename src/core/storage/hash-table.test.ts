import assert from "node:assert/strict";
import { test } from "node:test";
import { halfSipHash } from "../base/hashes/half-siphash.ts";
import { HashTable } from "./hash-table.ts";

function longestRun({ cells }: HashTable): number {
  let longest = 0;
  for (let at = 1, run = 0; at < cells.length; at += 2) {
    run = cells[at] === 0 ? 0 : run + 1;
    longest = Math.max(longest, run);
  }
  return longest;
}

test("hash table: removal in hash order keeps probe runs short and still shrinks the table", () => {
  for (const count of [12_500, 16_500, 24_000]) {
    const table = new HashTable();
    const hashes = Array.from({ length: count }, (_, i) =>
      halfSipHash({ high: 1, low: 2 }, `${i}`),
    );
    for (const hash of hashes) table.add(hash, 0);
    for (const hash of hashes.toSorted((one, other) => (one >>> 0) - (other >>> 0))) {
      table.removeAt(table.first(hash));
      if (table.count % 250 !== 0) continue;
      assert.ok(longestRun(table) < 500, `a run of ${longestRun(table)} at ${table.count} keys`);
    }
    assert.equal(table.mask, new HashTable().mask);
  }
});
