/**
 * Opens and closes the data directory of a node in a safe order:
 *
 *     open:   create ─▶ lock ─▶ check format ─▶ fingerprint ─▶ list the files ─▶ read the identity
 *     close:  close the files ─▶ unlock
 *
 * Nothing is read before the lock is held, because a stopping node may still be writing its
 * identity. The identity is not written here, because `decideBoot` needs the result of the engine's
 * recovery.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { IDENTITY_FILES, IdentityFile } from "../../../core/cluster/identity/identity-file.ts";
import type { AppendResult, DiskError } from "../../../core/storage/disk.ts";
import { DirectoryError } from "./directory-error.ts";
import { lockDirectory } from "./directory-lock.ts";
import { FileDisk } from "../file-disk.ts";
import { ensureDirectory } from "./ensure-directory.ts";
import { readFormatVersion } from "./format-marker.ts";

export interface DataDirectory {
  /** The absolute path. */
  readonly path: string;
  readonly disk: FileDisk;
  /** Its `stored` field holds the identity found on disk. */
  readonly identityFile: IdentityFile;
  /** Distinguishes this directory from a copy of it. */
  readonly fingerprint: string;
  /** The format version at the time of opening. */
  readonly formatVersion: number;
  /** Closes the disk and then releases the lock. This must be the last call. */
  close(closed: (result: "done" | DiskError) => void): void;
}

/**
 * Rejects with a DirectoryLockedError if the directory is in use, and with a DirectoryError for
 * other failures. Read-only mode also works on a read-only file system.
 */
export async function openDataDirectory(
  path: string,
  mode: "read-write" | "read-only" = "read-write",
): Promise<DataDirectory> {
  const absolute = ensureDirectory(path);
  const lock = await lockDirectory(absolute, mode);
  try {
    const formatVersion = readFormatVersion(absolute);
    const fingerprint = directoryFingerprint(absolute);
    const disk = new FileDisk(absolute);
    return {
      path: absolute,
      disk,
      identityFile: new IdentityFile(disk),
      fingerprint,
      formatVersion,
      close(closed) {
        disk.close((result) => {
          lock.release();
          closed(result);
        });
      },
    };
  } catch (error) {
    lock.release();
    throw error;
  }
}

/**
 * Waits for a disk operation that the boot depends on. Rejects with a DirectoryError that names the
 * directory and the cause if the operation fails.
 */
export async function awaitDiskWrite(
  path: string,
  description: string,
  start: (done: (result: AppendResult) => void) => void,
): Promise<void> {
  const result = await new Promise<AppendResult>(start);
  if (result === "done") return;
  if (result === "full") {
    const problem = `${description} cannot be written: the disk is full`;
    throw new DirectoryError(path, problem, "free some disk space");
  }
  // The disk reports its first failure, which may be that of another file.
  const remedy = "check the disk, the file system and the permissions of the directory";
  throw new DirectoryError(path, result.problem, remedy);
}

/** Whether a node has ever started in the directory. */
export function hasIdentityFile(path: string): boolean {
  return IDENTITY_FILES.some((file) => fs.existsSync(join(path, file)));
}

/** Longer than the timestamp granularity of the file system. */
const TICK_MS = 25;
const SEPARATOR = "/";

/**
 * Identifies a directory by its inode number and birth time. A copy or a restored archive has a
 * different fingerprint, but a snapshot of the whole file system has the same one.
 */
function directoryFingerprint(path: string): string {
  try {
    const first = fs.statSync(path);
    if (first.birthtimeMs !== first.ctimeMs) return formatFingerprint(first);
    // Either the directory is new, or the system has no birth times and reports the change time
    // instead. Touch the directory to find out: a real birth time stays the same.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, TICK_MS);
    fs.utimesSync(path, first.atime, first.mtime);
    const second = fs.statSync(path);
    return second.birthtimeMs === first.birthtimeMs ? formatFingerprint(second) : `${second.ino}`;
  } catch (error) {
    throw DirectoryError.of(path, "stat it", error);
  }
}

/** Returns whether the fingerprint comes from a file system that records birth times. */
export function hasBirthTime(fingerprint: string): boolean {
  return fingerprint.includes(SEPARATOR);
}

function formatFingerprint({ ino, birthtimeMs }: fs.Stats): string {
  return birthtimeMs > 0 ? `${ino}${SEPARATOR}${birthtimeMs}` : `${ino}`;
}
