/**
 * Opens the configured storage engine, and runs its background timers. Opening
 * recovers the store; `start` then attaches the event listener.
 */
import { randomBytes } from "node:crypto";
import { rmSync, statSync } from "node:fs";
import { join } from "node:path";
import type { BackgroundJob } from "../../core/base/background-scheduler.ts";
import type { DiskError } from "../../core/storage/disk.ts";
import type { Engine, EngineEvents } from "../../core/storage/engine.ts";
import { LogEngine } from "../../core/storage/log-engine/log-engine.ts";
import { type LogEngineOptions, LOG_ENGINE_SIZES } from "../../core/storage/log-engine/options.ts";
import {
  type RecoveryFindings,
  type RecoveryProgress,
  type RecoveredSegments,
  recoverSegments,
} from "../../core/storage/log-engine/recovery.ts";
import { RESERVE_FILE } from "../../core/storage/log-engine/reserve.ts";
import type { ScrubResult } from "../../core/storage/log-engine/scrub.ts";
import type { StoreMark } from "../../core/storage/store-mark.ts";
import { DirectoryError, systemErrorCode, errorMessage } from "./directory/directory-error.ts";
import { lmdbEngine } from "./engines/lmdb-engine.ts";
import { MissingPackageError } from "../optional-package.ts";
import { OrderedEngine } from "./engines/ordered-engine.ts";
import { OrderedScrub } from "./engines/ordered-scrub.ts";
import { openStore } from "./engines/ordered-store.ts";
import { rocksDbEngine } from "./engines/rocksdb-engine.ts";
import type { StorageEngine } from "./engines/storage-engine.ts";
import { FileDisk } from "./file-disk.ts";
import { ensureDirectory } from "./directory/ensure-directory.ts";
import type { StorageSettings } from "./resolved-storage.ts";
import { ScrubSchedule } from "./scrub-schedule.ts";
import { LogEngineRunner } from "./log-engine-runner.ts";
import type { LogEngineActivity } from "../../core/storage/log-engine/activity.ts";

export interface OpenedEngine {
  /** A description of the problems found during recovery, or an empty string. */
  readonly findings: string;
  /** Whether durable writes were undone without a trace of their keys, as in a restored copy. */
  readonly isRolledBack?: boolean;
  /**
   * The store's ID and write count (see `StoreMark`): as recovered at first, and the engine's
   * current values after `start`.
   */
  readonly mark: StoreMark;
  /** The store has never been written to. */
  readonly isEmpty: boolean;
  /** The result of the last completed scrub, or undefined if there has been none. */
  readonly lastScrub: ScrubResult | undefined;
  /** Available for the `log` engine after `start`. */
  readonly activity?: LogEngineActivity | undefined;
  /**
   * Creates the engine. Call it once. `job` returns the job that schedules background work, if
   * there is one yet. It is not called before `start` returns.
   */
  start(events: EngineEvents, job?: () => BackgroundJob | undefined): Engine;
  /**
   * Stops background work, and resolves when no operation is pending. Call it after the engine has
   * closed or failed, or instead of `start`. It may be called more than once.
   */
  close(): Promise<"done" | DiskError>;
}

/** The unit of `stat.blocks`, regardless of the file system's block size. */
const BLOCK_BYTES = 512;
/** The share of the node's memory for rows that were read recently. */
const ROW_CACHE_SHARE = 1 / 32;
const ROW_CACHE_BYTES_MAX = 64 * 1024 * 1024;
const TAIL_CACHE_SHARE_MAX = 1 / 64;
const MEMORY_BYTES_DEFAULT = 512 * 1024 * 1024;
/** The engines ignore files whose names start with a dot. */
const SCRUB_FILE = ".scrub";
const PROGRESS_EVERY_MS = 2_000;

/** It is called regularly while the log engine recovers, if that takes long. */
export type OnRecoveryProgress = (progress: RecoveryProgress) => void;

/** The engine sizes its caches from `memoryBytes`, which is the budget of the whole node. */
export function openEngine(
  path: string,
  settings: StorageSettings,
  memoryBytes: number = MEMORY_BYTES_DEFAULT,
  onProgress?: OnRecoveryProgress,
): Promise<OpenedEngine> {
  const { engine } = settings;
  const rowCacheBytes = Math.min(memoryBytes * ROW_CACHE_SHARE, ROW_CACHE_BYTES_MAX);
  const tailCacheBytes = Math.min(memoryBytes * TAIL_CACHE_SHARE_MAX, settings.tailCacheBytes);
  if (engine === "log") {
    return openLog(path, { ...settings, tailCacheBytes }, rowCacheBytes, onProgress);
  }
  const library =
    engine === "rocksdb"
      ? rocksDbEngine({ ...settings, memoryBytes })
      : engine === "lmdb"
        ? lmdbEngine
        : engine;
  return openOrdered(path, library, settings, rowCacheBytes);
}

