import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../../core/model/keys/key.ts";
import { INDEX_PARTITION, type RowWrite, LOG_PARTITION } from "../../core/storage/engine.ts";
import { MemoryEngine } from "../../core/storage/memory-engine.ts";
import { MemoryBudget } from "./memory-budget.ts";

const HASH_SECRET = { high: 1, low: 2 };
const MIB = 1024 * 1024;
const EVENTS = { completed: (): void => {}, failed: (): void => assert.fail() };

function writeOf(key: string, bytes: number | undefined): RowWrite {
  const row = bytes === undefined ? undefined : new Uint8Array(bytes).fill(1);
  return { partition: 0, key: key as Key, row };
}

test("memory budget: a full replica rejects only writes that add data", () => {
  const engine = new MemoryEngine(EVENTS, HASH_SECRET);
  const budget = new MemoryBudget(2 * MIB, MIB, engine);
  assert.ok(budget.allows([writeOf("b/a", MIB)]));
  engine.write([writeOf("b/a", MIB)], 0);
  assert.ok(!budget.allows([writeOf("b/b", 10)]));
  assert.ok(!budget.allows([writeOf("b/a", MIB + 1)]));
  assert.ok(budget.allows([writeOf("b/a", 10), writeOf("b/b", undefined)]));
  assert.ok(budget.allows([{ ...writeOf("b/b", 10), canUseReserve: true }]));
  engine.write([writeOf("b/a", undefined)], 0);
  assert.equal(budget.status().rowBytes, 0);
});

test("memory budget: memory is low from 80 % of full on, and until it is below 70 %", () => {
  const engine = new MemoryEngine(EVENTS, HASH_SECRET);
  const budget = new MemoryBudget(2.5 * MIB, MIB, engine);
  const results = [0.75, 0.81, 0.75, 0.69, 0.75].map((share) => {
    engine.write([writeOf("b/a", Math.floor(share * MIB))], 0);
    return budget.checkLow();
  });
  assert.deepEqual(results, [false, true, true, false, false]);
});

test("memory budget: rows survive the compaction that keeps slabs within their limit", () => {
  const engine = new MemoryEngine(EVENTS, HASH_SECRET, MIB);
  const keys = Array.from({ length: 4_000 }, (_, index) => `b/${index}`);
  for (const key of keys) engine.write([writeOf(key, 1_000)], 0);
  for (const key of keys.filter((_, index) => index % 2 === 0)) {
    engine.write([writeOf(key, undefined)], 0);
  }
  const rows = keys.flatMap((key) => engine.get(0, key as Key) ?? []) as Uint8Array[];
  assert.equal(rows.filter((row) => row.length === 1_000 && row[999] === 1).length, 2_000);
  const slabs = new Set(rows.map(({ buffer }) => buffer));
  assert.ok(slabs.size <= 11, `${slabs.size} slabs of 256 KiB hold 2 MB`);
});

test("memory budget: a full replica accepts only the log entries that can use the reserve", () => {
  const entryOf = (bytes: number, canUseReserve: boolean): RowWrite => {
    const row = new Uint8Array(bytes);
    return { partition: LOG_PARTITION, key: "log/1-0" as Key, row, canUseReserve };
  };
  const engine = new MemoryEngine(EVENTS, HASH_SECRET);
  const budget = new MemoryBudget(2 * MIB, MIB, engine);
  engine.write([entryOf(MIB, false)], 0);
  assert.ok(!budget.allows([entryOf(10, false)]));
  assert.ok(budget.allows([entryOf(10, true)]));
});

test("memory budget: an index build stops while there is still space for the writes of clients", () => {
  const engine = new MemoryEngine(EVENTS, HASH_SECRET);
  const budget = new MemoryBudget(2.5 * MIB, MIB, engine);
  const indexRow = { ...writeOf("1/a", 1), partition: INDEX_PARTITION };
  engine.write([writeOf("b/a", 0.875 * MIB)], 0);
  assert.ok(!budget.allows([indexRow]));
  assert.ok(budget.allows([writeOf("b/b", 10), indexRow]));
});
