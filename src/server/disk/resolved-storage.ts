/** The fully resolved storage settings of a node, and their defaults. */
import type { BuiltInEngineKind, EngineKind, SyncKind } from "../../core/storage/engine.ts";
import type { StorageEngine } from "./engines/storage-engine.ts";

export const ENGINE_KINDS: readonly BuiltInEngineKind[] = ["log", "rocksdb", "lmdb"];
export const SYNC_KINDS: readonly SyncKind[] = ["always", "interval", "never"];

export interface StorageSettings {
  /** The data directory. It is created if it does not exist. */
  readonly dir: string;
  /** The name of a built-in storage engine, or a custom engine. Default: `"log"`. */
  readonly engine: BuiltInEngineKind | StorageEngine;
  /**
   * When a write completes: after a sync (`always`), or once the operating system has it, with
   * periodic syncs (`interval`) or a sync at clean shutdown (`never`). Default: `"always"`.
   */
  readonly sync: SyncKind;
  /** The time between syncs with sync `interval`. Default: 1000 (1 s). */
  readonly syncIntervalMs: number;
  /** `log` only: a segment is sealed when it reaches this size. Default: 32 MiB. */
  readonly segmentBytes: number;
  /** The most space reserved for deletes and compaction on a full disk. Default: 64 MiB. */
  readonly reserveBytes: number;
  /** `log` only: how much of the end of the log is cached in memory. Default: 32 MiB. */
  readonly tailCacheBytes: number;
  /**
   * The directory was restored from a backup, so the node takes a new identity.
   * Default: `false`.
   */
  readonly restored: boolean;
  /**
   * Accept restored rows without the restore check. Deleted keys may reappear.
   * Default: `false`.
   */
  readonly trustRestoredData: boolean;
  /**
   * Allow the node to quarantine restored rows that the restore check finds too old.
   * Default: `false`.
   */
  readonly discardRestoredData: boolean;
}

const MIB = 1024 * 1024;

export const STORAGE_DEFAULTS: Omit<StorageSettings, "dir"> & { readonly engine: "log" } = {
  engine: "log",
  sync: "always",
  syncIntervalMs: 1_000,
  segmentBytes: 32 * MIB,
  reserveBytes: 64 * MIB,
  tailCacheBytes: 32 * MIB,
  restored: false,
  trustRestoredData: false,
  discardRestoredData: false,
};

export const CUSTOM_ENGINE_NAME: RegExp = /^[a-z0-9-]{1,32}$/;

export function engineKindOf(engine: StorageSettings["engine"]): EngineKind {
  return typeof engine === "string" ? engine : `custom-${engine.name}`;
}

/** Returns whether an entry of a data directory has the name of an engine's directory. */
export function isEngineKind(name: string): name is EngineKind {
  if (ENGINE_KINDS.some((kind) => kind === name)) return true;
  return name.startsWith("custom-") && CUSTOM_ENGINE_NAME.test(name.slice("custom-".length));
}
