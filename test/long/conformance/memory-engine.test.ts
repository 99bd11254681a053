import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { halfSipHash } from "#src/core/base/hashes/half-siphash.ts";
import { Random } from "#src/core/base/random.ts";
import { createEntry } from "#src/core/model/causality/context.ts";
import { deleteDelta } from "#src/core/model/causality/record.ts";
import { type Key, keyOf, orderedPrefix } from "#src/core/model/keys/key.ts";
import { SMALL_ROW_BYTES } from "#src/core/storage/engine.ts";
import { MemoryEngine } from "#src/core/storage/memory-engine.ts";
import { encodeRow } from "#src/core/storage/row.ts";
import { testEngine } from "#src/conformance/engine.ts";

const HASH_SECRET = { high: 1, low: 2 };
const NO_EVENTS = { completed: () => {}, failed: () => {} };

testEngine("memory engine", (events) => ({
  engine: new MemoryEngine(events, HASH_SECRET),
  settle: () => {},
}));

test("memory engine: is empty after close", () => {
  const engine = new MemoryEngine(NO_EVENTS, HASH_SECRET);
  engine.write([{ partition: 0, key: keyOf("b", "k"), row: new Uint8Array(9) }], 1);
  engine.close(() => {});
  assert.deepEqual(engine.stats(), { keys: 0, bytes: 0 });
  assert.equal(engine.get(0, keyOf("b", "k")), undefined);
  assert.deepEqual(engine.scan(0, undefined, 1).entries, []);
});

test("memory engine: a few live rows do not pin the memory of overwritten ones", () => {
  const engine = new MemoryEngine(NO_EVENTS, HASH_SECRET);
  let token = 0;
  const write = (text: string): void => {
    const row = new Uint8Array(1024);
    engine.write([{ partition: 0, key: keyOf("b", text), row }], ++token);
  };
  // Each key is overwritten for 256 KiB, which is one slab, and then never again.
  for (let step = 0; step < 40_000; step++) write(`key ${step >> 8}`);
  const rows = engine.scan(0, undefined, 1000).entries.map(({ row }) => row);
  const arrays = new Set(rows.map(({ buffer }) => buffer));
  let held = 0;
  for (const array of arrays) held += array.byteLength;
  const { bytes } = engine.stats();
  assert.ok(held < 4 * bytes + 1024 * 1024, `${held} bytes are held for ${bytes}`);
});

test("memory engine: releases the memory of removed rows", () => {
  const engine = new MemoryEngine(NO_EVENTS, HASH_SECRET);
  const write = (text: string, row: Uint8Array | undefined): boolean =>
    engine.write([{ partition: 0, key: keyOf("b", text), row }], 0);
  for (let i = 0; i < 20_000; i++) write(`key ${i}`, new Uint8Array(1024).fill(i));
  // One row stays live in each slab.
  for (let i = 0; i < 20_000; i++) if (i % 250 !== 0) write(`key ${i}`, undefined);
  const { entries } = engine.scan(0, undefined, 1000);
  assert.equal(entries.length, 80);
  for (let i = 0; i < 80; i++) {
    assert.deepEqual(
      engine.get(0, keyOf("b", `key ${i * 250}`)),
      new Uint8Array(1024).fill(i * 250),
    );
  }
  const arrays = new Set(entries.map(({ row }) => row.buffer));
  let held = 0;
  for (const array of arrays) held += array.byteLength;
  const { bytes } = engine.stats();
  assert.ok(held < 4 * bytes + 1024 * 1024, `${held} bytes are held for ${bytes}`);
});

