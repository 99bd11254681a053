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
import type { Key } from "../../../core/model/ring/key.ts";
import {
  DAMAGED,
  type EngineStats,
  type RowEntry,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
} from "../../../core/storage/engine.ts";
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
  storedRow,
  shortDbKey,
  slotDbKey,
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
/** Sorts after every key of a partition, because no bucket name starts with this byte. */
const KEY_UPPER_BOUND = "\xff";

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

  write(writes: readonly RowWrite[], token: number): void {
    const hasSpace = this.#committer.reserveSpace(writes);
    if (hasSpace) for (const write of writes) this.#put(write);
    this.#committer.endWrite(token, hasSpace ? "durable" : "full");
  }

  flush(): void {
    this.#committer.flush();
  }

  /** Returns rows in database key order, which is key order except among long keys. */
  scan(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice {
    assert(limit > 0, `scan limit must be positive (got ${limit})`);
    const prefix = partitionPrefix(partition);
    const after = from === undefined ? prefix : String(from);
    // One extra entry shows whether this slice is the last.
    const range = this.#range(after, prefix + KEY_UPPER_BOUND, limit + 1);
    const dbKeys = new Set([...range.keys(), ...this.#committer.uncommitted(prefix, after)]);
    const inOrder = [...dbKeys].sort((left, right) => (left < right ? -1 : 1));
    const entries: RowEntry[] = [];
    const damaged: Key[] = [];
    for (const dbKey of inOrder.slice(0, limit)) {
      const stored = this.#committer.uncommittedAt(dbKey) ?? range.get(dbKey)!;
      if (stored === REMOVED || isVacant(dbKey, stored)) continue;
      const entry = entryOf(dbKey, stored);
      if (entry === undefined) damaged.push(keyAt(dbKey));
      else entries.push(entry);
    }
    const next = inOrder.length > limit ? inOrder[limit - 1] : undefined;
    return damaged.length === 0 ? { entries, next } : { entries, next, damaged };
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
    if (row === undefined) return this.#remove(key, lookup);
    const { dbKey, stored } = lookup;
    const before = storedRowBytes(dbKey, key, stored);
    const isNew = stored === undefined;
    this.#committer.adjustTotals(isNew ? 1 : 0, row.length + (isNew ? key.length : 0) - before);
    this.#committer.put(dbKey, withChecksum(isLongDbKey(dbKey) ? withKey(key, row) : row));
  }

  /**
   * Also clears the key's damaged slots. A digest collision with another key is practically
   * impossible.
   */
  #remove(key: Key, { dbKey, stored, damaged }: Lookup): void {
    if (stored === undefined) return;
    this.#committer.adjustTotals(-1, -key.length - storedRowBytes(dbKey, key, stored));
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
  #range(after: string, end: string, limit: number): Map<string, Uint8Array> {
    try {
      return this.#db.range(after, end, limit);
    } catch (error) {
      this.#committer.fail(`the rows could not be scanned: ${String(error)}`);
      return new Map();
    }
  }
}

/** Returns the size that the existing row contributes to the totals. */
function storedRowBytes(dbKey: string, key: Key, stored: RowRead): number {
  if (stored === undefined || stored === DAMAGED) return 0;
  const length = rowLength(stored);
  return isLongDbKey(dbKey) ? length - bytesBeforeRow(key) : length;
}
