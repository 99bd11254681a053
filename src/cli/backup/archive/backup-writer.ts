/**
 * Writes the files of a backup atomically. Each file is written under a temporary name, synced and
 * renamed. The manifest is renamed last, which commits the backup.
 *
 *     data-0001.unfinished ─▶ sync ─▶ data-0001 ─▶ … ─▶ manifest.json.unfinished ─▶ manifest.json
 *
 * The temporary manifest is created first and exclusively, so it also locks the directory against a
 * second backup. An aborted backup removes only its own files.
 *
 * Several partitions are copied concurrently, and their blocks are appended one at a time.
 */
import type { FileHandle } from "node:fs/promises";
import { open, readdir, rename, rm } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { createDirectory } from "../../../net/fs/create-directory.ts";
import type { Block } from "./backup-format.ts";
import { fileHeaderChecksum, encodeFileHeader, FILE_HEADER_BYTES } from "./backup-format.ts";
import { BackupError, systemErrorCode } from "./backup-error.ts";
import type { DataFile, Manifest } from "./manifest.ts";
import { dataFileName, encodeManifest, MANIFEST_NAME } from "./manifest.ts";

const FILE_BYTES_MAX: number = 1024 * 1024 * 1024;
const UNFINISHED_SUFFIX = ".unfinished";

interface OpenFile {
  readonly name: string;
  readonly handle: FileHandle;
  readonly checksum: number;
  bytes: number;
  blocks: number;
}

export class BackupWriter {
  readonly id: Uint8Array;
  readonly #dir: string;
  readonly #fileBytesMax: number;
  readonly #manifest: FileHandle;
  readonly #files: DataFile[] = [];
  #open: OpenFile | undefined = undefined;
  #isAborted = false;
  /** The tail of the write queue. It settles when all earlier appends have finished. */
  #last: Promise<void> = Promise.resolve();

  /** The directory must be new or empty. Rejects with a BackupError otherwise. */
  static async create(
    dir: string,
    id: Uint8Array,
    fileBytesMax: number = FILE_BYTES_MAX,
  ): Promise<BackupWriter> {
    const path = resolve(dir);
    try {
      createBackupDirectory(path);
      const names = await readdir(path);
      if (names.length > 0) throw notEmptyError(path, names);
      const lockFile = MANIFEST_NAME + UNFINISHED_SUFFIX;
      const manifest = await open(join(path, lockFile), "wx", 0o600).catch((error: unknown) => {
        throw systemErrorCode(error) === "EEXIST" ? notEmptyError(path, [lockFile]) : error;
      });
      return new BackupWriter(path, id, manifest, fileBytesMax);
    } catch (error) {
      throw BackupError.fromSystemError(path, error);
    }
  }

  private constructor(dir: string, id: Uint8Array, manifest: FileHandle, fileBytesMax: number) {
    this.id = id;
    this.#dir = dir;
    this.#manifest = manifest;
    this.#fileBytesMax = fileBytesMax;
  }

  /** Queues the block for writing. Do not modify it until the promise resolves. */
  append(block: Block): Promise<void> {
    const before = this.#last;
    this.#last = before.then(() => this.#withSystemErrors(() => this.#append(block)));
    // The caller receives the error. Keeping the promise as the queue's tail must not cause an
    // unhandled rejection.
    this.#last.catch(() => {});
    return this.#last;
  }

