/**
 * Opens the log engine on real files through the same interface as the RocksDB and LMDB engines.
 */
import type { SyncKind } from "#src/core/storage/engine.ts";
import { openEngine } from "#src/server/disk/open-engine.ts";
import { STORAGE_DEFAULTS } from "#src/server/disk/resolved-storage.ts";
import type { Opened, OpenEngine } from "#src/conformance/engine-on-disk.ts";

/** Small sizes, so that a test covers many segments, segment indexes and compactions. */
const SIZES = { segmentBytes: 256 * 1024, reserveBytes: 64 * 1024, tailCacheBytes: 64 * 1024 };

async function openLog(sync: SyncKind, directory: string): Promise<Opened> {
  const settings = { ...STORAGE_DEFAULTS, ...SIZES, dir: directory, sync, syncIntervalMs: 20 };
  const opened = await openEngine(directory, settings);
  return {
    start(events) {
      const engine = opened.start(events);
      const close = engine.close.bind(engine);
      engine.close = (closed) => {
        close(() => {
          void opened.close().then(() => closed());
        });
      };
      return engine;
    },
  };
}

export const AlwaysLog: { open: OpenEngine } = {
  open: (directory) => openLog("always", directory),
};
export const IntervalLog: { open: OpenEngine } = {
  open: (directory) => openLog("interval", directory),
};
export const NeverLog: { open: OpenEngine } = { open: (directory) => openLog("never", directory) };
