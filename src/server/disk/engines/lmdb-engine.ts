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
import { importOptional, specifierForThread } from "../../optional-package.ts";
import { asBuffer, LibraryRanges } from "./library-ranges.ts";
import type { EngineDatabase, EngineKeyRange, StorageEngine } from "./storage-engine.ts";

type Changes = Parameters<EngineDatabase["write"]>[0];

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
/** MDB_NOTFOUND, MDB_BAD_TXN and MDB_BAD_VALSIZE. */
const ABORT_CODES: ReadonlySet<unknown> = new Set([-30_798, -30_782, -30_781]);
const COMMIT_ATTEMPTS = 5;
/** This key lies above all that `database-keys.ts` defines. */
const UNUSED_KEY = Buffer.alloc(32, 0xff);
const NO_CHANGE: Changes = [
  { type: "put", key: UNUSED_KEY, value: UNUSED_KEY },
  { type: "del", key: UNUSED_KEY },
];

export const lmdbEngine: StorageEngine = {
  name: "lmdb",
  async open(path) {
    const lmdb = await importOptional<typeof Lmdb>("lmdb");
    const database = lmdb.open<Uint8Array, Uint8Array>({ path, ...OPTIONS });
    const ranges = new LibraryRanges({
      database,
      reversesFlags: true,
      threadData: () => ({ url: specifierForThread("lmdb"), path, options: OPTIONS }),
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
        commit(changes, (batch) =>
          database.batch(() => {
            for (const change of batch) {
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
 * The package sometimes aborts a valid transaction, because it reads its list of free pages while
 * it splits a page of that list. The abort leaves the data unchanged, so the batch can run again.
 * It could fail again with the same list, so a small transaction first changes the list.
 */
export async function commit(
  changes: Changes,
  runBatch: (batch: Changes) => Promise<unknown>,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      if (attempt > 1) await runBatch(NO_CHANGE);
      await runBatch(changes);
      return;
    } catch (error) {
      const cause = await causeOf(error);
      const isAborted = cause instanceof Error && "code" in cause && ABORT_CODES.has(cause.code);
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
