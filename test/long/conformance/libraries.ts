/** The built-in ordered databases, as modules that the crash test can load. */
import { rocksDbEngine } from "#src/server/disk/engines/rocksdb-engine.ts";
import type { StorageEngine } from "#src/server/disk/engines/storage-engine.ts";

export { lmdbEngine as lmdb } from "#src/server/disk/engines/lmdb-engine.ts";

/** The write buffers are small, so that the tests also read table files. */
export const rocksDb: StorageEngine = rocksDbEngine({
  sync: "always",
  syncIntervalMs: 1_000,
  memoryBytes: 16 * 1024 * 1024,
});
