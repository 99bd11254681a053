/** The options of the log engine and their defaults. */
import type { HashSecret } from "../../base/hashes/half-siphash.ts";
import type { ReserveSizes } from "../reserve-size.ts";
import type { Pause } from "./disk-task.ts";

/**
 * When a write completes: after a sync (`always`), or once the operating system has it (`later`).
 * With `later`, a completed write survives a process crash but may not survive a power failure.
 */
export type SyncPolicy = "always" | "later";

export interface LogEngineOptions extends LogEngineSizes {
  readonly sync: SyncPolicy;
  /** The secret for hashing keys in the index. It is random for every rebuild of the index. */
  readonly hashSecret: HashSecret;
  /** Eight random bytes, used as the store ID if the log is new. */
  readonly newStoreId: Uint8Array;
  /** The size of the cache of loaded rows. */
  readonly rowCacheBytes?: number;
  /** See `summaryOf`. */
  readonly deadEntriesMin?: number;
  /** Lets other work run between the slices of a recovery or a close. */
  readonly pause?: Pause;
}

export interface LogEngineSizes extends ReserveSizes {
  /** When a segment reaches this size, it is sealed (made immutable) and a new one is started. */
  readonly segmentBytes: number;
  /** How much of the end of the log is cached in memory. */
  readonly tailCacheBytes: number;
  /** The size of a chunk of that cache, and of the saved index. */
  readonly chunkBytes: number;
  /** A close saves the index if it has this many keys. A smaller one is rebuilt quickly. */
  readonly savedIndexKeysMin: number;
}

const MIB: number = 1024 * 1024;

export const LOG_ENGINE_SIZES: LogEngineSizes = {
  segmentBytes: 32 * MIB,
  reserveBytes: 64 * MIB,
  reserveBytesMin: MIB,
  tailCacheBytes: 32 * MIB,
  chunkBytes: MIB,
  savedIndexKeysMin: 20_000,
};
