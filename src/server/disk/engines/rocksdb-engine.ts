/**
 * The storage engine on RocksDB, a log-structured merge tree. It suits data that does not fit in
 * memory. Each batch is one transaction, followed by a sync of the write-ahead log.
 *
 * Its memory comes out of the node's budget:
 *
 *     1/5   two write buffers, of which one is being flushed
 *     1/5   the filters and indexes of the table files, and a cache of their blocks
 *
 * The library keeps filters and indexes outside of its cache, so the cache shrinks as they grow.
 * They also count as the node's indexes, so a node that cannot hold them refuses new keys.
 */
import { existsSync, readdirSync, statfsSync } from "node:fs";
import { join } from "node:path";
import type { SyncKind } from "../../../core/storage/engine.ts";
import { importOptional, specifierForThread } from "../../optional-package.ts";
import { asBuffer, type GetRangeOptions, LibraryRanges } from "./library-ranges.ts";
import type { EngineDatabase, EngineEntry, StorageEngine } from "./storage-engine.ts";

export interface RocksDbOptions {
  readonly sync: SyncKind;
  readonly syncIntervalMs: number;
  /** The memory budget of the node. */
  readonly memoryBytes: number;
}

/** The part of the package that is used. It is optional, so the build must not need its types. */
interface RocksDbPackage {
  readonly RocksDatabase: {
    config(options: object): void;
    open(path: string, options: object): RocksDatabase;
  };
}

type Values = readonly (Uint8Array | undefined)[];

interface RocksDatabase {
  getBinarySync(key: Uint8Array): Uint8Array | undefined;
  getManyBinary(keys: Uint8Array[]): Values | Promise<Values>;
  getRange(options: GetRangeOptions): Iterable<EngineEntry>;
  transaction(write: (transaction: RocksTransaction) => void, options: object): Promise<void>;
  compact(options: object): Promise<void>;
  syncWal(): Promise<void>;
  getDBIntProperty(name: string): number | undefined;
  close(): void;
}

interface RocksTransaction {
  putSync(key: Uint8Array, value: Uint8Array): void;
  removeSync(key: Uint8Array): void;
}

const PACKAGE: string = "@harperfast/rocksdb-js";
const MIB = 1024 * 1024;
const WRITE_BUFFER = { share: 1 / 10, shareOfDisk: 1 / 32, bytesMax: 128 * MIB };
/** RocksDB allocates each log file at once, as this multiple of the size of a write buffer. */
const LOG_PREALLOCATION = 1.1;
const CACHE_SHARE = { max: 1 / 5, min: 1 / 32 };
const RESIZE_INTERVAL_MS = 1_000;
/** A thread reads the keys of a batch one after the other, so a batch must be small. */
const BATCH_KEYS_MAX = 4;
const DATA_FILE = /^\d+\.(log|sst|blob)$/;
const LOG_LEVEL_WARN = 2;
/**
 * The library would allocate a buffer for each key and value of a range, which takes longer than
 * reading them. With these codecs it reuses one buffer, from which they are copied to Node's pool.
 */
const POOLED_READS = {
  decoder: {
    decode: (value: Buffer, { end }: { readonly end: number | undefined }): Buffer =>
      end === undefined ? value : pooledCopy(value, 0, end),
  },
  keyEncoder: {
    readKey: pooledCopy,
    writeKey: (key: Uint8Array, target: Buffer, start: number): number => {
      target.set(key, start);
      return start + key.length;
    },
  },
};

function pooledCopy(source: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafe(end - start);
  source.copy(copy, 0, start, end);
  return copy;
}

export function rocksDbEngine(options: RocksDbOptions): StorageEngine {
  return { name: "rocksdb", open: (path) => open(path, options) };
}

