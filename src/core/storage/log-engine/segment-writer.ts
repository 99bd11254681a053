/**
 * Appends records to the log with group commit: it collects records into a batch and writes one
 * batch at a time.
 *
 *     open batch ──flush──▶ in flight: append ─▶ sync ─▶ complete its tokens
 *     collects records                 the next batch starts when this one completes
 *
 * All writes that arrive while a batch is in flight share the next sync. A batch never spans
 * segments. When a segment is full, the next batch creates a new one before writing its records:
 *
 *     (sync the old segment) ─▶ append the header ─▶ sync ─▶ save the manifest ─▶ write the batch
 *
 * After a failed append or sync, the state of the disk is unknown. The writer then stops writing
 * and completes no more tokens.
 */
import { UNCOPIED_BYTES_MIN } from "../../base/bytes.ts";
import type { Key } from "../../model/keys/key.ts";
import type { AppendResult, Disk, DiskError } from "../disk.ts";
import type { EngineEvents } from "../engine.ts";
import { type DiskTask, type DiskStep, runTask } from "./disk-task.ts";
import type { LogEngineOptions } from "./options.ts";
import { recordLength, writeRecord, writeRecordHead } from "./record.ts";
import type { ManifestFile } from "./manifest-file.ts";
import type { TailChunk, TailCache } from "./tail-cache.ts";
import type { DiskReserve } from "./reserve.ts";
import { encodeSegmentHeader, Segment, SEGMENT_HEADER_BYTES } from "./segment.ts";
import type { Segments } from "./segments.ts";

interface ChunkRange {
  readonly chunk: TailChunk;
  readonly from: number;
  to: number;
}

/** Consecutive records of one segment that are written together. */
interface Batch {
  readonly segment: Segment;
  end: number;
  readonly pieces: ChunkRange[];
  readonly tokens: number[];
  /** Callbacks that wait for a sync of this batch, regardless of the sync policy. */
  readonly barriers: ((result: AppendResult) => void)[];
  /** The file of the segment is created even if the batch has no records. */
  createsFile: boolean;
}

export interface SegmentWriterDeps {
  readonly disk: Disk;
  readonly options: LogEngineOptions;
  readonly store: Uint8Array;
  readonly segments: Segments;
  readonly tailCache: TailCache;
  readonly manifest: ManifestFile;
  readonly reserve: DiskReserve;
  readonly events: EngineEvents;
  /** Returns the size at which a segment is sealed. */
  readonly segmentBytes: () => number;
  /** The sequence number of the last existing record. */
  readonly sequence: number;
  /** The segment to append to. It must be durable up to its end. */
  readonly active: Segment | undefined;
}

export class SegmentWriter {
  readonly #deps: SegmentWriterDeps;
  #sequence: number;
  #open: Batch;
  #inFlight: Batch | undefined = undefined;
  #failure: DiskError | undefined = undefined;
  /** The open batch is the last one of its segment. */
  #isRolloverDue = false;
  /** The newest segment that has a file. `#appendedEnd` is how much of it has been appended. */
  #appendedSegment: Segment | undefined;
  #appendedEnd: number;
  #pendingBytes = 0;
  /** During a combined write, the part of `#pendingBytes` that stands for its last rows. */
  #lastBytesMax: number | undefined = undefined;

  constructor(deps: SegmentWriterDeps) {
    this.#deps = deps;
    this.#sequence = deps.sequence;
    this.#appendedSegment = deps.active;
    this.#appendedEnd = deps.active?.end ?? 0;
    this.#open = this.#batchIn(deps.active ?? this.#nextSegment());
  }

  /** The sequence number of the last record. */
  get sequence(): number {
    return this.#sequence;
  }

  /** The size of the records that have not been appended to a file yet. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** The segment that receives the next record. */
  get segment(): Segment {
    return this.#open.segment;
  }

  /** Holds the open batch back, and makes every record announce a further one. */
  beginCombined(lastBytesMax: number): void {
    this.#lastBytesMax = lastBytesMax;
    this.#pendingBytes += lastBytesMax;
  }

  /** The caller must append the last records next. */
  endCombined(): void {
    this.#pendingBytes -= this.#lastBytesMax!;
    this.#lastBytesMax = undefined;
  }

