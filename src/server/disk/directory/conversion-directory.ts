/** The directory in which `gramme convert` writes the new store. See `convert-store.ts`. */
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { DirectoryError } from "./directory-error.ts";
import { storedEngines } from "../stored-engines.ts";

export const CONVERSION_DIRECTORY = "rows.converting";

/**
 * Deletes the copy of an interrupted conversion. Rejects with a DirectoryError if the old store has
 * been moved already, because the node would then start without rows.
 */
export async function discardConversion(path: string): Promise<void> {
  const copy = join(path, CONVERSION_DIRECTORY);
  if (!existsSync(copy)) return;
  if (storedEngines(path).length === 0) {
    throw new DirectoryError(
      path,
      "gramme convert was interrupted after it had moved the old rows",
      "rename the newest ENGINE.quarantine-N to ENGINE, and run gramme convert again",
    );
  }
  await rm(copy, { recursive: true });
}
