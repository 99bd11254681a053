import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import type { Key } from "../../model/keys/key.ts";
import { keyOf } from "../../model/keys/key.ts";
import { KIND_ROW, RECORD_HEADER_BYTES, recordLength, writeRecord } from "./record.ts";
import { finish, PlainDisk } from "./plain-disk.fixture.ts";
import { encodeSegmentHeader, Segment, SEGMENT_HEADER_BYTES } from "./segment.ts";
import { SegmentReader } from "./segment-reader.ts";
import { scaled } from "../../base/sweep-size.fixture.ts";

const KIB = 1024;
const WINDOW_BYTES = 256 * KIB;

interface Record {
  readonly key: Key;
  readonly row: Uint8Array;
  offset: number;
}

/** A segment whose records have the specified key and row lengths. */
class Written {
  readonly disk: PlainDisk = new PlainDisk();
  readonly segment: Segment = new Segment(1, 1);
  readonly records: Record[] = [];

  constructor(lengths: readonly (readonly [key: number, row: number])[]) {
    for (const [i, [keyLength, rowLength]] of lengths.entries()) {
      const key = keyOf("b", `${i}`.padEnd(keyLength, "k"));
      const row = new Uint8Array(rowLength).fill(i % 251);
      this.records.push({ key, row, offset: this.segment.end });
      this.segment.end += recordLength(key, rowLength);
    }
    const bytes = new Uint8Array(this.segment.end);
    bytes.set(encodeSegmentHeader({ number: 1, first: 1, store: new Uint8Array(8) }));
    for (const [i, { key, row, offset }] of this.records.entries()) {
      const place = { segment: 1, offset, sequence: i + 1, durable: 0 };
      writeRecord(bytes, offset, place, KIND_ROW, false, i % 7, key, row);
    }
    this.disk.files.set(this.segment.file, bytes);
  }

  reader(): SegmentReader {
    return new SegmentReader(this.disk, this.segment, this.segment.end);
  }

  corrupt(at: number, count = 1): void {
    this.disk.corrupt(this.segment.file, at, count);
  }

  /** Returns the records that a reader finds, resynchronizing after corrupt regions. */
  visited(): readonly { readonly index: number; readonly isIntact: boolean }[] {
    const reader = this.reader();
    const visited: { index: number; isIntact: boolean }[] = [];
    let found = reader.next();
    while (found !== "end") {
      if (found === "bad") {
        found = finish(reader.resync()) ? "record" : "end";
        continue;
      }
      const index = reader.header.sequence - 1;
      const { key, row, offset } = this.records[index]!;
      const { isIntact } = reader;
      assert.equal(reader.offset, offset);
      assert.equal(reader.key(), key);
      if (isIntact) assert.deepEqual(reader.row(), row);
      visited.push({ index, isIntact });
      found = reader.next();
    }
    return visited;
  }
}

function intact(count: number, without: readonly number[] = []): unknown {
  return Array.from({ length: count }, (_, index) => ({ index, isIntact: true })).filter(
    ({ index }) => !without.includes(index),
  );
}

test("segment reader: reads a mix of small records and records larger than the window", () => {
  const written = new Written([
    [5, 10],
    [5, WINDOW_BYTES - 100],
    [5, WINDOW_BYTES * 3],
    [4096, 0],
    [5, WINDOW_BYTES],
    [5, 1],
  ]);
  assert.deepEqual(written.visited(), intact(6));
});

test("segment reader: reads headers, keys and rows that cross the end of a window", () => {
  const last = RECORD_HEADER_BYTES + 202 + 50;
  for (let before = 0; before <= last + 2; before += 3) {
    const first = WINDOW_BYTES - (RECORD_HEADER_BYTES + 12) - before;
    const written = new Written([
      [10, first],
      [200, 50],
      [200, 50],
    ]);
    assert.deepEqual(written.visited(), intact(3), `${before} bytes before the end of the window`);
  }
});

test("segment reader: reads each byte about once with many small records", () => {
  const written = new Written(Array.from({ length: 20_000 }, () => [10, 30] as const));
  assert.equal(written.visited().length, 20_000);
  const { end } = written.segment;
  assert.ok(written.disk.bytesRequested < 1.2 * end, `${written.disk.bytesRequested} of ${end}`);
});

