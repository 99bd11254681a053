/**
 * Opens an ordered database and reads its summary. The files of the adapter start with a dot:
 *
 *     .reserve    see `disk-space-guard.ts`
 *     .commits    the store ID and the number of commits that are known to be durable
 *
 * RocksDB treats a corrupt record of its log like a torn write, and silently drops all later
 * records. `.commits` reveals such a loss. It is written after each commit and never synced,
 * because any earlier value is true too.
 */
import { closeSync, constants, openSync, readdirSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { ByteReader, ByteWriter, bytesEqual } from "../../../core/base/bytes.ts";
import { ABSENT_DIGEST, type RecordDigest } from "../../../core/model/causality/record-codec.ts";
import { keyHash } from "../../../core/storage/merkle-tree.ts";
import { STORE_ID_BYTES, type StoreMark } from "../../../core/storage/store-mark.ts";
import { parseKey, PARTITION_BOUNDS } from "./database-keys.ts";
import { Database } from "./database.ts";
import { DiskSpaceGuard } from "./disk-space-guard.ts";
import { EngineDirectory } from "./engine-directory.ts";
import { rowLength, verifyChecksum, withChecksum } from "./row-checksum.ts";
import type { EngineDatabase, StorageEngine } from "./storage-engine.ts";
import { StoreSummary } from "./store-summary.ts";

export interface StoreOptions {
  /** Whether a completed commit is durable. */
  readonly isSynced: boolean;
  readonly reserveBytes: number;
  /** Returns the free disk space. Tests override it; the default queries the file system. */
  readonly freeBytes?: () => number;
}

export interface OrderedStore {
  readonly database: Database;
  readonly summary: StoreSummary;
  readonly space: DiskSpaceGuard;
  /** The number of durable commits that the database has dropped. */
  readonly lostCommits: number;
  /** Call this when the commit with this mark has completed. */
  readonly onCommitted: (mark: StoreMark) => void;
}

const DIGEST_BYTES = 8;
const OWN_FILE = /^\.(commits|reserve|scrub)$/;

/** Rejects with the library's error, or with a `MissingPackageError`. */
export async function openStore(
  engine: StorageEngine,
  path: string,
  { isSynced, reserveBytes, freeBytes }: StoreOptions,
): Promise<OrderedStore> {
  const directory = new EngineDirectory(path);
  const spaceOptions = {
    reserveFile: join(directory.path, ".reserve"),
    reserveBytes,
    freeBytes: freeBytes ?? ((): number => directory.freeBytes()),
  };
  // Recovery writes files, so on a full disk the reserve must go first.
  DiskSpaceGuard.releaseIfFull(spaceOptions);
  const commits = new CommitsFile(join(directory.path, ".commits"));
  const isNew = readdirSync(directory.path).every((name) => OWN_FILE.test(name));
  const library: EngineDatabase = await engine.open(directory.path);
  const database = new Database(library, isSynced ? directory : undefined, () => commits.close());
  try {
    database.checkMethods();
    await directory.syncWithParent();
    const { summary, isComplete } = StoreSummary.load(database);
    if (!isComplete) summarizeRows(database, summary);
    // Such rows would survive a quarantine, and could bring deleted keys back.
    if (isNew && summary.stats().keys > 0) throw new Error("it stores rows outside its directory");
    const space = new DiskSpaceGuard(
      { ...spaceOptions, freeBytes: () => spaceOptions.freeBytes() - database.unflushedBytes },
      summary.stats().bytes,
    );
    const lostCommits = commits.countLost(summary.mark);
    const onCommitted = isSynced ? (mark: StoreMark): void => commits.write(mark) : (): void => {};
    return { database, summary, space, lostCommits, onCommitted };
  } catch (error) {
    await database.close().catch(() => {});
    throw error;
  }
}

export function encodeDigest({ high, low }: RecordDigest): Uint8Array {
  const bytes = Buffer.allocUnsafe(DIGEST_BYTES);
  bytes.writeUInt32BE(high, 0);
  bytes.writeUInt32BE(low, 4);
  return bytes;
}

export function decodeDigest(bytes: Uint8Array): RecordDigest {
  const reader = new ByteReader(bytes);
  return { high: reader.u32(), low: reader.u32() };
}

function summarizeRows(database: Database, summary: StoreSummary): void {
  for (const [dbKey, stored] of database.all(PARTITION_BOUNDS)) {
    const { partition, key, isRow } = parseKey(dbKey);
    if (isRow) summary.addTotals(partition, key, 1, key.length + rowLength(stored));
    else summary.tree(partition).update(keyHash(key), ABSENT_DIGEST, decodeDigest(stored));
  }
}

/** Errors are ignored, because a missing or outdated file only reveals less. */
class CommitsFile {
  readonly #path: string;
  #descriptor: number | undefined = undefined;

  constructor(path: string) {
    this.#path = path;
  }

  /** A store without commits has a random ID, so the file's ID cannot be compared with it. */
  countLost({ store, writes }: StoreMark): number {
    try {
      const content = verifyChecksum(readFileSync(this.#path));
      if (typeof content !== "object") return 0;
      const reader = new ByteReader(content);
      const isOwn = bytesEqual(reader.raw(STORE_ID_BYTES), store) || writes === 0;
      return isOwn ? Math.max(0, reader.u48() - writes) : 0;
    } catch {
      return 0;
    }
  }

  write({ store, writes }: StoreMark): void {
    const writer = new ByteWriter(16);
    writer.raw(store);
    writer.u48(writes);
    try {
      this.#descriptor ??= openSync(this.#path, constants.O_WRONLY | constants.O_CREAT, 0o600);
      const content = withChecksum(writer.view());
      writeSync(this.#descriptor, content, 0, content.length, 0);
    } catch {
      // See the comment of the class.
    }
  }

  close(): void {
    if (this.#descriptor !== undefined) closeSync(this.#descriptor);
    this.#descriptor = undefined;
  }
}
