import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import { putDelta, REGISTER } from "../../core/model/causality/record.ts";
import { chunkKeyOf, type Key, keyOf } from "../../core/model/keys/key.ts";
import { RowMerger } from "./row-merger.ts";

function recordOf(low: number): Uint8Array {
  const payload = new Uint8Array(20).fill(low);
  return encodeRecord(
    putDelta([], { high: 0, low, epoch: 1, n: 1, kind: REGISTER, path: "", payload }),
  );
}

test("row merger: merges each key once, in tables of bounded size", async () => {
  const collection = keyOf("b", "collection");
  const chunks = Array.from({ length: 100 }, (_, at) => chunkKeyOf(collection, `${at}`));
  const plain = Array.from({ length: 2_000 }, (_, at) => keyOf("b", `${at}`));
  const keys = [...chunks, ...plain, collection];
  await using merger = new RowMerger(undefined, 12_000);
  // The replicas of a partition add their rows concurrently.
  const addAll = async (low: number): Promise<void> => {
    for (const [at, key] of keys.entries()) {
      assert.ok(merger.add({ key, record: recordOf(low) }));
      if (at % 500 === 0) await merger.spillIfFull();
    }
  };
  await Promise.all([1, 2, 1].map(addAll));
  const found: Key[] = [];
  for await (const table of merger.tables()) {
    if (table.has(collection)) assert.ok(chunks.every((key) => table.has(key)));
    else assert.ok(table.size < 100, `a table has ${table.size} rows`);
    for (const [key, record] of table) {
      assert.equal(decodeRecord(record)!.dots.length, 2);
      found.push(key);
    }
  }
  assert.deepEqual(found.toSorted(), keys.toSorted());
});

test("row merger: rejects a malformed record of a new key and of a known key", async () => {
  await using merger = new RowMerger();
  const [key, malformed] = [keyOf("b", "a"), Uint8Array.of(9, 9)];
  assert.equal(merger.add({ key, record: malformed }), false);
  assert.equal(merger.add({ key, record: recordOf(1) }), true);
  assert.equal(merger.add({ key, record: malformed }), false);
  for await (const table of merger.tables()) assert.deepEqual([...table], [[key, recordOf(1)]]);
});
