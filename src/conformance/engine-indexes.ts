/** The conformance tests for Merkle trees, leaf listings and the index of due rows. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../core/base/random.ts";
import { ABSENT_DIGEST } from "../core/model/causality/record-codec.ts";
import { deleteDelta, EXPIRING, putDelta, REGISTER } from "../core/model/causality/record.ts";
import { expiringPayload, registerPayload } from "../core/model/causality/register.ts";
import { type Key, keyOf } from "../core/model/keys/key.ts";
import { tupleKeyOf } from "../core/model/keys/tuple.ts";
import type { DueRow, Engine, LeafSlice, ScanPosition } from "../core/storage/engine.ts";
import { keyHash, leafOf, MerkleTree } from "../core/storage/merkle-tree.ts";
import { encodeRow, rowDigest } from "../core/storage/row.ts";
import type { OpenHarness } from "./engine-harness.ts";

interface Stored {
  readonly partition: number;
  readonly row: Uint8Array;
  readonly dueSecond: number | undefined;
}

const PARTITIONS = [0, 7, 300];

export function testIndexes(name: string, open: OpenHarness): void {
  void test(`${name}: Merkle trees, leaf listings and due rows match the rows`, async () => {
    let harness = await open();
    const random = new Random("indexes");
    const model = new Map<Key, Stored>();
    for (let round = 0; round < 12; round++) {
      for (let i = 0; i < 300; i++) {
        const number = random.integer(900);
        const [key, partition] = [keyNumbered(number), PARTITIONS[number % PARTITIONS.length]!];
        const stored = random.chance(0.2) ? undefined : randomRow(random, partition);
        harness.engine.write([{ partition, key, row: stored?.row }], i);
        if (stored === undefined) model.delete(key);
        else model.set(key, stored);
        if (i % 20 === 0 && round % 2 === 0) await harness.settle();
      }
      if (round % 3 === 2 && harness.canRestart) harness = await harness.restart();
      for (const partition of PARTITIONS) assertLeaves(harness.engine, model, partition, random);
      assertDue(harness.engine, model);
    }
    await harness.close();
  });
}

function keyNumbered(number: number): Key {
  if (number % 100 === 0) return keyOf("b", `${"long".repeat(500)}${number}`);
  return number % 2 === 0 ? keyOf("b", `${number}`) : tupleKeyOf("b", ["p", number]);
}

/** Returns a tombstone, a value that expires, or a value that does not. */
function randomRow(random: Random, partition: number): Stored {
  const version = { high: 1, low: 2, epoch: 1, n: 1 + random.integer(1_000_000) };
  const dueSecond = random.pick([undefined, 0, 1 + random.integer(50)]);
  const value = new Uint8Array(random.integer(700));
  const time = { ms: 1, tick: 0 };
  const content = dueSecond
    ? { kind: EXPIRING, payload: expiringPayload(time, dueSecond * 1_000 - 1, value) }
    : { kind: REGISTER, payload: registerPayload(time, value) };
  const put = putDelta([], { ...version, path: "", ...content });
  const row = encodeRow(0, dueSecond === 0 ? deleteDelta(put.context) : put);
  return { partition, row, dueSecond };
}

function assertLeaves(
  engine: Engine,
  model: ReadonlyMap<Key, Stored>,
  partition: number,
  random: Random,
): void {
  const rows = [...model].filter(([, stored]) => stored.partition === partition);
  const tree = new MerkleTree();
  for (const [key, { row }] of rows) tree.update(keyHash(key), ABSENT_DIGEST, rowDigest(row));
  assert.deepEqual(engine.tree(partition).branchHashes(), tree.branchHashes());
  assert.ok(!engine.hasDamagedRows(partition));
  const leaves = tree.leaves.used().filter(() => random.chance(0.3));
  const listed: LeafSlice["entries"][number][] = [];
  let from: ScanPosition | undefined = undefined;
  do {
    const slice: LeafSlice = engine.scanLeaves(partition, leaves, from, 1 + random.integer(40));
    listed.push(...slice.entries);
    from = slice.next;
  } while (from !== undefined);
  const expected = rows
    .filter(([key]) => leaves.includes(leafOf(keyHash(key))))
    .map(([key, { row }]) => ({ key, digest: rowDigest(row) }));
  assert.deepEqual(listed.sort(byKey), expected.sort(byKey));
}

function assertDue(engine: Engine, model: ReadonlyMap<Key, Stored>): void {
  const found: DueRow[] = [];
  for (let rows = engine.scanDue(undefined, 1); rows.length > 0;) {
    found.push(...rows);
    rows = engine.scanDue(rows.at(-1), 37);
  }
  const seconds = found.map(({ dueSecond }) => dueSecond);
  assert.deepEqual(
    seconds,
    seconds.toSorted((left, right) => left - right),
  );
  const expected = [...model].flatMap(([key, { partition, dueSecond }]) =>
    dueSecond === undefined ? [] : [{ key, partition, dueSecond }],
  );
  const actual = found.map(({ key, partition, dueSecond }) => ({ key, partition, dueSecond }));
  assert.deepEqual(actual.sort(byKey), expected.sort(byKey));
}

function byKey(left: { readonly key: Key }, right: { readonly key: Key }): number {
  return left.key < right.key ? -1 : 1;
}
