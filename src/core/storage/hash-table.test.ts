import assert from "node:assert/strict";
import { test } from "node:test";
import { halfSipHash } from "../base/hashes/half-siphash.ts";
import { CELLS_MAX, HashTable, NO_CELL, NO_POSITION } from "./hash-table.ts";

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

test("hash table: a large table is split, and still finds, walks, saves and removes its entries", () => {
  // These hashes share their first four bits, so that one part is split again.
  const hashes = Array.from({ length: 2 * CELLS_MAX }, (_, i) => {
    const hash = Math.imul(i + 1, 0x9e37_79b1);
    return i % 2 === 0 ? hash | 0xf000_0000 : hash;
  });
  const grown = new HashTable();
  const visited: number[] = [];
  for (let value = 0; value < 1_000; value++) grown.add(hashes[value]!, value);
  let position = grown.walk(0, 500, visited);
  for (let value = 1_000; value < hashes.length; value++) grown.add(hashes[value]!, value);
  assert.ok(grown.parts!.at(-1)!.parts !== undefined);
  const loading = HashTable.load();
  let step = loading.next();
  for (const array of grown.save()) {
    assert.ok((array as Int32Array).length <= 2 * CELLS_MAX);
    (step.value as Int32Array).set(array as Int32Array);
    step = loading.next();
  }
  const table = step.value as HashTable;
  while (position !== NO_POSITION) position = table.walk(position, visited.length + 777, visited);
  assert.equal(new Set(visited).size, visited.length);
  assert.equal(visited.filter((value) => value < 1_000).length, 1_000);
  for (const [value, hash] of hashes.entries()) {
    const part = table.partOf(hash);
    let cell = part.first(hash);
    while (cell !== NO_CELL && part.valueAt(cell) !== value) cell = part.next(hash, cell);
    assert.ok(cell !== NO_CELL);
    part.removeAt(cell);
  }
  assert.equal(table.walk(0, 0, []), NO_POSITION);
});
