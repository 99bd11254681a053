/**
 * Finds the collectable rows of the partitions that this node leads. The engine lists rows by the
 * second in which they become collectable, and a cursor follows the clock through that index:
 *
 *     index    tombstones · expired values ·····▶│····· values that will expire
 *                                              cursor
 *
 * A row that is written behind the cursor, such as a tombstone, is tracked in memory instead. So is
 * a row that a round has failed to collect, with a growing delay. If too many rows are tracked, the
 * cursor later starts again from the beginning.
 *
 * A row that needs a member that is down is deferred, so that it costs nothing until then.
 *
 * The scan and the tracked rows take turns in the order of their due times, so neither can starve
 * the other. A row may change after it is tracked, so the caller must check it.
 */
import { Heap } from "../../base/heap.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/keys/key.ts";
import type { DueRow } from "../../storage/engine.ts";
import { dueSecondOf } from "../../storage/row-index.ts";
import type { TombstoneGcConfig } from "./config.ts";
import type { TombstoneGcStore } from "./store.ts";

type Rows = Pick<TombstoneGcStore, "scanDue" | "collectableInMs" | "cutoffMs">;

export interface TrackedRow {
  readonly partition: number;
  readonly key: Key;
  /** The number of rounds that failed to collect the row. */
  readonly attempts: number;
}

/** Times are on the index's clock. See `TombstoneIndex.observeWall`. */
interface Entry extends TrackedRow {
  readonly collectableAt: number;
  readonly dueAt: number;
  readonly sequence: number;
}

const NEVER = Number.POSITIVE_INFINITY;
/** Bounds the exponent of the retry delay. */
const DOUBLINGS_MAX = 20;

function isEarlier(left: Entry, right: Entry): boolean {
  return (left.dueAt - right.dueAt || left.sequence - right.sequence) < 0;
}

export class TombstoneIndex {
  readonly #store: Rows;
  readonly #config: TombstoneGcConfig;
  #isLed: readonly boolean[] = [];
  /** The current entry of each tracked key. The heap may also have entries that were replaced. */
  readonly #entries: Map<Key, Entry> = new Map();
  readonly #heap: Heap<Entry> = new Heap(isEarlier);
  readonly #deferred: Map<Key, TrackedRow> = new Map();
  #deferredSince = NEVER;
  /** Set if there were too many rows to defer, so that only a scan finds them again. */
  #hasDroppedRows = false;
  /** How many of the oldest deferred rows are due again. */
  #resumed = 0;
  #sequence = 0;
  /** The last row that the scan has passed. */
  #cursor: DueRow | undefined = undefined;
  /** When the scan goes on. */
  #scanAt = NEVER;
  /** The earliest due second ahead of the cursor that is known. */
  #nextSecond = NEVER;
  /** Whether the scan has stopped because of the slice's size, and not at a row of the future. */
  #isScanning = false;
  /** Since when the next row of the scan has been due. */
  #overdueSince = NEVER;
  /** When the cursor must start again, because an untracked row behind it may be due. */
  #rewindAt = NEVER;
  /** The state of the first scan of new partitions. The rows that it finds are not overdue. */
  #firstScan: "due" | "running" | "done" = "done";
  /** The index's clock minus the node's monotonic clock. */
  #offsetMs = 0;
  #wallOffsetMs: number | undefined = undefined;
  #wallMs = 0;

  constructor(store: Rows, config: TombstoneGcConfig) {
    this.#store = store;
    this.#config = config;
  }

  /** When `take` next has work to do. */
  get dueAt(): Instant {
    return this.#resumed > 0 ? 0 : Math.min(this.#entryAt, this.#sliceAt) - this.#offsetMs;
  }

  /**
   * Moves the index's clock ahead when the wall clock gains on the monotonic one, so that expiry is
   * noticed after a clock jump. It never slows down, so a stalled wall clock delays no tombstone.
   * If the wall clock goes back, the cursor starts again, because it may have passed live values.
   */
  observeWall(now: Instant, wallMs: number): void {
    if (wallMs < this.#wallMs) {
      this.#wallOffsetMs = undefined;
      this.#rewindAt = Math.min(this.#rewindAt, this.#batchTime(this.#clock(now)));
    }
    this.#wallMs = wallMs;
    const offsetMs = Math.floor(wallMs - now);
    const highest = this.#wallOffsetMs ?? offsetMs;
    this.#offsetMs += Math.max(0, offsetMs - highest);
    this.#wallOffsetMs = Math.max(highest, offsetMs);
    // The cutoff also jumps when the other members confirm the time.
    if (this.#isDue({ dueSecond: this.#nextSecond })) {
      this.#scanAt = Math.min(this.#scanAt, this.#batchTime(this.#clock(now)));
    }
  }

