/**
 * The engine over LevelDB: a log-structured tree. For rows written more often than read, and more
 * of them than memory holds.
 *
 * The library walks its tree only asynchronously, and a scan must answer at once. So every key is
 * listed when its first row is written, in the same piece, and a scan reads the list by index. The
 * index of a key never changes; that of a removed one is for the next new key. A key costs two more
 * small rows, and a scan two look-ups for each of its rows. A damaged place in the list names
 * nobody: the first scan that meets it misses its key, and has the place written anew from the
 * index of the key.
 *
 * `always` waits for the sync of the library's log, and then for the names of its files: LevelDB
 * begins a new log file every few MiB and goes on without a sync of the directory. The other
 * policies confirm what the operating system has: it survives the end of the process, not of the
 * power.
 */
import { assert } from "../../../core/base/assert.ts";
import { decodeBinaryString } from "../../../core/base/bytes.ts";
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
import { GroupCommitter } from "./group-committer.ts";
import { EngineDirectory } from "./engine-directory.ts";
import { importOptional } from "./optional-package.ts";
import { rowLength, withChecksum, verifyChecksum } from "./row-checksum.ts";
import {
  encodeIndex,
  decodeIndex,
  indexEntryKey,
  listEntryKey,
  partitionPrefix,
} from "./level-keys.ts";
import { LevelDatabase } from "./level-database.ts";
import { type NativeEngine, type OpenedNativeEngine, closeOnError } from "./native-engine.ts";

export interface LevelOptions {
  readonly sync?: "always" | "interval" | "never";
  /** How many bytes the disk has left; what the file system says, unless a test knows better. */
  readonly freeBytes?: () => number;
}

/** So many free indices of a partition are remembered; a scan finds the others again. */
const FREE_INDEXES_MAX = 4096;
const ROWS_FILE = /^\d+\.(log|ldb|sst)$/;

export class LevelEngine implements NativeEngine {
  readonly #db: LevelDatabase;
  readonly #committer: GroupCommitter;
  /** By partition: every index that is taken is below. */
  readonly #listLengths: number[];
  /** By partition. */
  readonly #freeIndexes: (Set<number> | undefined)[] = [];

  /** Places in the lists that were found to be damaged. */
  readonly #repairedEntries: Set<string> = new Set();

  private constructor(db: LevelDatabase, committer: GroupCommitter, listLengths: number[]) {
    this.#db = db;
    this.#committer = committer;
    this.#listLengths = listLengths;
  }

  /**
   * Opens the rows in this directory; the engine starts when its events are known. Rejects with
   * `LibraryMissing` without the package, with the error of the library when it cannot open: also
   * when another process has the directory open.
   */
  static async open(path: string, options: LevelOptions = {}): Promise<OpenedNativeEngine> {
    const { ClassicLevel } = await importOptional("classic-level", () => import("classic-level"));
    const directory = new EngineDirectory(path);
    const database = new ClassicLevel<Uint8Array, Uint8Array>(directory.path, {
      keyEncoding: "view",
      valueEncoding: "view",
      // It would take files without the one that names them for none, and remove them.
      createIfMissing: !directory.has(ROWS_FILE),
    });
    await database.open();
    const isSynced = (options.sync ?? "always") === "always";
    const db = new LevelDatabase(database, directory, isSynced);
    const { totals, listLengths } = await closeOnError(db, async () => {
      await directory.syncWithParent();
      return { totals: await db.totals(), listLengths: await db.listLengths() };
    });
    const freeBytes = options.freeBytes ?? ((): number => directory.freeBytes());
    return {
      mark: totals.mark,
      isEmpty: totals.keys === 0 && totals.mark.writes === 0,
      start: (events) => {
        const committer = new GroupCommitter(db, events, totals, freeBytes);
        return new LevelEngine(db, committer, listLengths);
      },
      close: () => db.close(),
    };
  }

