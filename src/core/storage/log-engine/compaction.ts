/**
 * Compaction reclaims disk space. It copies the live records of a segment to the end of the log,
 * and deletes the segment once the copies are durable.
 *
 *     copy live records ─▶ wait until durable ─▶ save the manifest ─▶ delete the segment
 *
 * With this order, at least one copy of every live record survives a crash at any point. A copy is
 * an ordinary write, made while the index shows that the record is current. The order of the log
 * therefore stays authoritative, and old values cannot reappear.
 *
 * A read error may be transient. If one affects a live row, the segment is kept, and the records
 * already copied stay at their new positions. A row is recorded as damaged only if its bytes can be
 * read and are wrong.
 *
 * A removal record is copied while its key is absent and an older segment exists, because that
 * segment may hold a row that must not reappear. It is dropped only from the first segment. To
 * reclaim the space of removals, compaction eventually picks the first segment even if all its
 * records are live.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Key } from "../../model/keys/key.ts";
import { type AppendResult, type Disk, UNREADABLE } from "../disk.ts";
import { NO_KEY_ID } from "../key-table.ts";
import { skipCorruptRegion, rereadRow } from "./corrupt-region.ts";
import { type EngineJob, SLICE_BYTES } from "./disk-task.ts";
import { type KeyIndex, DAMAGED_LENGTH } from "./key-index.ts";
import type { LogEngineSizes } from "./options.ts";
import { KIND_DAMAGED, KIND_REMOVED, KIND_ROW, recordLength } from "./record.ts";
import type { SegmentWriter } from "./segment-writer.ts";
import type { ManifestFile } from "./manifest-file.ts";
import type { DiskReserve } from "./reserve.ts";
import { SegmentReader } from "./segment-reader.ts";
import { type Segment, SEGMENT_HEADER_BYTES } from "./segment.ts";
import type { Segments } from "./segments.ts";
import { DAMAGED_SUMMARY } from "../row-index.ts";

/**
 * Compaction runs when more than this share of the bytes in sealed (no longer appended to) segments
 * is dead, that is, not part of a current record. The threshold is lower on a full disk.
 */
const DEAD_RATIO = 1 / 3;
const DEAD_RATIO_WHEN_FULL = 1 / 20;
/** A segment that is sealed early is mostly dead, and large enough to be worth its syncs. */
const SMALL_SEGMENT = { perLiveByte: 8, perReserveByte: 4 };

export interface CompactionDeps {
  readonly disk: Disk;
  readonly segments: Segments;
  readonly index: KeyIndex;
  readonly writer: SegmentWriter;
  readonly manifest: ManifestFile;
  readonly reserve: DiskReserve;
}

/**
 * Returns the segment to compact next, if any: the one with the smallest share to copy, or the
 * first one if all are filled with live rows and removals that only the first can drop. On a full
 * disk, `freeBytes` limits the bytes to copy; otherwise it is undefined.
 */
export function pickCompactionTarget(
  segments: Segments,
  freeBytes: number | undefined,
): Segment | undefined {
  const ratio = freeBytes === undefined ? DEAD_RATIO : DEAD_RATIO_WHEN_FULL;
  const { first, lastCreated } = segments;
  let bytes = 0;
  let dead = 0;
  let best: Segment | undefined = undefined;
  let bestMoved = 0;
  for (const segment of segments) {
    if (segment === lastCreated || !segments.isReplaceable(segment)) continue;
    const moved = movedBytes(segment, segments);
    bytes += segment.end;
    // After a loss (see `Segments.loss`) the first segment cannot be compacted, so removals do not
    // count as dead.
    dead += segment.end - (segments.loss === undefined ? segment.liveBytes : moved);
    if (best !== undefined && moved * best.end >= bestMoved * segment.end) continue;
    best = segment;
    bestMoved = moved;
  }
  if (best === undefined || first === undefined || dead <= bytes * ratio) return undefined;
  const isBestEmpty = best.end - bestMoved > best.end * ratio;
  if (!isBestEmpty && (first === lastCreated || !segments.isReplaceable(first))) return undefined;
  const target = isBestEmpty ? best : first;
  return movedBytes(target, segments) <= (freeBytes ?? Infinity) ? target : undefined;
}

/**
 * Returns the active segment if it is worth sealing and compacting on a full disk, where it would
 * never reach its size limit. In a small store, it has all the dead bytes.
 */
export function pickActiveTarget(
  segments: Segments,
  freeBytes: number,
  gainBytesMin: number,
): Segment | undefined {
  const active = segments.lastCreated;
  if (active === undefined || segments.isBeforeLoss(active.number, 0)) return undefined;
  const moved = movedBytes(active, segments);
  const gain = active.end - SEGMENT_HEADER_BYTES - moved;
  return moved <= freeBytes && gain >= gainBytesMin ? active : undefined;
}

/**
 * Returns the size at which a segment is sealed. A small store seals its segments early, because
 * only then can compaction drop their dead bytes.
 */
