/** Detects the engines that have written to a data directory. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { EngineKind } from "../../core/storage/engine.ts";
import { isEngineKind } from "./resolved-storage.ts";

/** Ignores empty engine directories, which an engine leaves behind if it fails to open. */
export function storedEngines(dataDir: string): readonly EngineKind[] {
  return readdirSync(dataDir)
    .filter(isEngineKind)
    .filter((kind) => !isEmptyDirectory(join(dataDir, kind)));
}

function isEmptyDirectory(path: string): boolean {
  const isDirectory = statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
  return isDirectory && readdirSync(path).length === 0;
}
