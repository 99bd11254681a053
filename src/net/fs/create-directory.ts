/**
 * Creates a directory and its missing parents. Node's recursive `mkdir` retries forever if the file
 * system returns ENOENT although the parent exists, as /proc does.
 */
import { existsSync, mkdirSync, statSync } from "node:fs";
import { dirname } from "node:path";

/**
 * Returns the topmost directory that it created, or undefined if `path` already is a directory.
 * Throws the system error of the `mkdir` that failed.
 */
export function createDirectory(path: string, mode?: number): string | undefined {
  const parent = dirname(path);
  const first = parent === path || existsSync(parent) ? undefined : createDirectory(parent, mode);
  try {
    mkdirSync(path, mode);
  } catch (error) {
    if (existsSync(path) && statSync(path).isDirectory()) return first;
    throw error;
  }
  return first ?? path;
}
