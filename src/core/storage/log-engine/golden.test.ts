/**
 * Golden tests of the log format. The fixtures are small stores written once by an independent
 * implementation. They must always stay readable, and the writer must produce the same bytes for
 * the same format version. A failure here means that the format changed: add a new version, and do
 * not edit these fixtures.
 *
 *     v1, segment 1 sealed     a=apple │ b=bread c="" d=dates │ a=avocado │ x damaged │ a long key
 *         segment 2 active     b=brioche │ \xff\x00=00…ff last=end
 *
 *     v1-removed, segment 1    a=apple │ b=bread c=cherry │ -a │ -b c=cocoa │ -d e=00…
 *                 segment 2    -c │ a=again │ -b f=fig              │ ends a write, - removes
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { utf8Encode } from "../../base/utf8.ts";
import type { Key } from "../../model/keys/key.ts";
import { keyOf } from "../../model/keys/key.ts";
import { DAMAGED } from "../engine.ts";
import { summaryOf } from "../row-index.ts";
import { runTask } from "./disk-task.ts";
import { collectEntries, storeSegmentIndex } from "./segment-index-job.ts";
import { DAMAGED_LENGTH } from "./key-index.ts";
import { KIND_DAMAGED, KIND_REMOVED, KIND_ROW, recordLength } from "./record.ts";
import { SegmentWriter } from "./segment-writer.ts";
import { decodeManifest, encodeManifest, type SegmentManifest } from "./manifest.ts";
import { OpenedEngine, OPTIONS, PlainDisk, recovered, STORE } from "./plain-disk.fixture.ts";
import { TailCache } from "./tail-cache.ts";
import { SegmentReader } from "./segment-reader.ts";

const FIXTURES = new URL("../../../../src/core/storage/log-engine/fixtures/", import.meta.url);
const SEGMENT_INDEX = "segment-0000000001.index";

const LONG_KEY: Key = keyOf(
  "b".repeat(64),
  String.fromCharCode(...Array.from({ length: 4096 }, (_, i) => (i * 7) % 256)),
);
const ALL_BYTES: Uint8Array = Uint8Array.from({ length: 256 }, (_, i) => i);

interface Row {
  readonly kind: number;
  readonly partition: number;
  readonly key: Key;
  readonly row: Uint8Array;
}

function row(partition: number, key: Key, bytes: Uint8Array | string): Row {
  return { kind: KIND_ROW, partition, key, row: textOrBytes(bytes) };
}

function textOrBytes(bytes: Uint8Array | string): Uint8Array {
  return typeof bytes === "string" ? utf8Encode(bytes) : bytes;
}

/** The writes in order. Each is a separate batch. */
const WRITES: readonly (readonly Row[])[] = [
  [row(0, keyOf("carts", "a"), "apple")],
  [
    row(0, keyOf("carts", "b"), "bread"),
    row(7, keyOf("carts", "c"), ""),
    row(65_535, keyOf("carts", "d"), "dates"),
  ],
  [row(0, keyOf("carts", "a"), "avocado")],
  [{ kind: KIND_DAMAGED, partition: 9, key: keyOf("carts", "x"), row: EMPTY_BYTES }],
  [row(300, LONG_KEY, "!")],
  [row(0, keyOf("carts", "b"), "brioche")],
  [row(0, keyOf("carts", "\xff\x00"), ALL_BYTES), row(65_535, keyOf("s", "last"), "end")],
];

const CURRENT: readonly Row[] = [
  ...WRITES[1]!.slice(1),
  ...WRITES[2]!,
  ...WRITES[4]!,
  ...WRITES[5]!,
  ...WRITES[6]!,
];

function removal(partition: number, key: Key): Row {
  return { kind: KIND_REMOVED, partition, key, row: EMPTY_BYTES };
}

const LARGE = Uint8Array.from({ length: 4200 }, (_, i) => i * 7);

const WRITES_AND_REMOVALS: readonly (readonly Row[])[] = [
  [row(0, keyOf("carts", "a"), "apple")],
  [row(0, keyOf("carts", "b"), "bread"), row(7, keyOf("carts", "c"), "cherry")],
  [removal(0, keyOf("carts", "a"))],
  [removal(0, keyOf("carts", "b")), row(7, keyOf("carts", "c"), "cocoa")],
  [removal(65_535, keyOf("carts", "d")), row(300, keyOf("carts", "e"), LARGE)],
  [removal(7, keyOf("carts", "c"))],
  [row(0, keyOf("carts", "a"), "again")],
  [removal(0, keyOf("carts", "b")), row(9, keyOf("carts", "f"), "fig")],
];

/** The writes of each store, by fixture directory. */
const STORES = { v1: WRITES, "v1-removed": WRITES_AND_REMOVALS };

function fixtures(store: keyof typeof STORES): PlainDisk {
  const disk = new PlainDisk();
  const directory = new URL(`${store}/`, FIXTURES);
  for (const name of readdirSync(directory)) {
    disk.files.set(name, new Uint8Array(readFileSync(new URL(name, directory))));
  }
  return disk;
}

