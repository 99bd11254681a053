/** Loads the engine under test from a module, in the test's process or in a child process. */
import { checkCustomEngine } from "../server/config/storage-settings.ts";
import { KeyListEngine } from "../server/disk/engines/key-list-engine.ts";
import type { StorageEngine } from "../server/disk/engines/storage-engine.ts";
import type { OpenEngine } from "./engine-on-disk.ts";

export interface EngineSource {
  /** An absolute URL, or a specifier such as "#src/….ts". */
  readonly module: string;
  readonly exportName: string;
  /** The export is a `StorageEngine`. Otherwise its `open` method is an `OpenEngine`. */
  readonly isCustom?: boolean;
}

export function openerOf(source: EngineSource): OpenEngine {
  return async (directory) =>
    source.isCustom === true
      ? KeyListEngine.open(await importCustomEngine(source), directory)
      : ((await importExport(source)) as { open: OpenEngine }).open(directory);
}

export async function importCustomEngine(source: EngineSource): Promise<StorageEngine> {
  return checkCustomEngine(await importExport(source));
}

async function importExport({ module, exportName }: EngineSource): Promise<unknown> {
  const exported = ((await import(module)) as Record<string, unknown>)[exportName];
  if (exported === undefined) throw new Error(`${module} has no export named ${exportName}`);
  return exported;
}