test("segment reader: finds the next record after a corrupt header, at any distance", () => {
  for (const rowLength of [0, 100, WINDOW_BYTES / 2, WINDOW_BYTES + 1, 3 * WINDOW_BYTES]) {
    const written = new Written([
      [10, 20],
      [10, rowLength],
      [10, 20],
      [10, 20],
    ]);
    written.corrupt(written.records[1]!.offset + 2);
    assert.deepEqual(written.visited(), intact(4, [1]), `a row of ${rowLength} bytes`);
    const { bytesRequested } = written.disk;
    assert.ok(bytesRequested < 4 * written.segment.end + 4 * WINDOW_BYTES, `${bytesRequested}`);
  }
});

test("segment reader: reports a corrupt row and continues, and stops at a corrupt last header", () => {
  const written = new Written([
    [10, 20],
    [10, 300_000],
    [10, 20],
  ]);
  const [, second, third] = written.records;
  written.corrupt(second!.offset + 200_000);
  assert.deepEqual(written.visited(), [
    { index: 0, isIntact: true },
    { index: 1, isIntact: false },
    { index: 2, isIntact: true },
  ]);
  written.corrupt(third!.offset);
  assert.equal(written.visited().length, 2);
});

test("segment reader: sliced resynchronization finds the record in small slices", () => {
  const written = new Written([
    [10, 1000 * KIB],
    [10, 20],
  ]);
  written.corrupt(SEGMENT_HEADER_BYTES);
  const reader = written.reader();
  assert.equal(reader.next(), "bad");
  const search = reader.resync();
  let slices = 0;
  let step = search.next();
  for (; step.done !== true; step = search.next()) {
    assert.ok(step.value > 0 && step.value <= 64 * KIB);
    slices++;
  }
  assert.equal(step.value, true);
  assert.equal(reader.offset, written.records[1]!.offset);
  assert.ok(slices >= 15, `${slices} slices`);
});

test("segment reader: does not compute a checksum at each byte of a row that resembles headers", () => {
  // With these bytes, the kind, key length and flags are plausible at every offset.
  const written = new Written([
    [10, 4000 * KIB],
    [10, 20],
  ]);
  const { offset } = written.records[0]!;
  written.disk.bytes(written.segment.file).fill(1, offset + 40, written.records[1]!.offset);
  written.corrupt(offset);
  const before = process.cpuUsage();
  assert.deepEqual(written.visited(), [{ index: 1, isIntact: true }]);
  assert.ok(process.cpuUsage(before).user < 5_000_000);
});

test("segment reader: treats unreadable and missing bytes as zeros", () => {
  const written = new Written([
    [10, 20],
    [10, 20],
  ]);
  const { file } = written.segment;
  written.disk.files.set(file, written.disk.bytes(file).slice(0, -1));
  assert.deepEqual(written.visited(), [
    { index: 0, isIntact: true },
    { index: 1, isIntact: false },
  ]);
  written.disk.broken.add(file);
  assert.deepEqual(written.visited(), []);
  const gone = new Written([[10, 20]]);
  gone.disk.files.clear();
  assert.deepEqual(gone.visited(), []);
});

test("segment reader: returns only records as written, despite random corruption", () => {
  for (let seed = 0; seed < scaled(60); seed++) {
    const random = new Random(`wrong bytes ${seed}`);
    const written = new Written(
      Array.from({ length: 60 }, () => {
        const rowLength = random.chance(0.05) ? random.integer(400 * KIB) : random.integer(300);
        return [random.between(3, 400), rowLength] as const;
      }),
    );
    const corruptions = random.between(1, 8);
    for (let i = 0; i < corruptions; i++) {
      const count = random.between(1, 600);
      const room = written.segment.end - SEGMENT_HEADER_BYTES - count;
      written.corrupt(SEGMENT_HEADER_BYTES + random.integer(room), count);
    }
    const visited = written.visited().map(({ index }) => index);
    assert.deepEqual(
      visited,
      [...new Set(visited)].sort((left, right) => left - right),
    );
    assert.ok(visited.length >= 60 - corruptions * 20);
  }
});
