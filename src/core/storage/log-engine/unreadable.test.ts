/** Tests that transient read errors cause no data loss. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Key, keyOf, orderedPrefix, prefixBounds } from "../../model/keys/key.ts";
import { UNREADABLE } from "../disk.ts";
import { DAMAGED } from "../engine.ts";
import { decodeManifest } from "./manifest.ts";
import { MANIFEST_FILES } from "./manifest-file.ts";
import { OpenedEngine, PlainDisk } from "./plain-disk.fixture.ts";

const FIRST = "segment-0000000001.log";
const SECOND = "segment-0000000002.log";
const ROW = new Uint8Array(100).fill(7);
const NEW_ROW = new Uint8Array(100).fill(9);

/** A disk on which reads of one byte range fail. */
class FlakyDisk extends PlainDisk {
  reads = 0;
  unreadable: { readonly file: string; readonly from: number; readonly to: number } | undefined;

  override read(file: string, offset: number, length: number): Uint8Array | typeof UNREADABLE {
    this.reads++;
    const { unreadable } = this;
    const isMet =
      unreadable?.file === file && offset < unreadable.to && offset + length > unreadable.from;
    return isMet ? UNREADABLE : super.read(file, offset, length);
  }
}

function nth(i: number): Key {
  return keyOf("b", `key ${String(i).padStart(4, "0")}`);
}

function fill(opened: OpenedEngine, from: number, to: number, row: Uint8Array = ROW): void {
  for (let i = from; i < to; i++) {
    opened.put(0, nth(i), row);
    opened.settle();
  }
}

for (const stop of ["clean", "killed"]) {
  test(`read errors: writes made while the last segment is unreadable survive (${stop})`, () => {
    const disk = new PlainDisk();
    const first = new OpenedEngine(disk);
    fill(first, 0, 60);
    first.close();
    disk.broken.add(SECOND);
    const unreadable = new OpenedEngine(disk);
    fill(unreadable, 0, 10, NEW_ROW);
    if (stop === "clean") unreadable.close();
    disk.broken.clear();
    const healthy = new OpenedEngine(disk);
    for (let i = 0; i < 10; i++) {
      assert.deepEqual(healthy.engine.get(0, nth(i)), NEW_ROW, `key ${i}`);
    }
    assert.equal(healthy.log.findings.tornBytes, 0);
  });
}

test("read errors: an unreadable end of the active segment is not truncated as torn", () => {
  const disk = new FlakyDisk();
  fill(new OpenedEngine(disk, { segmentBytes: 1 << 20 }), 0, 100);
  const { length } = disk.bytes(FIRST);
  disk.unreadable = { file: FIRST, from: 8192, to: length };
  const unreadable = new OpenedEngine(disk);
  assert.equal(unreadable.log.findings.lostRegions, 1);
  assert.equal(unreadable.engine.get(0, nth(99)), DAMAGED);
  assert.equal(disk.bytes(FIRST).length, length);
  disk.unreadable = undefined;
  const healthy = new OpenedEngine(disk);
  for (let i = 0; i < 100; i++) {
    assert.notEqual(healthy.engine.get(0, nth(i)), undefined, `key ${i}`);
  }
});

for (const isBusy of [false, true]) {
  test(`read errors: rewritten rows go to a new segment after the file is lost (${isBusy})`, () => {
    const disk = new PlainDisk();
    const opened = new OpenedEngine(disk, { segmentBytes: 1 << 20 });
    fill(opened, 0, 40);
    disk.files.delete(FIRST);
    if (isBusy) opened.put(0, nth(100), ROW);
    assert.equal(opened.engine.get(0, nth(0)), DAMAGED);
    opened.settle();
    // Repair writes each row only once, so that write must be readable.
    fill(opened, 0, 40, NEW_ROW);
    for (let i = 0; i < 40; i++) assert.deepEqual(opened.engine.get(0, nth(i)), NEW_ROW, `${i}`);
    assert.ok(disk.files.has(SECOND));
  });
}

