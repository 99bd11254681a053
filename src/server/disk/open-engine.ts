/**
 * An engine that was opened and not begun: what it holds is known, and who hears its events is not.
 */
import { randomBytes } from "node:crypto";
import { rmSync, statSync } from "node:fs";
import { join } from "node:path";
import type { DiskError } from "../../core/storage/disk.ts";
import type { Engine, EngineEvents } from "../../core/storage/engine.ts";
import { type LogActivity, LogEngine } from "../../core/storage/log/log-engine.ts";
import { type LogOptions, DEFAULT_LOG_SIZES } from "../../core/storage/log/log-options.ts";
import {
  type RecoveryFindings,
  type RecoveredLog,
  recoverLog,
} from "../../core/storage/log/log-recovery.ts";
import { RESERVE_FILE } from "../../core/storage/log/reserve.ts";
import type { ScrubResult } from "../../core/storage/log/scrub.ts";
import type { StoreMark } from "../../core/storage/store-mark.ts";
import { DirectoryError, systemErrorCode, errorMessage } from "./directory-error.ts";
import { LevelEngine } from "./engines/level-engine.ts";
import { MissingPackageError } from "./engines/optional-package.ts";
import { LmdbEngine } from "./engines/lmdb-engine.ts";
import type { NativeEngine, OpenedNativeEngine } from "./engines/native-engine.ts";
import { FileDisk } from "./file-disk.ts";
import { ensureDirectory } from "./ensure-directory.ts";
import type { StorageSettings } from "./storage-settings.ts";
import { CompactionThrottle } from "./compaction-throttle.ts";

export interface OpenedEngine {
  /** What is not as a clean stop leaves it, in words; empty when nothing. */
  readonly findings: string;
  /** How far the rows have come: as they were found, later as the engine has left them. */
  readonly mark: StoreMark;
  /** Nobody ever wrote to it. */
  readonly isEmpty: boolean;
  /** What the last scrub found that came to its end; nothing before, or where there is none. */
  readonly lastScrub: ScrubResult | undefined;
  /** Of the engine `log`, once it has begun. */
  readonly activity?: LogActivity | undefined;
  /**
   * Once. What can wait is done at the share of its usual pace that `share` says: above 0, at most
   * 1, which it is when nobody says. It is not asked before this has returned.
   */
  start(events: EngineEvents, share?: () => number): Engine;
  /**
   * The engine was closed, or has failed, or will not begin: nothing is done any more, and when
   * this is kept nothing of it is under way. May be called again.
   */
  close(): Promise<"done" | DiskError>;
}

/** In which the system counts the room of a file, whatever the file system does. */
const BLOCK_BYTES = 512;
/** What can wait is done in slices, so often when there is something to do … */
const BUSY_INTERVAL_MS = 10;
/** … and looked for so often when there was nothing. */
const IDLE_INTERVAL_MS = 250;
/** From the end of one look at everything that rests on the disk to the beginning of the next. */
const SCRUB_INTERVAL_MS = 24 * 60 * 60 * 1000;

export function openEngine(path: string, settings: StorageSettings): Promise<OpenedEngine> {
  switch (settings.engine) {
    case "log":
      return openLog(path, settings);
    case "lmdb":
      return openLibrary(path, LmdbEngine.open(path));
    case "level":
      return openLibrary(path, LevelEngine.open(path, { sync: settings.sync }));
  }
}

async function openLibrary(
  path: string,
  opening: Promise<OpenedNativeEngine>,
): Promise<OpenedEngine> {
  const opened = await opening.catch((error: unknown) => {
    if (error instanceof MissingPackageError) throw error;
    // Libraries say little: often it is a disk without room, or a file that is damaged.
    const { cause } = error as { readonly cause?: unknown };
    const detail =
      cause instanceof Error ? `${errorMessage(error)}: ${cause.message}` : errorMessage(error);
    const hint = "make room there, or look at its files";
    throw new DirectoryError(path, `its engine cannot open it (${detail})`, hint, error);
  });
  let engine: NativeEngine | undefined = undefined;
  return {
    findings: "",
    lastScrub: undefined,
    isEmpty: opened.isEmpty,
    get mark(): StoreMark {
      return (engine ?? opened).mark;
    },
    start: (events) => (engine = opened.start(events)),
    // An engine that closes the library hears by itself how that went.
    close: async () => {
      await opened.close().catch(() => {});
      return "done";
    },
  };
}

