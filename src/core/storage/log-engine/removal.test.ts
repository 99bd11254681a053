/**
 * Tests that a removed key stays removed through compaction and corruption, and eventually takes no
 * space.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import type { Key } from "../../model/keys/key.ts";
import { keyOf } from "../../model/keys/key.ts";
import { DAMAGED } from "../engine.ts";
import { acceptLosses } from "./accept-losses.ts";
import { pickCompactionTarget } from "./compaction.ts";
import { RECORD_HEADER_BYTES } from "./record.ts";
import { OpenedEngine, PlainDisk, recovered } from "./plain-disk.fixture.ts";
import { Segment, SEGMENT_HEADER_BYTES } from "./segment.ts";
import { Segments } from "./segments.ts";
import { scaled } from "../../base/sweep-size.fixture.ts";

const ROW = new Uint8Array(100).fill(7);
const RECORD_BYTES: number = RECORD_HEADER_BYTES + nth(0).length + ROW.length;
/** The number of records that fill a segment. */
const PER_SEGMENT: number = Math.ceil((4096 - SEGMENT_HEADER_BYTES) / RECORD_BYTES);

function nth(i: number): Key {
  return keyOf("b", `key ${String(i).padStart(4, "0")}`);
}

function logFiles(disk: PlainDisk): readonly string[] {
  return [...disk.files.keys()].filter((name) => name.endsWith(".log")).sort();
}

function dropSegmentIndexes(disk: PlainDisk): PlainDisk {
  const copy = disk.copy();
  for (const name of copy.files.keys()) if (name.endsWith(".index")) copy.files.delete(name);
  return copy;
}

class RemovalHarness extends OpenedEngine {
  remove(partition: number, key: Key): void {
    this.engine.write([{ partition, key, row: undefined }], 0);
  }

  /** Writes `count` rows, each in its own batch. */
  fill(from: number, count: number, row: Uint8Array = ROW): void {
    for (let i = from; i < from + count; i++) {
      this.put(0, nth(i), row);
      this.settle();
    }
  }

  empty(from: number, count: number): void {
    for (let i = from; i < from + count; i++) {
      this.remove(0, nth(i));
      this.settle();
    }
  }
}

test("removal: compaction copies it while an older segment may hold the key", () => {
  const disk = new PlainDisk();
  const opened = new RemovalHarness(disk);
  // All rows of the first segment stay live, except one.
  opened.fill(0, PER_SEGMENT);
  opened.drain();
  opened.remove(0, nth(3));
  // All later rows are overwritten repeatedly.
  for (let round = 0; round < 40; round++) {
    opened.fill(100, 20);
    opened.drain();
    for (const found of [disk.copy(), dropSegmentIndexes(disk)]) {
      const again = new OpenedEngine(found);
      assert.equal(again.engine.get(0, nth(3)), undefined, `round ${round}`);
      assert.deepEqual(again.engine.get(0, nth(4)), ROW);
      assert.equal(again.engine.stats().keys, opened.engine.stats().keys);
    }
  }
  assert.ok(!logFiles(disk).includes("segment-0000000002.log"), "nothing was compacted");
  assert.ok(
    logFiles(disk).includes("segment-0000000001.log"),
    "the first segment was compacted too",
  );
});

test("removal: removing all keys frees almost all space", () => {
  const disk = new PlainDisk();
  const opened = new RemovalHarness(disk);
  opened.fill(0, 1000);
  opened.drain();
  opened.empty(0, 1000);
  opened.drain();
  assert.deepEqual(opened.engine.stats(), { keys: 0, bytes: 0 });
  const bytes = logFiles(disk).reduce((sum, name) => sum + disk.bytes(name).length, 0);
  assert.ok(bytes < 3 * 4096, `${bytes} bytes are left`);
  opened.close();
  const again = new RemovalHarness(disk);
  assert.deepEqual(again.engine.stats(), { keys: 0, bytes: 0 });
  assert.equal(again.engine.findings.lostRegions, 0);
  again.fill(0, 3);
  assert.deepEqual(again.engine.get(0, nth(1)), ROW);
});

test("removal: disk use stays bounded while short-lived keys are added and removed", () => {
  for (const rowBytes of [0, 300]) {
    const disk = new PlainDisk();
    const opened = new RemovalHarness(disk);
    opened.fill(0, 10 * PER_SEGMENT);
    opened.drain();
    const row = new Uint8Array(rowBytes);
    let most = 0;
    for (let i = 0; i < 6000; i++) {
      const key = keyOf("hints", `${String(i).padStart(8, "0")}`);
      opened.put(1, key, row);
      opened.settle();
      opened.remove(1, key);
      opened.settle();
      if (i % 50 === 0) opened.drain();
      const all = logFiles(disk).reduce((sum, name) => sum + disk.bytes(name).length, 0);
      if (i % 50 === 0) most = Math.max(most, all);
    }
    const least = 10 * PER_SEGMENT * RECORD_BYTES;
    assert.ok(most < 1.7 * least, `${most} bytes for ${least}`);
    assert.equal(opened.engine.stats().keys, 10 * PER_SEGMENT);
    const again = new OpenedEngine(disk.copy());
    assert.equal(again.engine.stats().keys, 10 * PER_SEGMENT);
  }
});