test("memory engine: memory stays bounded during overwrites while one slab stays sparse", async () => {
  setFlagsFromString("--expose-gc");
  const gc = runInNewContext("gc") as () => void;
  // Array buffers are freed concurrently, so several collections are needed.
  const collect = async (): Promise<void> => {
    for (let i = 0; i < 5; i++) {
      gc();
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  };
  const engine = new MemoryEngine(NO_EVENTS, HASH_SECRET);
  const write = (text: string, size: number): void => {
    engine.write([{ partition: 0, key: keyOf("b", text), row: new Uint8Array(size) }], 0);
  };
  // With this many live rows, the slabs never reach the compaction threshold.
  for (let i = 0; i < 2_000; i++) write(`stays ${i}`, 4_000);
  for (let i = 0; i < 600; i++) {
    write(`hot ${i % 100}`, 1_000);
    if (i === 450) write("stays alone", 1_000);
  }
  await collect();
  const before = process.memoryUsage().arrayBuffers;
  for (let i = 0; i < 60_000; i++) write(`hot ${i % 100}`, 1_000);
  await collect();
  const grown = process.memoryUsage().arrayBuffers - before;
  assert.ok(grown < 16 * 1024 * 1024, `memory grew by ${grown} bytes after 60 MB of overwrites`);
});

test("memory engine: matches a Map while rows of all sizes are replaced, moved and removed", () => {
  const engine = new MemoryEngine(NO_EVENTS, HASH_SECRET, 0);
  const random = new Random("memory engine");
  const prefixes = ["", "a/", "a-longer-bucket/", orderedPrefix("a", "tuple", "p")];
  const sizes = [0, 100, 103, 130, 512, 513, 2_000, 16_383, 16_384];
  const model = new Map<Key, Uint8Array>();
  const kept: (readonly [read: unknown, written: unknown])[] = [];
  for (let step = 0; step < 40_000; step++) {
    // Keys with high numbers are rarely written, so compaction has to move their rows.
    const key = `${random.pick(prefixes)}${random.integer(1 + random.integer(300))}` as Key;
    const length = model.get(key)?.length ?? 0;
    const estimate = engine.rowLength(1, key);
    assert.ok(estimate === length || (estimate > length && estimate < SMALL_ROW_BYTES));
    if (step % 10 === 0) kept.push([engine.get(1, key), model.get(key)]);
    const row = random.chance(0.2) ? undefined : new Uint8Array(random.pick(sizes)).fill(step);
    engine.write([{ partition: 1, key, row }], 0);
    if (row === undefined) model.delete(key);
    else model.set(key, row);
    assert.deepEqual(engine.get(1, key), row);
  }
  for (const [read, written] of kept) assert.deepEqual(read, written, "a row changed after a read");
  const { entries } = engine.scan(1, undefined, Infinity);
  assert.equal(entries.length, model.size);
  for (const { key, row } of entries) assert.deepEqual(row, model.get(key));
  for (const key of model.keys()) engine.write([{ partition: 1, key, row: undefined }], 0);
  assert.deepEqual([engine.stats(), engine.memoryBytes], [{ keys: 0, bytes: 0 }, 0]);
});

test("memory engine: a prefetch changes no result, even if its rows change before their reads", () => {
  const engine = new MemoryEngine(NO_EVENTS, HASH_SECRET);
  const random = new Random("prefetch");
  const model = new Map<Key, Uint8Array | undefined>();
  const prefixes = ["a/", "b/", orderedPrefix("a", "tuple", "p")];
  const draw = (): Key => `${random.pick(prefixes)}${random.integer(3)}` as Key;
  for (let round = 0; round < 2_000; round++) {
    const rows = Array.from({ length: 8 }, () => ({ partition: 1, key: draw() }));
    engine.prefetch(rows);
    for (const expected of rows) {
      const key = random.chance(0.9) ? expected.key : draw();
      assert.deepEqual(engine.get(1, key), model.get(key));
      // Removals are frequent, so that keyspaces are dropped and created again.
      model.set(key, random.chance(0.7) ? undefined : new Uint8Array(round % 20).fill(round));
      engine.write([{ partition: 1, key, row: model.get(key) }], 0);
    }
  }
});

test("memory engine: distinguishes keys with the same hash", () => {
  const keyByHash = new Map<number, Key>();
  let keys: Key[] = [];
  for (let i = 0; keys.length === 0; i++) {
    // The first keyspace of an engine uses the engine's secret unchanged.
    const hash = halfSipHash(HASH_SECRET, `${i}`);
    const other = keyByHash.get(hash);
    if (other === undefined) keyByHash.set(hash, keyOf("b", `${i}`));
    else keys = [other, keyOf("b", `${i}`)];
  }
  const engine = new MemoryEngine(NO_EVENTS, HASH_SECRET);
  const rows = (): unknown => keys.map((key) => engine.get(0, key));
  engine.write(
    keys.map((key, index) => ({ partition: 0, key, row: Uint8Array.of(index) })),
    0,
  );
  assert.deepEqual(rows(), [Uint8Array.of(0), Uint8Array.of(1)]);
  engine.write([{ partition: 0, key: keys[0]!, row: undefined }], 0);
  assert.deepEqual(rows(), [undefined, Uint8Array.of(1)]);
});

test("memory engine: the scan order of a keyspace is unrelated to that of earlier ones", () => {
  const engine = new MemoryEngine(NO_EVENTS, HASH_SECRET);
  const keys = Array.from({ length: 1_000 }, (_, i) => keyOf("b", `${i}`));
  const fillAndClear = (): readonly Key[] => {
    for (const key of keys) engine.write([{ partition: 0, key, row: Uint8Array.of(1) }], 0);
    const { entries } = engine.scan(0, undefined, 100);
    for (const key of keys) engine.write([{ partition: 0, key, row: undefined }], 0);
    return entries.map(({ key }) => key);
  };
  const first = fillAndClear();
  const shared = fillAndClear().filter((key) => first.includes(key));
  assert.ok(shared.length < 30, `${shared.length} of the first 100 keys are the same`);
});

test("memory engine: a scan of due rows finds those that compaction moves meanwhile", () => {
  const engine = new MemoryEngine(NO_EVENTS, HASH_SECRET);
  const row = encodeRow(0, deleteDelta([createEntry({ high: 1, low: 2, epoch: 1 }, 1)])).slice();
  const write = (key: Key, value: Uint8Array | undefined): unknown =>
    engine.write([{ partition: 0, key, row: value }], 1);
  const keys = Array.from({ length: 20_000 }, (_, index) => keyOf("b", `${index}`.padEnd(300)));
  for (const key of keys) write(key, row);
  const unseen = new Set(keys);
  for (let due = engine.scanDue(undefined, 64); due.length > 0;) {
    for (const { key } of due) if (unseen.delete(key)) write(key, undefined);
    // These removals leave sparse slabs ahead of the scan.
    for (const key of keys.slice(unseen.size, unseen.size + 256).filter((_, at) => at % 4 > 0)) {
      if (unseen.delete(key)) write(key, undefined);
    }
    due = engine.scanDue(due.at(-1), 64);
  }
  assert.equal(unseen.size, 0);
});
