/**
 * The background job that writes the index of a sealed segment. The file lists every key whose
 * current record is in the segment, and every absent key that the segment removes.
 *
 *     collect from the segment and index ─▶ wait until appends are durable ─▶ write the file
 *
 * Superseded records are omitted, so the records that replaced them must be durable first.
 * Otherwise a crash could lose both. Writes continue while the segment is read, so the wait comes
 * after the collection.
 */
import type { Key } from "../../model/keys/key.ts";
import { type AppendResult, type Disk, UNREADABLE } from "../disk.ts";
import { NO_KEY_ID } from "../key-table.ts";
import { skipCorruptRegion, rereadRow } from "./corrupt-region.ts";
import { type EngineJob, type DiskTask, SLICE_BYTES } from "./disk-task.ts";
import { SegmentIndexWriter } from "./segment-index.ts";
import { type KeyIndex, DAMAGED_LENGTH, REMOVED_LENGTH } from "./key-index.ts";
import { KIND_REMOVED, KIND_ROW, recordLength } from "./record.ts";
import type { SegmentWriter } from "./segment-writer.ts";
import { SegmentReader } from "./segment-reader.ts";
import type { Segment } from "./segment.ts";
import type { Segments } from "./segments.ts";
import { DAMAGED_SUMMARY, NO_SUMMARY } from "../row-index.ts";

export interface SegmentIndexDeps {
  readonly disk: Disk;
  readonly segments: Segments;
  readonly index: KeyIndex;
  readonly writer: SegmentWriter;
}

export interface CollectedIndex {
  readonly bytes: Uint8Array;
  /**
   * Part of the segment is corrupt. The index covers the rows in that part, but not its removals.
   */
  readonly hasCorruptRegion: boolean;
  /** A row is listed as damaged because of a read error, which may be transient. */
  readonly isUnreadable: boolean;
}

export function* segmentIndexJob(segment: Segment, deps: SegmentIndexDeps): EngineJob {
  const { disk, segments, index, writer } = deps;
  const { bytes, hasCorruptRegion, isUnreadable } = yield* collectEntries(disk, segment, index);
  segment.isUnreadable = isUnreadable;
  if (isUnreadable) return "done";
  if (hasCorruptRegion && segments.markUnreadableRemovals(segment)) return "done";
  const passed = yield (done) => writer.barrier(done);
  return passed === "done" ? yield* storeSegmentIndex(disk, segment, bytes) : passed;
}

/** Builds the contents of the segment index in slices. */
export function* collectEntries(
  disk: Disk,
  segment: Segment,
  index: KeyIndex,
): Generator<number, CollectedIndex, unknown> {
  const reader = new SegmentReader(disk, segment, segment.end);
  const entries = new SegmentIndexWriter(segment.number, segment.end);
  const { header } = reader;
  let lastSequence = segment.firstSequence - 1;
  let hasCorruptRegion = false;
  let isUnreadable = false;
  const addRow = (partition: number, key: Key, offset: number, row: Uint8Array): void =>
    entries.add(
      partition,
      key,
      offset,
      recordLength(key, row.length),
      index.summaryOf(partition, row),
    );
  const addUnread = (partition: number, key: Key, offset: number): void => {
    const row = rereadRow(disk, segment, offset, key.length);
    if (row === UNREADABLE) isUnreadable = true;
    if (typeof row === "object") addRow(partition, key, offset, row);
    else entries.add(partition, key, offset, DAMAGED_LENGTH, DAMAGED_SUMMARY);
  };
  let sliceEnd = SLICE_BYTES;
  let found = reader.next();
  while (found !== "end") {
    if (found === "bad") {
      hasCorruptRegion = true;
      const { next, lost } = yield* skipCorruptRegion(reader, segment, index);
      for (const { partition, key, offset } of lost) addUnread(partition, key, offset);
      found = next;
      continue;
    }
    lastSequence = header.sequence;
    const key = reader.key();
    const number = index.keys.find(header.partition, key);
    if (header.kind === KIND_REMOVED) {
      // If the key has a row again, that row already hides older records.
      if (number === NO_KEY_ID) {
        entries.add(header.partition, key, reader.offset, REMOVED_LENGTH, NO_SUMMARY);
      }
    } else if (index.isAt(number, segment.number, reader.offset)) {
      const isIntact = header.kind === KIND_ROW && reader.isIntact;
      if (isIntact) addRow(header.partition, key, reader.offset, reader.row());
      else addUnread(header.partition, key, reader.offset);
    }
    if (reader.offset >= sliceEnd) {
      sliceEnd = reader.offset + SLICE_BYTES;
      yield SLICE_BYTES;
    }
    found = reader.next();
  }
  return { bytes: entries.finish(lastSequence), hasCorruptRegion, isUnreadable };
}

/** Writes the segment index. All records appended before the collection ended must be durable. */
export function* storeSegmentIndex(
  disk: Disk,
  segment: Segment,
  bytes: Uint8Array,
): DiskTask<AppendResult> {
  const removed = yield (done) => disk.remove(segment.indexFile, 0, done);
  if (removed !== "done") return removed;
  const appended = yield (done) => disk.append(segment.indexFile, [bytes], done);
  if (appended !== "done") return appended;
  const synced = yield (done) => disk.sync(segment.indexFile, done);
  if (synced === "done") segment.isIndexed = true;
  return synced;
}
