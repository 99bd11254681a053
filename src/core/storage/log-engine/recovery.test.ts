import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { Key } from "../../model/keys/key.ts";
import { keyOf } from "../../model/keys/key.ts";
import { DAMAGED } from "../engine.ts";
import { acceptLosses } from "./accept-losses.ts";
import { SLICE_BYTES } from "./disk-task.ts";
import { KeyIndex } from "./key-index.ts";
import { crc32c } from "../../base/hashes/crc32c.ts";
import { RECORD_HEADER_BYTES, writeRecord } from "./record.ts";
import { MANIFEST_FILES } from "./manifest-file.ts";
import { OpenedEngine, PlainDisk, recover, recovered } from "./plain-disk.fixture.ts";
import { SEGMENT_HEADER_BYTES } from "./segment.ts";
import { scaled } from "../../base/sweep-size.fixture.ts";

const FIRST = "segment-0000000001.log";
const SECOND = "segment-0000000002.log";
const ROW = new Uint8Array(100).fill(7);
const RECORD_BYTES: number = RECORD_HEADER_BYTES + nth(0).length + ROW.length;

function nth(i: number): Key {
  return keyOf("b", `key ${String(i).padStart(4, "0")}`);
}

/** Writes `count` rows, each in its own batch, and closes the engine. */
function filled(count: number, from = 0, disk: PlainDisk = new PlainDisk()): PlainDisk {
  const opened = new OpenedEngine(disk);
  for (let i = from; i < from + count; i++) {
    opened.put(i % 3, nth(i), ROW);
    opened.settle();
  }
  opened.close();
  return disk;
}

function loseManifests(disk: PlainDisk): void {
  for (const file of MANIFEST_FILES) disk.files.delete(file);
}

/** Checks that a row written after recovery is readable, also after another restart. */
function checkStillWritable(disk: PlainDisk): void {
  for (let boot = 0; boot < 2; boot++) {
    const opened = new OpenedEngine(disk);
    const key = keyOf("b", `new ${boot}`);
    opened.put(1, key, ROW);
    opened.settle();
    assert.deepEqual(opened.engine.get(1, key), ROW, "a new row cannot be read");
    opened.drain();
    opened.close();
    const again = new OpenedEngine(disk.copy());
    assert.deepEqual(again.engine.get(1, key), ROW, "a new row cannot be read after a restart");
  }
}

test("recovery: without manifests, new rows are readable after a torn last segment", () => {
  const disk = filled(40);
  assert.ok(disk.files.has(SECOND));
  disk.files.set(SECOND, disk.bytes(SECOND).slice(0, -3));
  loseManifests(disk);
  checkStillWritable(disk);
});

test("recovery: without manifests, new rows are readable after a corrupt last segment header", () => {
  for (const bytes of [SEGMENT_HEADER_BYTES, 400]) {
    const disk = filled(40);
    disk.files.set(SECOND, disk.bytes(SECOND).slice(0, bytes));
    disk.corrupt(SECOND, 3);
    loseManifests(disk);
    assert.equal(new OpenedEngine(disk.copy()).engine.get(0, nth(0)), DAMAGED);
    checkStillWritable(disk);
  }
});

test("recovery: a single segment with a corrupt header and no manifest is a loss, not a new store", () => {
  const disk = filled(5);
  disk.corrupt(FIRST, 3);
  loseManifests(disk);
  const opened = new OpenedEngine(disk);
  assert.equal(opened.engine.get(0, nth(0)), DAMAGED);
  assert.ok(disk.files.has(FIRST), "the segment file was deleted");
});

test("recovery: deletes an unlisted segment without records, even with a corrupt header", () => {
  const disk = filled(5);
  disk.files.set(SECOND, new Uint8Array(SEGMENT_HEADER_BYTES).fill(9));
  const opened = new OpenedEngine(disk);
  assert.deepEqual(opened.engine.get(0, nth(0)), ROW);
  assert.equal(opened.engine.get(0, nth(7)), undefined);
  assert.equal(disk.files.has(SECOND), false);
  assert.deepEqual(opened.engine.findings, { tornBytes: 0, damagedRows: 0, lostRegions: 0 });
});

test("recovery: ignores a file with an out-of-range segment number", () => {
  const disk = filled(5);
  disk.files.set("segment-9999999999.log", new Uint8Array(100));
  const opened = new OpenedEngine(disk);
  assert.deepEqual(opened.engine.get(0, nth(0)), ROW);
  assert.ok(disk.files.has("segment-9999999999.log"), "an unrelated file was deleted");
});

