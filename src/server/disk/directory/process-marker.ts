/**
 * Records the number of processes of a data directory in the name of an empty file.
 *
 *     DIR/processes-4     the marker; a directory without one has a single process
 *     DIR/                the files of process 0
 *     DIR/process-1/ …    the data directories of the other processes
 *
 * With another number, processes would look for keys in the wrong directories and not find them.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { IDENTITY_FILES } from "../../../core/cluster/identity/identity-file.ts";
import { DirectoryError, systemErrorCode } from "./directory-error.ts";
import { ensureDirectory, syncDirectory } from "./ensure-directory.ts";
import { storedEngines } from "../stored-engines.ts";

const MARKER = /^processes-([1-9][0-9]*)$/;

export function processDirectory(path: string, index: number): string {
  return index === 0 ? path : join(path, `process-${index}`);
}

/** Returns undefined if the directory has no marker. Throws a DirectoryError. */
export function readProcessMarker(path: string): number | undefined {
  try {
    const [count] = fs.readdirSync(path).flatMap((name) => MARKER.exec(name)?.[1] ?? []);
    return count === undefined ? undefined : Number(count);
  } catch (error) {
    throw DirectoryError.of(path, "list it", error);
  }
}

/**
 * Marks a directory in which no process has stored anything, for example after a failed first
 * start. Throws a DirectoryError if it was written with another number of processes.
 */
export function claimForProcesses(dir: string, processes: number): void {
  const path = ensureDirectory(dir);
  const marked = readProcessMarker(path);
  if (marked === processes || (marked === undefined && processes === 1)) return;
  const directories = Array.from({ length: marked ?? 1 }, (_, i) => processDirectory(path, i));
  if (directories.some(hasData)) {
    throw new DirectoryError(
      path,
      `it was written with --processes ${marked ?? 1}, but this node has ${processes}`,
      `use --processes ${marked ?? 1}; to change the number, replace the node with a new one, ` +
        "or empty the directory if the node has never been ready",
    );
  }
  try {
    if (marked !== undefined) fs.unlinkSync(join(path, `processes-${marked}`));
    if (processes > 1) {
      fs.writeFileSync(join(path, `processes-${processes}`), "", { mode: 0o600, flush: true });
    }
    syncDirectory(path);
  } catch (error) {
    throw DirectoryError.of(path, "record the number of processes", error);
  }
}

function hasData(path: string): boolean {
  if (IDENTITY_FILES.some((file) => fs.existsSync(join(path, file)))) return true;
  try {
    return storedEngines(path).length > 0;
  } catch (error) {
    if (systemErrorCode(error) === "ENOENT") return false;
    throw DirectoryError.of(path, "list it", error);
  }
}