  get(partition: number, key: Key): RowRead {
    return verifyChecksum(this.#committer.read(partitionPrefix(partition) + key));
  }

  write(writes: readonly RowWrite[], token: number): void {
    const hasSpace = this.#committer.reserveSpace(writes);
    if (hasSpace) for (const write of writes) this.#put(write);
    this.#committer.endWrite(token, hasSpace ? "durable" : "full");
  }

  flush(): void {
    this.#committer.flush();
  }

  /** In the order of the indices. */
  scan(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice {
    assert(limit > 0, `scan limit ${limit}`);
    const first = Number(from ?? 0);
    const count = this.#listLengths[partition] ?? 0;
    const end = Math.min(first + limit, count);
    const entries: RowEntry[] = [];
    const damaged: Key[] = [];
    for (let index = first; index < end; index++) {
      const key = this.#keyAt(partition, index);
      const row = key === undefined ? undefined : this.get(partition, key);
      if (key === undefined || row === undefined) continue;
      if (row === DAMAGED) damaged.push(key);
      else entries.push({ key, row });
    }
    const next = end < count ? end : undefined;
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
    const dbKey = partitionPrefix(partition) + key;
    const stored = this.#committer.read(dbKey);
    if (row === undefined) return this.#remove(partition, key, dbKey, stored);
    if (stored === undefined) {
      this.#list(partition, key);
      this.#committer.adjustTotals(1, key.length + row.length);
    } else {
      // Of a row that the library cannot read not even the length is known.
      this.#committer.adjustTotals(0, row.length - (stored === DAMAGED ? 0 : rowLength(stored)));
    }
    this.#committer.put(dbKey, withChecksum(row));
  }

  #remove(partition: number, key: Key, dbKey: string, stored: RowRead): void {
    if (stored === undefined) return;
    const rowBytes = stored === DAMAGED ? 0 : rowLength(stored);
    this.#committer.adjustTotals(-1, -key.length - rowBytes);
    this.#committer.remove(dbKey);
    const index = this.#indexOf(partition, key);
    this.#committer.remove(indexEntryKey(partition, key));
    if (index === undefined) return;
    this.#committer.remove(listEntryKey(partition, index));
    this.#setFree(partition, index);
  }

  #list(partition: number, key: Key): void {
    const index = this.#takeFree(partition) ?? this.#listLengths[partition] ?? 0;
    this.#committer.put(listEntryKey(partition, index), withChecksum(Buffer.from(key, "latin1")));
    this.#committer.put(indexEntryKey(partition, key), withChecksum(encodeIndex(index)));
    this.#listLengths[partition] = Math.max(this.#listLengths[partition] ?? 0, index + 1);
  }

  /** Without its index, which may be damaged, the key is looked for in the whole list. */
  #indexOf(partition: number, key: Key): number | undefined {
    const stored = verifyChecksum(this.#committer.read(indexEntryKey(partition, key)));
    const known = stored instanceof Uint8Array ? decodeIndex(stored) : undefined;
    if (known !== undefined) return known;
    for (let index = 0; index < (this.#listLengths[partition] ?? 0); index++) {
      if (this.#keyAt(partition, index) === key) return index;
    }
    return undefined;
  }

  #keyAt(partition: number, index: number): Key | undefined {
    const entry = verifyChecksum(this.#committer.read(listEntryKey(partition, index)));
    if (entry === undefined) this.#setFree(partition, index);
    if (entry === DAMAGED) this.#repair(partition, index);
    if (entry === undefined || entry === DAMAGED) return undefined;
    return decodeBinaryString(entry, 0, entry.length) as Key;
  }

  /** Once for each place. What is put goes with the next piece; until then it is visible. */
  #repair(partition: number, index: number): void {
    const dbKey = listEntryKey(partition, index);
    if (this.#repairedEntries.has(dbKey)) return;
    this.#repairedEntries.add(dbKey);
    const put = (key: Key | undefined): void => {
      // Meanwhile it may have been removed, and the place given to another key.
      if (key === undefined || this.#indexOf(partition, key) !== index) return;
      if (verifyChecksum(this.#committer.read(dbKey)) !== DAMAGED) return;
      this.#committer.put(dbKey, withChecksum(Buffer.from(key, "latin1")));
    };
    // A tree that was closed, or cannot be walked, leaves the place as it is.
    this.#db.keyAt(partition, index).then(put, () => {});
  }

  #setFree(partition: number, index: number): void {
    const freeIndexes = (this.#freeIndexes[partition] ??= new Set());
    if (freeIndexes.size < FREE_INDEXES_MAX) freeIndexes.add(index);
  }

  #takeFree(partition: number): number | undefined {
    const freeIndexes = this.#freeIndexes[partition];
    const index: number | undefined = freeIndexes?.values().next().value;
    if (index !== undefined) freeIndexes!.delete(index);
    return index;
  }
}
