/**
 * The storage engine on an ordered database: RocksDB, LMDB or a custom one. Its memory does not
 * grow with the rows.
 *
 *     write  ─▶ the row, its leaf entry and its due entry ─▶ GroupCommitter ─▶ one atomic commit
 *            └▶ StoreSummary: the Merkle tree and the totals ────────────────────┘
 *     get    ─▶ RowCache ─▶ uncommitted writes ─▶ the database, with the checksum verified
 *     load   ─▶ the database, in the background ─▶ RowCache
 *
 * An unreadable row is reported as damaged, and a replica repairs it. An unreadable range stops the
 * node, because the keys in it are unknown. `database-keys.ts` has the layout.
 */
import { assert } from "../../../core/base/assert.ts";
import { hash32OfString } from "../../../core/base/hashes/hash.ts";
import { ABSENT_DIGEST, type RecordDigest } from "../../../core/model/causality/record-codec.ts";
import {
  boundAfter,
  bucketOf,
  type Key,
  type KeyBounds,
  keyspaceOf,
  kindOf,
} from "../../../core/model/keys/key.ts";
import {
  DAMAGED,
  DAMAGED_ROWS_MAX,
  type DueRow,
  type Engine,
  type EngineEvents,
  type EngineStats,
  type LeafSlice,
  type RangeRow,
  type RowAddress,
  type RowRange,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
} from "../../../core/storage/engine.ts";
import { keyHash, leafOf, type MerkleTree } from "../../../core/storage/merkle-tree.ts";
import { KEYS_END, scanOrdered } from "../../../core/storage/scan-ordered.ts";
import { type RowLoad, NOT_CACHED, RowCache } from "../../../core/storage/row-cache.ts";
import { isIndexed, summaryOf, willBeDue } from "../../../core/storage/row-index.ts";
import { errorMessage } from "../directory/directory-error.ts";
import type { DiskReads } from "../disk-reads.ts";
import {
  DUE_BOUNDS,
  dueKey,
  leafKey,
  leafKeyOf,
  parseDueKey,
  parseKey,
  rowKey,
} from "./database-keys.ts";
import { type DatabaseEntry, REMOVED } from "./database.ts";
import { GroupCommitter } from "./group-committer.ts";
import { decodeDigest, encodeDigest, type OrderedStore } from "./ordered-store.ts";
import { rowLength, verifyChecksum, withChecksum } from "./row-checksum.ts";

const PRESENT = Uint8Array.of(1);
/** Any digest would do. It only has to make the leaf of a damaged row differ from its replicas. */
const DAMAGED_DIGEST: RecordDigest = { high: 0, low: 1 };
/** Further damaged rows are found again by a read or by the next scrub. */
const REMEMBERED_DAMAGED_MAX = 65_536;
/** Finding the start of a range takes as long as reading this many entries. */
const SEEK_ENTRIES = 16;

/** A chunk shares its pages with the one before it, so it counts as this share of a row. */
const NEXT_CHUNK_ROWS = 1 / 4;

export class OrderedEngine implements Engine {
  readonly spansKeyspaces = true;
  readonly keepsOnlyKeys = true;
  readonly store: OrderedStore;
  readonly #events: EngineEvents;
  readonly #committer: GroupCommitter;
  readonly #cache: RowCache;
  readonly #reads: DiskReads;
  /** The rows that were unreadable at their last read, with their stored length if it is known. */
  readonly #damaged: Map<number, Map<Key, number>> = new Map();
  /** The keys that the last `prefetch` has found absent, and that were not written since. */
  #absent: { readonly partition: number; readonly keys: Set<Key> } | undefined = undefined;
  #damagedCount = 0;
  #newlyDamaged: RowAddress[] = [];
  #hasReadFailed = false;
  hasRangeFailed = false;
  #lastWritten = "";

  constructor(store: OrderedStore, events: EngineEvents, rowCacheBytes: number) {
    this.store = store;
    this.#events = events;
    this.#reads = store.database.reads;
    this.#committer = new GroupCommitter(store, events);
    this.#cache = new RowCache(rowCacheBytes, (token) => events.loaded?.(token));
  }

