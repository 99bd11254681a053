import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { crc32c } from "../../base/hashes/crc32c.ts";
import { Random } from "../../base/random.ts";
import { type Key, keyOf, prefixBounds } from "../../model/keys/key.ts";
import type { AppendResult } from "../disk.ts";
import { rowDueAt } from "../due-row.fixture.ts";
import { DAMAGED } from "../engine.ts";
import { SLICE_BYTES } from "./disk-task.ts";
import { KeyTable } from "../key-table.ts";
import { KeyIndex } from "./key-index.ts";
import type { LogEngineOptions } from "./options.ts";
import { OpenedEngine, PlainDisk } from "./plain-disk.fixture.ts";
import { SAVED_INDEX_FILE } from "./saved-index.ts";
import { SEGMENT_HEADER_BYTES } from "./segment.ts";

const SAVING = { savedIndexKeysMin: 10 };
const PARTITIONS = [0, 1, 40_000];
const KEYSPACES = ["b/", "b,/", "c/"];

/** Writes and removes plain keys, tuple keys and system rows, and sorts one keyspace. */
function writeRandom(opened: OpenedEngine, random: Random, count: number): void {
  for (let i = 1; i <= count; i++) {
    const name = `${random.pick([...KEYSPACES, ""])}key ${random.integer(count >> 3)}`;
    const row = random.chance(0.2) ? undefined : rowDueAt(1_000 + random.integer(50));
    opened.engine.write([{ partition: random.pick(PARTITIONS), key: name as Key, row }], 0);
    if (i % 50 === 0) opened.drain();
  }
  opened.engine.range(0, "b/", "b0", false, 1);
}

function closedStore(
  seed: number,
  count = 300,
  options: Partial<LogEngineOptions> = {},
): PlainDisk {
  const opened = new OpenedEngine(new PlainDisk(), { ...SAVING, ...options });
  writeRandom(opened, new Random(seed), count);
  opened.close();
  assert.ok(opened.disk.files.has(SAVED_INDEX_FILE));
  return opened.disk;
}

/** Returns what the engine derives from its index, without the orders that depend on key IDs. */
function contentsOf({ engine, log }: OpenedEngine): unknown {
  const sorted = (entries: readonly unknown[]): readonly string[] =>
    entries.map((entry) => JSON.stringify(entry)).sort();
  return {
    findings: engine.findings,
    mark: engine.mark,
    stats: engine.stats(),
    liveBytes: [...log.segments]
      .filter(({ isCreated }) => isCreated)
      .map(({ number, liveBytes }) => [number, liveBytes]),
    due: sorted(engine.scanDue(undefined, Infinity).map((due) => ({ ...due, id: 0 }))),
    partitions: PARTITIONS.map((partition) => ({
      tree: [engine.tree(partition).root, engine.tree(partition).branchHashes()],
      rows: sorted(engine.scan(partition, undefined, Infinity).entries),
      totals: sorted(
        [...engine.keyspaces(partition)].map(([n, { keys, bytes }]) => [n, keys, bytes]),
      ),
      keyspaces: KEYSPACES.map((name) => {
        const { from, to } = prefixBounds(name);
        const range = engine.range(partition, from, to, false, Infinity);
        for (const { key, row } of range) assert.deepEqual(engine.get(partition, key), row);
        return [range, sorted(engine.scan(partition, undefined, Infinity, name).entries)];
      }),
    })),
  };
}

function withoutSavedIndex(disk: PlainDisk): OpenedEngine {
  const copy = disk.copy();
  copy.files.delete(SAVED_INDEX_FILE);
  return new OpenedEngine(copy);
}

/** Returns a function that opens a disk and tells whether recovery has inserted any key. */
function opener(t: TestContext): (disk: PlainDisk) => [OpenedEngine, isRebuilt: boolean] {
  const { mock } = t.mock.method(KeyIndex.prototype, "set");
  return (disk) => {
    mock.resetCalls();
    const opened = new OpenedEngine(disk, { ...SAVING, hashSecret: { high: 3, low: 4 } });
    return [opened, mock.callCount() > 0];
  };
}

