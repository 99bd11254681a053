/**
 * What lies in the data directory of a node that does not run: found out as a start would find it,
 * under the lock of the directory, and without changing a byte.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { IDENTITY_FILES, type StoredIdentity } from "../../core/cluster/identity/identity-file.ts";
import { type Disk, type FileEntry, UNREADABLE } from "../../core/storage/disk.ts";
import type { EngineKind } from "../../core/storage/engine.ts";
import { type LogOptions, DEFAULT_LOG_SIZES } from "../../core/storage/log/log-options.ts";
import { type RecoveredLog, recoverLog } from "../../core/storage/log/log-recovery.ts";
import { MANIFEST_FILES } from "../../core/storage/log/manifest-file.ts";
import { decodeManifest } from "../../core/storage/log/manifest.ts";
import { RESERVE_FILE } from "../../core/storage/log/reserve.ts";
import { type SegmentCheck, checkSegment } from "../../core/storage/log/scrub.ts";
import { LOG_STORE_ID_BYTES } from "../../core/storage/log/segment.ts";
import { type DataDirectory, openDataDirectory } from "../../server/disk/data-directory.ts";
import { DirectoryError, DirectoryLockedError } from "../../server/disk/directory-error.ts";
import { FileDisk } from "../../server/disk/file-disk.ts";
import { BootMarker } from "../../server/disk/boot-marker.ts";
import { ENGINE_KINDS } from "../../server/disk/storage-settings.ts";

export interface InspectedStore {
  readonly path: string;
  /** Which one keeps the rows; undefined when none has begun. */
  readonly engine: EngineKind | undefined;
  readonly stored: StoredIdentity;
  /** Of this directory, as a start would find it. */
  readonly fingerprint: string;
  /** Undefined when another engine keeps the rows. */
  readonly log: InspectedLog | undefined;
}

export interface InspectedLog {
  readonly recovered: RecoveredLog;
  readonly manifests: readonly InspectedManifest[];
  /** By segment; undefined when it was not asked for. */
  readonly checks: ReadonlyMap<number, SegmentCheck> | undefined;
}

export interface InspectedManifest {
  readonly file: string;
  readonly state: "good" | "damaged" | "missing";
  readonly generation: number | undefined;
}

/** Hears of bytes that were checked, of so many in all. */
export type OnChecked = (bytes: number, totalBytes: number) => void;

/** With the lock of a directory in which a node has kept something. Throws a DirectoryError. */
export async function withDirectory<Result>(
  dir: string,
  run: (directory: DataDirectory) => Promise<Result>,
): Promise<Result> {
  const path = resolve(dir);
  const known = [...IDENTITY_FILES, ...ENGINE_KINDS];
  if (!known.some((name) => existsSync(join(path, name)))) {
    const problem = existsSync(path) ? "no node has kept anything in it" : "it is not there";
    throw new DirectoryError(
      path,
      problem,
      "name the directory that a node was given by --data-dir",
    );
  }
  const directory = openUnlocked(path);
  try {
    return await run(directory);
  } finally {
    await new Promise<void>((closed) => directory.close(() => closed()));
  }
}

function openUnlocked(path: string): DataDirectory {
  try {
    return openDataDirectory(path, "read-only");
  } catch (error) {
    if (!(error instanceof DirectoryLockedError)) throw error;
    const problem = `it is in use by the process ${error.pid}`;
    const hint = "stop that node first; a running one tells how it is by gramme status";
    throw new DirectoryError(path, problem, hint, error);
  }
}

/** Verifies every record when `onChecked` is given. */
export async function inspectStore(
  directory: DataDirectory,
  onChecked: OnChecked | undefined,
): Promise<InspectedStore> {
  const { path, identityFile } = directory;
  const { fingerprint } = new BootMarker(directory);
  const engine = ENGINE_KINDS.find((kind) => existsSync(join(path, kind)));
  const { stored } = identityFile;
  if (engine !== "log") return { path, engine, stored, fingerprint, log: undefined };
  const log = await withLog(path, async (disk) => {
    const dryRun = new DryRunDisk(disk);
    const recovered = await recover(path, dryRun);
    const checks = onChecked === undefined ? undefined : checkAll(dryRun, recovered, onChecked);
    return { recovered, manifests: readManifests(disk), checks };
  });
  return { path, engine, stored, fingerprint, log };
}

export async function withLog<Result>(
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

/** Throws a DirectoryError when a start would refuse the log. */
export async function recover(path: string, disk: Disk): Promise<RecoveredLog> {
  const seed = randomBytes(8);
  const options: LogOptions = {
    ...DEFAULT_LOG_SIZES,
    // The reserve that is there, whatever its size, is the right one.
    reserveBytes: disk.list().find(({ name }) => name === RESERVE_FILE)?.bytes ?? 0,
    sync: "always",
    hashSecret: { high: seed.readInt32BE(0), low: seed.readInt32BE(4) },
    newStoreId: new Uint8Array(LOG_STORE_ID_BYTES),
  };
  const log = await new Promise<RecoveredLog | { readonly problem: string }>((recovered) => {
    recoverLog(disk, options, recovered);
  });
  if ("problem" in log) throw new DirectoryError(path, log.problem, "nothing was changed in it");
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
  { segments, index }: RecoveredLog,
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

/**
 * A disk that is looked at and not changed: whatever would change it is answered as done, and is
 * not. A recovery on it tells what a start would find, and leaves the directory for that start.
 *
 * It need not remember what it has not done: a recovery does not read again what it has cut off or
 * removed.
 */

type Done = (callback: "done") => void;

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

  remove(_file: string, _from: number, callback: Done): void {
    defer(callback);
  }
}

/** Never from inside the call. */
function defer(callback: Done): void {
  setImmediate(callback, "done");
}