async function openOrdered(
  path: string,
  library: StorageEngine,
  { sync, reserveBytes }: StorageSettings,
  rowCacheBytes: number,
): Promise<OpenedEngine> {
  const options = { isSynced: sync === "always", reserveBytes };
  const store = await openStore(library, path, options).catch((error: unknown) => {
    if (error instanceof MissingPackageError) throw error;
    // The libraries' messages are vague. Common causes are a full disk and a corrupt file.
    const { cause } = (error ?? {}) as { readonly cause?: unknown };
    const detail =
      cause instanceof Error ? `${errorMessage(error)}: ${cause.message}` : errorMessage(error);
    const remedy =
      "check the free space and the permissions; if the files are corrupt, see " +
      "docs/how-to/recover-from-disk-loss.md";
    throw new DirectoryError(path, `the engine cannot open it (${detail})`, remedy, error);
  });
  let scrub: OrderedScrub | undefined = undefined;
  let schedule: ScrubSchedule | undefined = undefined;
  const { lostCommits } = store;
  return {
    findings: lostCommits === 0 ? "" : `the database has lost its last ${lostCommits} commits`,
    isRolledBack: lostCommits > 0,
    isEmpty: store.summary.mark.writes === 0 && store.summary.stats().keys === 0,
    get lastScrub(): ScrubResult | undefined {
      return schedule?.last;
    },
    get mark(): StoreMark {
      return store.summary.mark;
    },
    start: (events, job = () => undefined) => {
      const engine = new OrderedEngine(store, events, rowCacheBytes);
      scrub = new OrderedScrub(engine, job);
      schedule = new ScrubSchedule(scrub, join(path, SCRUB_FILE));
      return engine;
    },
    // A close error is reported by the engine, which also closes the database.
    close: async () => {
      scrub?.stop();
      schedule?.stop();
      await store.database.close().catch(() => {});
      return "done";
    },
  };
}

async function openLog(
  path: string,
  settings: StorageSettings,
  rowCacheBytes: number,
  onProgress: OnRecoveryProgress | undefined,
): Promise<OpenedEngine> {
  removeIfSparse(join(ensureDirectory(path), RESERVE_FILE));
  const disk = new FileDisk(path);
  const options = { ...logOptions(settings), rowCacheBytes };
  let timer: NodeJS.Timeout | undefined;
  const log = await new Promise<RecoveredSegments | { readonly problem: string }>((recovered) => {
    const progress = recoverSegments(disk, options, recovered);
    timer = setInterval(() => onProgress?.(progress()), PROGRESS_EVERY_MS).unref();
  });
  clearInterval(timer);
  if ("problem" in log) {
    await new Promise((done) => disk.close(done));
    throw new DirectoryError(
      path,
      log.problem,
      "after a disk error, repair the disk and restart; for a newer format, upgrade gramme",
    );
  }
  return new OpenedLog(disk, options, log, settings);
}

/**
 * A copied reserve file may be sparse and occupy no space. Deleting it makes recovery allocate it
 * again.
 */
function removeIfSparse(reserve: string): void {
  try {
    const { size, blocks } = statSync(reserve);
    if (blocks * BLOCK_BYTES < size) rmSync(reserve);
  } catch (error) {
    if (systemErrorCode(error) === "ENOENT") return;
    throw DirectoryError.of(reserve, "stat it", error);
  }
}

function logOptions({
  sync,
  segmentBytes,
  reserveBytes,
  tailCacheBytes,
}: StorageSettings): LogEngineOptions {
  const random = randomBytes(16);
  return {
    ...LOG_ENGINE_SIZES,
    sync: sync === "always" ? "always" : "later",
    segmentBytes,
    reserveBytes,
    tailCacheBytes,
    hashSecret: { high: random.readInt32BE(0), low: random.readInt32BE(4) },
    newStoreId: new Uint8Array(random.subarray(8)),
    pause: (resume) => void setImmediate(resume),
  };
}

class OpenedLog implements OpenedEngine {
  readonly findings: string;
  readonly #disk: FileDisk;
  readonly #options: LogEngineOptions;
  readonly #log: RecoveredSegments;
  readonly #settings: StorageSettings;
  #engine: LogEngine | undefined = undefined;
  #runner: LogEngineRunner | undefined = undefined;
  #syncTimer: NodeJS.Timeout | undefined = undefined;
  #schedule: ScrubSchedule | undefined = undefined;
  #closing: Promise<"done" | DiskError> | undefined = undefined;

  constructor(
    disk: FileDisk,
    options: LogEngineOptions,
    log: RecoveredSegments,
    settings: StorageSettings,
  ) {
    this.findings = formatFindings(log.findings);
    this.#disk = disk;
    this.#options = options;
    this.#log = log;
    this.#settings = settings;
  }

  get mark(): StoreMark {
    const { store, sequence } = this.#log;
    return this.#engine?.mark ?? { store, writes: sequence };
  }

  get lastScrub(): ScrubResult | undefined {
    return this.#schedule?.last;
  }

  get activity(): LogEngineActivity | undefined {
    return this.#engine?.activity;
  }

  get isEmpty(): boolean {
    return this.#log.segments.last === undefined;
  }

  start(events: EngineEvents, job: () => BackgroundJob | undefined = () => undefined): Engine {
    const engine = new LogEngine(this.#disk, this.#options, this.#log, events);
    this.#engine = engine;
    this.#runner = new LogEngineRunner(engine, job);
    this.#schedule = new ScrubSchedule(
      {
        scrub: (from, done) => engine.scrub(done, Number(from) || 0),
        position: () => engine.scrubPosition?.toString(),
      },
      join(this.#disk.path, SCRUB_FILE),
    );
    if (this.#settings.sync === "interval") {
      this.#syncTimer = setInterval(() => engine.sync(), this.#settings.syncIntervalMs).unref();
    }
    return engine;
  }

  close(): Promise<"done" | DiskError> {
    this.#runner?.stop();
    clearInterval(this.#syncTimer);
    this.#schedule?.stop();
    this.#closing ??= new Promise((closed) => this.#disk.close(closed));
    return this.#closing;
  }
}

function formatFindings({ tornBytes, damagedRows, lostRegions }: RecoveryFindings): string {
  const parts = [
    tornBytes > 0 ? `${tornBytes} bytes of an incomplete write were truncated` : "",
    damagedRows > 0 ? `${damagedRows} rows are damaged` : "",
    lostRegions > 0 ? `records with unknown keys were lost in ${lostRegions} regions` : "",
  ];
  return parts.filter((part) => part !== "").join("; ");
}
