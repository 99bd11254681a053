/**
 * The rows of a library, opened: what they are is known, and who hears the events of their engine
 * is not.
 */
import type { Engine, EngineEvents } from "../../../core/storage/engine.ts";
import type { StoreMark } from "../../../core/storage/store-mark.ts";
import type { NativeDatabase } from "./group-committer.ts";

export interface NativeEngine extends Engine {
  /** How far the rows have come. */
  readonly mark: StoreMark;
}

export interface OpenedNativeEngine {
  readonly mark: StoreMark;
  /** Nobody ever wrote to it. */
  readonly isEmpty: boolean;
  /** Once. */
  start(events: EngineEvents): NativeEngine;
  /** Waits for what is under way. The engine closes it too: the first one does it, for all. */
  close(): Promise<void>;
}

/** What `look` finds in a library that was just opened; when it fails, nobody holds it open. */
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