export function segmentBytesFor(sizes: LogEngineSizes, liveBytes: number): number {
  const bytesMin = sizes.reserveBytesMin * SMALL_SEGMENT.perReserveByte;
  return Math.min(sizes.segmentBytes, Math.max(bytesMin, liveBytes * SMALL_SEGMENT.perLiveByte));
}

/**
 * Returns the dead bytes above the threshold for compaction, as a fraction of the live bytes, or of
 * `bytesMin` in a small store.
 */
export function compactionDebt(segments: Segments, bytesMin: number): number {
  let bytes = 0;
  let live = 0;
  for (const segment of segments) {
    if (segment === segments.lastCreated || !segments.isReplaceable(segment)) continue;
    bytes += segment.end;
    live += segments.loss === undefined ? segment.liveBytes : movedBytes(segment, segments);
  }
  return Math.max(0, bytes - live - bytes * DEAD_RATIO) / Math.max(live, bytesMin);
}

/** Returns an upper bound of the bytes that compacting this segment appends. */
export function movedBytes(segment: Segment, segments: Segments): number {
  return segments.isFirst(segment) ? segment.liveBytes : segment.liveBytes + segment.removalBytes;
}

export function* compactionJob(segment: Segment, deps: CompactionDeps): EngineJob {
  const { disk, segments, writer, manifest, reserve } = deps;
  const { hasCorruptRegion, isUnreadable } = yield* moveLiveRecords(segment, deps);
  segment.isUnreadable = isUnreadable;
  if (isUnreadable) return "done";
  // The corrupt region may hold a removal record that hides an older row, so keep the segment.
  if (hasCorruptRegion && segments.markUnreadableRemovals(segment)) return "done";
  // Wait for a sync even if nothing was copied: the records that superseded this segment's must be
  // durable.
  const barrierResult = yield (done) => writer.barrier(done);
  if (barrierResult !== "done") return barrierResult;
  segment.isCompacted = true;
  const saved = yield* reserve.withRetry((done) => manifest.save(done));
  if (saved !== "done") {
    segment.isCompacted = false;
    return saved;
  }
  segments.delete(segment);
  const removed = yield (done) => disk.remove(segment.file, 0, done);
  if (removed !== "done") return removed;
  return yield (done) => disk.remove(segment.indexFile, 0, done);
}

interface MoveResult {
  readonly hasCorruptRegion: boolean;
  /** A live row could not be copied because of a read error. */
  readonly isUnreadable: boolean;
}

function* moveLiveRecords(
  segment: Segment,
  { disk, segments, index, writer }: CompactionDeps,
): Generator<number, MoveResult, AppendResult> {
  const reader = new SegmentReader(disk, segment, segment.end);
  const { header } = reader;
  const move = (kind: number, partition: number, key: Key, row: Uint8Array): void => {
    const offset = writer.append(kind, false, partition, key, row);
    const length = kind === KIND_ROW ? recordLength(key, row.length) : DAMAGED_LENGTH;
    const summary = kind === KIND_ROW ? index.summaryOf(partition, row) : DAMAGED_SUMMARY;
    index.set(partition, key, writer.segment.number, offset, length, summary);
  };
  let isUnreadable = false;
  /** Retries a row that the segment reader could not read. */
  const salvage = (partition: number, key: Key, offset: number): void => {
    const row = rereadRow(disk, segment, offset, key.length);
    if (row === UNREADABLE) isUnreadable = true;
    else if (row === undefined) move(KIND_DAMAGED, partition, key, EMPTY_BYTES);
    else move(KIND_ROW, partition, key, row);
  };
  const moveRemoval = (partition: number, key: Key): void => {
    const offset = writer.append(KIND_REMOVED, false, partition, key, EMPTY_BYTES);
    index.remove(partition, key, writer.segment.number, offset);
  };
  const isFirst = segments.isFirst(segment);
  let hasCorruptRegion = false;
  let sliceEnd = SLICE_BYTES;
  let found = reader.next();
  while (found !== "end") {
    if (found === "bad") {
      hasCorruptRegion = true;
      const { next, lost } = yield* skipCorruptRegion(reader, segment, index);
      for (const { partition, key, offset } of lost) salvage(partition, key, offset);
      found = next;
      continue;
    }
    const { partition } = header;
    const key = reader.key();
    const number = index.keys.find(partition, key);
    if (header.kind === KIND_REMOVED) {
      if (number === NO_KEY_ID && !isFirst) moveRemoval(partition, key);
    } else if (index.isAt(number, segment.number, reader.offset)) {
      const isIntact = header.kind === KIND_ROW && reader.isIntact;
      if (isIntact) move(KIND_ROW, partition, key, reader.row());
      else salvage(partition, key, reader.offset);
    }
    if (reader.offset >= sliceEnd) {
      sliceEnd = reader.offset + SLICE_BYTES;
      writer.flush();
      yield SLICE_BYTES;
    }
    found = reader.next();
  }
  writer.flush();
  return { hasCorruptRegion, isUnreadable };
}