test("removal: writes no record for an absent key", () => {
  const disk = new PlainDisk();
  const opened = new RemovalHarness(disk);
  opened.fill(0, 1);
  const before = disk.bytes(logFiles(disk)[0]!).length;
  opened.remove(0, nth(7));
  opened.settle();
  assert.equal(opened.completed, 2);
  assert.equal(disk.bytes(logFiles(disk)[0]!).length, before);
});

test("removal: removes a damaged row, including one that compaction marked as damaged", () => {
  for (const isCompacted of [false, true]) {
    const disk = new PlainDisk();
    const opened = new RemovalHarness(disk);
    opened.fill(0, 3 * PER_SEGMENT);
    // Corrupt the last byte of the row and leave the header intact.
    disk.corrupt(logFiles(disk)[0]!, SEGMENT_HEADER_BYTES + 4 * RECORD_BYTES - 1);
    if (isCompacted) {
      opened.fill(4, PER_SEGMENT - 4);
      opened.drain();
    }
    assert.equal(opened.engine.get(0, nth(3)), DAMAGED);
    opened.remove(0, nth(3));
    assert.equal(opened.engine.get(0, nth(3)), undefined);
    opened.drain();
    for (const found of [disk.copy(), dropSegmentIndexes(disk)]) {
      assert.equal(new OpenedEngine(found).engine.get(0, nth(3)), undefined);
    }
  }
});

/**
 * Writes a segment of live rows, a segment that starts with the removal of one of them, and a third
 * segment.
 */
function removedInTheSecond(): RemovalHarness {
  const opened = new RemovalHarness(new PlainDisk());
  opened.fill(0, PER_SEGMENT);
  opened.remove(0, nth(3));
  opened.fill(100, 2 * PER_SEGMENT);
  return opened;
}

test("removal: a corrupt removal record blocks compaction and the index of its segment", () => {
  const opened = removedInTheSecond();
  const { disk } = opened;
  const second = logFiles(disk)[1]!;
  disk.corrupt(second, SEGMENT_HEADER_BYTES + 9);
  // Overwrite all other records of the segment.
  opened.fill(100, PER_SEGMENT);
  opened.drain();
  assert.equal(opened.engine.get(0, nth(3)), undefined);
  assert.ok(disk.files.has(second), "the segment was compacted");
  assert.ok(!disk.files.has(second.replace(".log", ".index")), "the segment has an index");
  assert.equal(new OpenedEngine(disk.copy()).engine.get(0, nth(3)), DAMAGED);
  // Once it is the first segment, there is no older row for the removal to hide.
  opened.fill(0, PER_SEGMENT);
  opened.drain();
  opened.remove(0, nth(3));
  opened.drain();
  assert.ok(!disk.files.has(second), "the segment was never compacted");
  assert.equal(new OpenedEngine(disk.copy()).engine.get(0, nth(3)), undefined);
});

test("removal: an existing segment index preserves a removal whose record is corrupted later", () => {
  const opened = removedInTheSecond();
  const { disk } = opened;
  opened.drain();
  const second = logFiles(disk)[1]!;
  assert.ok(disk.files.has(second.replace(".log", ".index")));
  disk.corrupt(second, SEGMENT_HEADER_BYTES + 9);
  opened.fill(100, PER_SEGMENT);
  opened.drain();
  assert.ok(disk.files.has(second), "the segment was compacted");
  const again = new OpenedEngine(disk.copy());
  assert.equal(again.engine.get(0, nth(3)), undefined);
  again.drain();
  assert.equal(new OpenedEngine(again.disk.copy()).engine.get(0, nth(3)), undefined);
});

