/**
 * The one who appends: gathers records into a batch, and sends one batch at a time to the disk.
 *
 *     open batch ──flush──▶ under way: append ─▶ sync ─▶ its tokens are completed
 *       gathers on                     the next batch starts when this one is durable
 *
 * So all who write while a batch is under way share the next sync. A batch lies in one segment.
 * When that is full, the next batch begins another one, which happens before its first record:
 *
 *     (sync the old one) ─▶ append the head ─▶ sync ─▶ save the manifest ─▶ the batch
 *
 * After a failed append or sync nothing is known about the disk: nothing is written any more, and
 * no token comes back.
 */
import type { Key } from "../../model/ring/key.ts";
import type { AppendResult, Disk, DiskError } from "../disk.ts";
import type { EngineEvents } from "../engine.ts";
import type { DiskTask, DiskStep } from "./disk-task.ts";
import { runTask } from "./disk-task.ts";
import type { LogOptions } from "./log-options.ts";
import { recordLength, writeRecord } from "./log-record.ts";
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

/** Records on their way: neighbours in one segment. */
interface Batch {
  readonly segment: Segment;
  end: number;
  readonly pieces: ChunkRange[];
  readonly tokens: number[];
  /** Who waits until it is durable, whatever the policy. */
  readonly barriers: ((result: AppendResult) => void)[];
}

export interface LogWriterDeps {
  readonly disk: Disk;
  readonly options: LogOptions;
  readonly store: Uint8Array;
  readonly segments: Segments;
  readonly tailCache: TailCache;
  readonly manifest: ManifestFile;
  readonly reserve: DiskReserve;
  readonly events: EngineEvents;
  /** The sequence number of the last record there is. */
  readonly sequence: number;
  /** A segment to go on with, durable up to its end. */
  readonly active: Segment | undefined;
}

export class LogWriter {
  readonly #deps: LogWriterDeps;
  #sequence: number;
  #open: Batch;
  #inFlight: Batch | undefined = undefined;
  #failure: DiskError | undefined = undefined;
  /** The open batch is the last one of its segment. */
  #isRolloverDue = false;
  /** The segment that has a file, and how much of it the system has. */
  #appendedSegment: Segment | undefined;
  #appendedEnd: number;
  #pendingBytes = 0;

  constructor(deps: LogWriterDeps) {
    this.#deps = deps;
    this.#sequence = deps.sequence;
    this.#appendedSegment = deps.active;
    this.#appendedEnd = deps.active?.end ?? 0;
    this.#open = this.#batchIn(deps.active ?? this.#nextSegment());
  }

  /** That of the last record there is. */
  get sequence(): number {
    return this.#sequence;
  }

  /** Of records that the disk does not have yet. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Where the next record would lie. */
  get segment(): Segment {
    return this.#open.segment;
  }

  /** Puts a record behind the last one, and answers its offset in `segment`. */
  append(kind: number, hasMore: boolean, partition: number, key: Key, row: Uint8Array): number {
    const batch = this.#open;
    const { segment } = batch;
    const offset = batch.end;
    const length = recordLength(key, row.length);
    const chunk = this.#deps.tailCache.chunkFor(segment.number, offset, length);
    const at = chunk.used;
    POSITION.segment = segment.number;
    POSITION.offset = offset;
    POSITION.sequence = ++this.#sequence;
    POSITION.durable = segment.durable;
    writeRecord(chunk.bytes, at, POSITION, kind, hasMore, partition, key, row);
    chunk.used += length;
    const piece = batch.pieces.at(-1);
    if (piece?.chunk === chunk) piece.to = chunk.used;
    else batch.pieces.push({ chunk, from: at, to: chunk.used });
    batch.end += length;
    this.#pendingBytes += length;
    segment.end = batch.end;
    return offset;
  }

  /**
   * What is in this segment cannot all be read: what comes next lies in another one. The next batch
   * still goes there, and says how much was durable, but not where bytes are missing, be it that
   * the file is gone: it would not lie where the index looks for it.
   */
  rollOver(segment: number, isTruncated: boolean): void {
    if (segment !== this.#open.segment.number) return;
    if (isTruncated && isEmpty(this.#open)) this.#open = this.#batchIn(this.#nextSegment());
    else this.#isRolloverDue = true;
  }

  /** The token of what was appended last comes back when all before it is durable. */
  complete(token: number): void {
    this.#open.tokens.push(token);
  }

  /**
   * Answered when everything is durable that was appended before, also where writes are completed
   * without.
   */
  barrier(onDurable: (result: AppendResult) => void): void {
    if (this.#failure !== undefined) return onDurable(this.#failure);
    this.#open.barriers.push(onDurable);
    this.flush();
  }

  flush(): void {
    const batch = this.#open;
    if (this.#inFlight !== undefined || this.#failure !== undefined || isEmpty(batch)) return;
    this.#open = this.#batchAfter(batch);
    this.#inFlight = batch;
    runTask(this.#writeBatch(batch), (result) => this.#onBatchWritten(batch, result));
  }

  isDurable(segment: Segment, end: number): boolean {
    return segment.isSealed || end <= segment.durable;
  }

  *#writeBatch({ segment, end, pieces, barriers }: Batch): DiskTask<AppendResult> {
    const { disk, options, tailCache, reserve } = this.#deps;
    const needsSync = options.sync === "always" || barriers.length > 0;
    if (pieces.length > 0) {
      const wasAllocated = reserve.isAllocated;
      const created = segment.isCreated ? "done" : yield* this.#createSegmentFile(segment);
      if (created !== "done") return created;
      const views = pieces.map(({ chunk, from, to }) => chunk.bytes.subarray(from, to));
      const write = needsSync
        ? appendAndSync(disk, segment.file, views)
        : append(disk, segment.file, views);
      const written = yield* reserve.withRetry(write);
      if (written !== "done") return written;
      if (wasAllocated && !reserve.isAllocated) {
        // What was taken on before anybody knew that the disk is full comes out of the reserve.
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
      // The disk may have taken room ahead.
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
    const isLast = this.#isRolloverDue || end >= this.#deps.options.segmentBytes;
    this.#isRolloverDue = false;
    return this.#batchIn(isLast ? this.#nextSegment() : segment);
  }

  #batchIn(segment: Segment): Batch {
    return { segment, end: segment.end, pieces: [], tokens: [], barriers: [] };
  }

  #nextSegment(): Segment {
    const { segments } = this.#deps;
    const segment = new Segment((segments.last?.number ?? 0) + 1, this.#sequence + 1);
    segments.add(segment);
    return segment;
  }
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

/** Asked for in one breath: a disk can do both in one go. */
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
  problem:
    "the disk is full and the room that was kept for this is used up: make room, then start again",
};

/** Of the record that is being made: none is made inside another. */
const POSITION = { segment: 0, offset: 0, sequence: 0, durable: 0 };
