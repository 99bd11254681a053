/**
 * The directory of an ordered database. A library may sync its files but not the
 * directory, and a file whose directory entry is lost in a power failure is lost with all its
 * synced data. This class syncs the directory.
 *
 * Creating or deleting a file changes the directory's mtime, so the sync is skipped while the mtime
 * is unchanged. Timestamps are coarse, so a recent mtime may hide a later change and is not
 * trusted.
 */
import { mkdirSync, statfsSync, statSync } from "node:fs";
import { open } from "node:fs/promises";
import { dirname, resolve } from "node:path";

/** File system timestamps have a granularity of up to two seconds. */
const MTIME_GRANULARITY_MS = 2_500;

export class EngineDirectory {
  readonly path: string;
  /** The directory's mtime at the last sync, or undefined if it was too recent to trust. */
  #syncedMtimeMs: number | undefined = undefined;

  constructor(path: string) {
    this.path = resolve(path);
    mkdirSync(this.path, { recursive: true });
  }

  /** Syncs the directory and its parent. Call it after the library has opened its files. */
  async syncWithParent(): Promise<void> {
    await syncDirectory(dirname(this.path));
    await this.sync();
  }

  /** Resolves when all current directory entries are durable. */
  async sync(): Promise<void> {
    const { mtimeMs } = statSync(this.path);
    if (mtimeMs === this.#syncedMtimeMs) return;
    const isFresh = Date.now() - mtimeMs < MTIME_GRANULARITY_MS;
    await syncDirectory(this.path);
    this.#syncedMtimeMs = isFresh ? undefined : mtimeMs;
  }

  freeBytes(): number {
    const { bavail, bsize } = statfsSync(this.path);
    return bavail * bsize;
  }
}

async function syncDirectory(directory: string): Promise<void> {
  // Windows cannot sync a directory. Its file system makes directory entries durable by itself.
  if (process.platform === "win32") return;
  const handle = await open(directory, "r");
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}
