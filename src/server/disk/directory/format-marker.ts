/**
 * Records the format version of a data directory (see `core/wire/format-version.ts`) in the name of
 * an empty file, such as `format-2`. An empty file cannot be torn, and needs no free space. The
 * highest marker counts, and a directory without one has the initial version.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { FORMAT_INITIAL, FORMAT_MAX } from "../../../core/wire/format-version.ts";
import { DirectoryError } from "./directory-error.ts";
import { syncDirectory } from "./ensure-directory.ts";

const MARKER = /^format-([1-9][0-9]*)$/;

/** Throws a DirectoryError if the directory cannot be listed or has an unsupported version. */
export function readFormatVersion(path: string): number {
  const versions = listFiles(path).map((name) => Number(MARKER.exec(name)?.[1] ?? FORMAT_INITIAL));
  const version = Math.max(FORMAT_INITIAL, ...versions);
  if (version <= FORMAT_MAX) return version;
  throw new DirectoryError(
    path,
    `it has format version ${version}, but this release supports only up to ${FORMAT_MAX}`,
    "a finalized upgrade cannot be rolled back, so use the newer release",
  );
}

/** Blocks until the marker is durable. Throws a DirectoryError. */
export function writeFormatVersion(path: string, version: number): void {
  try {
    fs.writeFileSync(join(path, `format-${version}`), "", { mode: 0o600, flush: true });
    syncDirectory(path);
  } catch (error) {
    throw DirectoryError.of(path, `record format version ${version}`, error);
  }
}

function listFiles(path: string): readonly string[] {
  try {
    return fs.readdirSync(path);
  } catch (error) {
    throw DirectoryError.of(path, "list it", error);
  }
}