test("recovery: rejects a newer manifest or segment version and changes nothing", () => {
  for (const file of [...MANIFEST_FILES, FIRST]) {
    const disk = filled(5);
    const bytes = disk.bytes(file);
    bytes[5] = 2;
    const checked = file === FIRST ? SEGMENT_HEADER_BYTES - 4 : bytes.length - 4;
    new DataView(bytes.buffer).setUint32(checked, crc32c(bytes, 0, checked, 0));
    const before = disk.copy().files;
    const log = recover(disk);
    assert.match("problem" in log ? log.problem : "", /has format 2, and this release reads 1/);
    assert.deepEqual(disk.files, before);
  }
});

/** Appends a record as a separate batch, as the engine would, and returns its offset. */
function appendRecord(disk: PlainDisk, i: number, hasMore: boolean, sequence: number): number {
  const before = disk.bytes(FIRST);
  const bytes = new Uint8Array(before.length + RECORD_BYTES);
  bytes.set(before);
  const offset = before.length;
  const position = { segment: 1, offset, sequence, durable: offset };
  writeRecord(bytes, offset, position, 1, hasMore, i % 3, nth(i), ROW);
  disk.files.set(FIRST, bytes);
  return offset;
}

test("recovery: a torn write after corruption truncates no durable write and seals the segment", () => {
  const disk = filled(1);
  const rot = disk.bytes(FIRST).length + RECORD_BYTES;
  appendRecord(disk, 1, true, 2);
  assert.equal(appendRecord(disk, 2, false, 3), rot);
  const torn = appendRecord(disk, 3, true, 4);
  appendRecord(disk, 4, false, 5);
  disk.corrupt(FIRST, rot);
  disk.corrupt(FIRST, torn + RECORD_BYTES);
  const log = recovered(disk.copy());
  assert.deepEqual(log.segments.loss, { segment: 1, offset: torn });
  assert.equal(log.findings.tornBytes, 2 * RECORD_BYTES);
  assert.equal(log.segments.get(1).end, torn, "durable records were truncated");
  assert.equal(log.active, undefined);
  checkStillWritable(disk);
});

test("recovery: does not rescan the active segment for each damaged row", () => {
  const disk = new PlainDisk();
  const opened = new OpenedEngine(disk, { segmentBytes: 8 << 20 });
  for (let i = 0; i < 4000; i++) {
    opened.put(0, nth(i), ROW);
    opened.settle();
  }
  const bytes = disk.bytes(FIRST);
  for (let i = 0; i < 2000; i++) {
    disk.corrupt(FIRST, SEGMENT_HEADER_BYTES + i * RECORD_BYTES + RECORD_BYTES - 1);
  }
  disk.bytesRequested = 0;
  const log = recovered(disk);
  assert.equal(log.findings.damagedRows, 2000);
  assert.ok(disk.bytesRequested < 6 * bytes.length, `${disk.bytesRequested} of ${bytes.length}`);
});

test("recovery: never throws or hangs on arbitrary bytes", async () => {
  const file = fc.uint8Array({ maxLength: 3000 });
  const names = [FIRST, SECOND, "segment-0000000001.index", ...MANIFEST_FILES];
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.constantFrom(...names), file), { maxLength: 4 }), (files) => {
      const disk = new PlainDisk();
      for (const [name, bytes] of files) disk.files.set(name, bytes);
      recover(disk);
    }),
    { numRuns: scaled(300) },
  );
});

test("recovery: a header that claims a 4 GiB row causes reads bounded by the file size", () => {
  for (const isSealed of [false, true]) {
    const disk = filled(isSealed ? 40 : 5);
    const bytes = disk.bytes(FIRST);
    const at = SEGMENT_HEADER_BYTES + RECORD_BYTES;
    const view = new DataView(bytes.buffer);
    view.setUint32(at + 20, 0xffff_ffff);
    const position = new Uint8Array(8);
    new DataView(position.buffer).setUint32(0, 1);
    new DataView(position.buffer).setUint32(4, at);
    const headerEnd = at + RECORD_HEADER_BYTES + nth(0).length;
    view.setUint32(at, crc32c(bytes, at + 8, headerEnd, crc32c(position, 0, 8, 0)));
    disk.bytesRequested = 0;
    const opened = new OpenedEngine(disk);
    assert.deepEqual(opened.engine.get(0, nth(0)), ROW);
    assert.equal(opened.engine.get(1, nth(1)), DAMAGED);
    opened.engine.scrub(() => {});
    opened.drain();
    assert.ok(disk.bytesRequested < 20 * bytes.length, `${disk.bytesRequested}`);
  }
});

