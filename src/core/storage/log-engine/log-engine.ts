/**
 * The default storage engine: an append-only log split into segments, with an in-memory index of
 * the current record of each key. All keys must fit in memory.
 *
 *     write  ─▶ SegmentWriter: record ─▶ batch ─▶ append ─▶ sync ─▶ completed
 *            └▶ KeyIndex: key ─▶ position of the record           (visible immediately)
 *     get    ─▶ KeyIndex ─▶ TailCache, RowCache, or the disk with both checksums verified
 *     load   ─▶ the disk, in the background ─▶ RowCache
 *     work   ─▶ JobRunner: segment indexes, compaction, refilling the reserve; then Scrub
 *     start  ─▶ recoverSegments
 *     close  ─▶ the final manifest ─▶ saveIndex
 *
 * The file format is described in `docs/internals/formats/log-engine.md`.
 */
import { assert } from "../../base/assert.ts";
import { BACKLOG_URGENT } from "../../base/background-scheduler.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { isOrdered, type Key } from "../../model/keys/key.ts";
import { type AppendResult, DEVICE_FULL_BYTES, type Disk, UNREADABLE } from "../disk.ts";
import {
  type DueRow,
  type LeafSlice,
  type RowAddress,
  type RowRange,
  type Engine,
  type EngineEvents,
  type EngineStats,
  type RangeRow,
  type RowEntry,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
  DAMAGED,
  SMALL_ROW_BYTES,
} from "../engine.ts";
import { NO_POSITION } from "../hash-table.ts";
import { FIRST_POSITION, NO_KEY_ID } from "../key-table.ts";
import type { MerkleTree } from "../merkle-tree.ts";
import { NOT_CACHED, RowCache } from "../row-cache.ts";
import { isDeadRow } from "../row.ts";
import { isDamagedSummary, isIndexed, leafFilter } from "../row-index.ts";
import { rangesOf, readRanges } from "../key-order-scanner.ts";
import { scanOrdered } from "../scan-ordered.ts";
import type { StoreMark } from "../store-mark.ts";
import {
  compactionDebt,
  compactionJob,
  movedBytes,
  pickActiveTarget,
  pickCompactionTarget,
  segmentBytesFor,
} from "./compaction.ts";
import { type EngineJob, JobRunner, runInSlices } from "./disk-task.ts";
import { segmentIndexJob } from "./segment-index-job.ts";
import { type KeyIndex, DAMAGED_LENGTH } from "./key-index.ts";
import type { LogEngineOptions } from "./options.ts";
import { isRecordOf, KIND_REMOVED, KIND_ROW, RECORD_HEADER_BYTES, recordLength } from "./record.ts";
import type { RecoveryFindings, RecoveredSegments } from "./recovery.ts";
import { SegmentWriter } from "./segment-writer.ts";
import type { ManifestFile } from "./manifest-file.ts";
import { NearbyRecords } from "./nearby-records.ts";
import { TailCache } from "./tail-cache.ts";
import type { DiskReserve } from "./reserve.ts";
import { saveIndex } from "./saved-index.ts";
import { type ScrubResult, Scrub } from "./scrub.ts";
import type { Segment } from "./segment.ts";
import type { Segments } from "./segments.ts";
import type { LogEngineActivity } from "./activity.ts";

/** The approximate memory per key for its index entries and its position in the log. */
const INDEX_ENTRY_BYTES = 70;
/** The CPU time of a rebuild, as `npm run bench -- starts` measures it. */
const REBUILD_MS = { perKey: 0.002_2, perKeyByte: 0.000_02 };
const ROW_CACHE_BYTES_DEFAULT: number = 16 * 1024 * 1024;
/** Checking this many keys in memory takes as long as reading one row. */
const KEYS_PER_ROW = 16;
/** A page of a range ends at about this size, whatever its limit. */
const RANGE_LOAD_BYTES_MAX: number = 1024 * 1024;

