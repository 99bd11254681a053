import assert from "node:assert/strict";
import { test } from "node:test";
import { type Key, keyOf } from "../../model/keys/key.ts";
import type { LeafSlice, ScanPosition } from "../engine.ts";
import { NO_POSITION } from "../hash-table.ts";
import { KeyArena } from "../key-arena.ts";
import { FIRST_POSITION } from "../key-table.ts";
import { keyHash, leafOf } from "../merkle-tree.ts";
import { rowDueAt } from "../due-row.fixture.ts";
import { rowDigest } from "../row.ts";
import { LogEngine } from "./log-engine.ts";
import { OpenedEngine, OPTIONS, PlainDisk, recovered } from "./plain-disk.fixture.ts";
import { type RecoveredSegments, recoverSegments } from "./recovery.ts";
import type { ScrubResult } from "./scrub.ts";
import { SEGMENT_HEADER_BYTES } from "./segment.ts";

const PARTITIONS = [0, 1, 2];
const KEYS: readonly Key[] = Array.from({ length: 300 }, (_, n) => keyOf("b", `k${n}`));

/** Returns an engine whose sealed segments have segment indexes, and hold rows of all kinds. */
function filled(): OpenedEngine {
  const opened = new OpenedEngine(new PlainDisk());
  for (let n = 0; n < KEYS.length + 60; n++) {
    const second = [Infinity, 0, 1_000 - n, Infinity, 5, 5, 1_000 + n][n % 7]!;
    const row = n % 11 === 0 ? undefined : rowDueAt(second, new Uint8Array(40));
    opened.engine.write([{ partition: n % 3, key: KEYS[n % KEYS.length]!, row }], 0);
    opened.settle();
  }
  opened.drain();
  return opened;
}

function sealedOf({ log }: OpenedEngine): { readonly number: number; readonly file: string }[] {
  const sealed = [...log.segments].filter(({ isSealed }) => isSealed);
  assert.ok(sealed.length >= 4, `${sealed.length} sealed segments`);
  return sealed;
}

/** Key IDs change with a restart, and with them the order of the rows of one second. */
function indexesOf(engine: LogEngine): { readonly roots: unknown; readonly due: string[] } {
  const rows = engine.scanDue(undefined, Infinity);
  return {
    roots: PARTITIONS.map((partition) => engine.tree(partition).root),
    due: rows.map(({ partition, key, dueSecond }) => `${dueSecond} ${partition} ${key}`).toSorted(),
  };
}

test("key index: a restart restores trees and due rows, and reads no row that a segment index lists", (t) => {
  const before = filled();
  const expected = indexesOf(before.engine);
  assert.ok(expected.due.length > 100);
  before.close();
  const disk = before.disk.copy();
  const read = t.mock.method(disk, "read");
  assert.deepEqual(indexesOf(new OpenedEngine(disk).engine), expected);
  const sealed = new Set(sealedOf(before).map(({ file }) => file));
  for (const [file, offset, length] of read.mock.calls.map((call) => call.arguments)) {
    assert.ok(!sealed.has(file) || offset + length <= SEGMENT_HEADER_BYTES, `${file} was read`);
  }
  for (const file of disk.files.keys()) if (file.endsWith(".index")) disk.files.delete(file);
  assert.deepEqual(indexesOf(new OpenedEngine(disk).engine), expected, "without segment indexes");
});

test("key index: listing leaves reads no row", () => {
  const { engine, disk } = filled();
  const leaves = KEYS.slice(0, 150).map((key) => leafOf(keyHash(key)));
  const expected = KEYS.flatMap((key) => {
    const row = engine.get(1, key);
    const isListed = typeof row === "object" && leaves.includes(leafOf(keyHash(key)));
    return isListed ? [{ key, digest: rowDigest(row) }] : [];
  });
  assert.ok(expected.length > 30);
  disk.bytesRequested = 0;
  const listed: LeafSlice["entries"][number][] = [];
  let position: ScanPosition | undefined = undefined;
  do {
    const slice = engine.scanLeaves(1, leaves, position, 1);
    listed.push(...slice.entries);
    position = slice.next;
  } while (position !== undefined);
  listed.sort((left, right) => KEYS.indexOf(left.key) - KEYS.indexOf(right.key));
  assert.deepEqual([listed, disk.bytesRequested], [expected, 0]);
});

