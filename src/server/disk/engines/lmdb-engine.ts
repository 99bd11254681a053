/**
 * The engine over LMDB: a B+tree in one file, read through a mapping of it into memory. For more
 * keys than memory holds, read far more often than written.
 *
 * A piece of rows is one transaction. LMDB writes its pages, syncs, then writes the page that makes
 * them count, through a handle that syncs by itself; only then the piece is confirmed. The library
 * also offers to write that page before the sync, and to leave the syncs out: neither is used here.
 * The mapping grows with the file; its end is the end of the disk.
 *
 * LMDB lets several processes open one directory. Whoever opens it keeps others out.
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
import { importOptional } from "./optional-package.ts";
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
  partitionPrefix,
  storedRow,
  shortDbKey,
  slotDbKey,
  withKey,
  type KeyDigest,
} from "./lmdb-keys.ts";
import { LmdbDatabase } from "./lmdb-database.ts";
import { type NativeEngine, type OpenedNativeEngine, closeOnError } from "./native-engine.ts";

export interface LmdbOptions {
  /** How many bytes the disk has left; what the file system says, unless a test knows better. */
  readonly freeBytes?: () => number;
  /** The digest of long keys, to make them collide in a test. */
  readonly digest?: KeyDigest;
}

const SETTINGS = {
  // A name with a dot in it is a directory too.
  noSubdir: false,
  encoding: "binary",
  keyEncoding: "binary",
  overlappingSync: false,
  // A batch is in one piece without it. With it, a failed one also rejects a promise that nobody
  // can reach, and ends the process without a word.
  eventTurnBatching: false,
} as const;

const SLOTS = 256;
/** Behind every place of its partition: no bucket begins with this byte. */
const KEY_UPPER_BOUND = "\xff";

/** Where a key lies, or would lie, and the stored bytes there. */
interface Lookup {
  readonly dbKey: string;
  readonly stored: RowRead;
  /** Slots before it that may be those of the key. */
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
   * Opens the rows in this directory; the engine starts when its events are known. Rejects with
   * `LibraryMissing` without the package, with the error of the library when it cannot open.
   */
  static async open(path: string, options: LmdbOptions = {}): Promise<OpenedNativeEngine> {
    const lmdb = await importOptional("lmdb", () => import("lmdb"));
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

  /** In the order of places, which is nearly that of keys. */
  scan(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice {
    assert(limit > 0, `scan limit ${limit}`);
    const prefix = partitionPrefix(partition);
    const after = from === undefined ? prefix : String(from);
    // One more tells whether this slice is the last.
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

  /** A damaged slot goes with the key: that it is another one's is as good as impossible. */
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
   * A damaged slot may be that of the key or not. So long as it is not found behind it, the key is
   * damaged and not absent; its next write goes to the first free slot, where it is found again.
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
    throw new Error(`${SLOTS} keys of one digest`);
  }

  /** A tree that cannot be walked is not a partition without rows: the node must stop. */
  #range(after: string, end: string, limit: number): Map<string, Uint8Array> {
    try {
      return this.#db.range(after, end, limit);
    } catch (error) {
      this.#committer.fail(`the rows could not be scanned: ${String(error)}`);
      return new Map();
    }
  }
}

/** What the statistics hold for the row that is there. */
function storedRowBytes(dbKey: string, key: Key, stored: RowRead): number {
  if (stored === undefined || stored === DAMAGED) return 0;
  const length = rowLength(stored);
  return isLongDbKey(dbKey) ? length - bytesBeforeRow(key) : length;
}