/**
 * After a job finds the disk full, background jobs pause for this many calls of `work`. The pause
 * doubles after each failure, because every attempt writes until the disk is full.
 */
const BACKOFF_ROUNDS_MIN = 8;
const BACKOFF_ROUNDS_MAX = 256;

/** Compaction frees whole segments, so a debt of a few segments is normal in a small store. */
const DEBT_SEGMENTS_MIN = 8;

export class LogEngine implements Engine {
  readonly keepsOnlyKeys = true;
  readonly findings: RecoveryFindings;
  readonly #disk: Disk;
  readonly #options: LogEngineOptions;
  readonly #events: EngineEvents;
  readonly #store: Uint8Array;
  readonly #segments: Segments;
  readonly #index: KeyIndex;
  readonly #counts = {
    rowsWritten: 0,
    writesRejected: 0,
    memoryReads: 0,
    diskReads: 0,
    compactions: 0,
    compactionsFailed: 0,
  };
  readonly #tailCache: TailCache;
  readonly #rowCache: RowCache;
  /** The ranges that are being loaded, by the token of their rows, which is negative. */
  readonly #rangeLoads: Map<number, { readonly token: number; left: number }> = new Map();
  #lastRangeToken = 0;
  readonly #manifest: ManifestFile;
  readonly #reserve: DiskReserve;
  readonly #writer: SegmentWriter;
  readonly #jobs: JobRunner;
  #scrub: Scrub | undefined = undefined;
  /**
   * The tokens (caller-chosen write IDs) of writes rejected for lack of space. The next flush
   * completes them as `full`.
   */
  #rejectedTokens: number[] = [];
  #compacting: Segment | undefined = undefined;
  /** A write was rejected, so compaction uses its lower threshold. */
  #isLowOnSpace = false;
  #backoffRounds = 0;
  #nextBackoffRounds = BACKOFF_ROUNDS_MIN;
  #isRefillDue = true;
  /**
   * Jobs that write segment indexes alternate with compactions, so that continuous
   * writes cannot starve either.
   */
  #isCompactionNext = false;
  #isClosed = false;

  constructor(disk: Disk, options: LogEngineOptions, log: RecoveredSegments, events: EngineEvents) {
    this.findings = log.findings;
    this.#disk = disk;
    this.#options = options;
    this.#events = events;
    this.#store = log.store;
    this.#segments = log.segments;
    this.#index = log.index;
    this.#manifest = log.manifest;
    this.#tailCache = new TailCache(options.chunkBytes, options.tailCacheBytes);
    const cacheBytes = options.rowCacheBytes ?? ROW_CACHE_BYTES_DEFAULT;
    this.#rowCache = new RowCache(cacheBytes, (token) => this.#onLoaded(token));
    this.#reserve = log.reserve;
    this.#writer = new SegmentWriter({
      disk,
      options,
      store: log.store,
      segments: log.segments,
      tailCache: this.#tailCache,
      manifest: log.manifest,
      reserve: this.#reserve,
      events,
      segmentBytes: () => segmentBytesFor(options, log.index.recordBytes),
      sequence: log.sequence,
      active: log.active,
    });
    this.#jobs = new JobRunner(
      () => this.#nextJob(),
      (result) => this.#onJobEnd(result),
    );
  }

  /** The store ID and the sequence number of the last record written. */
  get mark(): StoreMark {
    return { store: this.#store, writes: this.#writer.sequence };
  }

  /** Whether the reserve has been released. Writes that need additional space are then rejected. */
  get isFull(): boolean {
    return !this.#reserve.isAllocated;
  }

  /** Whether `work` has to wait for the disk before it can continue. */
  get isWaitingForDisk(): boolean {
    return this.#jobs.isWaiting;
  }

  /** Whether a scrub can continue. It yields to a backoff, which is counted in calls of `work`. */
  get isScrubbing(): boolean {
    return this.#scrub !== undefined && this.#backoffRounds === 0 && !this.#isClosed;
  }

  /** The compaction debt, for `BackgroundJob.setBacklog`. A lack of space makes it urgent. */
  get backlog(): number {
    if (this.isFull) return BACKLOG_URGENT;
    const debt = compactionDebt(this.#segments, DEBT_SEGMENTS_MIN * this.#options.segmentBytes);
    return this.#isLowOnSpace ? Math.max(debt, BACKLOG_URGENT) : debt;
  }

  takeDamaged(): readonly RowAddress[] {
    return this.#index.damaged.splice(0);
  }

  get hasLostKeys(): boolean {
    return this.#segments.loss !== undefined;
  }

  get activity(): LogEngineActivity {
    return {
      ...this.#counts,
      segments: this.#segments.manifestEntries().length,
      isFull: this.isFull,
    };
  }

  get(partition: number, key: Key): RowRead {
    const number = this.#index.keys.find(partition, key);
    if (number !== NO_KEY_ID) return this.#rowOf(number, partition, key);
    return this.#index.isAbsent(partition, key) ? undefined : DAMAGED;
  }

  get isSlow(): boolean {
    return this.#disk.isSlow === true;
  }

  loadRow(partition: number, key: Key, token: number | undefined): boolean {
    const index = this.#index;
    const number = index.keys.find(partition, key);
    if (number === NO_KEY_ID || !this.isSlow) return false;
    const segment = index.segmentOf(number);
    const [offset, length] = [index.offsetOf(number), index.lengthOf(number)];
    if (length === DAMAGED_LENGTH || this.#tailCache.find(segment, offset + length - 1)) {
      return false;
    }
    return this.#rowCache.load(partition, key, token, (load) => {
      this.#counts.diskReads++;
      this.#disk.readLater!(this.#segments.get(segment).file, offset, length, (bytes) => {
        const isIntact =
          bytes !== UNREADABLE && isRecordOf(bytes, segment, offset, partition, length);
        const row = isIntact ? bytes.subarray(RECORD_HEADER_BYTES + key.length) : DAMAGED;
        this.#rowCache.finishLoad(load, row);
      });
    });
  }

  loadRange(
    { partition, from, to, isReverse, limit }: RowRange,
    token: number | undefined,
  ): boolean {
    const found = this.#index.keys.keyspaces.range(partition, from, to, isReverse, limit);
    return this.#loadRows(partition, found, token);
  }

  loadScan(partition: number, from: string, limit: number, token: number): boolean {
    const found = readRanges(
      rangesOf(this.keyspaces(partition).keys()),
      from,
      limit,
      (keys, left) => this.#index.keys.keyspaces.range(partition, keys.from, keys.to, false, left),
    );
    return this.#loadRows(partition, found, token);
  }

  #loadRows(
    partition: number,
    found: readonly (readonly [Key, number])[],
    token: number | undefined,
  ): boolean {
    const rowToken = --this.#lastRangeToken;
    let [left, bytes] = [0, 0];
    for (const [key, number] of found) {
      if (this.loadRow(partition, key, token === undefined ? token : rowToken)) left++;
      if ((bytes += this.#index.lengthOf(number)) > RANGE_LOAD_BYTES_MAX) break;
    }
    if (left > 0 && token !== undefined) this.#rangeLoads.set(rowToken, { token, left });
    return left > 0;
  }

  write(writes: readonly RowWrite[], token: number): boolean {
    if (this.#isClosed) return false;
    const bytes = lengthOf(writes);
    if (this.keyLimitShare >= 1 && writes.some((write) => this.#addsKey(write))) {
      return this.#reject(token);
    }
    if (!this.#claimSpace(bytes) && !(this.isFull && this.#fitsIntoReserve(writes))) {
      this.#isLowOnSpace = !this.isFull;
      return this.#reject(token);
    }
    this.#append(writes, token);
    return true;
  }

  beginCombined(lastBytesMax: number): boolean {
    if (this.#isClosed || !this.#claimSpace(lastBytesMax)) return false;
    this.#writer.beginCombined(lastBytesMax);
    return true;
  }

  endCombined(last: readonly RowWrite[], token: number): void {
    assert(
      last.some(({ row }) => row !== undefined),
      "a combined write has no last row",
    );
    this.#writer.endCombined();
    this.#append(last, token);
  }

  #append(writes: readonly RowWrite[], token: number): void {
    this.#counts.rowsWritten += writes.length;
    for (let index = 0; index < writes.length; index++) {
      const { partition, key, row } = writes[index]!;
      this.#rowCache.onWrite(key);
      const hasMore = index < writes.length - 1;
      if (row === undefined) {
        // Removing an absent key needs no record, except in a multi-row write, where the previous
        // record may announce that another follows.
        if (hasMore || index > 0 || !this.#isAbsent(partition, key)) {
          this.#remove(partition, key, hasMore);
        }
        continue;
      }
      const offset = this.#writer.append(KIND_ROW, hasMore, partition, key, row);
      const length = recordLength(key, row.length);
      const summary = this.#index.summaryOf(partition, row);
      this.#index.set(partition, key, this.#writer.segment.number, offset, length, summary);
    }
    this.#writer.complete(token);
  }

  flush(): void {
    this.#writer.flush();
    if (this.#rejectedTokens.length === 0) return;
    const rejectedTokens = this.#rejectedTokens;
    this.#rejectedTokens = [];
    for (const token of rejectedTokens) this.#events.completed(token, "full");
  }

  /**
   * Starts a sync of the writes that were acknowledged without one. It does not wait for the sync.
   */
  sync(): void {
    this.#writer.barrier(() => {});
  }

  /**
   * Performs about `budgetBytes` of background work, and returns whether work remains. A scrub does
   * not count as remaining work: it advances by one slice per call when there is no other job.
   */
  work(budgetBytes: number): boolean {
    if (this.#isClosed) return false;
    if (this.#jobs.run(budgetBytes)) return true;
    this.#stepScrub();
    return false;
  }

  /**
   * Verifies the sealed segments from number `from` on, over many calls of `work`. `done` is called
   * once, or never if the engine is closed first.
   */
  scrub(done: (result: ScrubResult) => void, from = 0): void {
    const deps = { disk: this.#disk, segments: this.#segments, index: this.#index };
    this.#scrub ??= new Scrub(deps, from);
    this.#scrub.addListener(done);
  }

  /** The number of the segment at which the running scrub would resume after a restart. */
  get scrubPosition(): number | undefined {
    return this.#scrub?.position;
  }

  tree(partition: number): MerkleTree {
    return this.#index.rows.tree(partition);
  }

  hasDamagedRows(partition: number, bucket?: string): boolean {
    return this.#index.rows.hasDamagedRows(partition, bucket);
  }

  /** Checks every key of the partition, but reads no row. */
  scanLeaves(
    partition: number,
    leaves: readonly number[],
    from: ScanPosition | undefined,
    limit: number,
  ): LeafSlice {
    const { keys } = this.#index;
    const isWanted = leafFilter(leaves);
    const numbers: number[] = [];
    const end = keys.walk(partition, from ?? FIRST_POSITION, limit * KEYS_PER_ROW, numbers);
    const entries = numbers.flatMap((number): LeafSlice["entries"] => {
      const key = keys.keyOf(number);
      if (!isWanted(key)) return [];
      const summary = this.#index.summaryAt(number);
      const { high, low } = summary;
      return [{ key, digest: isDamagedSummary(summary) ? DAMAGED : { high, low } }];
    });
    return { entries, next: end === NO_POSITION ? undefined : end };
  }

  scanDue(after: DueRow | undefined, limit: number): readonly DueRow[] {
    return this.#index.rows.scanDue(after, limit, (number) => this.#index.keys.keyOf(number));
  }

  scan(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace?: string,
  ): ScanSlice {
    assert(limit > 0, "scan limit must be positive (got {})", limit);
    if (keyspace !== undefined && isOrdered(keyspace)) {
      return scanOrdered(this, partition, from, limit, keyspace);
    }
    const { keys } = this.#index;
    const entries: RowEntry[] = [];
    const damaged: Key[] = [];
    const numbers: number[] = [];
    const end =
      keyspace === undefined
        ? keys.walk(partition, from ?? FIRST_POSITION, limit, numbers)
        : keys.keyspaces.walk(partition, keyspace, Number(from ?? 0), limit, numbers);
    const records = new NearbyRecords(this.#disk, this.#index, numbers);
    for (const number of numbers) {
      const key = keys.keyOf(number);
      const row = this.#rowOf(number, partition, key, records);
      if (row === DAMAGED) damaged.push(key);
      else entries.push({ key, row });
    }
    const next = end === NO_POSITION ? undefined : end;
    return damaged.length === 0 ? { entries, next } : { entries, next, damaged };
  }

  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[] {
    const found = this.#index.keys.keyspaces.range(partition, from, to, isReverse, limit);
    const numbers = found.map(([, number]) => number);
    const records = new NearbyRecords(this.#disk, this.#index, numbers);
    return found.map(([key, number]) => ({
      key,
      row: this.#rowOf(number, partition, key, records),
    }));
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#index.keys.keyspaces.stats(partition);
  }

  get heapBytes(): number {
    return this.#index.keys.keyspaces.heapBytes;
  }

  get keyLimitShare(): number {
    return this.#index.keys.limitShare;
  }

  get memoryBytes(): number {
    const { count, keyBytes, keyspaces } = this.#index.keys;
    const indexBytes = count * INDEX_ENTRY_BYTES + keyspaces.orderBytes + this.#index.rows.bytes;
    return keyBytes + indexBytes + this.heapBytes;
  }

  get rebuildMs(): number {
    const { count, keyBytes } = this.#index.keys;
    return count * REBUILD_MS.perKey + keyBytes * REBUILD_MS.perKeyByte;
  }

  rowLength(partition: number, key: Key): number {
    const longest = this.#index.longest.get(partition) ?? 0;
    if (longest < SMALL_ROW_BYTES) return longest;
    const number = this.#index.keys.find(partition, key);
    return number === NO_KEY_ID ? 0 : this.#index.lengthOf(number);
  }

  stats(): EngineStats {
    return { keys: this.#index.keys.count, bytes: this.#index.bytes };
  }

  /**
   * The final manifest records the durable length, so that recovery after a clean shutdown cannot
   * mistake corruption for a torn write.
   */
  close(onClosed: () => void): void {
    this.#isClosed = true;
    this.#jobs.stop();
    this.#writer.barrier((result) => {
      if (result !== "done") return onClosed();
      runInSlices(this.#saveState(), this.#options.pause, (saved) => {
        if (saved !== "done" && saved !== "full") this.#events.failed(saved.problem);
        onClosed();
      });
    });
  }

  *#saveState(): EngineJob {
    const saved = yield (done) => this.#manifest.save(done);
    if (saved !== "done" || this.isFull) return saved;
    const log = { segments: this.#segments, index: this.#index, sequence: this.#writer.sequence };
    return yield* saveIndex(this.#disk, this.#options, this.#manifest.saved!, log);
  }

  #reject(token: number): false {
    this.#counts.writesRejected++;
    this.#rejectedTokens.push(token);
    return false;
  }

  #addsKey({ partition, key, row, canUseReserve }: RowWrite): boolean {
    if (row === undefined || canUseReserve === true) return false;
    return this.#index.keys.find(partition, key) === NO_KEY_ID;
  }

  #onLoaded(token: number): void {
    const range = this.#rangeLoads.get(token);
    if (range !== undefined && --range.left > 0) return;
    this.#rangeLoads.delete(token);
    this.#events.loaded?.(range?.token ?? token);
  }

  #stepScrub(): void {
    const scrub = this.#scrub;
    if (scrub === undefined || scrub.step()) return;
    // Cleared first, because a listener may start another scrub.
    this.#scrub = undefined;
    scrub.finish();
  }

  #remove(partition: number, key: Key, hasMore: boolean): void {
    const offset = this.#writer.append(KIND_REMOVED, hasMore, partition, key, EMPTY_BYTES);
    this.#index.remove(partition, key, this.#writer.segment.number, offset);
  }

  #isAbsent(partition: number, key: Key): boolean {
    return (
      this.#index.keys.find(partition, key) === NO_KEY_ID && this.#index.isAbsent(partition, key)
    );
  }

  #rowOf(
    number: number,
    partition: number,
    key: Key,
    records?: NearbyRecords,
  ): Uint8Array | typeof DAMAGED {
    const length = this.#index.lengthOf(number);
    const segment = this.#index.segmentOf(number);
    const offset = this.#index.offsetOf(number);
    if (length === DAMAGED_LENGTH || this.#segments.isBeforeLoss(segment, offset)) return DAMAGED;
    // The header of a large row is in the previous chunk, so look up the last byte.
    const chunk = this.#tailCache.find(segment, offset + length - 1);
    if (chunk !== undefined) {
      this.#counts.memoryReads++;
      const at = offset - chunk.start;
      return chunk.bytes.subarray(at + RECORD_HEADER_BYTES + key.length, at + length);
    }
    const cached = this.#rowCache.get(partition, key);
    if (cached !== NOT_CACHED && cached !== undefined) return cached;
    this.#counts.diskReads++;
    const { file } = this.#segments.get(segment);
    const bytes = records?.read(number, file) ?? this.#disk.read(file, offset, length);
    if (bytes !== UNREADABLE && isRecordOf(bytes, segment, offset, partition, length)) {
      return bytes.subarray(RECORD_HEADER_BYTES + key.length);
    }
    this.#index.markDamaged(partition, number);
    const isTruncated = bytes !== UNREADABLE && bytes.length < length;
    if (!this.isFull) this.#writer.rollOver(segment, isTruncated);
    return DAMAGED;
  }

  /**
   * Secures space before a write is accepted, because it cannot be rejected later. If the disk has
   * no space for an accepted write, the engine fails. The result is false on a full disk.
   */
  #claimSpace(bytes: number, compacting: Segment | undefined = this.#compacting): boolean {
    const unmoved = compacting === undefined ? 0 : movedBytes(compacting, this.#segments);
    const { pendingBytes } = this.#writer;
    this.#reserve.grow(pendingBytes, bytes, unmoved);
    return !this.isFull && this.#reserve.covers(pendingBytes + bytes, unmoved);
  }

  /**
   * On a full disk, accepts removals, writes that are no larger than the row they replace (such as
   * tombstones) and writes with `canUseReserve`, as long as most of the reserve remains for
   * compaction.
   */
  #fitsIntoReserve(writes: readonly RowWrite[]): boolean {
    let [bytes, overwrites, deletes] = [0, false, false];
    for (const { partition, key, row, canUseReserve } of writes) {
      const length = recordLength(key, row?.length ?? 0);
      bytes += length;
      // At time 0 no value has expired, so only a tombstone is dead.
      deletes ||= row === undefined || (isIndexed(partition) && isDeadRow(row, 0));
      if (row === undefined || canUseReserve === true) continue;
      const number = this.#index.keys.find(partition, key);
      const before = number === NO_KEY_ID ? 0 : this.#index.lengthOf(number);
      if (length > before) return false;
      overwrites = true;
    }
    return this.#reserve.tryConsume(bytes, overwrites && !deletes);
  }

  #nextJob(): EngineJob | undefined {
    if (this.#backoffRounds > 0) {
      this.#backoffRounds--;
      return undefined;
    }
    if (this.isFull) return this.#nextWhenFull();
    this.#nextBackoffRounds = BACKOFF_ROUNDS_MIN;
    const unindexed = this.#nextUnindexed();
    const shouldCompact = this.#isCompactionNext || unindexed === undefined;
    const target = shouldCompact ? this.#pickTarget() : undefined;
    if (target !== undefined) this.#isLowOnSpace = false;
    this.#isCompactionNext = target === undefined;
    if (target !== undefined && this.#claimSpace(0, target)) {
      return this.#compact(target);
    }
    return unindexed === undefined ? undefined : this.#createSegmentIndexJob(unindexed);
  }

  /**
   * A node refuses writes shortly before its disk is full (see `DEVICE_FULL_BYTES`). No append then
   * fails, so the engine must look at the free space, or it would keep its dead bytes forever.
   */
  #pickTarget(): Segment | undefined {
    const missingBytes = DEVICE_FULL_BYTES - (this.#disk.freeBytes?.() ?? Infinity);
    const isLow = this.#isLowOnSpace || missingBytes > 0;
    const target = pickCompactionTarget(this.#segments, isLow ? Infinity : undefined);
    if (target !== undefined || missingBytes <= 0) return target;
    return pickActiveTarget(this.#segments, this.#reserve.compactionBudget, missingBytes);
  }

  #nextUnindexed(): Segment | undefined {
    for (const segment of this.#segments) {
      if (!segment.isIndexed && this.#segments.isReplaceable(segment)) return segment;
    }
    return undefined;
  }

  /**
   * Tries to refill the reserve after every compaction, and periodically, because other processes
   * may free space too.
   */
  #nextWhenFull(): EngineJob | undefined {
    if (this.#isRefillDue) return this.#refill();
    this.#isRefillDue = true;
    const { compactionBudget, precisionBytes } = this.#reserve;
    const target =
      pickCompactionTarget(this.#segments, compactionBudget) ??
      pickActiveTarget(this.#segments, compactionBudget, precisionBytes);
    if (target !== undefined) return this.#compactWhenFull(target);
    this.#backOff();
    return undefined;
  }

  *#refill(): EngineJob {
    this.#isRefillDue = false;
    const result = yield* this.#reserve.fill();
    return result === "full" ? "done" : result;
  }

  #createSegmentIndexJob(segment: Segment): EngineJob {
    return segmentIndexJob(segment, {
      disk: this.#disk,
      segments: this.#segments,
      index: this.#index,
      writer: this.#writer,
    });
  }

  *#compactWhenFull(segment: Segment): EngineJob {
    this.#reserve.beginMove(movedBytes(segment, this.#segments));
    const result = yield* this.#compact(segment);
    const isGone = result === "done" && !this.#segments.has(segment.number);
    this.#reserve.endMove(isGone ? segment.end : 0);
    if (isGone) this.#nextBackoffRounds = BACKOFF_ROUNDS_MIN;
    return result;
  }

  #backOff(): void {
    this.#backoffRounds = this.#nextBackoffRounds;
    this.#nextBackoffRounds = Math.min(this.#nextBackoffRounds * 2, BACKOFF_ROUNDS_MAX);
  }

  *#compact(segment: Segment): EngineJob {
    if (segment === this.#segments.lastCreated) {
      const sealed = yield* this.#writer.seal(segment);
      if (sealed !== "done") return sealed;
    }
    this.#compacting = segment;
    const result = yield* compactionJob(segment, {
      disk: this.#disk,
      segments: this.#segments,
      index: this.#index,
      writer: this.#writer,
      manifest: this.#manifest,
      reserve: this.#reserve,
    });
    this.#compacting = undefined;
    this.#reserve.shrink(this.#writer.pendingBytes);
    this.#counts[result === "done" ? "compactions" : "compactionsFailed"]++;
    return result;
  }

  /** A job that ran out of space is safe to retry later. Any other error stops the engine. */
  #onJobEnd(result: AppendResult): void {
    if (result === "full") this.#backOff();
    if (result === "done" || result === "full") return;
    this.#jobs.stop();
    this.#events.failed(result.problem);
  }
}

function lengthOf(writes: readonly RowWrite[]): number {
  let bytes = 0;
  for (const { key, row } of writes) bytes += recordLength(key, row?.length ?? 0);
  return bytes;
}