async function open(path: string, settings: RocksDbOptions): Promise<EngineDatabase> {
  const { sync, syncIntervalMs, memoryBytes } = settings;
  const { RocksDatabase } = await loadPackage();
  // Without this file, RocksDB would create a new database and delete the data files.
  if (
    !existsSync(join(path, "CURRENT")) &&
    readdirSync(path).some((name) => DATA_FILE.test(name))
  ) {
    throw new Error("the file CURRENT is missing");
  }
  // Only one transaction runs at a time, so it needs no locks.
  RocksDatabase.config({ commitThreads: 1, occValidation: "serial", verificationTableEntries: 0 });
  const writeBufferSize = writeBufferBytes(path, memoryBytes);
  const options = {
    keyEncoding: "binary",
    encoding: "binary",
    writeBufferSize,
    maxWriteBufferNumber: 2,
    maxWriteBufferSizeToMaintain: 1,
    // About 6 % of the reads of an absent key then read a block of a table file.
    bloomFilterBitsPerKey: 6,
    parallelismThreads: 2,
    infoLogLevel: LOG_LEVEL_WARN,
    maxLogFileSize: MIB,
  };
  const database = RocksDatabase.open(path, { ...options, ...POOLED_READS });
  const ranges = new LibraryRanges({
    database,
    reversesFlags: false,
    threadData: () => ({ url: specifierForThread(PACKAGE), path, options }),
  });
  let indexBytes = 0;
  const resizeCache = (): void => {
    indexBytes = database.getDBIntProperty("rocksdb.estimate-table-readers-mem") ?? 0;
    const bytes = Math.max(
      memoryBytes * CACHE_SHARE.max - indexBytes,
      memoryBytes * CACHE_SHARE.min,
    );
    RocksDatabase.config({ blockCacheSize: Math.floor(bytes) });
  };
  resizeCache();
  const timers = [setInterval(resizeCache, RESIZE_INTERVAL_MS).unref()];
  /** The periodic syncs run one after the other. A failed one fails the next write. */
  let synced = Promise.resolve();
  let syncError: { readonly error: unknown } | undefined = undefined;
  const syncLater = (): void => {
    synced = synced.then(() => database.syncWal()).catch((error) => void (syncError ??= { error }));
  };
  if (sync === "interval") timers.push(setInterval(syncLater, syncIntervalMs).unref());
  return {
    get: (key) => database.getBinarySync(asBuffer(key)),
    getLater: batchedGets(database),
    entries: (range) => ranges.entries(range),
    prefetch: (range) => ranges.prefetch(range),
    compact: (gte, lt) => database.compact({ start: asBuffer(gte), end: asBuffer(lt) }),
    hasChecksums: true,
    get indexBytes(): number {
      return indexBytes;
    },
    get unflushedBytes(): number {
      return unflushedBytesOf(database, writeBufferSize);
    },
    write: async (changes) => {
      if (syncError !== undefined) throw syncError.error;
      const write = (transaction: RocksTransaction): void => {
        for (const change of changes) {
          if (change.type === "del") transaction.removeSync(asBuffer(change.key));
          else transaction.putSync(asBuffer(change.key), change.value);
        }
      };
      await database.transaction(write, { disableSnapshot: true, retryOnBusy: true });
      if (sync === "always") await database.syncWal();
    },
    // Closing flushes the write buffers to synced tables, whatever the sync policy.
    close: async () => {
      for (const timer of timers) clearInterval(timer);
      await Promise.all([synced, ranges.close()]);
      database.close();
    },
  };
}

function writeBufferBytes(path: string, memoryBytes: number): number {
  const { blocks, bsize } = statfsSync(path);
  const { share, shareOfDisk, bytesMax } = WRITE_BUFFER;
  return Math.floor(Math.min(memoryBytes * share, blocks * bsize * shareOfDisk, bytesMax));
}

function unflushedBytesOf(database: RocksDatabase, writeBufferSize: number): number {
  const buffered = database.getDBIntProperty("rocksdb.cur-size-all-mem-tables") ?? 0;
  // The next log appears before the flush. The current one takes its space at its first write.
  const logs = database.getDBIntProperty("rocksdb.num-entries-active-mem-table") === 0 ? 2 : 1;
  return buffered + logs * writeBufferSize * LOG_PREALLOCATION;
}

/** Gets that start together share a task of the thread pool, which costs more than a read. */
function batchedGets(database: RocksDatabase): NonNullable<EngineDatabase["getLater"]> {
  let batch: { readonly keys: Uint8Array[]; readonly values: Promise<Values> } | undefined;
  return async (key) => {
    if (batch === undefined || batch.keys.length === BATCH_KEYS_MAX) {
      const keys: Uint8Array[] = [];
      const values = Promise.resolve().then(() => {
        if (batch?.keys === keys) batch = undefined;
        return database.getManyBinary(keys);
      });
      batch = { keys, values };
    }
    const index = batch.keys.push(asBuffer(key)) - 1;
    return (await batch.values)[index];
  };
}

async function loadPackage(): Promise<RocksDbPackage> {
  // The package finds the C library in a diagnostic report. By default, a report looks up the name
  // of every open socket, which blocks the process for seconds if DNS does not respond.
  const report = process.report as typeof process.report & { excludeNetwork: boolean };
  const { excludeNetwork } = report;
  report.excludeNetwork = true;
  try {
    return await importOptional<RocksDbPackage>(PACKAGE);
  } finally {
    report.excludeNetwork = excludeNetwork;
  }
}