test("saved index: equals the rebuilt index, also after further writes", (t) => {
  const open = opener(t);
  const disk = closedStore(1, 6_000);
  for (let boot = 0; boot < 3; boot++) {
    const rebuilt = withoutSavedIndex(disk);
    const [loaded, isRebuilt] = open(disk);
    assert.deepEqual([isRebuilt, disk.files.has(SAVED_INDEX_FILE)], [false, false]);
    assert.deepEqual(contentsOf(loaded), contentsOf(rebuilt));
    assert.ok(loaded.engine.scanDue(undefined, Infinity).length > 512);
    writeRandom(loaded, new Random(boot), 1_500);
    assert.deepEqual(contentsOf(loaded), contentsOf(withoutSavedIndex(disk)));
    loaded.close();
  }
});

test("saved index: has a new version whenever its bytes change", () => {
  const bytes = closedStore(1, 2_000).bytes(SAVED_INDEX_FILE);
  const version = new Float64Array(bytes.slice(0, 8).buffer)[0];
  assert.deepEqual([version, crc32c(bytes, 0, bytes.length, 0)], [2, 1_627_313_645]);
});

test("saved index: is rebuilt if it is truncated, corrupt, reordered or unreadable", (t) => {
  const open = opener(t);
  const original = closedStore(2);
  const expected = contentsOf(withoutSavedIndex(original));
  const saved = original.bytes(SAVED_INDEX_FILE);
  const chunk = 512 + 4;
  const swapped = saved.slice();
  swapped.set(saved.subarray(2 * chunk, 3 * chunk), 3 * chunk);
  swapped.set(saved.subarray(3 * chunk, 4 * chunk), 2 * chunk);
  const damaged = [swapped, saved.slice(0, -1)];
  for (let at = 0; at < saved.length; at += chunk / 3) {
    damaged.push(saved.slice(0, at), saved.with(at + 1, saved[at + 1]! ^ (1 << (at % 7))));
  }
  for (const bytes of [...damaged, undefined]) {
    const disk = original.copy();
    if (bytes === undefined) disk.broken.add(SAVED_INDEX_FILE);
    else disk.files.set(SAVED_INDEX_FILE, bytes);
    const [opened, isRebuilt] = open(disk);
    assert.ok(isRebuilt);
    assert.deepEqual(contentsOf(opened), expected);
  }
});

test("saved index: is rebuilt if it is stale, or from another store or another copy", (t) => {
  const open = opener(t);
  const original = closedStore(3);
  const continued = (name: string, isClosed: boolean): PlainDisk => {
    const opened = new OpenedEngine(original.copy(), SAVING);
    opened.put(0, keyOf("b", name), Uint8Array.of(1));
    if (isClosed) opened.close();
    else opened.settle();
    return opened.disk;
  };
  const cases: Record<string, readonly [log: PlainDisk, index: PlainDisk]> = {
    "writes before a kill": [continued("one", false), original],
    "writes before a close": [continued("one", true), original],
    "a restored log": [original.copy(), continued("one", true)],
    "a copy with an equal manifest": [continued("one", true), continued("two", true)],
    "another store": [original.copy(), closedStore(3, 300, { newStoreId: new Uint8Array(8) })],
  };
  for (const [name, [disk, other]] of Object.entries(cases)) {
    const expected = contentsOf(withoutSavedIndex(disk));
    disk.files.set(SAVED_INDEX_FILE, other.bytes(SAVED_INDEX_FILE));
    const [opened, isRebuilt] = open(disk);
    assert.ok(isRebuilt, name);
    assert.deepEqual(contentsOf(opened), expected, name);
  }
});

