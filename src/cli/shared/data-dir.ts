/**
 * Reaches the embedded store that `--data-dir` names. If no program has it open, the command runs
 * the node itself. This module is loaded on demand, because it imports the whole server.
 */
import { existsSync, readdirSync, realpathSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import type { SharedOptions } from "../../server/config/shared-options.ts";
import { hasIdentityFile } from "../../server/disk/directory/data-directory.ts";
import { DirectoryError, errorMessage } from "../../server/disk/directory/directory-error.ts";
import { storedEngines } from "../../server/disk/stored-engines.ts";
import { SharedDirectory } from "../../embedded/shared-directory.ts";
import { EXIT } from "./exit-codes.ts";
import { printError } from "./output.ts";

/** Calls `use`, and always releases the directory afterward. */
export async function withDataDir<T>(
  dataDir: string,
  use: (directory: SharedDirectory) => Promise<T>,
): Promise<T> {
  const path = findStore(resolve(dataDir));
  const directory = new SharedDirectory(path, undefined, {
    checkStart: (options) => checkStart(path, options),
    onFatal(error) {
      printError(errorMessage(error));
      process.exit(EXIT.storage);
    },
  });
  try {
    return await use(directory);
  } finally {
    await directory.close();
  }
}

/** Returns the real path. A mistyped path must not become a new store. */
function findStore(path: string): string {
  try {
    const isEmpty = existsSync(path) && readdirSync(path).length === 0;
    if (isEmpty || hasIdentityFile(path)) return realpathSync.native(path);
  } catch (error) {
    throw DirectoryError.of(path, "read it", error);
  }
  const remedy = "pass the dataDir of your program, or create an empty directory for a new store";
  throw new DirectoryError(path, "it holds no store", remedy);
}

function checkStart(path: string, options: SharedOptions): void {
  if (String(options["storage.engine"]).startsWith("custom-")) {
    const problem = "it has a custom engine, and no program has it open";
    throw new DirectoryError(path, problem, "start the program that provides the engine");
  }
  const { uid } = statSync(join(path, storedEngines(path)[0] ?? ""));
  if (process.getuid?.() === 0 && uid !== 0) {
    const problem = `it belongs to the user ${uid}, who could not use the files that root creates`;
    throw new DirectoryError(path, problem, "run the command as that user");
  }
}
