/**
 * What a node holds in memory for one large collection: the digests of its rows, and on the
 * coordinator also the index of its parts. Both are loaded from the rows in slices, and every write
 * to a row updates them. On the leader of a commit log, the index also has the pending changes.
 *
 * The rows of a large write are indexed in slices too. Requests run in arrival order. They wait for
 * all such slices, and while a write in several steps holds the lock.
 */
import { Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import {
  ABSENT_DIGEST,
  decodeRecord,
  digestOf,
  encodeRecord,
  type RecordDigest,
} from "../../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../../model/causality/record.ts";
import { Collection, copyOf, HEADER_ROW } from "../../model/crdt/collection.ts";
import { chunkNumberOf, rowKeyOf } from "../../model/keys/collection-row.ts";
import { type Key, chunkPrefix, prefixBounds } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { RowChange } from "../../protocol/row-change.ts";
import { DAMAGED, type RowRead } from "../../storage/engine.ts";
import type { CollectionsEnv } from "./env.ts";
import type { NumberedRecord } from "./messages.ts";
import { DAMAGED_DIGEST, RowDigests, sameDigest } from "./row-digests.ts";

type Waiter = (now: Instant) => void;

/** Hashing a row is this much faster than indexing its parts. */
const DIGEST_SPEEDUP = 8;
const REQUESTS_PER_SLICE = 64;
/** The memory of an empty instance, and also that of an empty index. */
const BASE_BYTES = 2_048;
/** A new index is kept for this multiple of its load time, even above the memory limit. */
const KEEP_LOAD_TIMES = 10;
const NO_RECORD = new Uint8Array(0);

export class LoadedCollection {
  readonly key: Key;
  readonly partition: number;
  readonly digests: RowDigests;
  usedAt: Instant = 0;
  /** It is not dropped before this time, so that a client that gave up on a load can retry. */
  keptUntil: Instant = 0;
  /** The time from which a peer can prompt the next attempt to reset damaged rows. */
  resetsFrom: Instant = Number.NEGATIVE_INFINITY;
  /** Increases whenever rows turn out to have lost writes, through a full disk or damage. */
  rollbacks = 0;
  /**
   * Increases whenever the index loses an expired header. This replica may have missed the earlier
   * writes of that clearing, so a sync that started before it can leave expired parts visible.
   */
  clearings = 0;
  /** The chunks that the last step of a removal has emptied, until enough replicas store that. */
  unconfirmed: readonly RowChange[] = [];
  /**
   * With several regions, the replicas that have not been synchronized since a row was damaged. The
   * first sync replaces that row, but no majority has every write of every level.
   */
  unsynced: Set<NodeId> | undefined = undefined;
  /** The last sync with a quorum by the leader of a commit log. See `Term.isCurrent`. */
  syncedIn: { readonly term: object; readonly generation: number } | undefined = undefined;
  readonly #env: CollectionsEnv;
  readonly #onResize: (bytes: number) => void;
  readonly #deadline: Deadline = new Deadline({ onDeadline: (now) => this.#proceed(now) });
  #index: Collection | undefined = undefined;
  #hasDigests = false;
  #hasIndex = false;
  #indexStartedAt: Instant = 0;
  /** The next row that the running pass over all rows reads. */
  #cursor: number | undefined = undefined;
  /** Whether another pass is needed after the running one. */
  #isStale = true;
  /** The chunks that have changed, and that the index does not show yet. */
  readonly #unindexed: Set<number> = new Set();
  /** The number of chunks that were indexed at once when they changed at the time `#changedAt`. */
  #changedRows = 0;
  #changedAt: Instant = Number.NEGATIVE_INFINITY;
  #digestWaiters: Waiter[] = [];
  readonly #requests: ((now: Instant, index: Collection) => void)[] = [];
  #lockedUntil: Instant = Number.NEGATIVE_INFINITY;
  #memoryBytes = 0;

  /** `onResize` receives each change of `memoryBytes`. */
  constructor(env: CollectionsEnv, partition: number, key: Key, onResize: (bytes: number) => void) {
    this.#env = env;
    this.partition = partition;
    this.key = key;
    this.#onResize = onResize;
    this.digests = new RowDigests(env.config.groupRows);
  }

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** Whether a row is unreadable or may be missing, so that this replica cannot count. */
  get isDamaged(): boolean {
    if (this.unsynced !== undefined && this.unsynced.size > 0) return true;
    return this.digests.damaged.size > 0 || this.#env.store.hasLostKeys(this.partition);
  }

  get hasDigests(): boolean {
    return this.#hasDigests;
  }

  /** Returns the digest of all rows, unless they are damaged or have yet to be read. */
  digest(): RecordDigest | undefined {
    const isCurrent = this.#hasDigests && !this.#isStale && this.#cursor === undefined;
    return isCurrent && !this.isDamaged ? this.digests.total : undefined;
  }

  /** Empties the rows that are still unreadable. Call it only after a sync with a majority. */
  resetDamagedRows(): void {
    for (const row of Array.from(this.digests.damaged)) {
      this.#env.store.merge(this.partition, rowKeyOf(this.key, row), encodeRecord(EMPTY_RECORD));
    }
  }

  /** Whether a load, a lock or a waiting request keeps later requests from running at once. */
  isBusy(now: Instant): boolean {
    return this.#deadline.isSet || this.#requests.length > 0 || now < this.#lockedUntil;
  }

  whenDigestsLoaded(now: Instant, waiter: Waiter): void {
    this.#digestWaiters.push(waiter);
    this.#proceedUnlessLoading(now);
  }

  /** Calls `request` in its turn, once the index is complete and the lock is free. */
  enqueue(now: Instant, request: (now: Instant, index: Collection) => void): void {
    if (this.#index === undefined) {
      this.#index = new Collection(this.#env.config.rowLimits);
      this.#indexStartedAt = now;
      this.#cursor = HEADER_ROW;
      this.#isStale = false;
    }
    this.#requests.push(request);
    this.#proceedUnlessLoading(now);
  }

  /** Returns the index if it is complete and not locked. */
  index(now: Instant): Collection | undefined {
    return this.#isReady(now) ? this.#index : undefined;
  }

  /** Brings the index up to date with some of the changed chunks. Returns true if more remain. */
  indexSlice(): boolean {
    let count = 0;
    for (const row of this.#unindexed) {
      if (count++ === this.#env.config.sliceRows) break;
      this.#unindexed.delete(row);
      this.#reindex(row);
    }
    if (count > 0) this.#reportSize();
    return this.#unindexed.size > 0;
  }

  /** The lock has an end, so that a holder that fails without unlocking blocks nothing for long. */
  lock(until: Instant): void {
    this.#lockedUntil = until;
  }

  unlock(now: Instant): void {
    this.#lockedUntil = Number.NEGATIVE_INFINITY;
    if (this.#requests.length > 0) this.#env.deadlines.set(this.#deadline, now);
  }

  /** Reads all rows again at the next use, because the disk has discarded some writes. */
  invalidate(): void {
    this.#isStale = true;
  }

  /** Returns false, and invalidates the index, if the stored row differs from the indexed one. */
  verify(row: number): boolean {
    const record = this.#env.store.record(this.partition, rowKeyOf(this.key, row));
    if (this.#matches(row, record)) return true;
    this.invalidate();
    return false;
  }

  /**
   * `before` is what the engine had. A full disk discards a write before it reports the failure, so
   * the next write to that row can be the first sign of the rollback. `delta` is what the write
   * has joined into the row, if it is at hand.
   */
  onWrite(now: Instant, row: number, before: RowRead, record: RowRead, delta?: CausalRecord): void {
    const isExpected = this.#hasDigests && before !== DAMAGED && this.#matches(row, before);
    if (this.#hasDigests && before !== DAMAGED && !isExpected) this.rollbacks++;
    if (!isExpected || !this.#hasIndex || typeof record !== "object") {
      return this.#onRow(row, record);
    }
    const { pending } = this.#env;
    const isSkipped = pending.isMerging || this.#postpones(now, row);
    if (!isSkipped && delta === undefined) return this.#onRow(row, record);
    this.digests.set(row, digestOf(record));
    if (isSkipped) return;
    const index = this.#index!;
    const wasExpired = row === HEADER_ROW && this.#isExpired;
    if (index.record(row).isTombstone) {
      const stored = (before && decodeRecord(before)) ?? EMPTY_RECORD;
      index.joinRow(row, pending.joinedWith(rowKeyOf(this.key, row), stored.join(delta!)));
    } else index.joinRow(row, delta!);
    if (wasExpired && !this.#isExpired) this.clearings++;
    this.#reportSize();
  }

  /** Updates the index after a pending delta has been added to a row, or dropped. */
  onPending(now: Instant, key: Key, added: CausalRecord | undefined): void {
    const index = this.#index;
    if (index === undefined) return;
    const row = key === this.key ? HEADER_ROW : chunkNumberOf(key)!;
    if (this.#postpones(now, row)) return;
    // The index has no record for a chunk that is a tombstone.
    const indexed = added && this.#hasIndex ? index.record(row) : EMPTY_RECORD;
    if (!indexed.isTombstone) index.joinRow(row, added!);
    else this.#reindex(row);
    this.#reportSize();
  }

  /** Returns true if a changed chunk is left to `indexSlice`, because this turn has had enough. */
  #postpones(now: Instant, row: number): boolean {
    if (row === HEADER_ROW) return false;
    if (now !== this.#changedAt) this.#changedRows = 0;
    this.#changedAt = now;
    // A delta must not be joined into a chunk that lacks an earlier one.
    const isBehind = this.#unindexed.size > 0;
    if (!isBehind && this.#changedRows++ < this.#env.config.sliceRows) return false;
    this.#unindexed.add(row);
    if (!this.#deadline.isSet || !isBehind) this.#env.deadlines.set(this.#deadline, now);
    return true;
  }

  /** Indexes the stored row with its pending changes. */
  #reindex(row: number): void {
    const stored = this.#env.store.record(this.partition, rowKeyOf(this.key, row));
    const isIntact = stored !== DAMAGED && this.#matches(row, stored);
    if (this.#hasDigests && !isIntact) this.rollbacks++;
    this.#setRow(row, stored, true);
  }

  #isReady(now: Instant): boolean {
    return this.#hasIndex && this.#unindexed.size === 0 && now >= this.#lockedUntil;
  }

  /** Reads the first of these rows that fit in one message. */
  readPage(rows: readonly number[]): NumberedRecord[] {
    const { store, config } = this.#env;
    const page: NumberedRecord[] = [];
    let bytes = 0;
    for (const number of rows) {
      if (bytes >= config.pageBytes) break;
      const record = store.record(this.partition, rowKeyOf(this.key, number));
      if (record === DAMAGED) this.#onRow(number, record);
      page.push({ number, record: typeof record === "object" ? record : NO_RECORD });
      bytes += page.at(-1)!.record.length;
    }
    return page;
  }

  /** Merges the rows of a peer. Returns false if any of them could not be merged. */
  merge(rows: readonly NumberedRecord[]): boolean {
    return rows.every(({ number, record }) => {
      const key = rowKeyOf(this.key, number);
      return record.length === 0 || this.#env.store.merge(this.partition, key, record);
    });
  }

  get #isExpired(): boolean {
    return this.#index?.isExpired(this.#env.wallMs()) === true;
  }

  #matches(row: number, record: RowRead): boolean {
    const digest = typeof record === "object" ? digestOf(record) : ABSENT_DIGEST;
    return sameDigest(digest, this.digests.get(row));
  }

  #onRow(row: number, record: RowRead): void {
    // The index drops the row's parts, so a request that has synchronized must not answer from it.
    if (record === DAMAGED && !this.digests.damaged.has(row)) this.rollbacks++;
    const wasExpired = row === HEADER_ROW && this.#isExpired;
    this.#setRow(row, record, false);
    if (wasExpired && !this.#isExpired) this.clearings++;
    this.#reportSize();
  }

  #proceedUnlessLoading(now: Instant): void {
    // Gets and scans need the header, so a request should repair it even if the index is intact.
    if (this.#env.store.record(this.partition, this.key) === DAMAGED) {
      this.#onRow(HEADER_ROW, DAMAGED);
    }
    const isLoading = this.#cursor !== undefined || this.#unindexed.size > 0;
    if (isLoading && this.#deadline.isSet) this.#release(now);
    else this.#proceed(now);
  }

  #proceed(now: Instant): void {
    const { deadlines } = this.#env;
    deadlines.cancel(this.#deadline);
    if (this.#cursor === undefined && this.#isStale) {
      this.#cursor = HEADER_ROW;
      this.#isStale = false;
    }
    const hadIndex = this.#hasIndex;
    if (this.#cursor !== undefined) this.#loadSlice(this.#cursor);
    if (this.#hasIndex && !hadIndex) {
      this.keptUntil = now + KEEP_LOAD_TIMES * (now - this.#indexStartedAt);
      for (const key of this.#env.pending.rowsOf(this.key)) this.onPending(now, key, undefined);
    }
    if (this.indexSlice() || this.#cursor !== undefined) deadlines.set(this.#deadline, now);
    this.#release(now);
  }

  #release(now: Instant): void {
    if (this.#hasDigests && this.#digestWaiters.length > 0) {
      const waiters = this.#digestWaiters;
      this.#digestWaiters = [];
      for (const waiter of waiters) waiter(now);
    }
    if (!this.#hasIndex) return;
    for (let count = 0; count < REQUESTS_PER_SLICE && this.#isReady(now); count++) {
      const request = this.#requests.shift();
      if (request === undefined) return;
      request(now, this.#index!);
    }
    if (this.#requests.length === 0 || this.#deadline.isSet) return;
    this.#env.deadlines.set(this.#deadline, Math.max(now, this.#lockedUntil));
  }

  #loadSlice(start: number): void {
    const { store, config } = this.#env;
    const isIndexing = this.#index !== undefined && !this.#hasIndex;
    const before = this.#hasDigests ? this.digests.total : undefined;
    if (start === HEADER_ROW) {
      this.#setRow(HEADER_ROW, store.record(this.partition, this.key), isIndexing);
    }
    const { to } = prefixBounds(chunkPrefix(this.key));
    let next = Math.max(start, HEADER_ROW + 1);
    let bytes = 0;
    this.#cursor = undefined;
    for (let pages = config.slicePages * (isIndexing ? 1 : DIGEST_SPEEDUP); ; pages--) {
      if (pages === 0 || bytes >= config.pageBytes) {
        this.#cursor = next;
        break;
      }
      const rows = store.range(this.partition, rowKeyOf(this.key, next), to, config.pageRows);
      for (const { key, record } of rows) {
        const row = chunkNumberOf(key);
        if (row === undefined) continue;
        this.#dropRows(next, row);
        this.#setRow(row, record, isIndexing);
        bytes += typeof record === "object" ? record.length : 0;
        next = row + 1;
      }
      if (rows.length === config.pageRows) continue;
      this.#dropRows(next, Number.POSITIVE_INFINITY);
      this.#hasDigests = true;
      this.#hasIndex = this.#index !== undefined;
      break;
    }
    if (before !== undefined && !sameDigest(before, this.digests.total)) this.rollbacks++;
    this.#reportSize();
  }

  /** Forgets rows that the engine does not have, because a full disk has discarded them. */
  #dropRows(from: number, to: number): void {
    if (from === to) return;
    for (const row of this.digests.rowsBetween(from, to)) this.#setRow(row, undefined, false);
  }

  #setRow(row: number, bytes: RowRead, isIndexing: boolean): void {
    const { damaged } = this.digests;
    const damagedBefore = damaged.size;
    this.#indexRow(row, bytes, isIndexing);
    if (damaged.size <= damagedBefore) return;
    const layout = this.#env.layout();
    if (layout.regions.length < 2) return;
    this.unsynced = new Set(layout.owners(this.partition).filter((id) => id !== this.#env.self));
  }

  #indexRow(row: number, bytes: RowRead, isIndexing: boolean): void {
    const isReadable = typeof bytes === "object";
    const missing = bytes === DAMAGED ? DAMAGED_DIGEST : ABSENT_DIGEST;
    const isChanged = this.digests.set(row, isReadable ? digestOf(bytes) : missing);
    if (this.#index === undefined || !(isChanged || isIndexing)) return;
    // A decoded record has views of its bytes, which would keep the whole slab of the row alive.
    const copy = isReadable ? new Uint8Array(bytes) : undefined;
    const record = copy && decodeRecord(copy);
    if (isReadable && record === undefined) this.digests.set(row, DAMAGED_DIGEST);
    const stored = record ?? EMPTY_RECORD;
    const joined = this.#env.pending.joinedWith(rowKeyOf(this.key, row), stored);
    if (joined === stored) this.#index.setRow(row, stored, record && copy);
    else this.#index.setRow(row, copyOf(joined));
  }

  #reportSize(): void {
    const indexBytes = this.#index === undefined ? 0 : BASE_BYTES + this.#index.memoryBytes;
    const bytes = BASE_BYTES + this.digests.memoryBytes + indexBytes;
    this.#onResize(bytes - this.#memoryBytes);
    this.#memoryBytes = bytes;
  }
}