  /** Makes the data files durable, then builds the manifest from them and commits it. */
  async finish(buildManifest: (files: readonly DataFile[]) => Manifest): Promise<Manifest> {
    await this.#last;
    return this.#withSystemErrors(async () => {
      await this.#closeFile();
      for (const { name } of this.#files) await this.#renameToFinal(name);
      // After a crash, the manifest must never exist without the files that it lists.
      await syncDirectory(this.#dir);
      const manifest = buildManifest(this.#files);
      await writeAll(this.#manifest, encodeManifest(manifest));
      await this.#manifest.sync();
      await this.#manifest.close();
      await this.#renameToFinal(MANIFEST_NAME);
      await syncDirectory(this.#dir);
      await syncDirectory(dirname(this.#dir));
      return manifest;
    });
  }

  /** Removes the files written so far, on a best-effort basis. */
  async abort(): Promise<void> {
    this.#isAborted = true;
    await this.#last.catch(() => {});
    const names = this.#files.map(({ name }) => name);
    if (this.#open !== undefined) names.push(this.#open.name);
    await this.#open?.handle.close().catch(() => {});
    await this.#manifest.close().catch(() => {});
    for (const name of [...names, MANIFEST_NAME]) {
      for (const each of [name, name + UNFINISHED_SUFFIX]) {
        await rm(this.#path(each)).catch(() => {});
      }
    }
  }

  async #append(block: Block): Promise<void> {
    if (this.#isAborted) throw new BackupError("directory", `${this.#dir}: the backup was aborted`);
    const file = this.#open ?? (await this.#openNext());
    const bytes = block.seal(file.checksum, file.bytes);
    await writeAll(file.handle, bytes);
    file.bytes += bytes.length;
    file.blocks++;
    if (file.bytes > this.#fileBytesMax) await this.#closeFile();
  }

  async #openNext(): Promise<OpenFile> {
    const number = this.#files.length + 1;
    const name = dataFileName(number);
    const handle = await open(this.#path(name + UNFINISHED_SUFFIX), "wx", 0o600);
    const header = encodeFileHeader(this.id, number);
    const checksum = fileHeaderChecksum(header);
    this.#open = { name, handle, checksum, bytes: FILE_HEADER_BYTES, blocks: 0 };
    await writeAll(handle, header);
    return this.#open;
  }

  async #closeFile(): Promise<void> {
    const file = this.#open;
    if (file === undefined) return;
    await file.handle.sync();
    await file.handle.close();
    this.#open = undefined;
    this.#files.push({ name: file.name, bytes: file.bytes, blocks: file.blocks });
  }

  async #renameToFinal(name: string): Promise<void> {
    await rename(this.#path(name + UNFINISHED_SUFFIX), this.#path(name));
  }

  async #withSystemErrors<T>(write: () => Promise<T>): Promise<T> {
    try {
      return await write();
    } catch (error) {
      throw BackupError.fromSystemError(this.#dir, error);
    }
  }

  #path(name: string): string {
    return join(this.#dir, name);
  }
}

function createBackupDirectory(path: string): void {
  try {
    createDirectory(path, 0o700);
  } catch (error) {
    const code = systemErrorCode(error);
    if (code === undefined) throw error;
    const { path: failedPath = path } = error as NodeJS.ErrnoException;
    const problem = `${failedPath}: cannot create the directory (${code})`;
    throw new BackupError(
      "directory",
      problem,
      "choose a path that this user may write to, on a writable file system with free space",
    );
  }
}

async function writeAll(handle: FileHandle, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length;) {
    at += (await handle.write(bytes, at, bytes.length - at)).bytesWritten;
  }
}

/** Does nothing on Windows, which cannot open directories and persists renames itself. */
async function syncDirectory(path: string): Promise<void> {
  if (process.platform === "win32") return;
  const handle = await open(path, "r");
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

function notEmptyError(path: string, names: readonly string[]): BackupError {
  const isBackup = names.includes(MANIFEST_NAME);
  const isIncomplete = !isBackup && names.some((name) => name.endsWith(UNFINISHED_SUFFIX));
  const otherProblem = isIncomplete
    ? "the directory contains an unfinished backup"
    : "the directory is not empty";
  const problem = isBackup ? "the directory already contains a backup" : otherProblem;
  const hint = isIncomplete
    ? "remove it if no backup is running, or choose another directory"
    : "choose a new or empty directory";
  return new BackupError("directory", `${path}: ${problem}`, hint);
}