test("saved index: recovery finds the same damage in the log as without it", () => {
  const original = closedStore(4, 1_000, { segmentBytes: 16_384 });
  const damages: readonly ((disk: PlainDisk, file: string) => unknown)[] = [
    (disk, file) => disk.files.delete(file),
    (disk, file) => disk.broken.add(file),
    (disk, file) => disk.files.set(file, disk.bytes(file).slice(0, -1)),
    (disk, file) => disk.append(file, [Uint8Array.of(1, 2, 3)], () => {}),
    (disk, file) => disk.corrupt(file, 10),
    (disk, file) => disk.corrupt(file, SEGMENT_HEADER_BYTES),
    (disk, file) => disk.corrupt(file, SEGMENT_HEADER_BYTES + 4),
  ];
  const files = [...original.files.keys()].filter((file) => /log$|^manifest/.test(file));
  assert.ok(original.bytes(files.findLast((file) => file.endsWith(".log"))!).length > 5_000);
  for (const file of files) {
    for (const [at, damage] of damages.entries()) {
      const [disk, bare] = [original.copy(), original.copy()];
      bare.files.delete(SAVED_INDEX_FILE);
      const [found, expected] = [disk, bare].map((each) => {
        damage(each, file);
        return contentsOf(new OpenedEngine(each));
      });
      assert.deepEqual(found, expected, `damage ${at} of ${file}`);
    }
  }
});

test("saved index: is not written for few keys, after damage, or after most keys are removed", () => {
  const keys = Array.from({ length: 100 }, (_, i) => keyOf("b", `key ${i}`));
  const isSaved = (count: number, change: (opened: OpenedEngine) => OpenedEngine): boolean => {
    const first = new OpenedEngine(new PlainDisk(), SAVING);
    for (const key of keys.slice(0, count)) first.put(0, key, new Uint8Array(20));
    first.settle();
    const opened = change(first);
    opened.close();
    return opened.disk.files.has(SAVED_INDEX_FILE);
  };
  const corrupt = (opened: OpenedEngine): OpenedEngine => {
    opened.disk.corrupt("segment-0000000001.log", SEGMENT_HEADER_BYTES);
    return opened;
  };
  const results = [
    isSaved(100, (opened) => opened),
    isSaved(9, (opened) => opened),
    isSaved(100, (opened) => {
      assert.equal(corrupt(opened).engine.get(0, keys[0]!), DAMAGED);
      return opened;
    }),
    isSaved(100, (opened) => {
      opened.close();
      return new OpenedEngine(corrupt(opened).disk, SAVING);
    }),
    isSaved(100, (opened) => {
      opened.engine.write(
        keys.slice(40).map((key) => ({ partition: 0, key, row: undefined })),
        0,
      );
      return opened;
    }),
  ];
  assert.deepEqual(results, [true, false, false, false, false]);
});

test("saved index: a close on a disk that fills up succeeds and leaves no part of it", (t) => {
  for (const isEstimated of [false, true]) {
    const disk = closedStore(5);
    const opened = new OpenedEngine(disk, SAVING);
    const isFull = (): boolean => (disk.files.get(SAVED_INDEX_FILE)?.length ?? 0) > 2_000;
    const append = disk.append.bind(disk);
    if (isEstimated) Object.assign(disk, { freeBytes: () => (isFull() ? 600 : Infinity) });
    t.mock.method(disk, "append", (file: string, bytes: [], done: (r: AppendResult) => void) => {
      if (isFull() && !isEstimated) disk.pause(() => done("full"));
      else append(file, bytes, done);
    });
    let isClosed = false;
    opened.engine.close(() => (isClosed = true));
    disk.settle();
    assert.deepEqual([isClosed, disk.files.has(SAVED_INDEX_FILE)], [true, false]);
  }
});

test("saved index: is loaded in slices", (t) => {
  const disk = new PlainDisk();
  const options = { ...SAVING, chunkBytes: 1 << 20 };
  const opened = new OpenedEngine(disk, options);
  for (let i = 0; i < 10_000; i++) opened.put(0, `b,/key ${i}` as Key, Uint8Array.of(1));
  opened.close();
  const { mock } = t.mock.method(KeyTable.prototype, "keyOf");
  const slices: number[] = [];
  const pause = (resume: () => void): void => {
    slices.push(mock.callCount());
    mock.resetCalls();
    disk.pause(resume);
  };
  assert.equal(new OpenedEngine(disk, { ...options, pause }).engine.stats().keys, 10_000);
  const most = Math.max(...slices, mock.callCount());
  assert.ok(most > 0 && most < SLICE_BYTES / 10, `${most} keys in one slice`);
});
