/**
 * Reads the data directory of a stopped node for `gramme inspect`. It holds the directory lock and
 * runs the same recovery as a boot, without modifying any data.
 */
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { IDENTITY_FILES, type StoredIdentity } from "../../core/cluster/identity/identity-file.ts";
import { type Disk, type FileEntry, UNREADABLE } from "../../core/storage/disk.ts";
import type { EngineKind } from "../../core/storage/engine.ts";
import { type LogEngineOptions, LOG_ENGINE_SIZES } from "../../core/storage/log-engine/options.ts";
import { type RecoveredSegments, recoverSegments } from "../../core/storage/log-engine/recovery.ts";
import { MANIFEST_FILES } from "../../core/storage/log-engine/manifest-file.ts";
import { decodeManifest } from "../../core/storage/log-engine/manifest.ts";
import { type SegmentCheck, checkSegment } from "../../core/storage/log-engine/scrub.ts";
import { STORE_ID_BYTES } from "../../core/storage/log-engine/segment.ts";
import {
  type DataDirectory,
  openDataDirectory,
} from "../../server/disk/directory/data-directory.ts";
import {
  DirectoryError,
  DirectoryLockedError,
  systemErrorCode,
} from "../../server/disk/directory/directory-error.ts";
import { FileDisk } from "../../server/disk/file-disk.ts";
import { BootMarker } from "../../server/disk/directory/boot-marker.ts";
import { storedEngines } from "../../server/disk/stored-engines.ts";
import { isEngineKind } from "../../server/disk/resolved-storage.ts";

export interface InspectedStore {
  readonly path: string;
  /** The engine that stores the rows, or undefined if none has been opened here. */
  readonly engine: EngineKind | undefined;
  readonly stored: StoredIdentity;
  /** The directory fingerprint, as a boot would compute it. */
  readonly fingerprint: string;
  /** Undefined unless the engine is `log`. */
  readonly log: InspectedSegments | undefined;
}

export interface InspectedSegments {
  readonly recovered: RecoveredSegments;
  readonly manifests: readonly InspectedManifest[];
  /** The check results by segment number, or undefined without `--check`. */
  readonly checks: ReadonlyMap<number, SegmentCheck> | undefined;
}

export interface InspectedManifest {
  readonly file: string;
  readonly state: "good" | "damaged" | "missing";
  readonly generation: number | undefined;
}

/** Reports progress: the bytes checked since the last call, and the total to check. */
export type OnChecked = (bytes: number, totalBytes: number) => void;

/**
 * Runs a function while holding the lock of an existing data directory. Throws a DirectoryError.
 */
export async function withDirectory<Result>(
  dir: string,
  run: (directory: DataDirectory) => Promise<Result>,
): Promise<Result> {
  const path = resolve(dir);
  const hasIdentity = IDENTITY_FILES.some((name) => existsSync(join(path, name)));
  if (!hasIdentity && findEngine(path) === undefined) {
    const problem = existsSync(path) ? "it contains no node data" : "it does not exist";
    throw new DirectoryError(
      path,
      problem,
      "specify the directory that you passed to the node as --data-dir",
    );
  }
  const directory = await openUnlocked(path);
  try {
    return await run(directory);
  } finally {
    await new Promise<void>((closed) => directory.close(() => closed()));
  }
}

function findEngine(path: string): EngineKind | undefined {
  try {
    return storedEngines(path)[0] ?? readdirSync(path).find(isEngineKind);
  } catch (error) {
    // The caller reports a path that is missing or is not a directory.
    if (["ENOENT", "ENOTDIR"].includes(systemErrorCode(error) ?? "")) return undefined;
    throw DirectoryError.of(path, "list it", error);
  }
}

async function openUnlocked(path: string): Promise<DataDirectory> {
  try {
    return await openDataDirectory(path, "read-only");
  } catch (error) {
    if (!(error instanceof DirectoryLockedError)) throw error;
    const problem = `it is in use by ${error.holder}`;
    const remedy = "stop that node first, or use gramme status to check a running node";
    throw new DirectoryError(path, problem, remedy, error);
  }
}

