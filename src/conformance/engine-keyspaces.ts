/** The conformance tests for ranges, and for the scans and totals of keyspaces. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../core/base/random.ts";
import type { Key } from "../core/model/keys/key.ts";
import {
  boundAfter,
  chunkKeyOf,
  chunkPrefix,
  keyOf,
  keyspaceOf,
  prefixBounds,
} from "../core/model/keys/key.ts";
import { tupleKeyOf } from "../core/model/keys/tuple.ts";
import type { Engine, ScanPosition, ScanSlice } from "../core/storage/engine.ts";
import { assertScanned, bytes, type OpenHarness, scanInSlices, statsOf } from "./engine-harness.ts";

const PARTITION = 3;
const BUCKETS = ["a", "a-b", "b"];
const KEYSPACES = BUCKETS.flatMap((bucket) => [`${bucket}/`, `${bucket},/`, `${bucket}#/`]);
/** The chunk keys of these collections are around the lengths at which keys are split. */
const LONG_NAMES = [1789, 1791, 1792, 1793, 3591, 4096].map((length) => "x".repeat(length));

export function testKeyspaces(name: string, open: OpenHarness): void {
  void test(`${name}: ranges, keyspace scans and keyspace totals match a model`, async () => {
    let harness = await open();
    const random = new Random("keyspaces");
    const rows = new Map<Key, Uint8Array>();
    for (let round = 0; round < 12; round++) {
      for (let i = 0; i < 150; i++) {
        const key = randomKey(random);
        const isRemoval = random.chance(round < 9 ? 0.25 : 0.9);
        const row = isRemoval ? undefined : new Uint8Array(1 + random.integer(20)).fill(i);
        harness.engine.write([{ partition: PARTITION, key, row }], i);
        harness.engine.write([{ partition: PARTITION + 1, key, row: bytes(0) }], i);
        if (row === undefined) rows.delete(key);
        else rows.set(key, row);
      }
      if (round % 3 === 1) await harness.settle();
      if (round % 3 === 2 && harness.canRestart) harness = await harness.restart();
      assertScanned(harness.engine, PARTITION, rows, 7);
      assertKeyspaces(harness.engine, rows);
      for (let i = 0; i < 60; i++) assertRange(harness.engine, rows, random);
    }
    for (const key of rows.keys()) {
      harness.engine.write([{ partition: PARTITION, key, row: undefined }], 0);
    }
    if (harness.canRestart) harness = await harness.restart();
    assertKeyspaces(harness.engine, new Map());
    await harness.close();
  });

  for (const kind of ["plain", "tuple"] as const) testOrder(name, open, kind);
  testKeyspaceScans(name, open);
}

function testOrder(name: string, open: OpenHarness, kind: "plain" | "tuple"): void {
  const keyAt = (n: number): Key =>
    kind === "plain" ? keyOf("a", `${n}`) : tupleKeyOf("a", [n % 7, n]);
  void test(`${name}: ${kind} keys stay in order while a keyspace grows and shrinks`, async () => {
    const harness = await open();
    const { engine, close } = harness;
    const random = new Random("plain order");
    const rows = new Map<Key, Uint8Array>();
    const length = kind === "plain" ? 6_000 : 1_500;
    const all = Array.from({ length }, (_, i) => keyAt((i * 7_919) % length));
    for (const share of [1, 0.5, 0.05, 0.002, 0.1]) {
      for (const key of all) {
        const row = random.chance(share) ? new Uint8Array(1 + random.integer(60)) : undefined;
        if (row !== undefined) rows.set(key, row);
        else if (!rows.delete(key)) continue;
        engine.write([{ partition: PARTITION, key, row }], 0);
      }
      await harness.settle();
      const { from, to } = prefixBounds(keyspaceOf(keyAt(0)));
      const listed = engine.range(PARTITION, from, to, false, all.length).map(({ key }) => key);
      assert.deepEqual(listed, [...rows.keys()].sort());
      for (let i = 0; i < 20; i++) assertRange(engine, rows, random, () => random.pick(all));
    }
    await close();
  });
}

