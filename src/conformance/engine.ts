/**
 * The conformance suite for the `Engine` interface in `src/core/storage/engine.ts`. The tests for
 * removal are in `engine-removal.ts`.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Random } from "../core/base/random.ts";
import { USER_KEY_BYTES_MAX, type Key } from "../core/model/keys/key.ts";
import type { ScanPosition, ScanSlice } from "../core/storage/engine.ts";
import { testIndexes } from "./engine-indexes.ts";
import { testKeyspaces } from "./engine-keyspaces.ts";
import { testRemovalIsDurable, testRemoval } from "./engine-removal.ts";
import {
  assertScanned,
  bytes,
  key,
  type EngineFactory,
  type Model,
  type OpenHarness,
  openHarness,
  scanInSlices,
  type EngineHarness,
  statsOf,
  nextTick,
  writeBoth,
} from "./engine-harness.ts";

export function testEngine(name: string, createEngine: EngineFactory): void {
  const open = (): Promise<EngineHarness> => openHarness(createEngine, []);
  testOneRow(name, open);
  testRemoval(name, open);
  testCompletions(name, open);
  testScan(name, open);
  testScanWhileWriting(name, open);
  testKeyspaces(name, open);
  testIndexes(name, open);
  testAgainstModel(name, open);
  testInterleaved(name, open);
  testClosing(name, open);
}

/** Also tests that completed writes survive a restart. */
export function testDurableEngine(name: string, createEngine: EngineFactory): void {
  testEngine(name, createEngine);
  testReopening(name, () => openHarness(createEngine, []));
  testRemovalIsDurable(name, () => openHarness(createEngine, []));
}

function testOneRow(name: string, open: OpenHarness): void {
  void test(`${name}: a write is visible at once, only under its partition and key`, async () => {
    const { engine, close } = await open();
    assert.equal(engine.get(1, key("a")), undefined);
    engine.write([{ partition: 1, key: key("a"), row: bytes(1, 2) }], 1);
    assert.deepEqual(engine.get(1, key("a")), bytes(1, 2));
    assert.equal(engine.get(2, key("a")), undefined);
    assert.equal(engine.get(1, key("b")), undefined);
    await close();
  });

  void test(`${name}: the last write of a key wins, also within a batch`, async () => {
    const { engine, close } = await open();
    engine.write([{ partition: 1, key: key("a"), row: bytes(1) }], 1);
    engine.write(
      [
        { partition: 1, key: key("a"), row: bytes(2) },
        { partition: 1, key: key("b"), row: bytes(3) },
        { partition: 1, key: key("a"), row: bytes(4) },
      ],
      2,
    );
    assert.deepEqual(engine.get(1, key("a")), bytes(4));
    assert.deepEqual(engine.get(1, key("b")), bytes(3));
    await close();
  });

  void test(`${name}: stores empty rows and large rows`, async () => {
    const { engine, close } = await open();
    for (const length of [0, 1, 16 * 1024 - 1, 16 * 1024, 256 * 1024, 1024 * 1024 + 1]) {
      const row = Uint8Array.from({ length }, (_, index) => index * 7);
      engine.write([{ partition: 0, key: key(`${length}`), row }], length);
      assert.deepEqual(engine.get(0, key(`${length}`)), row, `${length} bytes`);
    }
    await close();
  });

  void test(`${name}: keys may contain any bytes`, async () => {
    const { engine, close } = await open();
    const keys = ["\x00", "\xff", "\x00\x00", "__proto__", "constructor", "a/b", "{"].map(key);
    for (const [index, each] of keys.entries()) {
      engine.write([{ partition: 0, key: each, row: bytes(index) }], index);
    }
    for (const [index, each] of keys.entries()) assert.deepEqual(engine.get(0, each), bytes(index));
    await close();
  });

  void test(`${name}: later writes do not modify a row that was already read`, async () => {
    const { engine, close } = await open();
    engine.write([{ partition: 0, key: key("a"), row: bytes(1, 2, 3) }], 1);
    const before = engine.get(0, key("a"));
    for (let round = 0; round < 2000; round++) {
      const row = new Uint8Array(500).fill(round);
      engine.write([{ partition: 0, key: key(round % 2 === 0 ? "a" : `k${round}`), row }], round);
    }
    assert.deepEqual(before, bytes(1, 2, 3));
    await close();
  });
}

function testCompletions(name: string, open: OpenHarness): void {
  void test(`${name}: completes each token once, in write order`, async () => {
    const harness = await open();
    const { engine, completions, close } = harness;
    const tokens = [5, 0, 7, 7, 2 ** 40, 0];
    for (const token of tokens) {
      engine.write([{ partition: 0, key: key(`${token}`), row: bytes(1) }], token);
    }
    await harness.settle();
    assert.deepEqual(
      completions,
      tokens.map((token) => [token, "durable"]),
    );
    await close();
  });

  void test(`${name}: a batch is completed once`, async () => {
    const harness = await open();
    const { engine, completions, close } = harness;
    const writes = ["a", "b", "a"].map((text) => ({ partition: 0, key: key(text), row: bytes(1) }));
    engine.write(writes, 9);
    await harness.settle();
    assert.deepEqual(completions, [[9, "durable"]]);
    await close();
  });
}