/** Verifies every record if `onChecked` is provided. */
export async function inspectStore(
  directory: DataDirectory,
  onChecked: OnChecked | undefined,
): Promise<InspectedStore> {
  const { path, identityFile } = directory;
  const { fingerprint } = new BootMarker(directory);
  const engine = findEngine(path);
  const { stored } = identityFile;
  if (engine !== "log") return { path, engine, stored, fingerprint, log: undefined };
  const log = await withSegments(path, async (disk) => {
    const dryRun = new DryRunDisk(disk);
    const recovered = await recover(path, dryRun);
    const checks = onChecked === undefined ? undefined : checkAll(dryRun, recovered, onChecked);
    return { recovered, manifests: readManifests(disk), checks };
  });
  return { path, engine, stored, fingerprint, log };
}

export async function withSegments<Result>(
  path: string,
  run: (disk: FileDisk) => Promise<Result>,
): Promise<Result> {
  const disk = new FileDisk(join(path, "log"));
  try {
    return await run(disk);
  } finally {
    await new Promise<void>((closed) => disk.close(() => closed()));
  }
}

/** Throws a DirectoryError if a boot would reject the log. */
export async function recover(path: string, disk: Disk): Promise<RecoveredSegments> {
  const seed = randomBytes(8);
  const options: LogEngineOptions = {
    ...LOG_ENGINE_SIZES,
    sync: "always",
    hashSecret: { high: seed.readInt32BE(0), low: seed.readInt32BE(4) },
    newStoreId: new Uint8Array(STORE_ID_BYTES),
  };
  const log = await new Promise<RecoveredSegments | { readonly problem: string }>((recovered) => {
    recoverSegments(disk, options, recovered);
  });
  if ("problem" in log) {
    throw new DirectoryError(path, log.problem, "the directory was not modified");
  }
  return log;
}

function readManifests(disk: Disk): readonly InspectedManifest[] {
  const files = new Map(disk.list().map(({ name, bytes }) => [name, bytes]));
  return MANIFEST_FILES.map((file) => {
    const length = files.get(file);
    if (length === undefined) return { file, state: "missing", generation: undefined };
    const bytes = disk.read(file, 0, length);
    const manifest = bytes === UNREADABLE ? undefined : decodeManifest(bytes);
    if (manifest === undefined || "version" in manifest) {
      return { file, state: "damaged", generation: undefined };
    }
    return { file, state: "good", generation: manifest.generation };
  });
}

function checkAll(
  disk: Disk,
  { segments, index }: RecoveredSegments,
  onChecked: OnChecked,
): ReadonlyMap<number, SegmentCheck> {
  const checks = new Map<number, SegmentCheck>();
  let totalBytes = 0;
  for (const { end } of segments) totalBytes += end;
  for (const segment of segments) {
    const check = checkSegment(disk, segment, index);
    let reported = 0;
    for (let step = check.next(); ; step = check.next()) {
      if (step.done === true) {
        checks.set(segment.number, step.value);
        break;
      }
      const bytes = Math.min(step.value, segment.end - reported);
      reported += bytes;
      onChecked(bytes, totalBytes);
    }
    onChecked(segment.end - reported, totalBytes);
  }
  return checks;
}

/** The callback of a `DryRunDisk` operation, which always succeeds. */

type Done = (result: "done") => void;

/**
 * A read-only view of a disk that reports every modification as done without performing it.
 * Recovery on it finds the same results as a boot and leaves the directory unchanged. The skipped
 * operations need not be tracked, because recovery never rereads truncated or deleted data.
 */
class DryRunDisk implements Disk {
  readonly #disk: Disk;

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  list(): readonly FileEntry[] {
    return this.#disk.list();
  }

  read(file: string, offset: number, length: number): Uint8Array | typeof UNREADABLE {
    return this.#disk.read(file, offset, length);
  }

  append(_file: string, _pieces: readonly Uint8Array[], callback: Done): void {
    defer(callback);
  }

  sync(_file: string, callback: Done): void {
    defer(callback);
  }

  resize(): boolean {
    return true;
  }

  remove(_file: string, _from: number, callback: Done): void {
    defer(callback);
  }
}

/** The `Disk` interface forbids calling back from inside the call. */
function defer(callback: Done): void {
  setImmediate(callback, "done");
}