test("removal: after a loss, only keys removed after the loss are absent", () => {
  const disk = new PlainDisk();
  const first = new RemovalHarness(disk);
  first.fill(0, 2 * PER_SEGMENT);
  first.empty(3, 1);
  first.fill(100, 2 * PER_SEGMENT);
  first.close();
  disk.files.delete(logFiles(disk)[3]!);
  const second = new RemovalHarness(disk);
  assert.equal(second.engine.get(0, nth(3)), DAMAGED, "a lost record may have rewritten the key");
  second.remove(0, nth(3));
  second.remove(0, nth(4));
  assert.equal(second.engine.get(0, nth(3)), undefined);
  assert.equal(second.engine.get(0, nth(5)), DAMAGED);
  second.settle();
  second.close();
  const third = new RemovalHarness(disk);
  assert.equal(third.engine.get(0, nth(3)), undefined, "the loss came before the removal");
  assert.equal(third.engine.get(0, nth(4)), undefined);
  assert.equal(third.engine.get(0, nth(5)), DAMAGED);
  third.put(0, nth(3), ROW);
  assert.deepEqual(third.engine.get(0, nth(3)), ROW);
  third.fill(300, 2 * PER_SEGMENT);
  assert.equal(third.engine.get(0, nth(4)), undefined);
  third.close();
  // Cause another loss, after all the removals.
  const last = logFiles(disk).at(-1)!;
  disk.corrupt(last, 3);
  assert.equal(new RemovalHarness(disk.copy()).engine.get(0, nth(4)), DAMAGED);
});

test("removal: accepting losses does not undo a readable removal", () => {
  for (const withIndexes of [true, false]) {
    const opened = removedInTheSecond();
    if (withIndexes) opened.drain();
    opened.close();
    const { disk } = opened;
    disk.files.delete(logFiles(disk)[2]!);
    const log = recovered(disk);
    assert.ok(log.segments.loss !== undefined);
    acceptLosses(disk, log, (result) => assert.equal(result, "done"));
    disk.settle();
    for (let boot = 0; boot < 3; boot++) {
      const again = new RemovalHarness(disk);
      assert.equal(again.engine.findings.lostRegions, 0);
      assert.equal(again.engine.get(0, nth(3)), undefined, `life ${boot}`);
      assert.deepEqual(again.engine.get(0, nth(4)), ROW);
      again.fill(200, 2 * PER_SEGMENT);
      again.drain();
      again.close();
    }
  }
});

test("removal: compaction skips the newest segment and segments that free no space", () => {
  const segments = new Segments();
  const [first, second, third] = [new Segment(1, 1), new Segment(2, 10), new Segment(3, 20)];
  for (const segment of [first, second, third]) segments.add(segment);
  for (const segment of [first, second]) {
    Object.assign(segment, { isSealed: true, isCreated: true, end: 1030 });
  }
  // Neither segment has live records.
  assert.equal(pickCompactionTarget(segments, undefined), first);
  segments.delete(first);
  assert.equal(pickCompactionTarget(segments, undefined), undefined);
  third.isCreated = true;
  assert.equal(pickCompactionTarget(segments, undefined), second);

  // The first segment is entirely live, and the second holds only removals.
  const both = new Segments();
  for (const segment of [first, second, third]) both.add(segment);
  first.liveBytes = 1000;
  second.removalBytes = 1000;
  assert.equal(pickCompactionTarget(both, undefined), first);
  assert.equal(pickCompactionTarget(both, 999), undefined);
  // Part of the second segment is now dead.
  second.removalBytes = 600;
  assert.equal(pickCompactionTarget(both, undefined), second);
  both.recordLoss({ segment: 1, offset: 500 });
  assert.equal(pickCompactionTarget(both, undefined), second);
  // The loss pins the first segment and therefore the removals, so no space can be freed.
  second.removalBytes = 1000;
  assert.equal(pickCompactionTarget(both, undefined), undefined);
});

test("removal: recovery ignores compacted segments that reappear after a crash", () => {
  for (let seed = 0; seed < scaled(20); seed++) {
    const random = new Random(`ghosts ${seed}`);
    const disk = new PlainDisk();
    const resurrected = new Map<string, Uint8Array>();
    const opened = new RemovalHarness(disk);
    const left = new Set<number>();
    const note = (): void => {
      for (const name of logFiles(disk)) resurrected.set(name, disk.bytes(name).slice());
    };
    for (let step = 0; step < 400; step++) {
      const i = random.integer(60);
      if (random.chance(0.5)) {
        opened.put(0, nth(i), ROW);
        left.add(i);
      } else {
        opened.remove(0, nth(i));
        left.delete(i);
      }
      opened.settle();
      note();
      if (random.chance(0.3)) opened.engine.work(4096);
    }
    for (let i = 0; i < 60; i++) if (random.chance(0.95)) opened.remove(0, nth(i));
    opened.settle();
    note();
    opened.drain();
    const crashed = disk.copy();
    for (const [name, bytes] of resurrected) {
      if (!crashed.files.has(name)) crashed.files.set(name, bytes);
    }
    const again = new OpenedEngine(crashed);
    for (let i = 0; i < 60; i++) {
      assert.deepEqual(again.engine.get(0, nth(i)), opened.engine.get(0, nth(i)), `key ${i}`);
    }
    assert.equal(again.engine.findings.lostRegions, 0);
  }
});
