import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { ABSENT_DIGEST } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import { keyOf } from "../../model/ring/key.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { DigestRead } from "./store.ts";
import { isSameDigest } from "./store.ts";
import { PendingTreeUpdates } from "./pending-tree-updates.ts";

const PARTITIONS = 4;

/** A test row consists of a one-byte version. */
function rowOf(version: number): Uint8Array {
  return Uint8Array.of(version);
}

function digestOf(row: Uint8Array): { readonly high: number; readonly low: number } {
  return { high: 9, low: row[0]! };
}

function pending(): PendingTreeUpdates {
  return new PendingTreeUpdates({
    scan: () => ({ entries: [], next: undefined }),
    rowDigest: digestOf,
  });
}

test("pending tree updates: each key is flushed once, with its digest before the first write", () => {
  const writes = pending();
  const [a, b, c] = [keyOf("b", "a"), keyOf("b", "b"), keyOf("b", "c")];
  writes.add(0, a, undefined);
  writes.add(0, b, rowOf(4));
  writes.add(0, a, rowOf(1));
  writes.add(1, c, DAMAGED);
  assert.equal(writes.count, 3);
  const applied: [number, Key, DigestRead][] = [];
  writes.flushPartition(0, (...each) => applied.push(each));
  assert.deepEqual(applied, [
    [0, a, ABSENT_DIGEST],
    [0, b, digestOf(rowOf(4))],
  ]);
  assert.equal(writes.count, 1);
  writes.add(0, a, rowOf(2));
  applied.length = 0;
  writes.flushSome(Infinity, (...each) => applied.push(each));
  assert.deepEqual(
    applied.toSorted(([one], [other]) => one - other),
    [
      [0, a, digestOf(rowOf(2))],
      [1, c, DAMAGED],
    ],
  );
  assert.equal(writes.count, 0);
});

test("pending tree updates: flushing in any order and batch size yields the current digests", () => {
  const random = new Random("untold");
  const writes = pending();
  const rows = new Map<Key, Uint8Array>();
  const known = new Map<Key, DigestRead>();
  const stateOf = (key: Key): DigestRead => {
    const row = rows.get(key);
    return row === undefined ? ABSENT_DIGEST : digestOf(row);
  };
  const apply = (_partition: number, key: Key, before: DigestRead): void => {
    assert.ok(isSameDigest(known.get(key) ?? ABSENT_DIGEST, before), `${key}: a gap`);
    known.set(key, stateOf(key));
  };
  for (let step = 0; step < 20_000; step++) {
    const n = random.integer(50);
    const key = keyOf("b", `k${n}`);
    writes.add(n % PARTITIONS, key, rows.get(key));
    if (random.chance(0.2)) rows.delete(key);
    else rows.set(key, rowOf(random.integer(256)));
    if (random.chance(0.01)) writes.flushPartition(random.integer(PARTITIONS), apply);
    if (random.chance(0.01)) writes.flushSome(random.integer(30), apply);
  }
  writes.flushSome(Infinity, apply);
  for (const key of rows.keys()) assert.ok(isSameDigest(known.get(key)!, stateOf(key)));
  assert.equal(writes.count, 0);
});