test("read errors: compaction and segment indexes do not record a transient error as damage", () => {
  for (const unreadableUntil of ["indexes", "compaction"]) {
    const disk = new FlakyDisk();
    const opened = new OpenedEngine(disk);
    fill(opened, 0, 100);
    if (unreadableUntil === "compaction") opened.drain();
    for (let i = 0; i < 100; i++) if (i % 4 > 0) fill(opened, i, i + 1);
    disk.unreadable = { file: FIRST, from: 0, to: 4096 };
    opened.drain();
    disk.unreadable = undefined;
    for (let i = 0; i < 100; i++) assert.deepEqual(opened.engine.get(0, nth(i)), ROW, `key ${i}`);
    // A scrub makes the segment eligible for compaction again.
    opened.engine.scrub(() => {});
    for (let round = 0; round < 40; round++) opened.drain();
    fill(opened, 0, 100);
    opened.drain();
    assert.ok(!disk.files.has(FIRST), unreadableUntil);
    const again = new OpenedEngine(disk);
    for (let i = 0; i < 100; i++) assert.deepEqual(again.engine.get(0, nth(i)), ROW, `key ${i}`);
  }
});

test("read errors: a segment is compacted if the unreadable range has no live rows", () => {
  const disk = new FlakyDisk();
  const opened = new OpenedEngine(disk);
  fill(opened, 0, 60);
  opened.drain();
  disk.unreadable = { file: FIRST, from: 0, to: 4096 };
  fill(opened, 0, 60);
  opened.drain();
  assert.ok(!disk.files.has(FIRST));
});

test("manifest: recovery restores two matching copies after a crash during a save", () => {
  const disk = new PlainDisk();
  const moments: PlainDisk[] = [];
  const append = disk.append.bind(disk);
  disk.append = (file, pieces, result) => {
    append(file, pieces, result);
    if (file.startsWith("manifest")) moments.push(disk.copy());
  };
  const opened = new OpenedEngine(disk);
  fill(opened, 0, 100);
  for (let i = 1; i < 100; i += 2) fill(opened, i, i + 1);
  opened.drain();
  for (const moment of moments) {
    new OpenedEngine(moment).drain();
    for (const file of MANIFEST_FILES) {
      const corrupted = moment.copy();
      const manifest = decodeManifest(corrupted.bytes(file));
      assert.ok(manifest !== undefined);
      corrupted.corrupt(file, 20);
      assert.equal(new OpenedEngine(corrupted).log.findings.lostRegions, 0);
    }
  }
});

test("read errors: a range reads neighboring rows together and reports only the damaged ones", () => {
  const disk = new FlakyDisk();
  const prefix = orderedPrefix("b", "tuple", "ada");
  const first = new OpenedEngine(disk, { segmentBytes: 1 << 20 });
  for (let i = 10; i < 30; i++) first.put(0, `${prefix}${i}` as Key, ROW);
  first.close();
  const { engine } = new OpenedEngine(disk, { segmentBytes: 1 << 20 });
  const { from, to } = prefixBounds(prefix);
  const rows = (isReverse: boolean): unknown[] =>
    engine.range(0, from, to, isReverse, 20).map(({ row }) => row);
  const intact: unknown[] = Array.from({ length: 20 }, () => ROW);
  for (const isReverse of [false, true]) {
    disk.reads = 0;
    assert.deepEqual(rows(isReverse), intact);
    assert.equal(disk.reads, 1);
  }
  const rowAt = (i: number): number => Buffer.from(disk.bytes(FIRST)).indexOf(`${prefix}${i}`) + 20;
  disk.corrupt(FIRST, rowAt(13));
  assert.deepEqual(rows(false), intact.with(3, DAMAGED));
  disk.unreadable = { file: FIRST, from: rowAt(17), to: rowAt(17) + 1 };
  assert.deepEqual(rows(false), intact.with(3, DAMAGED).with(7, DAMAGED));
});
