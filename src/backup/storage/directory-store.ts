/**
 * Stores objects as the files of one directory. A file is written and synced under a temporary
 * name, and then linked to its final name, which fails if another process has taken that name.
 */
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { link, open, readdir, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { createDirectory } from "../../net/fs/create-directory.ts";
import { BackupError, systemErrorCode, withFileErrors } from "./backup-error.ts";
import { OBJECT_BYTES_MAX, type ObjectStore } from "./object-store.ts";

const UNFINISHED = /^[0-9a-f-]{36}\.unfinished$/;

export class DirectoryStore implements ObjectStore {
  readonly location: string;
  #prepared: Promise<void> | undefined = undefined;

  constructor(dir: string) {
    this.location = dir;
  }

  async list(): Promise<readonly string[]> {
    const names = (await this.#unlessMissing(() => readdir(this.location))) ?? [];
    return names.filter((name) => !UNFINISHED.test(name)).sort();
  }

  get(name: string): Promise<Uint8Array | undefined> {
    const path = join(this.location, name);
    return this.#unlessMissing(async () => {
      const stats = await stat(path);
      // A link to a device has no end.
      if (stats.isFile() && stats.size <= OBJECT_BYTES_MAX) return readFile(path);
      throw new BackupError("damaged", `${path} is not a file, or is too large for a backup`);
    });
  }

  create(name: string, bytes: Uint8Array): Promise<boolean> {
    return withFileErrors(this.location, async () => {
      await (this.#prepared ??= this.#prepare());
      const temporary = join(this.location, `${randomUUID()}.unfinished`);
      try {
        await writeFile(temporary, bytes, { mode: 0o600, flush: true });
        if (!(await publish(temporary, join(this.location, name)))) return false;
      } finally {
        await rm(temporary, { force: true });
      }
      await syncDirectory(this.location);
      return true;
    });
  }

  delete(name: string): Promise<void> {
    return withFileErrors(this.location, () => rm(join(this.location, name), { force: true }));
  }

  /** Creates the directory, and removes the temporary files of an interrupted process. */
  async #prepare(): Promise<void> {
    const path = resolve(this.location);
    if (createDirectory(path, 0o700) !== undefined) await syncDirectory(dirname(path));
    for (const name of await readdir(path)) if (UNFINISHED.test(name)) await this.delete(name);
  }

  #unlessMissing<T>(read: () => Promise<T>): Promise<T | undefined> {
    return withFileErrors(this.location, () =>
      read().catch((error: unknown) => {
        if (systemErrorCode(error) === "ENOENT") return undefined;
        throw error;
      }),
    );
  }
}

async function publish(temporary: string, path: string): Promise<boolean> {
  try {
    await link(temporary, path);
  } catch {
    if (existsSync(path)) return false;
    // Some file systems, such as exFAT and SMB shares, have no hard links.
    await rename(temporary, path);
  }
  return true;
}

/** Does nothing on Windows, which cannot open directories and persists their entries itself. */
async function syncDirectory(path: string): Promise<void> {
  if (process.platform === "win32") return;
  await using handle = await open(path, "r");
  await handle.sync();
}