test("recovery: never throws or hangs on arbitrary header fields with valid checksums", async () => {
  const whole = filled(40);
  const wrong = fc.tuple(fc.nat(39), fc.constantFrom(8, 10, 14, 15, 16, 18, 20, 24), fc.nat());
  await fc.assert(
    fc.property(fc.array(wrong, { minLength: 1, maxLength: 6 }), (corruptions) => {
      const disk = whole.copy();
      for (const [i, field, value] of corruptions) {
        const file = i < 30 ? FIRST : SECOND;
        const at = SEGMENT_HEADER_BYTES + (i % 30) * RECORD_BYTES;
        const bytes = disk.bytes(file);
        if (at + RECORD_BYTES > bytes.length) continue;
        const view = new DataView(bytes.buffer);
        if (field === 20 || field === 24) view.setUint32(at + field, value);
        else if (field === 14 || field === 15) view.setUint8(at + field, value & 3);
        else view.setUint16(at + field, value);
        const position = new Uint8Array(8);
        new DataView(position.buffer).setUint32(0, file === FIRST ? 1 : 2);
        new DataView(position.buffer).setUint32(4, at);
        const end = Math.min(bytes.length, at + RECORD_HEADER_BYTES + view.getUint16(at + 18));
        view.setUint32(at, crc32c(bytes, at + 8, end, crc32c(position, 0, 8, 0)));
      }
      const opened = new OpenedEngine(disk);
      for (let i = 0; i < 40; i++) opened.engine.get(i % 3, nth(i));
      opened.engine.scrub(() => {});
      opened.drain();
      opened.close();
      assert.ok(!("problem" in recover(disk)));
    }),
    { numRuns: scaled(200) },
  );
});

test("recovery: after random corruption, each row is correct or reported as damaged", async () => {
  const whole = filled(40);
  const names = [...whole.files.keys()];
  const wrong = fc.record({
    name: fc.constantFrom(...names),
    position: fc.double({ min: 0, max: 1, noNaN: true }),
    bytes: fc.uint8Array({ minLength: 1, maxLength: 40 }),
    kind: fc.constantFrom("overwrite", "cut", "lose", "broken"),
  });
  await fc.assert(
    fc.property(fc.array(wrong, { minLength: 1, maxLength: 2 }), (corruptions) => {
      // Without the newest manifest, corruption at the end of the log looks like a torn write.
      const hit = corruptions.map(({ name }) => name);
      fc.pre(!(hit.includes(SECOND) && hit.some((name) => name.startsWith("manifest"))));
      const disk = whole.copy();
      for (const { name, position, bytes, kind } of corruptions) {
        const before = disk.files.get(name);
        if (before === undefined) continue;
        const at = Math.floor(position * Math.max(0, before.length - bytes.length));
        if (kind === "overwrite") before.set(bytes.subarray(0, before.length - at), at);
        if (kind === "cut") disk.files.set(name, before.slice(0, at));
        if (kind === "lose") disk.files.delete(name);
        if (kind === "broken") disk.broken.add(name);
      }
      const log = recover(disk);
      if ("problem" in log) return;
      const { engine } = new OpenedEngine(disk);
      for (let i = 0; i < 40; i++) {
        const row = engine.get(i % 3, nth(i));
        assert.ok(row !== undefined, `row ${i} is absent`);
        if (row !== DAMAGED) assert.deepEqual(row, ROW);
      }
    }),
    { numRuns: scaled(400) },
  );
});

test("recovery: compaction terminates on a store with many damaged keys", () => {
  const small = Uint8Array.of(1);
  const disk = new PlainDisk();
  const opened = new OpenedEngine(disk);
  for (let i = 0; i < 1000; i++) {
    opened.put(0, nth(i), small);
    opened.settle();
  }
  opened.drain();
  opened.close();
  const logs = [...disk.files.keys()].filter((name) => name.endsWith(".log"));
  for (const name of logs.slice(0, logs.length / 2)) disk.files.delete(name);
  const again = new OpenedEngine(disk);
  again.drain();
  assert.equal(again.engine.get(0, nth(0)), DAMAGED);
  assert.deepEqual(again.engine.get(0, nth(999)), small);
});