  get(partition: number, key: Key): RowRead {
    if (this.#absent?.partition === partition && this.#absent.keys.has(key)) return undefined;
    const cached = this.#cache.get(partition, key);
    if (cached !== NOT_CACHED) return cached;
    const row = this.read(partition, key);
    if (row !== DAMAGED) this.#cache.set(partition, key, row);
    return row;
  }

  /**
   * A transfer arrives in key order, and most of its keys are new. One read of their range shows
   * which, even if clients write to the partition too.
   */
  prefetch(rows: readonly RowAddress[]): void {
    this.#absent = undefined;
    if (rows.length < 2 * SEEK_ENTRIES || !rows.every(followsPrevious)) return;
    const { partition, key: first } = rows[0]!;
    if (this.mayHideRows(partition) || this.#damaged.has(partition)) return;
    const to = rowKey(partition, boundAfter(rows.at(-1)!.key));
    try {
      const found = this.entries({ from: rowKey(partition, first), to }, SEEK_ENTRIES);
      if (found.length === SEEK_ENTRIES) return;
      const keys = new Set(rows.map(({ key }) => key));
      for (const [dbKey] of found) keys.delete(parseKey(dbKey).key);
      this.#absent = { partition, keys };
    } catch {
      // The reads of the single rows report the ones that are unreadable.
    }
  }

  /** Like `get`, without the cache. */
  read(partition: number, key: Key): RowRead {
    try {
      const stored = this.#committer.read(rowKey(partition, key));
      const mayBeHidden = stored === undefined && this.mayHideRows(partition);
      if (!mayBeHidden || this.#committer.read(leafKeyOf(partition, key)) === undefined) {
        return this.verify(partition, key, stored);
      }
      throw new Error("a row is missing, although its index lists it");
    } catch (error) {
      this.onReadFailed(error);
      this.#markDamaged(partition, key, 0);
      return DAMAGED;
    }
  }

  /**
   * Whether corruption can make a row of the partition seem absent. Its leaf entry, which is stored
   * elsewhere, then shows that it is damaged.
   */
  mayHideRows(partition: number): boolean {
    return isIndexed(partition) && !this.store.database.hasChecksums;
  }

  /** Returns the row in the current value of a key, and keeps track of damaged rows. */
  verify(partition: number, key: Key, stored: Uint8Array | undefined): RowRead {
    const row = verifyChecksum(stored, hash32OfString(key, partition));
    if (row === DAMAGED) this.#markDamaged(partition, key, rowLength(stored!));
    else if (this.#damagedCount > 0) this.#markIntact(partition, key);
    return row;
  }

  onReadFailed(error: unknown): void {
    if (this.#hasReadFailed || this.store.database.isClosed) return;
    this.#hasReadFailed = true;
    this.#events.readFailed?.(errorMessage(error));
  }

  get isSlow(): boolean {
    return this.#reads.isSlow && this.store.database.canReadLater;
  }

  loadRow(partition: number, key: Key, token: number | undefined): boolean {
    if (!this.isSlow || this.#cache.get(partition, key) !== NOT_CACHED) return false;
    if (this.#committer.uncommitted(rowKey(partition, key)) !== undefined) return false;
    if (token !== undefined && this.#reads.takeProbe()) return false;
    return this.#cache.load(partition, key, token, (load) => {
      this.#reads.enqueue(() => this.#startLoad(load));
    });
  }

  loadRange(
    { partition, from, to, isReverse, limit }: RowRange,
    token: number | undefined,
  ): boolean {
    if (!this.isSlow || (to !== KEYS_END && !this.#hasKeyspace(partition, from))) return false;
    if (token === undefined) return true;
    if (this.#reads.takeProbe()) return false;
    const bounds = { from: rowKey(partition, from), to: rowKey(partition, to) };
    const loading = this.store.database.prefetch(bounds, isReverse, limit);
    void loading?.then(() => this.#events.loaded?.(token));
    return loading !== undefined;
  }

  loadScan(partition: number, from: string, limit: number, token: number): boolean {
    return this.loadRange({ partition, from, to: KEYS_END, isReverse: false, limit }, token);
  }

  write(writes: readonly RowWrite[], token: number): boolean {
    let bytes = 0;
    let rows = 0;
    for (const { key, row } of writes) {
      bytes += key.length + (row?.length ?? 0);
      rows += isNextChunk(this.#lastWritten, key) ? NEXT_CHUNK_ROWS : 1;
      this.#lastWritten = key;
    }
    const hasSpace = this.store.space.tryReserve(rows, bytes, () =>
      writes.every((write) => this.#mayUseHeadroom(write)),
    );
    if (hasSpace) for (const write of writes) this.#put(write);
    this.#committer.endWrite(token, hasSpace ? "durable" : "full");
    return hasSpace;
  }

  beginCombined(lastBytesMax: number): boolean {
    return (this.#committer.isHeld = this.store.space.tryReserve(1, lastBytesMax, () => false));
  }

  endCombined(last: readonly RowWrite[], token: number): void {
    for (const write of last) this.#put(write);
    this.#committer.endWrite(token, "durable");
    this.#committer.isHeld = false;
  }

  flush(): void {
    this.#committer.flush();
  }

  scan(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace?: string,
  ): ScanSlice {
    assert(limit > 0, "scan limit must be positive (got {})", limit);
    const slice = scanOrdered(this, partition, from, limit, keyspace);
    return this.hasRangeFailed ? { ...slice, hasGap: true } : slice;
  }

  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[] {
    // Every request of a plain key asks for its chunks, which most buckets do not have.
    if (to !== KEYS_END && !this.#hasKeyspace(partition, from)) return [];
    const bounds = { from: rowKey(partition, from), to: rowKey(partition, to) };
    return this.#entries(bounds, isReverse, limit).map(([dbKey, stored]) => {
      const { key } = parseKey(dbKey);
      return { key, row: this.verify(partition, key, stored)! };
    });
  }

  /** Like `Database.entries`, including the uncommitted writes. */
  entries(bounds: KeyBounds, limit: number): readonly DatabaseEntry[] {
    return this.#committer.entries(bounds, false, limit);
  }

  tree(partition: number): MerkleTree {
    const tree = this.store.summary.tree(partition);
    const damaged = this.#damaged.get(partition);
    if (damaged === undefined) return tree;
    const marked = tree.copy();
    for (const key of damaged.keys()) marked.update(keyHash(key), ABSENT_DIGEST, DAMAGED_DIGEST);
    return marked;
  }

  hasDamagedRows(partition: number, bucket?: string): boolean {
    const damaged = this.#damaged.get(partition);
    if (damaged === undefined || bucket === undefined) return damaged !== undefined;
    // Beyond its limit, the engine does not know which buckets have damaged rows.
    if (this.#damagedCount >= REMEMBERED_DAMAGED_MAX) return true;
    return [...damaged.keys()].some((key) => bucketOf(key) === bucket);
  }

  takeDamaged(): readonly RowAddress[] {
    return this.#newlyDamaged.splice(0);
  }

  /** A position is the index of a leaf as one character, and a lower bound of its keys. */
  scanLeaves(
    partition: number,
    leaves: readonly number[],
    from: ScanPosition | undefined,
    limit: number,
  ): LeafSlice {
    const entries: LeafSlice["entries"][number][] = [];
    const position = String(from ?? "\0");
    let [index, start] = [position.charCodeAt(0), position.slice(1)];
    for (let left = limit; index < leaves.length && left > 0;) {
      const leaf = leaves[index]!;
      const bounds = { from: leafKey(partition, leaf, start), to: leafKey(partition, leaf + 1) };
      const found = this.#entries(bounds, false, limit);
      for (const [dbKey, stored] of found) {
        const { key } = parseKey(dbKey);
        const isDamaged = this.#isDamaged(partition, key);
        entries.push({ key, digest: isDamaged ? DAMAGED : decodeDigest(stored) });
      }
      if (found.length === limit) start = boundAfter(entries.at(-1)!.key);
      else [index, start] = [index + 1, ""];
      left -= this.#reads.isSlow ? limit : SEEK_ENTRIES + found.length;
    }
    return {
      entries,
      next: index < leaves.length ? String.fromCharCode(index) + start : undefined,
    };
  }

  scanDue(after: DueRow | undefined, limit: number): readonly DueRow[] {
    const from = after && boundAfter(dueKey(after.dueSecond, after.partition, after.key));
    return this.#entries({ ...DUE_BOUNDS, ...(from && { from }) }, false, limit).map(([dbKey]) => {
      const row = parseDueKey(dbKey);
      return { ...row, id: row.key };
    });
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    return this.store.summary.totals.of(partition);
  }

  get isFull(): boolean {
    return this.store.space.isFull;
  }

  get memoryBytes(): number {
    return this.store.database.indexBytes;
  }

  stats(): EngineStats {
    return this.store.summary.stats();
  }

  close(closed: () => void): void {
    this.#committer.close(closed);
  }

  /** The totals may be wrong after the database has failed to read a row. */
  #hasKeyspace(partition: number, bound: string): boolean {
    return this.#hasReadFailed || this.keyspaces(partition).has(keyspaceOf(bound));
  }

  #entries(bounds: KeyBounds, isReverse: boolean, limit: number): readonly DatabaseEntry[] {
    try {
      return this.#committer.entries(bounds, isReverse, limit);
    } catch (error) {
      this.#failRange(error);
      return [];
    }
  }

  #failRange(error: unknown): void {
    this.hasRangeFailed = true;
    this.#committer.fail(
      `a range of rows is unreadable (${errorMessage(error)}): check the disk, and save the ` +
        "other rows with gramme convert --skip-damaged",
    );
  }

  #startLoad(load: RowLoad): void {
    const finish = (row: RowRead): void => {
      this.#reads.onFinished();
      this.#cache.finishLoad(load, row);
    };
    this.#readLater(load).then(finish, () => finish(DAMAGED));
  }

  async #readLater({ partition, key }: RowLoad): Promise<RowRead> {
    const { database } = this.store;
    const stored = await database.readLater(rowKey(partition, key));
    if (stored === undefined && this.mayHideRows(partition)) {
      if ((await database.readLater(leafKeyOf(partition, key))) !== undefined) return DAMAGED;
    }
    if (this.#isDamaged(partition, key)) return DAMAGED;
    return verifyChecksum(stored, hash32OfString(key, partition));
  }

  /** Writes that free space, such as tombstones, must go on when the disk is full. */
  #mayUseHeadroom({ partition, key, row, canUseReserve }: RowWrite): boolean {
    if (row === undefined || canUseReserve === true) return true;
    const before = this.get(partition, key);
    return typeof before === "object" && row.length <= before.length;
  }

  #put({ partition, key, row }: RowWrite): void {
    const before = this.get(partition, key);
    if (before === undefined && row === undefined) return;
    if (this.#absent?.partition === partition) this.#absent.keys.delete(key);
    const lengthBefore =
      before === DAMAGED ? (this.#damaged.get(partition)?.get(key) ?? 0) : before?.length;
    const existed = isIndexed(partition)
      ? this.#index(partition, key, before, row)
      : before !== undefined;
    const keys = Number(row !== undefined) - Number(existed);
    const bytes = keys * key.length + (row?.length ?? 0) - (lengthBefore ?? 0);
    this.store.summary.addTotals(partition, key, keys, bytes);
    const stored = row === undefined ? REMOVED : withChecksum(row, hash32OfString(key, partition));
    this.#committer.put(rowKey(partition, key), stored);
    this.#cache.onWrite(key);
    // A key that is overwritten is likely to be used again, unlike the keys of a bulk load.
    if (before !== undefined && row !== undefined) this.#cache.set(partition, key, row);
    if (before === DAMAGED) this.#markIntact(partition, key);
  }

  /**
   * Updates the leaf entry and the due entry of a key, and returns whether the key existed. The due
   * entry of a damaged row is unknown and stays, which only costs tombstone GC a read.
   */
  #index(partition: number, key: Key, before: RowRead, row: Uint8Array | undefined): boolean {
    const hash = keyHash(key);
    const entryKey = leafKey(partition, leafOf(hash), key);
    const [old, next] = [summaryOf(partition, before), summaryOf(partition, row)];
    const digest = before === DAMAGED ? this.#listedDigest(entryKey) : before && old;
    if (row === undefined || digest?.high !== next.high || digest.low !== next.low) {
      this.#committer.put(entryKey, row === undefined ? REMOVED : encodeDigest(next));
      this.store.summary.updateLeaf(partition, hash, digest ?? ABSENT_DIGEST, next);
    }
    if (old.dueSecond !== next.dueSecond) {
      if (willBeDue(old)) this.#committer.put(dueKey(old.dueSecond, partition, key), REMOVED);
      if (willBeDue(next)) this.#committer.put(dueKey(next.dueSecond, partition, key), PRESENT);
    }
    return digest !== undefined;
  }

  #listedDigest(entryKey: string): RecordDigest | undefined {
    try {
      const stored = this.#committer.read(entryKey);
      return stored && decodeDigest(stored);
    } catch (error) {
      this.#failRange(error);
      return undefined;
    }
  }

  #isDamaged(partition: number, key: Key): boolean {
    return this.#damaged.get(partition)?.has(key) === true;
  }

  #markDamaged(partition: number, key: Key, length: number): void {
    // A cached copy would hide the damage from the repair that the marked tree starts.
    this.#cache.onWrite(key);
    const damaged = this.#damaged.get(partition) ?? new Map<Key, number>();
    if (damaged.has(key) || this.#damagedCount >= REMEMBERED_DAMAGED_MAX) return;
    this.#damaged.set(partition, damaged.set(key, length));
    this.#damagedCount++;
    if (this.#newlyDamaged.length < DAMAGED_ROWS_MAX) this.#newlyDamaged.push({ partition, key });
  }

  #markIntact(partition: number, key: Key): void {
    const damaged = this.#damaged.get(partition);
    if (damaged?.delete(key) !== true) return;
    this.#damagedCount--;
    if (damaged.size === 0) this.#damaged.delete(partition);
  }
}

function followsPrevious(row: RowAddress, at: number, rows: readonly RowAddress[]): boolean {
  return at === 0 || (rows[at - 1]!.partition === row.partition && rows[at - 1]!.key < row.key);
}

function isNextChunk(before: string, key: Key): boolean {
  const last = key.length - 1;
  if (before.length !== key.length || kindOf(key) !== "chunk") return false;
  return (
    key.charCodeAt(last) === before.charCodeAt(last) + 1 && before.startsWith(key.slice(0, last))
  );
}
