/**
 * Records the number of workers of a data directory in the name of an empty file.
 *
 *     DIR/workers-4       the marker; a directory without one has a single worker
 *     DIR/                the files of worker 0
 *     DIR/worker-1/ …     the data directories of the other workers
 *
 * With another number, workers would look for keys in the wrong directories and not find them.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { IDENTITY_FILES } from "../../../core/cluster/identity/identity-file.ts";
import { DirectoryError, systemErrorCode } from "./directory-error.ts";
import { ensureDirectory, syncDirectory } from "./ensure-directory.ts";
import { storedEngines } from "../stored-engines.ts";

const MARKER = /^workers-([1-9][0-9]*)$/;

export function workerDirectory(path: string, worker: number): string {
  return worker === 0 ? path : join(path, `worker-${worker}`);
}

/** Returns undefined if the directory has no marker. Throws a DirectoryError. */
export function readWorkerMarker(path: string): number | undefined {
  try {
    const [count] = fs.readdirSync(path).flatMap((name) => MARKER.exec(name)?.[1] ?? []);
    return count === undefined ? undefined : Number(count);
  } catch (error) {
    throw DirectoryError.of(path, "list it", error);
  }
}

/**
 * Marks a directory in which no worker has stored anything, for example after a failed first start.
 * Throws a DirectoryError if it was written with another number of workers.
 */
export function claimForWorkers(dir: string, workers: number): void {
  const path = ensureDirectory(dir);
  const marked = readWorkerMarker(path);
  if (marked === workers || (marked === undefined && workers === 1)) return;
  const directories = Array.from({ length: marked ?? 1 }, (_, i) => workerDirectory(path, i));
  if (directories.some(hasData)) {
    throw new DirectoryError(
      path,
      `it was written with --workers ${marked ?? 1}, but this node has ${workers}`,
      `use --workers ${marked ?? 1}; to change the number, replace the node with a new one, ` +
        "or empty the directory if the node has never been ready",
    );
  }
  try {
    if (marked !== undefined) fs.unlinkSync(join(path, `workers-${marked}`));
    if (workers > 1) {
      fs.writeFileSync(join(path, `workers-${workers}`), "", { mode: 0o600, flush: true });
    }
    syncDirectory(path);
  } catch (error) {
    throw DirectoryError.of(path, "record the number of workers", error);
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
