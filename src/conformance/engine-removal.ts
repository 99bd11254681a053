/** The conformance tests for removing rows. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../core/base/random.ts";
import type { Key } from "../core/model/keys/key.ts";
import type { ScanPosition, ScanSlice } from "../core/storage/engine.ts";
import {
  assertScanned,
  bytes,
  key,
  type Model,
  type OpenHarness,
  scanInSlices,
  statsOf,
} from "./engine-harness.ts";

export function testRemoval(name: string, open: OpenHarness): void {
  testOneRemoved(name, open);
  testAbsentRemoved(name, open);
  testScanWhileRemoving(name, open);
}

function testOneRemoved(name: string, open: OpenHarness): void {
  void test(`${name}: a removed row is absent immediately and can be written again`, async () => {
    const { engine, close } = await open();
    const [one, other] = [key("a"), key("b")];
    engine.write([{ partition: 1, key: one, row: bytes(1, 2) }], 1);
    engine.write([{ partition: 1, key: other, row: bytes(3) }], 1);
    engine.write([{ partition: 2, key: one, row: bytes(4) }], 1);
    const before = engine.get(1, one);
    engine.write([{ partition: 1, key: one, row: undefined }], 2);
    assert.equal(engine.get(1, one), undefined);
    assert.deepEqual(before, bytes(1, 2), "a row that was already read does not change");
    assert.deepEqual(engine.get(1, other), bytes(3));
    assert.deepEqual(engine.get(2, one), bytes(4));
    assert.deepEqual(scanInSlices(engine, 1, 10), [other]);
    assert.deepEqual(engine.stats(), { keys: 2, bytes: 2 * one.length + 2 });
    engine.write([{ partition: 1, key: one, row: bytes(5) }], 3);
    assert.deepEqual(engine.get(1, one), bytes(5));
    assert.deepEqual(scanInSlices(engine, 1, 1).sort(), [one, other].sort());
    await close();
  });

  void test(`${name}: the last write or removal of a key in a batch wins`, async () => {
    const harness = await open();
    const { engine, completions, close } = harness;
    const [partition, row] = [1, bytes(1)];
    engine.write([{ partition, key: key("old"), row }], 1);
    engine.write(
      [
        { partition, key: key("a"), row },
        { partition, key: key("old"), row: undefined },
        { partition, key: key("b"), row: undefined },
        { partition, key: key("b"), row },
        { partition, key: key("a"), row: undefined },
        { partition, key: key("never"), row: undefined },
      ],
      2,
    );
    assert.deepEqual(scanInSlices(engine, 1, 2), [key("b")]);
    await harness.settle();
    assert.deepEqual(scanInSlices(engine, 1, 2), [key("b")]);
    assert.deepEqual(completions, [
      [1, "durable"],
      [2, "durable"],
    ]);
    await close();
  });
}

function testAbsentRemoved(name: string, open: OpenHarness): void {
  void test(`${name}: removing an absent key completes and changes nothing`, async () => {
    const harness = await open();
    const { engine, completions, close } = harness;
    const write = (text: string, row: Uint8Array | undefined, token: number): boolean =>
      engine.write([{ partition: 1, key: key(text), row }], token);
    write("never", undefined, 1);
    write("a", bytes(1), 2);
    write("never", undefined, 3);
    write("a", undefined, 4);
    write("a", undefined, 5);
    await harness.settle();
    write("a", undefined, 6);
    await harness.settle();
    assert.deepEqual(
      completions,
      [1, 2, 3, 4, 5, 6].map((token) => [token, "durable"]),
    );
    assert.deepEqual(engine.stats(), { keys: 0, bytes: 0 });
    assert.deepEqual(scanInSlices(engine, 1, 5), []);
    await close();
  });
}

function testScanWhileRemoving(name: string, open: OpenHarness): void {
  void test(`${name}: removals during a scan do not skip or repeat other keys`, async () => {
    const harness = await open();
    const { engine, close } = harness;
    const random = new Random("engine scan removals");
    for (const isSettled of [true, false]) {
      const keys = Array.from({ length: 300 }, (_, i) => key(`${i}`));
      for (const each of keys) engine.write([{ partition: 7, key: each, row: bytes(1) }], 1);
      if (isSettled) await harness.settle();
      const left = new Set(keys);
      const visited: Key[] = [];
      let from: ScanPosition | undefined = undefined;
      do {
        const slice: ScanSlice = engine.scan(7, from, 1 + random.integer(9));
        visited.push(...slice.entries.map((entry) => entry.key));
        from = slice.next;
        for (const each of left) {
          if (!random.chance(0.02)) continue;
          left.delete(each);
          engine.write([{ partition: 7, key: each, row: undefined }], 1);
        }
        // New keys reuse the positions of removed ones.
        const other = key(`other ${random.integer(1000)}`);
        engine.write([{ partition: 7, key: other, row: bytes(2) }], 1);
        if (random.chance(0.2)) engine.flush();
        if (isSettled && random.chance(0.1)) await harness.settle();
      } while (from !== undefined);
      assert.equal(new Set(visited).size, visited.length, "a key was returned twice");
      const stayed = visited.filter((each) => left.has(each));
      assert.deepEqual(stayed.sort(), [...left].sort());
    }
    await harness.settle();
    await close();
  });
}

/** For durable engines only. */
export function testRemovalIsDurable(name: string, open: OpenHarness): void {
  void test(`${name}: removed rows stay absent across repeated restarts`, async () => {
    let harness = await open();
    const model: Model = new Map([[4, new Map()]]);
    const rows = model.get(4)!;
    const random = new Random("engine removals");
    let token = 0;
    for (let round = 0; round < 12; round++) {
      for (let i = 0; i < 250; i++) {
        const each = key(`${random.integer(random.chance(0.3) ? 8 : 400)}`);
        // Long rows fill segments and trigger compaction. Every fourth round removes most keys.
        const isRemoved = random.chance(round % 4 === 3 ? 0.9 : 0.4);
        const row = isRemoved ? undefined : new Uint8Array(random.integer(3000)).fill(i);
        harness.engine.write([{ partition: 4, key: each, row }], ++token);
        if (row === undefined) rows.delete(each);
        else rows.set(each, row);
        if (random.chance(0.3)) await harness.settle();
      }
      assertScanned(harness.engine, 4, rows, 50);
      harness = await harness.restart();
      assertScanned(harness.engine, 4, rows, 50);
      assert.deepEqual(harness.engine.stats(), statsOf(model));
    }
    await harness.close();
  });
}