function testKeyspaceScans(name: string, open: OpenHarness): void {
  void test(`${name}: a scan of a keyspace returns each stable row once`, async () => {
    const { engine, close } = await open();
    const write = (key: Key, row: Uint8Array | undefined): boolean =>
      engine.write([{ partition: PARTITION, key, row }], 0);
    for (const at of [
      (i: number) => keyOf("a", `${i}`),
      (i: number) => tupleKeyOf("a", ["p", i]),
    ]) {
      for (let i = 0; i < 200; i++) write(at(i), bytes(i % 2));
      const stable: Key[] = [];
      let from: ScanPosition | undefined = undefined;
      let step = 0;
      do {
        const slice: ScanSlice = engine.scan(PARTITION, from, 5, keyspaceOf(at(0)));
        for (const { key, row } of slice.entries) if (row[0] === 0) stable.push(key);
        write(at(1 + 2 * ((step * 37) % 100)), undefined);
        write(at(-++step), bytes(1));
        from = slice.next;
      } while (from !== undefined);
      assert.deepEqual(stable.sort(), Array.from({ length: 100 }, (_, i) => at(2 * i)).sort());
    }
    await close();
  });
}

function randomKey(random: Random): Key {
  const bucket = BUCKETS[random.integer(BUCKETS.length)]!;
  const number = random.integer(20);
  const kind = random.integer(4);
  if (kind === 0) return keyOf(bucket, `${number}`);
  if (kind === 1) return tupleKeyOf(bucket, [random.chance(0.5) ? "p" : "p/q", number - 10]);
  const id = String.fromCharCode(255 - number);
  if (kind === 2) return chunkKeyOf(keyOf(bucket, "c"), id);
  return chunkKeyOf(keyOf("b", LONG_NAMES[random.integer(LONG_NAMES.length)]!), id);
}

function assertKeyspaces(engine: Engine, rows: ReadonlyMap<Key, Uint8Array>): void {
  const totals = engine.keyspaces(PARTITION);
  assert.deepEqual(new Set(totals.keys()), new Set([...rows.keys()].map(keyspaceOf)));
  for (const keyspace of KEYSPACES) {
    const own = new Map([...rows].filter(([key]) => key.startsWith(keyspace)));
    assert.deepEqual(scanInSlices(engine, PARTITION, 4, keyspace).sort(), [...own.keys()].sort());
    const { keys = 0, bytes: size = 0 } = totals.get(keyspace) ?? {};
    assert.deepEqual({ keys, bytes: size }, statsOf(new Map([[PARTITION, own]])));
  }
}

function assertRange(
  engine: Engine,
  rows: ReadonlyMap<Key, Uint8Array>,
  random: Random,
  draw = randomKey,
): void {
  const [one, other] = [draw(random), draw(random)];
  const long = chunkPrefix(keyOf("b", LONG_NAMES[random.integer(LONG_NAMES.length)]!));
  const whole = prefixBounds(keyspaceOf(one));
  const { from, to } = [
    whole,
    prefixBounds(long),
    { from: one, to: keyspaceOf(other) === whole.from ? other : whole.to },
    { from: boundAfter(one), to: whole.to },
    { from: whole.from, to: one },
    { from: one, to: boundAfter(one) },
  ][random.integer(6)]!;
  const keys = [...rows.keys()].filter((key) => key >= from && key < to).sort();
  const limit = 1 + random.integer(12);
  for (const isReverse of [false, true]) {
    const expected = (isReverse ? keys.toReversed() : keys).slice(0, limit);
    assert.deepEqual(
      engine.range(PARTITION, from, to, isReverse, limit),
      expected.map((key) => ({ key, row: rows.get(key) })),
    );
  }
}