async function openLog(path: string, settings: StorageSettings): Promise<OpenedEngine> {
  removeIfSparse(join(ensureDirectory(path), RESERVE_FILE));
  const disk = new FileDisk(path);
  const options = logOptions(settings);
  const log = await new Promise<RecoveredLog | { readonly problem: string }>((recovered) => {
    recoverLog(disk, options, recovered);
  });
  if ("problem" in log) {
    await new Promise((done) => disk.close(done));
    throw new DirectoryError(path, log.problem, "put that right, then start again");
  }
  return new OpenedLog(disk, options, log, settings);
}

/** A copy of the reserve may have its length and none of its room: then it is taken anew. */
function removeIfSparse(reserve: string): void {
  try {
    const { size, blocks } = statSync(reserve);
    if (blocks * BLOCK_BYTES < size) rmSync(reserve);
  } catch (error) {
    if (systemErrorCode(error) === "ENOENT") return;
    throw DirectoryError.of(reserve, "look at it", error);
  }
}

function logOptions({
  sync,
  segmentBytes,
  reserveBytes,
  tailCacheBytes,
}: StorageSettings): LogOptions {
  const random = randomBytes(16);
  return {
    sync: sync === "always" ? "always" : "later",
    segmentBytes,
    reserveBytes,
    tailCacheBytes,
    chunkBytes: DEFAULT_LOG_SIZES.chunkBytes,
    hashSecret: { high: random.readInt32BE(0), low: random.readInt32BE(4) },
    newStoreId: new Uint8Array(random.subarray(8)),
  };
}

class OpenedLog implements OpenedEngine {
  readonly findings: string;
  lastScrub: ScrubResult | undefined = undefined;
  readonly #disk: FileDisk;
  readonly #options: LogOptions;
  readonly #log: RecoveredLog;
  readonly #settings: StorageSettings;
  #engine: LogEngine | undefined = undefined;
  #workTimer: NodeJS.Timeout | undefined = undefined;
  #syncTimer: NodeJS.Timeout | undefined = undefined;
  #scrubTimer: NodeJS.Timeout | undefined = undefined;
  #closing: Promise<"done" | DiskError> | undefined = undefined;

  constructor(disk: FileDisk, options: LogOptions, log: RecoveredLog, settings: StorageSettings) {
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

  get activity(): LogActivity | undefined {
    return this.#engine?.activity;
  }

  get isEmpty(): boolean {
    return this.#log.segments.last === undefined;
  }

  start(events: EngineEvents, share: () => number = () => 1): Engine {
    const engine = new LogEngine(this.#disk, this.#options, this.#log, events);
    this.#engine = engine;
    const throttle = new CompactionThrottle();
    const work = (): void => {
      const hasMore = engine.work(throttle.next(performance.now(), engine.activity));
      if (!hasMore) throttle.onCaughtUp();
      const afterMs = hasMore ? BUSY_INTERVAL_MS / share() : IDLE_INTERVAL_MS;
      this.#workTimer = setTimeout(work, afterMs).unref();
    };
    this.#workTimer = setTimeout(work, BUSY_INTERVAL_MS).unref();
    const scrub = (): void => {
      engine.scrub((result) => {
        this.lastScrub = result;
        this.#scrubTimer = setTimeout(scrub, SCRUB_INTERVAL_MS).unref();
      });
    };
    scrub();
    if (this.#settings.sync === "interval") {
      this.#syncTimer = setInterval(() => engine.sync(), this.#settings.syncIntervalMs).unref();
    }
    return engine;
  }

  close(): Promise<"done" | DiskError> {
    clearTimeout(this.#workTimer);
    clearInterval(this.#syncTimer);
    clearTimeout(this.#scrubTimer);
    this.#closing ??= new Promise((closed) => this.#disk.close(closed));
    return this.#closing;
  }
}

function formatFindings({ tornBytes, damagedRows, lostRegions }: RecoveryFindings): string {
  const parts = [
    tornBytes > 0 ? `${tornBytes} bytes of an unfinished write were cut off` : "",
    damagedRows > 0 ? `${damagedRows} rows are damaged` : "",
    lostRegions > 0 ? `records of unknown keys were lost in ${lostRegions} places` : "",
  ];
  return parts.filter((part) => part !== "").join("; ");
}