test("log scrub: after a restart, a scrub resumes at the segment that it had reached", () => {
  const before = filled();
  const sealed = sealedOf(before);
  const { number: from } = sealed[2]!;
  before.engine.scrub(() => assert.fail("the interrupted scrub has finished"));
  while (before.engine.scrubPosition !== from) before.engine.work(1);
  before.close();
  const { engine } = new OpenedEngine(before.disk);
  const results: ScrubResult[] = [];
  engine.scrub((result) => results.push(result), from);
  assert.equal(engine.scrubPosition, from);
  for (let step = 0; step < 1_000 && results.length === 0; step++) engine.work(1);
  assert.deepEqual([results[0]?.segments, engine.scrubPosition], [sealed.length - 2, undefined]);
});

test("key index: a full key arena rejects new keys, and accepts other writes", (t) => {
  const disk = new PlainDisk();
  const results: string[] = [];
  const engine = new LogEngine(disk, OPTIONS, recovered(disk), {
    completed: (token, result) => (results[token] = result),
    failed: (problem) => assert.fail(problem),
  });
  const write = (key: Key, row: Uint8Array | undefined, token: number): boolean =>
    engine.write([{ partition: 0, key, row }], token);
  const [stored, added] = [KEYS[0]!, KEYS[1]!];
  write(stored, rowDueAt(1), 0);
  // Filling the arena would take 4 GiB.
  t.mock.getter(KeyArena.prototype, "isFull", () => true);
  assert.equal(engine.keyLimitShare, 1);
  const accepted = [write(added, rowDueAt(1), 1), write(stored, rowDueAt(2), 2)];
  assert.deepEqual([...accepted, write(stored, undefined, 3)], [false, true, true]);
  engine.flush();
  disk.settle();
  assert.deepEqual(results, ["durable", "full", "durable", "durable"]);
  assert.equal(engine.get(0, added), undefined);
});

test("key index: a rebuild sorts the keys once, in slices, and reports each step", (t) => {
  const keys = Array.from({ length: 18_000 }, (_, n) => {
    return `${["a,/", "b#/", "b/"][n % 3]}${(n * 7_919) % 18_000}` as Key;
  });
  const before = new OpenedEngine(new PlainDisk(), { segmentBytes: 50_000 });
  for (const [n, key] of keys.entries()) {
    before.put(0, key, Uint8Array.of(1));
    if (n % 1_000 === 0) before.settle();
  }
  // This keyspace is small at the end, but has been large.
  const removed = keys.filter((key) => key.startsWith("b/")).slice(5);
  for (const key of removed) before.engine.write([{ partition: 0, key, row: undefined }], 0);
  before.settle();
  const disk = before.disk.copy();
  const comparisons = t.mock.method(KeyArena.prototype, "isBelow").mock;
  const shares = { load: new Set<number>(), rebuild: new Set<number>(), sort: new Set<number>() };
  const pause = (resume: () => void): void =>
    disk.pause(() => {
      const { step, done, total } = progress();
      shares[step].add(done / total);
      resume();
    });
  let log: RecoveredSegments | undefined;
  const progress = recoverSegments(disk, { ...OPTIONS, pause }, (found) => {
    log = found as RecoveredSegments;
  });
  disk.settle();
  assert.equal(comparisons.callCount(), 0);
  for (const { size } of [shares.rebuild, shares.sort]) {
    assert.ok(size > 2, "no report between 0 and 1");
  }
  assert.equal(progress().done, progress().total);
  const table = log!.index.keys;
  const expected = keys.filter((key) => !key.startsWith("b/")).sort();
  const keyIds: number[] = [];
  for (let position = FIRST_POSITION; position !== NO_POSITION;) {
    position = table.walk(0, position, keyIds.length + 1_000, keyIds);
  }
  assert.deepEqual(
    keyIds.slice(5).map((keyId) => table.keyOf(keyId)),
    expected,
  );
  const digits = t.mock.method(KeyArena.prototype, "digitAt").mock;
  assert.deepEqual(
    [table.keyspaces.range(0, "b/", "b0", false, 9).length, digits.callCount()],
    [5, 0],
  );
});
