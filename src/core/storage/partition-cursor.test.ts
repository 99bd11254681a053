import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../model/keys/key.ts";
import { MemoryEngine } from "./memory-engine.ts";
import { PartitionCursor } from "./partition-cursor.ts";

/** Partitions 0, 2 and 3 have three rows each, and partition 1 is empty. */
/** An ordered keyspace has a predictable scan order. */
const KEYSPACE = "b,/";

function createEngine(): MemoryEngine {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, { high: 1, low: 2 });
  const row = new Uint8Array(1);
  const writes = [0, 2, 3].flatMap((partition) =>
    ["a", "b", "c"].map((name) => ({
      partition,
      key: `${KEYSPACE}${partition}${name}` as Key,
      row,
    })),
  );
  engine.write(writes, 1);
  return engine;
}

function readSlices(cursor: PartitionCursor): readonly string[] {
  const slices: string[] = [];
  while (!cursor.isDone) {
    const { entries } = cursor.read(2);
    slices.push(entries.map(({ key }) => key.slice(KEYSPACE.length)).join());
  }
  return slices;
}

test("partition cursor: reads one partition by default and fails past its end", () => {
  const cursor = new PartitionCursor(createEngine(), 2);
  assert.deepEqual(readSlices(cursor), ["2a,2b", "2c"]);
  assert.throws(() => cursor.read(1), /no more partitions/);
});

test("partition cursor: reads a range in order, and no slice spans two partitions", () => {
  const cursor = new PartitionCursor(createEngine(), 0, 3);
  assert.deepEqual(readSlices(cursor), ["0a,0b", "0c", "", "2a,2b", "2c"]);
});

test("partition cursor: seek discards the position within the current partition", () => {
  const cursor = new PartitionCursor(createEngine(), 0, 3);
  cursor.read(2);
  cursor.seek(2);
  assert.deepEqual(readSlices(cursor), ["2a,2b", "2c"]);
});