function testScan(name: string, open: OpenHarness): void {
  void test(`${name}: a scan returns each row of a partition once, at any limit`, async () => {
    const { engine, close } = await open();
    const texts = Array.from({ length: 50 }, (_, index) => `key ${(index * 37) % 50}`);
    for (const text of texts) {
      engine.write([{ partition: 3, key: key(text), row: bytes(text.length) }], 1);
      engine.write([{ partition: 4, key: key(`other ${text}`), row: bytes(0) }], 1);
    }
    engine.write([{ partition: 3, key: key(texts[7]!), row: bytes(99) }], 1);
    const whole = engine.scan(3, undefined, 1000).entries;
    assert.deepEqual(whole.map((entry) => entry.key).sort(), texts.map(key).sort());
    for (const entry of whole) assert.deepEqual(entry.row, engine.get(3, entry.key));
    for (const limit of [1, 7, 49, 50, 51]) {
      assert.deepEqual(
        scanInSlices(engine, 3, limit),
        whole.map((entry) => entry.key),
      );
    }
    assert.deepEqual(engine.scan(5, undefined, 10), { entries: [], next: undefined });
    await close();
  });
}

function testScanWhileWriting(name: string, open: OpenHarness): void {
  void test(`${name}: a scan during writes returns each unmodified row once`, async () => {
    const harness = await open();
    const { engine, close } = harness;
    const random = new Random("engine scan");
    const untouched = new Map<Key, Uint8Array>();
    for (let i = 0; i < 400; i++) {
      const each = key(`${random.integer(1e9)}`);
      const row = new Uint8Array(random.integer(200)).fill(i);
      engine.write([{ partition: 7, key: each, row }], i);
      untouched.set(each, row);
      if (i % 90 === 0) await harness.settle();
    }
    const hot = [...untouched.keys()].filter(() => random.chance(0.2));
    for (const each of hot) untouched.delete(each);
    const visited = new Map<Key, number>();
    let from: ScanPosition | undefined = undefined;
    do {
      const slice: ScanSlice = engine.scan(7, from, 1 + random.integer(20));
      for (const entry of slice.entries) {
        visited.set(entry.key, (visited.get(entry.key) ?? 0) + 1);
        if (untouched.has(entry.key)) assert.deepEqual(entry.row, untouched.get(entry.key));
      }
      from = slice.next;
      for (let i = 0; i < 5; i++) {
        const isNew = visited.size < 300 && random.chance(0.5);
        const each = isNew ? key(`${random.integer(1e9)}`) : hot[random.integer(hot.length)]!;
        engine.write([{ partition: 7, key: each, row: bytes(i) }], i);
      }
      if (random.chance(0.3)) await harness.settle();
      else if (random.chance(0.5)) engine.flush();
    } while (from !== undefined);
    for (const each of untouched.keys()) assert.equal(visited.get(each), 1, each);
    await harness.settle();
    await close();
  });
}

function testAgainstModel(name: string, open: OpenHarness): void {
  void test(`${name}: rows and statistics match a Map over thousands of writes`, async () => {
    const harness = await open();
    const { engine, close } = harness;
    const random = new Random("engine model");
    const model = new Map<string, Uint8Array>();
    for (let step = 0; step < 8000; step++) {
      const partition = random.integer(4);
      // A few keys are written constantly, and most only once or twice.
      const each = key(`${random.chance(0.7) ? random.integer(5) : random.integer(2000)}`);
      const row = new Uint8Array(random.integer(random.chance(0.01) ? 40_000 : 300)).fill(step);
      const isRemoved = random.chance(0.2);
      engine.write([{ partition, key: each, row: isRemoved ? undefined : row }], step);
      if (isRemoved) model.delete(`${partition} ${each}`);
      else model.set(`${partition} ${each}`, row);
      if (step % 100 === 0) await harness.settle();
    }
    for (const [rowId, row] of model) {
      const at = rowId.indexOf(" ");
      const stored = engine.get(Number(rowId.slice(0, at)), rowId.slice(at + 1) as Key);
      assert.deepEqual(stored, row, rowId);
    }
    let size = 0;
    for (const [rowId, row] of model) size += rowId.length - 2 + row.length;
    assert.deepEqual(engine.stats(), { keys: model.size, bytes: size });
    await close();
  });
}

