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
import type * as Lmdb from "lmdb";
import { importOptional, specifierForWorker } from "./optional-package.ts";
import { asBuffer, LibraryRanges } from "./library-ranges.ts";
import type { EngineKeyRange, StorageEngine } from "./storage-engine.ts";

const OPTIONS = {
  // Treat the path as a directory even if its name contains a dot.
  noSubdir: false,
  encoding: "binary",
  keyEncoding: "binary",
  overlappingSync: false,
  // A batch is atomic without this option. With it, a failed batch also rejects an internal
  // promise, and the unhandled rejection ends the process.
  eventTurnBatching: false,
} as const;
const MDB_BAD_TXN = -30_782;
const COMMIT_ATTEMPTS = 3;

export const lmdbEngine: StorageEngine = {
  name: "lmdb",
  async open(path) {
    const lmdb = await importOptional<typeof Lmdb>("lmdb");
    const database = lmdb.open<Uint8Array, Uint8Array>({ path, ...OPTIONS });
    const ranges = new LibraryRanges({
      database,
      reversesFlags: true,
      workerData: () => ({ url: specifierForWorker("lmdb"), path, options: OPTIONS }),
    });
    return {
      get: (key) => database.getBinary(key),
      getLater: async (key) => {
        await database.prefetch([key]);
        return database.getBinary(key);
      },
      entries: (range) => {
        const entries = ranges.entries(range);
        checkKeyOrder(database, range, entries.length);
        return entries;
      },
      prefetch: (range) => ranges.prefetch(range),
      write: (changes) =>
        commit(() =>
          database.batch(() => {
            for (const change of changes) {
              if (change.type === "del") void database.remove(change.key);
              else void database.put(change.key, change.value);
            }
          }),
        ),
      close: async () => {
        await ranges.close();
        await database.close();
      },
    };
  },
};

interface KeySource {
  getKeys(options: {
    start: Uint8Array;
    reverse: boolean;
    exclusiveStart: boolean;
    limit: number;
  }): Iterable<Uint8Array>;
}

/**
 * Throws unless the `count` keys of a range, and two more on each side, are in order. LMDB does not
 * verify its pages. A corrupt key can misdirect the search for the start of a range, or end the
 * range early, and intact rows would then be missing without an error.
 */
function checkKeyOrder(database: KeySource, range: EngineKeyRange, count: number): void {
  const start = asBuffer(range.reverse ? range.lt : range.gte);
  const read = (reverse: boolean, limit: number): Uint8Array[] => [
    ...database.getKeys({ start, reverse, exclusiveStart: reverse, limit }),
  ];
  // For the library, an empty start means either end of the database.
  const below = start.length === 0 ? [] : read(true, range.reverse ? count + 2 : 2);
  const above = read(false, range.reverse ? 2 : count + 2);
  const isAscending = (key: Uint8Array, index: number, keys: readonly Uint8Array[]): boolean =>
    index === 0 || Buffer.compare(keys[index - 1]!, key) < 0;
  const isOrdered =
    [...below.toReversed(), start].every(isAscending) &&
    above.every(isAscending) &&
    Buffer.compare(start, above[0] ?? start) <= 0;
  if (!isOrdered) throw new Error("the keys of a corrupt page are out of order");
}

/**
 * The package sometimes aborts a valid transaction with MDB_BAD_TXN while it saves its list of free
 * pages. The abort leaves the data unchanged and reloads that list, so the batch can run again.
 */
export async function commit(runBatch: () => Promise<unknown>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await runBatch();
      return;
    } catch (error) {
      const cause = await causeOf(error);
      const isAborted = cause instanceof Error && "code" in cause && cause.code === MDB_BAD_TXN;
      if (!isAborted || attempt === COMMIT_ATTEMPTS) throw cause;
    }
  }
}

/** The package provides the cause of a failed commit as a promise attached to the error. */
async function causeOf(error: unknown): Promise<unknown> {
  if (!(error instanceof Error) || !("commitError" in error)) return error;
  try {
    await error.commitError;
    return error;
  } catch (cause) {
    return cause;
  }
}