  /** Adds a record to the open batch and returns its offset in `segment`. */
  append(kind: number, hasMore: boolean, partition: number, key: Key, row: Uint8Array): number {
    const batch = this.#open;
    const { segment } = batch;
    const offset = batch.end;
    const length = recordLength(key, row.length);
    const { tailCache } = this.#deps;
    const isContinued = hasMore || this.#lastBytesMax !== undefined;
    POSITION.segment = segment.number;
    POSITION.offset = offset;
    POSITION.sequence = ++this.#sequence;
    POSITION.durable = segment.durable;
    if (row.length < UNCOPIED_BYTES_MIN) {
      const chunk = tailCache.chunkFor(segment.number, offset, length);
      writeRecord(chunk.bytes, chunk.used, POSITION, kind, isContinued, partition, key, row);
      addPiece(batch, chunk, length);
    } else {
      const head = new Uint8Array(length - row.length);
      writeRecordHead(head, 0, POSITION, kind, isContinued, partition, key, row);
      addPiece(batch, tailCache.add(segment.number, offset, head), head.length);
      addPiece(batch, tailCache.add(segment.number, offset + head.length, row), row.length);
    }
    batch.end += length;
    this.#pendingBytes += length;
    segment.end = batch.end;
    return offset;
  }

  /**
   * Switches to a new segment after damage was found in the active one. Normally the open batch
   * still goes to the old segment, where its records show how much was durable. If the file is
   * truncated or missing and the batch is empty, the switch is immediate, because an append would
   * not land at the offset in the index.
   */
  rollOver(segment: number, isTruncated: boolean): void {
    if (segment !== this.#open.segment.number) return;
    if (isTruncated && isEmpty(this.#open)) this.#open = this.#batchIn(this.#nextSegment());
    else this.#isRolloverDue = true;
  }

  /**
   * Reports the write with this token (its caller-chosen ID) as completed once all records appended
   * so far are durable under the sync policy.
   */
  complete(token: number): void {
    this.#open.tokens.push(token);
  }

  /** Calls back once all records appended so far are synced, regardless of the sync policy. */
  barrier(onDurable: (result: AppendResult) => void): void {
    if (this.#failure !== undefined) return onDurable(this.#failure);
    this.#open.barriers.push(onDurable);
    this.flush();
  }

  /** Seals the last segment that has a file, by creating the next one even without a record. */
  *seal({ number }: Segment): DiskTask<AppendResult> {
    this.rollOver(number, false);
    const passed = yield (done) => this.barrier(done);
    if (passed !== "done") return passed;
    this.#open.createsFile = true;
    return yield (done) => this.barrier(done);
  }

  flush(): void {
    if (this.#lastBytesMax !== undefined) return;
    const batch = this.#open;
    if (this.#inFlight !== undefined || this.#failure !== undefined || isEmpty(batch)) return;
    this.#open = this.#batchAfter(batch);
    this.#inFlight = batch;
    runTask(this.#writeBatch(batch), (result) => this.#onBatchWritten(batch, result));
  }

  isDurable(segment: Segment, end: number): boolean {
    return segment.isSealed || end <= segment.durable;
  }

  *#writeBatch({ segment, end, pieces, barriers, createsFile }: Batch): DiskTask<AppendResult> {
    const { disk, options, tailCache, reserve } = this.#deps;
    const needsSync = options.sync === "always" || barriers.length > 0;
    if (pieces.length > 0 || createsFile) {
      const wasAllocated = reserve.isAllocated;
      const created = segment.isCreated ? "done" : yield* this.#createSegmentFile(segment);
      if (created !== "done") return created;
      const views = pieces.map(({ chunk, from, to }) => chunk.bytes.subarray(from, to));
      const write = needsSync
        ? appendAndSync(disk, segment.file, views)
        : append(disk, segment.file, views);
      const isWritten = !needsSync && disk.appendNow?.(segment.file, views) === true;
      const written = isWritten ? "done" : yield* reserve.withRetry(write);
      if (written !== "done") return written;
      if (wasAllocated && !reserve.isAllocated) {
        // Writes accepted before the disk turned out to be full are charged to the reserve.
        reserve.setSpent(this.#pendingBytes);
      }
      this.#pendingBytes -= lengthOf(pieces);
      this.#appendedEnd = end;
      if (needsSync) segment.durable = end;
      tailCache.trim(segment.number, end);
    }
    return needsSync ? yield* this.#sync() : "done";
  }

  #onBatchWritten({ tokens, barriers }: Batch, result: AppendResult): void {
    this.#inFlight = undefined;
    if (result === "done") {
      for (const token of tokens) this.#deps.events.completed(token, "durable");
      for (const onDurable of barriers) onDurable("done");
      return this.flush();
    }
    const problem = result === "full" ? DISK_FULL : result;
    this.#failure = problem;
    this.#deps.events.failed(problem.problem);
    for (const onDurable of [...barriers, ...this.#open.barriers]) onDurable(problem);
  }

  *#createSegmentFile(segment: Segment): DiskTask<AppendResult> {
    const { disk, store, manifest, reserve } = this.#deps;
    const before = this.#appendedSegment;
    if (before !== undefined) {
      const synced = yield* this.#sync();
      if (synced !== "done") return synced;
      // Truncate any preallocated space.
      const cut = yield (done) => disk.remove(before.file, before.end, done);
      if (cut !== "done") return cut;
      before.isSealed = true;
    }
    const header = encodeSegmentHeader({
      number: segment.number,
      first: segment.firstSequence,
      store,
    });
    const appended = yield* reserve.withRetry((done) => disk.append(segment.file, [header], done));
    if (appended !== "done") return appended;
    const synced = yield (done) => disk.sync(segment.file, done);
    if (synced !== "done") return synced;
    segment.isCreated = true;
    this.#appendedSegment = segment;
    this.#appendedEnd = SEGMENT_HEADER_BYTES;
    segment.durable = SEGMENT_HEADER_BYTES;
    return yield* reserve.withRetry((done) => manifest.save(done));
  }

  *#sync(): DiskTask<AppendResult> {
    const segment = this.#appendedSegment;
    if (segment === undefined || segment.durable === this.#appendedEnd) return "done";
    const synced = yield (done) => this.#deps.disk.sync(segment.file, done);
    if (synced === "done") segment.durable = this.#appendedEnd;
    return synced;
  }

  #batchAfter({ segment, end }: Batch): Batch {
    const isLast = this.#isRolloverDue || end >= this.#deps.segmentBytes();
    this.#isRolloverDue = false;
    return this.#batchIn(isLast ? this.#nextSegment() : segment);
  }

  #batchIn(segment: Segment): Batch {
    return { segment, end: segment.end, pieces: [], tokens: [], barriers: [], createsFile: false };
  }

  #nextSegment(): Segment {
    const { segments } = this.#deps;
    const segment = new Segment((segments.last?.number ?? 0) + 1, this.#sequence + 1);
    segments.add(segment);
    return segment;
  }
}

/** Adds the next `length` bytes of the chunk to the batch. */
function addPiece({ pieces }: Batch, chunk: TailChunk, length: number): void {
  const from = chunk.used;
  chunk.used += length;
  const piece = pieces.at(-1);
  if (piece?.chunk === chunk) piece.to = chunk.used;
  else pieces.push({ chunk, from, to: chunk.used });
}

function isEmpty({ pieces, tokens, barriers }: Batch): boolean {
  return pieces.length + tokens.length + barriers.length === 0;
}

function lengthOf(pieces: readonly ChunkRange[]): number {
  return pieces.reduce((length, { from, to }) => length + to - from, 0);
}

function append(disk: Disk, file: string, pieces: readonly Uint8Array[]): DiskStep {
  return (done) => disk.append(file, pieces, done);
}

/** Submits both operations together, so that the disk can combine them into one durable write. */
function appendAndSync(disk: Disk, file: string, pieces: readonly Uint8Array[]): DiskStep {
  return (done) => {
    let appended: AppendResult = "done";
    disk.append(file, pieces, (result) => {
      appended = result;
    });
    disk.sync(file, (result) => done(appended === "done" ? result : appended));
  };
}

const DISK_FULL: DiskError = {
  problem: "the disk is full and the reserve is used up: free some space, then restart the node",
};

/** Scratch space for the record being encoded. `append` is not reentrant. */
const POSITION = { segment: 0, offset: 0, sequence: 0, durable: 0 };