function testInterleaved(name: string, open: OpenHarness): void {
  void test(`${name}: matches a Map with interleaved writes, reads, scans and pauses`, async () => {
    let harness = await open();
    const random = new Random("engine interleaved");
    const model: Model = new Map([0, 1, 300].map((partition) => [partition, new Map()]));
    const partitions = [...model.keys()];
    const expected: number[] = [];
    for (let step = 0; step < 3000; step++) {
      const { engine } = harness;
      const partition = partitions[random.integer(3)]!;
      const rows = model.get(partition)!;
      const each = key(`${random.integer(random.chance(0.5) ? 10 : 500)}`);
      if (random.chance(0.6)) {
        expected.push(step);
        writeBoth(harness, model, random, step);
      } else if (random.chance(0.8)) {
        assert.deepEqual(engine.get(partition, each), rows.get(each));
      } else {
        assertScanned(engine, partition, rows, 1 + random.integer(200));
      }
      if (random.chance(0.05)) engine.flush();
      if (random.chance(0.05)) await nextTick();
      if (random.chance(0.01)) {
        await harness.settle();
        assert.equal(harness.completions.length, expected.length);
      }
      if (harness.canRestart && random.chance(0.003)) harness = await harness.restart();
    }
    await harness.settle();
    assert.deepEqual(
      harness.completions,
      expected.map((token) => [token, "durable"]),
    );
    for (const partition of partitions) {
      assertScanned(harness.engine, partition, model.get(partition)!, 33);
    }
    assert.deepEqual(harness.engine.stats(), statsOf(model));
    await harness.close();
  });
}

function testClosing(name: string, open: OpenHarness): void {
  void test(`${name}: close completes flushed and unflushed writes`, async () => {
    const { engine, completions, close } = await open();
    for (let token = 0; token < 50; token++) {
      engine.write([{ partition: 0, key: key(`${token}`), row: bytes(token) }], token);
      if (token === 20) engine.flush();
      if (token === 30) await nextTick();
    }
    await close();
    assert.deepEqual(
      completions,
      Array.from({ length: 50 }, (_, token) => [token, "durable"]),
    );
  });

  void test(`${name}: an unused engine is empty and closes`, async () => {
    const harness = await open();
    harness.engine.flush();
    assert.deepEqual(harness.engine.stats(), { keys: 0, bytes: 0 });
    await harness.close();
    assert.deepEqual(harness.completions, []);
  });
}

function testReopening(name: string, open: OpenHarness): void {
  void test(`${name}: never completes a write synchronously`, async () => {
    const { engine, completions, close } = await open();
    engine.write([{ partition: 0, key: key("a"), row: bytes(1) }], 1);
    engine.flush();
    assert.deepEqual(completions, []);
    await close();
  });

  void test(`${name}: completes no part of a combined write before its end`, async () => {
    const harness = await open();
    const { engine, completions } = harness;
    const write = (token: number) => [{ partition: 0, key: key(`${token}`), row: bytes(token) }];
    assert.ok(engine.beginCombined(100));
    engine.write(write(1), 1);
    engine.flush();
    await sleep(20);
    assert.deepEqual([engine.get(0, key("1")), completions], [bytes(1), []]);
    engine.endCombined(write(2), 2);
    await harness.settle();
    assert.deepEqual(completions.flat(), [1, "durable", 2, "durable"]);
    const reopened = await harness.restart();
    assert.equal(reopened.engine.stats().keys, 2);
    await reopened.close();
  });

  void test(`${name}: keeps every row after reopening and accepts more writes`, async () => {
    let harness = await open();
    const model: Model = new Map([2, 255, 256, 1023].map((partition) => [partition, new Map()]));
    const random = new Random("engine reopened");
    for (let round = 0; round < 4; round++) {
      for (let i = 0; i < 100; i++) writeBoth(harness, model, random, i);
      harness = await harness.restart();
      assert.deepEqual(harness.engine.stats(), statsOf(model));
      for (const [partition, rows] of model) assertScanned(harness.engine, partition, rows, 17);
    }
    await harness.close();
  });

  void test(`${name}: stores and distinguishes keys of every length`, async () => {
    let harness = await open();
    const rows = new Map<Key, Uint8Array>();
    const most = "x".repeat(USER_KEY_BYTES_MAX - 1);
    for (const length of [1, 500, 1787, 1788, 1789, 1790, 1791, 2000, 3589, 3590, 4095]) {
      for (const end of ["a", "b", "\xff"]) rows.set(key(most.slice(0, length) + end), bytes(1));
    }
    for (const round of [1, 2]) {
      for (const each of rows.keys()) {
        rows.set(each, Uint8Array.from(Buffer.from(`${round} ${each.length} ${each.at(-1)}`)));
        harness.engine.write([{ partition: 9, key: each, row: rows.get(each)! }], round);
      }
      assertScanned(harness.engine, 9, rows, 4);
      harness = await harness.restart();
      assertScanned(harness.engine, 9, rows, 5);
      assert.deepEqual(harness.engine.stats(), statsOf(new Map([[9, rows]])));
    }
    for (const each of [...rows.keys()].filter((_, index) => index % 2 === 0)) {
      rows.delete(each);
      harness.engine.write([{ partition: 9, key: each, row: undefined }], 3);
      assert.equal(harness.engine.get(9, each), undefined);
    }
    harness = await harness.restart();
    assertScanned(harness.engine, 9, rows, 5);
    assert.deepEqual(harness.engine.stats(), statsOf(new Map([[9, rows]])));
    await harness.close();
  });
}
