/**
 * Creates a directory and its parents durably, and checks that it is accessible. The entry of a new
 * directory is in its parent, so the parent must be synced too. Otherwise a crash could lose the
 * directory with all the synced files in it.
 */
import * as fs from "node:fs";
import { dirname, resolve } from "node:path";
import { createDirectory } from "../../../net/fs/create-directory.ts";
import { DirectoryError, systemErrorCode } from "./directory-error.ts";

/** Windows cannot open directories, and makes their entries durable by itself. */
export const SYNCS_DIRECTORIES: boolean = process.platform !== "win32";

/** Returns the absolute path. Throws a DirectoryError. */
export function ensureDirectory(path: string): string {
  const absolute = resolve(path);
  try {
    const first = createDirectory(absolute, 0o700);
    fs.accessSync(absolute, fs.constants.R_OK | fs.constants.W_OK | fs.constants.X_OK);
    if (first !== undefined) syncParents(absolute, first);
  } catch (error) {
    // A directory on a read-only file system can still be inspected. Writes fail later.
    if (systemErrorCode(error) === "EROFS" && fs.existsSync(absolute)) return absolute;
    throw DirectoryError.of(absolute, fs.existsSync(absolute) ? "access it" : "create it", error);
  }
  return absolute;
}

/** Makes the entries of a directory durable. Throws the system error. */
export function syncDirectory(path: string): void {
  if (!SYNCS_DIRECTORIES) return;
  const descriptor = fs.openSync(path, "r");
  try {
    fs.fsyncSync(descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}

/** Syncs the parent of each created directory, from `path` up to `first`. */
function syncParents(path: string, first: string): void {
  for (let created = path; ; created = dirname(created)) {
    syncDirectory(dirname(created));
    if (created === first || created === dirname(created)) return;
  }
}

/**
 * Returns undefined if the path cannot be reached. While a node has its directory open, a new
 * directory at the same path gets another number.
 */
export function inodeOf(path: string): bigint | undefined {
  try {
    return fs.statSync(path, { bigint: true }).ino;
  } catch {
    return undefined;
  }
}