test("accepted losses: the remaining rows are readable after every later restart", () => {
  const disk = filled(100);
  const logs = [...disk.files.keys()].filter((name) => name.endsWith(".log"));
  assert.ok(logs.length >= 4);
  disk.files.delete(logs[1]!);
  disk.corrupt(logs[2]!, SEGMENT_HEADER_BYTES + RECORD_BYTES + 1);
  disk.corrupt(logs[2]!, SEGMENT_HEADER_BYTES + 3 * RECORD_BYTES - 1);
  const doubtful = new OpenedEngine(disk.copy());
  assert.equal(doubtful.engine.get(0, nth(0)), DAMAGED);
  assert.equal(doubtful.engine.get(0, keyOf("b", "never")), DAMAGED);

  const log = recovered(disk);
  assert.ok(log.segments.loss !== undefined);
  let result: unknown = undefined;
  acceptLosses(disk, log, (results) => (result = results));
  disk.settle();
  assert.equal(result, "done");
  for (let start = 0; start < 3; start++) {
    const opened = new OpenedEngine(disk);
    assert.equal(opened.engine.findings.lostRegions, 0);
    assert.equal(opened.engine.findings.damagedRows, 1);
    assert.deepEqual(opened.engine.get(0, nth(0)), ROW);
    assert.equal(opened.engine.get(0, keyOf("b", "never")), undefined);
    const rows = Array.from({ length: 100 }, (_, i) => opened.engine.get(i % 3, nth(i)));
    const count = (row: unknown): number => rows.filter((each) => each === row).length;
    assert.equal(count(DAMAGED), 1, "a damaged row with a known key stays damaged");
    assert.ok(count(undefined) > 20 && count(undefined) < 40, `${count(undefined)} rows are lost`);
    opened.drain();
    opened.close();
  }
});

test("accepted losses: the loss stays recorded after a crash before the manifest is saved", () => {
  const disk = filled(100);
  disk.files.delete(SECOND);
  const log = recovered(disk);
  const manifests = MANIFEST_FILES.map((file) => [file, disk.bytes(file).slice()] as const);
  acceptLosses(disk, log, () => {});
  disk.settle();
  for (const [file, bytes] of manifests) disk.files.set(file, bytes);
  assert.equal(new OpenedEngine(disk).engine.get(0, nth(0)), DAMAGED);
});

test("recovery: a combined write that is torn at any byte is dropped as a whole", () => {
  const opened = new OpenedEngine(filled(1));
  const { engine, disk } = opened;
  const start = disk.bytes(FIRST).length;
  assert.ok(engine.beginCombined(RECORD_BYTES));
  opened.put(0, nth(1), ROW);
  engine.sync();
  opened.settle();
  engine.write([{ partition: 0, key: nth(0), row: undefined }], 0);
  engine.endCombined([{ partition: 0, key: nth(2), row: ROW }], 0);
  opened.settle();
  const bytes = disk.bytes(FIRST);
  assert.ok(bytes.length > start + 2 * RECORD_BYTES);
  for (let end = start; end <= bytes.length; end++) {
    const torn = disk.copy();
    torn.files.set(FIRST, bytes.slice(0, end));
    const after = new OpenedEngine(torn).engine;
    assert.deepEqual(
      [0, 1, 2].map((i) => after.get(0, nth(i))),
      end === bytes.length ? [undefined, ROW, ROW] : [ROW, undefined, undefined],
    );
  }
});

test("a combined write keeps the space for its last rows from other writes", () => {
  const { engine } = new OpenedEngine(Object.assign(new PlainDisk(), { freeBytes: () => 1_000 }));
  const write = (i: number) => [{ partition: 0, key: nth(i), row: ROW }];
  assert.equal(engine.beginCombined(2_000), false);
  assert.ok(engine.beginCombined(800));
  assert.deepEqual([engine.write(write(0), 0), engine.write(write(1), 0)], [true, false]);
  engine.endCombined(write(2), 0);
  assert.ok(engine.write(write(1), 0));
});

test("recovery pauses after a bounded amount of work, in segment indexes, segments and losses", (t) => {
  const keys = 12_000;
  const disk = new PlainDisk();
  const opened = new OpenedEngine(disk, { segmentBytes: 100_000, reserveBytes: 1 << 20 });
  for (let segment = 0; segment < 3; segment++) {
    for (let i = 0; i < keys; i++) opened.put(0, keyOf("b", `${segment} ${i}`), Uint8Array.of(1));
    opened.settle();
  }
  opened.drain();
  opened.close();
  assert.ok(disk.files.has("segment-0000000001.index"));
  disk.corrupt("segment-0000000003.log", SEGMENT_HEADER_BYTES);
  const [set, offsetOf] = (["set", "offsetOf"] as const).map(
    (method) => t.mock.method(KeyIndex.prototype, method).mock,
  );
  const slices: number[] = [];
  const endSlice = (): void => {
    slices.push(set!.callCount() + offsetOf!.callCount());
    for (const mock of [set!, offsetOf!]) mock.resetCalls();
  };
  const log = recovered(disk, { pause: (resume) => (endSlice(), disk.pause(resume)) });
  endSlice();
  assert.deepEqual([log.index.keys.count, log.findings.lostRegions], [3 * keys - 1, 1]);
  assert.ok(Math.max(...slices) < SLICE_BYTES / 10, `${Math.max(...slices)} keys in one slice`);
});
