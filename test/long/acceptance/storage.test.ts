/**
 * Tests the storage guarantees of one node: compaction loses no data, and each sync policy syncs as
 * documented.
 */
import assert from "node:assert/strict";
import fs, { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { open, text, type OpenOptions, type Store } from "gramme";
import { until } from "../../support/clusters/local-cluster.ts";
import { recordSettings } from "../../support/usage.ts";

const KEYS = 200;
const WRITERS = 4;
const STEPS = 400;
const ROUNDS_MAX = 50;
/** Small enough that a few thousand writes fill many segments. */
const LOG_SIZES = { segmentBytes: 65_536, reserveBytes: 65_536, tailCacheBytes: 65_536 };
const QUIET_MS = 300;
const REST_MS = 200;

function directory(t: TestContext): string {
  const dir = mkdtempSync(join(tmpdir(), "gramme-acceptance-"));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  return dir;
}

/** Runs concurrent writers on disjoint keys, so the order of each key's changes is known. */
async function work(store: Store, expected: Map<string, string>): Promise<void> {
  const bucket = store.bucket("map", text);
  const writer = async (own: number): Promise<void> => {
    for (let step = 0; step < STEPS; step++) {
      const key = `${(own + WRITERS * step * 7) % KEYS}`;
      assert.equal(await bucket.get(key), expected.get(key), `key ${key}, step ${step}`);
      if (step % 5 === 0) {
        await bucket.delete(key);
        expected.delete(key);
      } else {
        const value = `${step} ${".".repeat((step * 13) % 900)}`;
        await bucket.put(key, value);
        expected.set(key, value);
      }
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, (_, own) => writer(own)));
}

async function check(store: Store, expected: ReadonlyMap<string, string>): Promise<void> {
  const bucket = store.bucket("map", text);
  const keys = Array.from({ length: KEYS }, (_, key) => `${key}`);
  const values = await bucket.getMany(keys);
  for (const [at, key] of keys.entries()) assert.equal(values[at], expected.get(key), key);
}

/** Returns whether the first segment has been compacted away. */
function isCompacted(dir: string): boolean {
  return !readdirSync(join(dir, "log")).includes("segment-0000000001.log");
}

const ENGINES: readonly (readonly [string, (dir: string) => OpenOptions])[] = [
  ["memory", () => ({ memory: true })],
  ["log", (dir) => ({ dataDir: dir, ...LOG_SIZES })],
  ["lmdb", (dir) => ({ dataDir: dir, engine: "lmdb" })],
  ["rocksdb", (dir) => ({ dataDir: dir, engine: "rocksdb" })],
];

for (const [engine, optionsIn] of ENGINES) {
  test(`storage ${engine}: concurrent writes, reads and compaction match a reference map`, async (t) => {
    const dir = directory(t);
    const expected = new Map<string, string>();
    const store = await open(optionsIn(dir));
    for (let round = 0; round < 1 || (engine === "log" && !isCompacted(dir)); round++) {
      assert.ok(round < ROUNDS_MAX, "no segment was ever compacted");
      await work(store, expected);
      await check(store, expected);
      // Compaction yields to requests. The pause lets it start, and it continues into the next
      // round.
      if (engine === "log") await new Promise((rested) => setTimeout(rested, REST_MS));
    }
    await store.close();
    if (engine === "memory") return;
    const again = await open(optionsIn(dir));
    await check(again, expected);
    await again.close();
  });
}

/** Counts this process's syncs: explicit calls, and writes to files opened with O_DSYNC. */
function countSyncs(t: TestContext): () => number {
  const { O_DSYNC } = fs.constants;
  const syncing = new Set<number>();
  let count = 0;
  const { open: openFile, writev, fdatasync, fsync } = fs;
  const replace = (name: keyof typeof fs, call: (...args: never[]) => void): void => {
    t.mock.method(fs, name, call as never);
  };
  type Opened = (error: Error | null, descriptor: number) => void;
  replace("open", (path: string, flags: number, mode: number, answer: Opened) => {
    openFile(path, flags, mode, (error, descriptor) => {
      if (error === null && (flags & O_DSYNC) !== 0) syncing.add(descriptor);
      else syncing.delete(descriptor);
      answer(error, descriptor);
    });
  });
  replace("writev", (descriptor: number, ...rest: never[]) => {
    if (syncing.has(descriptor)) count += 1;
    Reflect.apply(writev, fs, [descriptor, ...rest]);
  });
  for (const sync of [fdatasync, fsync]) {
    replace(sync.name as keyof typeof fs, (...args: never[]) => {
      count += 1;
      Reflect.apply(sync, fs, args);
    });
  }
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.restoreAll();
    syncBuiltinESMExports();
  });
  return () => count;
}

test("storage: sync always syncs before responding, interval soon after, and never only on close", async (t) => {
  const syncs = countSyncs(t);
  const opened = async (options: object): Promise<Store> => {
    const store = await open(recordSettings({ dataDir: directory(t), ...LOG_SIZES, ...options }));
    await store.put("first", 1);
    await sleep(QUIET_MS);
    return store;
  };
  const always = await opened({ sync: "always" });
  for (let i = 0; i < 10; i++) {
    const before = syncs();
    await always.put("key", i);
    assert.ok(syncs() > before, "the put was acknowledged without a sync");
  }
  await always.close();

  const interval = await opened({ sync: "interval", syncIntervalMs: 20 });
  for (let i = 0; i < 5; i++) {
    const before = syncs();
    await interval.put("key", i);
    await until("the write is synced after the interval", () => syncs() > before);
  }
  await interval.close();

  for (const lazy of [{ sync: "never" }, { sync: "interval", syncIntervalMs: 600_000 }]) {
    const store = await opened(lazy);
    const before = syncs();
    for (let i = 0; i < 10; i++) await store.put("key", i);
    await sleep(QUIET_MS);
    assert.equal(syncs(), before, JSON.stringify(lazy));
    await store.close();
    assert.ok(syncs() > before, "a clean shutdown always syncs");
  }
});