  /** Sets the partitions to track. If one of them is new, the cursor starts again. */
  setPartitions(now: Instant, partitions: readonly number[]): void {
    if (!partitions.every((partition) => this.isTracking(partition))) {
      this.#firstScan = "due";
      this.#rewindAt = Math.min(this.#rewindAt, this.#batchTime(this.#clock(now)));
    }
    const isLed: boolean[] = [];
    for (const partition of partitions) isLed[partition] = true;
    this.#isLed = isLed;
    for (const { partition, key } of this.#entries.values()) {
      if (!this.isTracking(partition)) this.#entries.delete(key);
    }
  }

  isTracking(partition: number): boolean {
    return this.#isLed[partition] === true;
  }

  /** Makes sure that a row is taken once it is collectable. */
  onRow(now: Instant, partition: number, key: Key, row: Uint8Array): void {
    if (!this.isTracking(partition)) return;
    if (this.#deferred.size > 0) this.#deferred.delete(key);
    const inMs = this.#store.collectableInMs(row);
    if (inMs === NEVER) return;
    const at = this.#clock(now);
    const dueSecond = inMs === 0 ? 0 : dueSecondOf(Math.floor(this.#store.cutoffMs() + inMs));
    if (dueSecond > (this.#cursor?.dueSecond ?? 0)) {
      this.#nextSecond = Math.min(this.#nextSecond, dueSecond);
      this.#scanAt = Math.min(this.#scanAt, this.#scanTime(at, dueSecond));
    } else this.#track({ partition, key, attempts: 0 }, at + inMs, this.#batchTime(at + inMs));
  }

  /** Tracks a row again after a round failed to collect it. */
  retry(now: Instant, { partition, key, attempts }: TrackedRow): void {
    if (!this.isTracking(partition)) return;
    const { intervalMs, retryMsMax } = this.#config;
    const at = this.#clock(now);
    const delayMs = Math.min(intervalMs * (1 << Math.min(attempts, DOUBLINGS_MAX)), retryMsMax);
    const dueAt = Math.ceil((at + delayMs) / intervalMs) * intervalMs;
    this.#track({ partition, key, attempts: attempts + 1 }, at, dueAt);
  }

  /** Keeps a row until `resume` is called, or until it is written again. */
  defer(now: Instant, row: TrackedRow): void {
    if (this.#deferred.size === 0) this.#deferredSince = this.#clock(now);
    if (this.#deferred.size < this.#config.trackedMax) this.#deferred.set(row.key, row);
    else this.#hasDroppedRows = true;
  }

  resume(now: Instant): void {
    this.#resumed = this.#deferred.size;
    if (this.#hasDroppedRows) this.#rewindAt = Math.min(this.#rewindAt, this.#clock(now));
    this.#hasDroppedRows = false;
  }

  /**
   * Moves due rows to `batch`, oldest first, until it is full or a slice of work is done. Returns
   * the cost of the scan in rows.
   */
  take(now: Instant, batch: Map<Key, TrackedRow>): number {
    const { keysMax } = this.#config;
    const at = this.#clock(now);
    const isScanDue = this.#sliceAt <= at && this.#sliceAt < this.#entryAt;
    const cost = isScanDue && batch.size < keysMax ? this.#scan(at, batch) : 0;
    const until = Math.min(at, this.#sliceAt);
    for (let steps = 0; this.#entryAt <= until && steps < keysMax; steps++) {
      if (batch.size >= keysMax) break;
      const entry = this.#heap.pop()!;
      if (this.#entries.get(entry.key) !== entry) continue;
      this.#entries.delete(entry.key);
      batch.set(entry.key, entry);
    }
    this.#resumed = Math.min(this.#resumed, this.#deferred.size);
    for (const [key, row] of this.#deferred) {
      if (this.#resumed === 0 || batch.size >= keysMax) break;
      this.#resumed--;
      this.#deferred.delete(key);
      batch.set(key, row);
    }
    return cost;
  }

  /** Returns how long the oldest due row has been waiting. */
  lagMs(now: Instant): number {
    const scanSince = this.#isScanning ? this.#overdueSince : this.#sliceAt;
    // Until the first scan starts, only the rows that this node has written are known to be due.
    const since = { due: this.#scanAt, running: NEVER, done: scanSince }[this.#firstScan];
    const deferredSince = this.#deferred.size > 0 ? this.#deferredSince : NEVER;
    return Math.max(0, this.#clock(now) - Math.min(this.#entryAt, since, deferredSince));
  }

  /** Counts the known rows that are collectable. There may be more unless `isScanned`. */
  report(now: Instant): { collectable: number; blocked: number; isScanned: boolean } {
    const at = this.#clock(now);
    const isScanned = this.#firstScan === "done" && this.#sliceAt > at && !this.#hasDroppedRows;
    const report = { collectable: this.#deferred.size, blocked: 0, isScanned };
    for (const { collectableAt, attempts } of this.#entries.values()) {
      if (collectableAt <= at) report.collectable++;
      if (attempts > 0) report.blocked++;
    }
    if (this.#scanAt > at) return report;
    for (const row of this.#store.scanDue(this.#cursor, this.#config.keysMax)) {
      if (this.#isDue(row) && this.#isWanted(row)) report.collectable++;
    }
    return report;
  }

  get #entryAt(): number {
    return this.#heap.peek()?.dueAt ?? NEVER;
  }

  /** A scan reaches the present before the cursor starts again, so that it cannot be starved. */
  get #sliceAt(): number {
    return this.#isScanning ? this.#scanAt : Math.min(this.#scanAt, this.#rewindAt);
  }

  /** Due times are integers, so that converting between the clocks is exact. */
  #clock(now: Instant): number {
    return Math.floor(now) + this.#offsetMs;
  }

  /** Returns the due time of a row that becomes collectable at this time. */
  #batchTime(at: number): number {
    const { intervalMs } = this.#config;
    return (Math.ceil(at / intervalMs) + 1) * intervalMs;
  }

  /** Returns the time at which the scan takes the rows of this second. */
  #scanTime(at: number, dueSecond: number): number {
    const { intervalMs } = this.#config;
    return Math.ceil((at + dueSecond * 1_000 - this.#store.cutoffMs()) / intervalMs) * intervalMs;
  }

  #isDue({ dueSecond }: Pick<DueRow, "dueSecond">): boolean {
    return dueSecond * 1_000 <= this.#store.cutoffMs();
  }

  #isWanted({ partition, key }: DueRow): boolean {
    return this.isTracking(partition) && !this.#entries.has(key) && !this.#deferred.has(key);
  }

  #scan(at: number, batch: Map<Key, TrackedRow>): number {
    if (!this.#isScanning) {
      this.#overdueSince = this.#sliceAt;
      if (this.#rewindAt <= at) this.#rewind();
    }
    const limit = this.#config.keysMax - batch.size;
    const rows = this.#store.scanDue(this.#cursor, limit);
    const future = rows.find((row) => !this.#isDue(row));
    for (const row of rows) {
      if (row === future) break;
      this.#cursor = row;
      if (this.#isWanted(row)) batch.set(row.key, { ...row, attempts: 0 });
    }
    this.#nextSecond = future?.dueSecond ?? NEVER;
    this.#isScanning = future === undefined && rows.length === limit;
    if (this.#isScanning) {
      this.#scanAt = at;
      const cursorDueAt = this.#scanTime(at, this.#cursor!.dueSecond);
      this.#overdueSince = Math.max(this.#overdueSince, cursorDueAt);
    } else {
      this.#scanAt = future === undefined ? NEVER : this.#scanTime(at, future.dueSecond);
      if (this.#firstScan === "running") this.#firstScan = "done";
      // The tracked rows get their turn before the next scan.
      this.#rewindAt = Math.max(this.#rewindAt, at);
    }
    return Math.max(1, rows.length);
  }

  #rewind(): void {
    this.#cursor = undefined;
    this.#rewindAt = NEVER;
    if (this.#firstScan === "due") this.#firstScan = "running";
  }

  #track(row: TrackedRow, collectableAt: number, dueAt: number): void {
    const { partition, key, attempts } = row;
    const known = this.#entries.get(key);
    if (known !== undefined && (known.dueAt <= dueAt || known.attempts > 0)) return;
    if (this.#heap.size >= this.#config.trackedMax) {
      // A scan cannot know that a row was blocked, so it must not come sooner than any retry.
      const rewindAt = attempts === 0 ? dueAt : dueAt + this.#config.retryMsMax;
      this.#rewindAt = Math.min(this.#rewindAt, rewindAt);
      this.#entries.delete(key);
      return;
    }
    const entry = { partition, key, attempts, collectableAt, dueAt, sequence: this.#sequence++ };
    this.#entries.set(key, entry);
    this.#heap.push(entry);
  }
}
