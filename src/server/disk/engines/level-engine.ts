/**
 * The storage engine on LevelDB, a log-structured merge tree. It suits write-heavy data sets that
 * do not fit in memory. It implements the same interface as a custom engine.
 *
 * With sync `always`, a commit syncs LevelDB's log and then the directory, because LevelDB starts a
 * new log file every few MiB without syncing the directory. With the other policies, a write
 * completes once the operating system has it, so it survives a process crash but may not survive a
 * power failure.
 */
import { readdirSync } from "node:fs";
import { KeyListEngine, type KeyListOptions } from "./key-list-engine.ts";
import type { OpenedNativeEngine } from "./native-engine.ts";
import { rejectAsMissing } from "./optional-package.ts";
import type { EngineDatabase } from "./storage-engine.ts";

const ROWS_FILE = /^\d+\.(log|ldb|sst)$/;
/** Sorts after every database key. */
const LAST_KEY = Uint8Array.of(0xff, 0xff, 0xff);

export const LevelEngine = {
  /**
   * Opens the store in this directory. Call `start` on the result to get the engine. Rejects with
   * `MissingPackageError` if the package is not installed, and with the library's error if the
   * store cannot be opened, including when another process has it open.
   */
  async open(path: string, options: KeyListOptions = {}): Promise<OpenedNativeEngine> {
    const { ClassicLevel } = await import("classic-level").catch(rejectAsMissing("classic-level"));
    const sync = (options.sync ?? "always") === "always";
    const open = async (directory: string): Promise<EngineDatabase> => {
      const database = new ClassicLevel<Uint8Array, Uint8Array>(directory, {
        keyEncoding: "view",
        valueEncoding: "view",
        // Without its CURRENT file, LevelDB would create a new database and delete the data files.
        createIfMissing: !readdirSync(directory).some((name) => ROWS_FILE.test(name)),
      });
      await database.open();
      return {
        get: (key) => database.getSync(key),
        write: (changes) => database.batch(changes, { sync }),
        keys: (range) => database.keys(range).all(),
        // LevelDB silently skips corrupt log records when it opens. Compacting an empty key range
        // flushes the log into a synced table, regardless of the sync policy.
        close: async () => {
          try {
            await database.compactRange(LAST_KEY, LAST_KEY);
          } finally {
            await database.close();
          }
        },
      };
    };
    return KeyListEngine.open({ name: "level", open }, path, options);
  },
};
