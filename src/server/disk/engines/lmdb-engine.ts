/**
 * The storage engine on LMDB, a B+tree in one memory-mapped file. It suits read-heavy data sets
 * whose keys do not fit in memory.
 *
 * Each batch is one transaction. LMDB writes the data pages, syncs, and then writes the meta page
 * through a synchronous descriptor. Only then does the batch complete. The library's options to
 * write the meta page before the sync or to skip syncs are not used. The mapping grows with the
 * file, so only the disk limits the size.
 *
 * LMDB allows several processes to open one directory, so the caller must lock it.
 */
import { assert } from "../../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import {
  boundAfter,
  isOrdered,
  type Key,
  type KeyBounds,
  prefixBounds,
} from "../../../core/model/ring/key.ts";
import {
  DAMAGED,
  type EngineStats,
  type RangeRow,
  type RowEntry,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
} from "../../../core/storage/engine.ts";
import { KEYS_END, scanOrdered } from "../../../core/storage/ordered-keys.ts";
import type { StoreMark } from "../../../core/storage/store-mark.ts";
import { GroupCommitter, REMOVED } from "./group-committer.ts";
import { EngineDirectory } from "./engine-directory.ts";
import { rejectAsMissing } from "./optional-package.ts";
import { rowLength, withChecksum, verifyChecksum } from "./row-checksum.ts";
import {
  bytesBeforeRow,
  digestOf,
  entryOf,
  isLong,
  isLongDbKey,
  isVacant,
  keyAt,
  storedKey,
  longKeyPrefix,
  nextSlot,
  runOf,
  storedRow,
  shortDbKey,
  slotDbKey,
  sortedPrefix,
  verifiedKey,
  withKey,
  type KeyDigest,
} from "./lmdb-keys.ts";
import { partitionPrefix } from "./partition-prefix.ts";
import { LmdbDatabase } from "./lmdb-database.ts";
import { type NativeEngine, type OpenedNativeEngine, closeOnError } from "./native-engine.ts";

export interface LmdbOptions {
  /** Returns the free disk space. Tests override it; the default queries the file system. */
  readonly freeBytes?: () => number;
  /** The digest function for long keys. Tests override it to force collisions. */
  readonly digest?: KeyDigest;
}

const SETTINGS = {
  // Treat the path as a directory even if its name contains a dot.
  noSubdir: false,
  encoding: "binary",
  keyEncoding: "binary",
  overlappingSync: false,
  // A batch is atomic without this option. With it, a failed batch also rejects an internal
  // promise, and the unhandled rejection ends the process.
  eventTurnBatching: false,
} as const;

const SLOTS = 256;

/** The database key at which a key is or would be stored, and the bytes stored there. */
interface Lookup {
  readonly dbKey: string;
  readonly stored: RowRead;
  /** Earlier damaged slots that may belong to the key. */
  readonly damaged: readonly string[];
}

const NO_DB_KEYS: readonly string[] = [];

export class LmdbEngine implements NativeEngine {
  readonly #db: LmdbDatabase;
  readonly #committer: GroupCommitter;
  readonly #digest: KeyDigest;

  private constructor(db: LmdbDatabase, committer: GroupCommitter, digest: KeyDigest) {
    this.#db = db;
    this.#committer = committer;
    this.#digest = digest;
  }

  /**
   * Opens the store in this directory. Call `start` on the result to get the engine. Rejects with
   * `MissingPackageError` if the package is not installed, and with the library's error if the
   * store cannot be opened.
   */
  static async open(path: string, options: LmdbOptions = {}): Promise<OpenedNativeEngine> {
    const lmdb = await import("lmdb").catch(rejectAsMissing("lmdb"));
    const directory = new EngineDirectory(path);
    const database = lmdb.open<Uint8Array, Uint8Array>({ path: directory.path, ...SETTINGS });
    const db = new LmdbDatabase(database);
    const totals = await closeOnError(db, async () => {
      await directory.syncWithParent();
      return db.totals();
    });
    const freeBytes = options.freeBytes ?? ((): number => directory.freeBytes());
    return {
      mark: totals.mark,
      isEmpty: totals.keys === 0 && totals.mark.writes === 0,
      start: (events) => {
        const committer = new GroupCommitter(db, events, totals, freeBytes);
        return new LmdbEngine(db, committer, options.digest ?? digestOf);
      },
      close: () => db.close(),
    };
  }

  get(partition: number, key: Key): RowRead {
    const { dbKey, stored } = this.#find(partition, key);
    const row = verifyChecksum(stored);
    return isLongDbKey(dbKey) && row instanceof Uint8Array ? storedRow(row) : row;
  }

