/**
 * The types shared by the LMDB and LevelDB engines. They open in two steps: `open` reads the state
 * of the store, and `start` attaches the event listener.
 */
import type { Engine, EngineEvents } from "../../../core/storage/engine.ts";
import type { StoreMark } from "../../../core/storage/store-mark.ts";
import type { NativeDatabase } from "./group-committer.ts";

export interface NativeEngine extends Engine {
  /** The store's ID and its current number of commits, used to detect rolled-back rows. */
  readonly mark: StoreMark;
}

export interface OpenedNativeEngine {
  readonly mark: StoreMark;
  /** The store has never been written to. */
  readonly isEmpty: boolean;
  /** Creates the engine. Call it at most once. */
  start(events: EngineEvents): NativeEngine;
  /**
   * Closes the database after pending operations finish. The engine also closes it; only the first
   * call has an effect.
   */
  close(): Promise<void>;
}

/** Runs `read` on a newly opened database, and closes the database if it fails. */
export async function closeOnError<Result>(
  database: NativeDatabase,
  read: () => Promise<Result>,
): Promise<Result> {
  try {
    return await read();
  } catch (error) {
    await database.close().catch(() => {});
    throw error;
  }
}