for (const withIndex of [true, false]) {
  test(`golden log: every row is read, ${withIndex ? "with" : "without"} the segment index`, () => {
    const disk = fixtures("v1");
    if (!withIndex) disk.files.delete(SEGMENT_INDEX);
    const { engine, log } = new OpenedEngine(disk);
    assert.equal(engine.stats().keys, CURRENT.length + 1);
    for (const { partition, key, row: bytes } of CURRENT) {
      assert.deepEqual(engine.get(partition, key), bytes, key.slice(0, 20));
      assert.equal(engine.get(partition + 1, key), undefined);
    }
    assert.equal(engine.get(9, keyOf("carts", "x")), DAMAGED);
    assert.equal(engine.get(0, keyOf("carts", "y")), undefined);
    assert.deepEqual(engine.findings, { tornBytes: 0, damagedRows: 1, lostRegions: 0 });
    assert.deepEqual(log.store, STORE);
    assert.equal(log.sequence, 10);
    assert.equal(log.active?.number, 2);
    assert.equal(log.segments.get(1).isIndexed, withIndex);
  });
}

for (const withIndex of [true, false]) {
  test(`golden log: removed keys are absent, ${withIndex ? "with" : "without"} the segment index`, () => {
    const disk = fixtures("v1-removed");
    if (!withIndex) disk.files.delete(SEGMENT_INDEX);
    const { engine, log } = new OpenedEngine(disk);
    const last = WRITES_AND_REMOVALS.at(-1)![1]!;
    const current = [WRITES_AND_REMOVALS[4]![1]!, ...WRITES_AND_REMOVALS[6]!, last];
    assert.equal(engine.stats().keys, current.length);
    for (const { partition, key, row: bytes } of current) {
      assert.deepEqual(engine.get(partition, key), bytes, key);
    }
    assert.equal(engine.get(0, keyOf("carts", "b")), undefined);
    assert.equal(engine.get(7, keyOf("carts", "c")), undefined);
    assert.equal(engine.get(65_535, keyOf("carts", "d")), undefined);
    assert.deepEqual(engine.findings, { tornBytes: 0, damagedRows: 0, lostRegions: 0 });
    assert.equal(log.sequence, 12);
    assert.equal(log.segments.get(1).isIndexed, withIndex);
  });
}

for (const [store, writes] of Object.entries(STORES)) {
  test(`golden log, ${store}: records are read in order with all their fields`, () => {
    const disk = fixtures(store as keyof typeof STORES);
    const { segments } = recovered(disk);
    const met: unknown[] = [];
    for (const segment of segments) {
      const reader = new SegmentReader(disk, segment, segment.end);
      while (reader.next() === "record") {
        const { kind, partition, hasMore, sequence } = reader.header;
        assert.ok(reader.isIntact);
        met.push([sequence, hasMore, { kind, partition, key: reader.key(), row: reader.row() }]);
      }
    }
    let sequence = 0;
    const expected = writes.flatMap((write) =>
      write.map((each, index) => [++sequence, index < write.length - 1, each]),
    );
    assert.deepEqual(met, expected);
  });
}

const NEWEST_GENERATION = 3;

/**
 * Gives the written manifest the generation of the newest fixture manifest. The older fixture
 * manifest is only decoded and encoded again.
 */
function withGeneration(written: Uint8Array, fixture: Uint8Array): Uint8Array {
  const [ours, theirs] = [decodeManifest(written), decodeManifest(fixture)] as SegmentManifest[];
  const isNewest = theirs!.generation === NEWEST_GENERATION;
  return encodeManifest(isNewest ? { ...ours!, generation: theirs!.generation } : theirs!);
}

for (const [store, writes] of Object.entries(STORES)) {
  test(`golden log, ${store}: the same writes produce the same bytes`, () => {
    const disk = new PlainDisk();
    const log = recovered(disk);
    disk.files.delete("reserve");
    const { segments, index, manifest, reserve } = log;
    const tailCache = new TailCache(OPTIONS.chunkBytes, OPTIONS.tailCacheBytes);
    const events = { completed: () => {}, failed: (problem: string) => assert.fail(problem) };
    const writer = new SegmentWriter({
      ...{
        disk,
        options: OPTIONS,
        store: log.store,
        segments,
        tailCache,
        manifest,
        reserve,
        events,
      },
      ...{ sequence: 0, active: undefined, segmentBytes: () => OPTIONS.segmentBytes },
    });
    for (const write of writes) {
      for (const [at, { kind, partition, key, row: bytes }] of write.entries()) {
        const offset = writer.append(kind, at < write.length - 1, partition, key, bytes);
        const length = kind === KIND_ROW ? recordLength(key, bytes.length) : DAMAGED_LENGTH;
        const { number } = writer.segment;
        const stored = kind === KIND_ROW ? bytes : DAMAGED;
        if (kind === KIND_REMOVED) index.remove(partition, key, number, offset);
        else index.set(partition, key, number, offset, length, summaryOf(partition, stored));
      }
      writer.flush();
      disk.settle();
    }
    const collecting = collectEntries(disk, segments.get(1), index);
    let step = collecting.next();
    while (step.done !== true) step = collecting.next();
    runTask(storeSegmentIndex(disk, segments.get(1), step.value.bytes), (result) =>
      assert.equal(result, "done"),
    );
    disk.settle();
    manifest.save((result) => assert.equal(result, "done"));
    disk.settle();
    const expected = fixtures(store as keyof typeof STORES);
    assert.deepEqual([...disk.files.keys()].sort(), [...expected.files.keys()].sort());
    for (const [name, bytes] of expected.files) {
      // The number of manifest saves is not part of the format, so the generation is normalized.
      const written = name.startsWith("manifest")
        ? withGeneration(disk.bytes(name), bytes)
        : disk.bytes(name);
      assert.equal(Buffer.from(written).toString("hex"), Buffer.from(bytes).toString("hex"), name);
    }
  });
}