  write(writes: readonly RowWrite[], token: number): boolean {
    const hasSpace = this.#committer.reserveSpace(writes);
    if (hasSpace) for (const write of writes) this.#put(write);
    this.#committer.endWrite(token, hasSpace ? "durable" : "full");
    return hasSpace;
  }

  flush(): void {
    this.#committer.flush();
  }

  /** Returns rows in database key order, which is key order except among long keys. */
  scan(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace?: string,
  ): ScanSlice {
    assert(limit > 0, `scan limit must be positive (got ${limit})`);
    if (keyspace !== undefined && isOrdered(keyspace)) {
      return scanOrdered(this, partition, from, limit, keyspace);
    }
    const prefix = partitionPrefix(partition);
    const after = from === undefined ? prefix + (keyspace ?? "") : String(from);
    const before = prefix + (keyspace === undefined ? KEYS_END : prefixBounds(keyspace).to);
    const range = new Map<string, Uint8Array>();
    for (const [dbKey, stored] of this.#entries(after, before, false)) {
      if (dbKey !== after) range.set(dbKey, stored);
      // One extra entry shows whether this slice is the last.
      if (range.size > limit) break;
    }
    const dbKeys = new Set([...range.keys(), ...this.#committer.uncommitted(after, before)]);
    const inOrder = [...dbKeys].sort((left, right) => (left < right ? -1 : 1));
    const entries: RowEntry[] = [];
    const damaged: Key[] = [];
    for (const dbKey of inOrder.slice(0, limit)) {
      const stored = this.#committer.uncommittedAt(dbKey) ?? range.get(dbKey)!;
      if (stored === REMOVED || isVacant(dbKey, stored)) continue;
      const entry = entryOf(dbKey, stored);
      if (entry === undefined) damaged.push(...this.#damagedKey(dbKey, stored));
      else entries.push(entry);
    }
    const next = inOrder.length > limit ? inOrder[limit - 1] : undefined;
    return damaged.length === 0 ? { entries, next } : { entries, next, damaged };
  }

  /**
   * Merges the cursor with the uncommitted writes. Runs of long chunks with the same prefix are in
   * the order of their digests, so up to `limit` rows are read from each of them.
   */
  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[] {
    const prefix = partitionPrefix(partition);
    const low = sortedPrefix(prefix + from);
    const isCut = sortedPrefix(prefix + boundAfter(to)) !== prefix + boundAfter(to);
    const high = isCut ? prefixBounds(sortedPrefix(prefix + to)).to : prefix + to;
    const rows = new Map<Key, RangeRow>();
    const add = (dbKey: string, stored: Uint8Array): void => {
      if (stored === REMOVED || isVacant(dbKey, stored)) return;
      const entry = entryOf(dbKey, stored);
      for (const key of entry === undefined ? this.#damagedKey(dbKey, stored) : [entry.key]) {
        // A damaged long key may have been written again in a later slot.
        const row = entry?.row ?? this.get(partition, key) ?? DAMAGED;
        if (key >= from && key < to) rows.set(key, { key, row });
      }
    };
    const addCommitted = (dbKey: string, stored: Uint8Array): void => {
      if (this.#committer.uncommittedAt(dbKey) === undefined) add(dbKey, stored);
    };
    let last = "";
    /** Reads up to the end of the next run, and returns the bounds that remain. */
    const read = (rest: KeyBounds): KeyBounds | undefined => {
      for (const [dbKey, stored] of this.#entries(rest.from, rest.to, isReverse)) {
        if (rows.size >= limit && sortedPrefix(dbKey) !== last) break;
        last = sortedPrefix(dbKey);
        const isInRun = isLongDbKey(dbKey) && isOrdered(dbKey.slice(prefix.length));
        const key = isInRun ? verifiedKey(dbKey, stored, this.#digest) : undefined;
        if (key === undefined) {
          addCommitted(dbKey, stored);
          continue;
        }
        const { whole, part } = runOf(dbKey, key, { from, to });
        const sizeMax = rows.size + limit;
        for (const entry of this.#entries(part.from, part.to, isReverse)) {
          addCommitted(...entry);
          if (rows.size >= sizeMax) break;
        }
        return isReverse ? { ...rest, to: whole.from } : { ...rest, from: whole.to };
      }
      return undefined;
    };
    let rest: KeyBounds | undefined = from < to ? { from: low, to: high } : undefined;
    while (rest !== undefined) rest = read(rest);
    for (const dbKey of this.#committer.uncommitted(low.slice(0, -1), high)) {
      if (dbKey >= low) add(dbKey, this.#committer.uncommittedAt(dbKey)!);
    }
    const inOrder = [...rows.values()].sort((left, right) => (left.key < right.key ? -1 : 1));
    return (isReverse ? inOrder.reverse() : inOrder).slice(0, limit);
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#committer.keyspaces(partition);
  }

  get isFull(): boolean {
    return this.#committer.isFull;
  }

  get mark(): StoreMark {
    return this.#committer.mark;
  }

  stats(): EngineStats {
    return this.#committer.stats();
  }

  close(closed: () => void): void {
    this.#committer.close(closed);
  }

  #put({ partition, key, row }: RowWrite): void {
    const lookup = this.#find(partition, key);
    if (row === undefined) return this.#remove(partition, key, lookup);
    const { dbKey, stored } = lookup;
    const before = storedRowBytes(dbKey, key, stored);
    const isNew = stored === undefined;
    this.#committer.adjustTotals(
      partition,
      key,
      isNew ? 1 : 0,
      row.length + (isNew ? key.length : 0) - before,
    );
    this.#committer.put(dbKey, withChecksum(isLongDbKey(dbKey) ? withKey(key, row) : row));
  }

  /**
   * Also clears the key's damaged slots. A digest collision with another key is practically
   * impossible.
   */
  #remove(partition: number, key: Key, { dbKey, stored, damaged }: Lookup): void {
    if (stored === undefined) return;
    this.#committer.adjustTotals(
      partition,
      key,
      -1,
      -key.length - storedRowBytes(dbKey, key, stored),
    );
    this.#vacate(dbKey);
    for (const other of damaged.toReversed()) this.#vacate(other);
  }

  #vacate(dbKey: string): void {
    const isInProbeChain =
      isLongDbKey(dbKey) && this.#committer.read(nextSlot(dbKey)) !== undefined;
    if (isInProbeChain) this.#committer.put(dbKey, withChecksum(EMPTY_BYTES));
    else this.#committer.remove(dbKey);
  }

  #find(partition: number, key: Key): Lookup {
    if (isLong(key)) return this.#findLong(partition, key);
    const dbKey = shortDbKey(partition, key);
    return { dbKey, stored: this.#committer.read(dbKey), damaged: NO_DB_KEYS };
  }

  /**
   * Probes the slots of a long key. Here a slot is one of the database keys that share a digest
   * (see `lmdb-keys.ts`), not a hash slot of the ring.
   *
   * A damaged slot may belong to this key. Unless the key is found in a later slot, it is reported
   * as damaged, not absent. Its next write goes to the first free slot, where later lookups find
   * it.
   */
  #findLong(partition: number, key: Key): Lookup {
    const dbKeys = longKeyPrefix(partition, key, this.#digest(key));
    const damaged: string[] = [];
    let vacant: string | undefined = undefined;
    for (let slot = 0; slot < SLOTS; slot++) {
      const dbKey = slotDbKey(dbKeys, slot);
      const stored = this.#committer.read(dbKey);
      const content = verifyChecksum(stored);
      if (content === undefined) {
        return {
          dbKey: vacant ?? dbKey,
          stored: damaged.length > 0 ? DAMAGED : undefined,
          damaged,
        };
      }
      if (content === DAMAGED) damaged.push(dbKey);
      else if (content.length === 0) vacant ??= dbKey;
      else if (storedKey(content) === key) return { dbKey, stored, damaged };
    }
    throw new Error(`more than ${SLOTS} keys have the same digest`);
  }

  /** A failed iteration stops the node, because it must not pass for an empty partition. */
  *#entries(from: string, to: string, isReverse: boolean): Generator<[string, Uint8Array], void> {
    try {
      if (from < to) yield* this.#db.entries(from, to, isReverse);
    } catch (error) {
      this.#committer.fail(`the rows could not be scanned: ${String(error)}`);
    }
  }

  /**
   * Returns the key of a damaged entry. The prefix of a long plain key stands in for the key. The
   * prefix of an ordered key is not a key, so its loss stops the node.
   */
  #damagedKey(dbKey: string, stored: Uint8Array): readonly Key[] {
    const key = isOrdered(keyAt(dbKey)) ? verifiedKey(dbKey, stored, this.#digest) : keyAt(dbKey);
    if (key !== undefined) return [key];
    this.#committer.fail("the rows could not be scanned: a long key is damaged");
    return [];
  }
}

/** Returns the size that the existing row contributes to the totals. */
function storedRowBytes(dbKey: string, key: Key, stored: RowRead): number {
  if (stored === undefined || stored === DAMAGED) return 0;
  const length = rowLength(stored);
  return isLongDbKey(dbKey) ? length - bytesBeforeRow(key) : length;
}
