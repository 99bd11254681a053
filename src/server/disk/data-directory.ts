/**
 * The directory of a node, opened in the one order that is safe:
 *
 *     make ─▶ lock ─▶ place ─▶ list ─▶ identity        and back: close the files ─▶ unlock
 *
 * Nothing is read before the lock is held, since a node that stops may still write its identity;
 * and nothing is written here, since what a boot makes of the identity (`core/identity/boot.ts`)
 * hangs on what the engine finds.
 */
import * as fs from "node:fs";
import { IdentityFile } from "../../core/cluster/identity/identity-file.ts";
import type { AppendResult, DiskError } from "../../core/storage/disk.ts";
import { DirectoryError, systemErrorCode } from "./directory-error.ts";
import { DirectoryLock } from "./directory-lock.ts";
import { FileDisk } from "./file-disk.ts";
import { ensureDirectory } from "./ensure-directory.ts";

export interface DataDirectory {
  /** Absolute. */
  readonly path: string;
  readonly disk: FileDisk;
  /** Says in `stored` what was found. */
  readonly identityFile: IdentityFile;
  /** Tells it from a copy. */
  readonly fingerprint: string;
  /** The last call: closes the disk, then lets others into the directory. */
  close(closed: (result: "done" | DiskError) => void): void;
}

/**
 * Throws a DirectoryError; a DirectoryHeldError when another process works in there. Who only looks
 * needs no lock on a file system that nobody can write to.
 */
export function openDataDirectory(
  path: string,
  mode: "read-write" | "read-only" = "read-write",
): DataDirectory {
  const absolute = ensureDirectory(path);
  const lock = acquireLock(absolute, mode);
  try {
    const fingerprint = directoryFingerprint(absolute);
    const disk = new FileDisk(absolute);
    return {
      path: absolute,
      disk,
      identityFile: new IdentityFile(disk),
      fingerprint,
      close(closed) {
        disk.close((result) => {
          lock?.release();
          closed(result);
        });
      },
    };
  } catch (error) {
    lock?.release();
    throw error;
  }
}

function acquireLock(path: string, mode: "read-write" | "read-only"): DirectoryLock | undefined {
  try {
    return DirectoryLock.acquire(path);
  } catch (error) {
    const { cause } = error as { readonly cause?: unknown };
    if (mode === "read-only" && systemErrorCode(cause) === "EROFS") return undefined;
    throw error;
  }
}

/**
 * What a start must have on the disk before it goes on: there, or the start ends with an error that
 * names the directory.
 */

/** Waits for what `start` asks of the disk. Rejects with a DirectoryError: `what` is not there. */
export async function awaitDiskWrite(
  path: string,
  description: string,
  start: (done: (result: AppendResult) => void) => void,
): Promise<void> {
  const result = await new Promise<AppendResult>(start);
  if (result === "done") return;
  const problem = result === "full" ? "the disk is full" : result.problem;
  throw new DirectoryError(path, `${description} cannot be written: ${problem}`, "make room there");
}

/**
 * Tells a directory from a copy of it: the number of its inode, and when that was made. A
 * copy and a restored archive have others. A copy of the whole file system has the same.
 */

/** Longer than the steps in which file systems count time. */
const TICK_MS = 25;
const SEPARATOR = "/";

function directoryFingerprint(path: string): string {
  try {
    const first = fs.statSync(path);
    if (first.birthtimeMs !== first.ctimeMs) return formatFingerprint(first);
    // Just made, or a system without times of birth, which tells the last change instead: that
    // one moves.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, TICK_MS);
    fs.utimesSync(path, first.atime, first.mtime);
    const second = fs.statSync(path);
    return second.birthtimeMs === first.birthtimeMs ? formatFingerprint(second) : `${second.ino}`;
  } catch (error) {
    throw DirectoryError.of(path, "look at it", error);
  }
}

/** Whether this place lies on a file system that tells when something was made. */
export function hasBirthTime(fingerprint: string): boolean {
  return fingerprint.includes(SEPARATOR);
}

function formatFingerprint({ ino, birthtimeMs }: fs.Stats): string {
  return birthtimeMs > 0 ? `${ino}${SEPARATOR}${birthtimeMs}` : `${ino}`;
}
