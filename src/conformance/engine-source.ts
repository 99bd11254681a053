/** Loads the engine under test from a module, in the test's process or in a child process. */
import { checkCustomEngine } from "../server/config/storage-settings.ts";
import { OrderedEngine } from "../server/disk/engines/ordered-engine.ts";
import { openStore, type StoreOptions } from "../server/disk/engines/ordered-store.ts";
import type { StorageEngine } from "../server/disk/engines/storage-engine.ts";
import type { Opened, OpenEngine } from "./engine-on-disk.ts";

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
      ? openOrdered(await importCustomEngine(source), directory)
      : ((await importExport(source)) as { open: OpenEngine }).open(directory);
}

/** The cache and the reserve are small, so that the tests reach the database. */
export async function openOrdered(
  engine: StorageEngine,
  directory: string,
  options: Partial<StoreOptions> = {},
): Promise<Opened> {
  const store = await openStore(engine, directory, {
    isSynced: true,
    reserveBytes: 4_096,
    ...options,
  });
  return { start: (events) => new OrderedEngine(store, events, 4_096) };
}

export async function importCustomEngine(source: EngineSource): Promise<StorageEngine> {
  return checkCustomEngine(await importExport(source));
}

async function importExport({ module, exportName }: EngineSource): Promise<unknown> {
  const exported = ((await import(module)) as Record<string, unknown>)[exportName];
  if (exported === undefined) throw new Error(`${module} has no export named ${exportName}`);
  return exported;
}
