/**
 * Implements the `Disk` interface on a real directory.
 *
 *     append   one write at the end of the file, continued after a short write; if a sync is queued
 *              behind it, one O_DSYNC write into preallocated space (on Linux); on a full disk, the
 *              file is truncated to its previous length
 *     sync     fdatasync, and fsync of the directory after a file was created or deleted
 *     remove   ftruncate and fsync, or unlink; asynchronous, because freeing a large file is slow
 *     read     pread on a cached descriptor: one system call and one allocation; on a slow disk,
 *              `readLater` does the same in the thread pool
 *
 * After the first failure, every later append, sync and remove fails with the same error (fail
 * stop). The kernel may have dropped the pages of a failed sync and marked them clean, so a retry
 * could succeed without them.
 *
 * The directory is listed once, on opening; the directory lock keeps other processes from changing
 * it. Subdirectories and names that start with a dot are ignored.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { assert } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import {
  type AppendResult,
  type Disk,
  type DiskError,
  type FileEntry,
  UNREADABLE,
} from "../../core/storage/disk.ts";
import { DescriptorCache } from "./descriptor-cache.ts";
import {
  DirectoryError,
  systemErrorCode,
  systemErrorRemedy,
  isDiskFull,
  errorMessage,
} from "./directory/directory-error.ts";
import { DiskReads } from "./disk-reads.ts";
import { measureDiskSpace } from "./disk-space.ts";
import { type FileOperation, FileState, NO_DESCRIPTOR, type FileSyscalls } from "./file-state.ts";
import { ensureDirectory, inodeOf, SYNCS_DIRECTORIES } from "./directory/ensure-directory.ts";

export interface FileDiskOptions {
  readonly descriptorsMax?: number;
  /** Unsynced appends up to this size are written synchronously. See `INLINE_WRITE_BYTES_MAX`. */
  readonly inlineWriteBytesMax?: number;
  readonly calls?: FileSyscalls;
}

/** The result of operations submitted after `close`, which a failing node may still do. */
const CLOSED: DiskError = { problem: "the disk was closed before this operation was submitted" };
/** Larger reads take long even from the page cache. */
const TIMED_BYTES_MAX = 64 * 1024;
const DESCRIPTORS_MAX = 128;
/** The read error codes that indicate bad sectors or file system corruption. */
const CORRUPTION_CODES: ReadonlySet<string> = new Set(["EIO", "EUCLEAN", "EBADMSG", "EREMOTEIO"]);
/** Appends up to this size are cheaper inline than on the thread pool. */
const INLINE_WRITE_BYTES_MAX = 64 * 1024;
/**
 * The space that a durable append preallocates. That append waits for the zeros, so a larger step
 * would save no time and would add to the tail latency.
 */
const ZEROS = new Uint8Array(128 * 1024);
/** For a larger append, the zeros cost more than they save. */
const PREALLOCATING_BYTES_MAX = 32 * 1024;
/** With less free space, even a brief preallocation could make writes to other files fail. */
const PREALLOCATE_FREE_BYTES_MIN = 16 * 1024 * 1024;

/**
 * Node.js has no O_DSYNC on Windows. On macOS, the flag leaves the data in the cache of the drive,
 * which `fdatasync` of Node.js flushes.
 */
export const HAS_DURABLE_WRITES: boolean = process.platform === "linux";

type Append = Extract<FileOperation, { kind: "append" }>;

export class FileDisk implements Disk {
  readonly path: string;
  readonly #inlineWriteBytesMax: number;
  readonly #calls: FileSyscalls;
  readonly #descriptors: DescriptorCache;
  readonly #files: Map<string, FileState>;
  readonly #directory: number;
  readonly #inode: bigint | undefined;
  readonly #reads: DiskReads = new DiskReads();
  /**
   * Counts file creations and deletions. `#directoryChangesSynced` is the count at the last sync.
   */
  /** It starts at 1 because a killed process may have left unsynced directory entries. */
  #directoryChanges = 1;
  #directoryChangesSynced = 0;
  #problem: DiskError | undefined;
  #busyCount = 0;
  #isClosing = false;
  #onClosed: ((result: "done" | DiskError) => void) | undefined;

  /** Creates the directory if needed. Throws a DirectoryError. */
  constructor(path: string, { descriptorsMax, inlineWriteBytesMax, calls }: FileDiskOptions = {}) {
    this.path = ensureDirectory(path);
    this.#inlineWriteBytesMax = inlineWriteBytesMax ?? INLINE_WRITE_BYTES_MAX;
    this.#calls = calls ?? fs;
    this.#descriptors = new DescriptorCache(
      this.#calls,
      descriptorsMax ?? DESCRIPTORS_MAX,
      (file, error) => this.#fail("close", file.path, error),
    );
    try {
      this.#files = listFiles(this.path);
      this.#directory = SYNCS_DIRECTORIES ? fs.openSync(this.path, "r") : NO_DESCRIPTOR;
      this.#inode = inodeOf(this.path);
    } catch (error) {
      throw DirectoryError.of(this.path, "list it", error);
    }
  }

  /** The error that stopped this disk, if any. */
  get problem(): DiskError | undefined {
    return this.#problem;
  }

  freeBytes(): number {
    return measureDiskSpace(this.path)?.freeBytes ?? Infinity;
  }

  list(): readonly FileEntry[] {
    return [...this.#files.values()]
      .filter(({ exists }) => exists)
      .map(({ name, bytes }) => ({ name, bytes }))
      .sort((left, right) => (left.name < right.name ? -1 : 1));
  }

  read(
    name: string,
    offset: number,
    length: number,
    scratch?: Uint8Array,
  ): Uint8Array | typeof UNREADABLE {
    assert(!this.#isClosing, "cannot read from a closed disk");
    const file = this.#files.get(name);
    if (file === undefined) return EMPTY_BYTES;
    const readLength = Math.min(length, file.bytes - offset);
    if (readLength <= 0) return EMPTY_BYTES;
    try {
      // A small read shares a pooled buffer, which is much cheaper than a separate allocation.
      const { buffer, byteOffset } = scratch ?? Buffer.allocUnsafe(readLength);
      const bytes = new Uint8Array(buffer, byteOffset, readLength);
      const descriptor = this.#descriptors.use(file);
      const startedAt = performance.now();
      const found = this.#readAt(descriptor, offset, bytes);
      if (readLength <= TIMED_BYTES_MAX) this.#reads.record(startedAt);
      return found;
    } catch (error) {
      const code = systemErrorCode(error);
      if (code === undefined) throw error;
      // Other errors, such as EMFILE, do not indicate corruption. They stop the disk, so that the
      // caller cannot persist a damage marker for an intact row.
      if (!CORRUPTION_CODES.has(code)) this.#fail("read", file.path, error as Error);
      return UNREADABLE;
    }
  }

  get isSlow(): boolean {
    return this.#reads.isSlow;
  }

  /** Any error gives `UNREADABLE`. The caller then calls `read`, which tells the errors apart. */
  readLater(
    name: string,
    offset: number,
    length: number,
    onDone: (bytes: Uint8Array | typeof UNREADABLE) => void,
  ): void {
    if (length <= TIMED_BYTES_MAX && this.#reads.takeProbe()) {
      return void setImmediate(onDone, this.read(name, offset, length));
    }
    this.#busyCount++;
    const finish = (bytes: Uint8Array | typeof UNREADABLE): void => {
      this.#busyCount--;
      this.#reads.onFinished();
      onDone(bytes);
      this.#closeWhenIdle();
    };
    this.#reads.enqueue(() => {
      try {
        const { buffer, byteOffset } = Buffer.allocUnsafe(length);
        const bytes = new Uint8Array(buffer, byteOffset, length);
        const file = this.#files.get(name);
        if (file === undefined) return void setImmediate(finish, UNREADABLE);
        fs.read(this.#descriptors.use(file), bytes, 0, length, offset, (error, count) => {
          finish(error ? UNREADABLE : bytes.subarray(0, count));
        });
      } catch {
        setImmediate(finish, UNREADABLE);
      }
    });
  }

  append(
    name: string,
    buffers: readonly Uint8Array[],
    callback: (result: AppendResult) => void,
  ): void {
    this.#enqueue(name, { kind: "append", buffers, callback });
  }

  appendNow(name: string, buffers: readonly Uint8Array[]): boolean {
    const file = this.#files.get(name);
    if (file === undefined || file.isBusy || file.descriptor === NO_DESCRIPTOR) return false;
    if (this.#problem !== undefined || this.#onClosed !== undefined) return false;
    this.#descriptors.use(file);
    return this.#appendInline(file, buffers);
  }

  sync(name: string, callback: (result: "done" | DiskError) => void): void {
    this.#enqueue(name, { kind: "sync", callback });
  }

  resize(name: string, bytes: number): boolean {
    const file = this.#files.get(name);
    assert(file?.exists === true && !file.isBusy, "only an idle file can be resized");
    if (this.#problem !== undefined || this.#onClosed !== undefined) return false;
    try {
      const descriptor = this.#descriptors.use(file);
      if (bytes < file.bytes) fs.ftruncateSync(descriptor, bytes);
      file.bytes = Math.min(file.bytes, bytes);
      // A larger length alone would not take the space.
      for (let written = 1; file.bytes < bytes && written > 0; file.bytes += written) {
        const zeros = ZEROS.subarray(0, bytes - file.bytes);
        written = this.#calls.writevSync(descriptor, [zeros], file.bytes);
      }
    } catch (error) {
      if (systemErrorCode(error) === undefined) throw error;
      if (!isDiskFull(error)) this.#fail("resize", file.path, error as Error);
    }
    file.allocatedBytes = file.bytes;
    return file.bytes === bytes;
  }

  remove(name: string, from: number, callback: (result: "done" | DiskError) => void): void {
    this.#enqueue(name, { kind: "remove", from, callback });
  }

  /**
   * Calls back when all submitted operations have completed and all descriptors are closed. This
   * must be the last call.
   */
  close(closed: (result: "done" | DiskError) => void): void {
    assert(this.#onClosed === undefined, "the disk was closed twice");
    this.#onClosed = closed;
    this.#closeWhenIdle();
  }

  #readAt(descriptor: number, offset: number, bytes: Uint8Array): Uint8Array {
    let bytesRead = 0;
    while (bytesRead < bytes.length) {
      const left = bytes.length - bytesRead;
      const count = this.#calls.readSync(descriptor, bytes, bytesRead, left, offset + bytesRead);
      if (count === 0) return bytes.subarray(0, bytesRead);
      bytesRead += count;
    }
    return bytes;
  }

  #enqueue(name: string, operation: FileOperation): void {
    if (this.#onClosed !== undefined) return void setImmediate(operation.callback, CLOSED);
    const file = this.#fileOf(name);
    const wasBusy = file.isBusy;
    file.operations.push(operation);
    if (wasBusy) return;
    this.#busyCount++;
    // Defer the start, so that an append can be combined with a sync submitted in the same tick.
    process.nextTick(() => this.#startNext(file));
  }

  #fileOf(name: string): FileState {
    let file = this.#files.get(name);
    if (file === undefined) {
      assert(isManagedName(name) && !/[/\\\0]/.test(name), `"${name}" is not a valid file name`);
      file = new FileState(name, join(this.path, name), undefined);
      this.#files.set(name, file);
    }
    return file;
  }

  /**
   * Starts the file's first queued operation, which always ends in `#complete`, and never
   * synchronously.
   */
  #startNext(file: FileState): void {
    const operation = file.operations[0]!;
    if (file.descriptor === NO_DESCRIPTOR || operation.kind === "remove") this.#checkPath();
    if (this.#problem !== undefined) return this.#completeLater(file, this.#problem);
    switch (operation.kind) {
      case "append":
        return this.#withDescriptor(file, () => this.#append(file, operation));
      case "sync":
        if (!file.exists && this.#isDirectorySynced) return this.#completeLater(file, "done");
        if (!file.exists) return this.#syncDirectory(file);
        return this.#withDescriptor(file, () => this.#sync(file));
      case "remove":
        if (operation.from === 0) return this.#unlink(file);
        if (operation.from >= Math.max(file.bytes, file.allocatedBytes)) {
          return this.#completeLater(file, "done");
        }
        return this.#withDescriptor(file, () => this.#truncate(file, operation.from));
    }
  }

  /** The lock does not cover a new directory at the same path, which belongs to another store. */
  #checkPath(): void {
    if ((inodeOf(this.path) ?? this.#inode) === this.#inode) return;
    const remedy = "close a store before you delete or move its directory";
    this.#problem ??= { problem: `${this.path} was replaced while it was in use: ${remedy}` };
  }

  #withDescriptor(file: FileState, then: () => void): void {
    if (file.descriptor !== NO_DESCRIPTOR) {
      this.#descriptors.use(file);
      return then();
    }
    this.#descriptors.open(file, (error) => {
      if (error) {
        const wasAppend = file.operations[0]!.kind === "append";
        if (wasAppend && isDiskFull(error)) return this.#complete(file, "full");
        return this.#complete(file, this.#fail("open", file.path, error));
      }
      if (!file.exists) this.#directoryChanges++;
      file.exists = true;
      then();
    });
  }

  #append(file: FileState, operation: Append): void {
    const total = lengthOf(operation.buffers);
    if (total === 0) return this.#completeLater(file, "done");
    const end = file.bytes + total;
    if (HAS_DURABLE_WRITES && file.operations[1]?.kind === "sync" && !file.isUnsynced) {
      return this.#appendDurably(file, operation.buffers, end);
    }
    if (this.#appendInline(file, operation.buffers) || this.#problem !== undefined) {
      return this.#completeLater(file, this.#problem ?? "done");
    }
    this.#write(file, file.descriptor, operation.buffers, file.bytes, end);
  }

  /**
   * Copying a few bytes into the page cache is faster than waking a thread. After a short write or
   * on a full disk, this returns false, and the caller must write the same bytes with `#write`.
   */
  #appendInline(file: FileState, buffers: readonly Uint8Array[]): boolean {
    const total = lengthOf(buffers);
    file.isUnsynced = true;
    if (total > this.#inlineWriteBytesMax) return false;
    try {
      if (this.#calls.writevSync(file.descriptor, buffers, file.bytes) < total) return false;
      file.bytes += total;
      file.allocatedBytes = Math.max(file.allocatedBytes, file.bytes);
      return true;
    } catch (error) {
      if (systemErrorCode(error) === undefined) throw error;
      if (!isDiskFull(error)) this.#fail("write", file.path, error as Error);
      return false;
    }
  }

  /**
   * Performs an append and the following sync as one O_DSYNC write. A write into allocated space
   * changes no metadata and takes half as long, so space is preallocated.
   */
  #appendDurably(file: FileState, buffers: readonly Uint8Array[], end: number): void {
    if (file.durableDescriptor === NO_DESCRIPTOR) this.#checkPath();
    if (this.#problem !== undefined) return this.#completeLater(file, this.#problem);
    this.#descriptors.openDurable(file, (error) => {
      if (error) return this.#complete(file, this.#fail("open", file.path, error));
      const write = (): void => {
        this.#write(file, file.durableDescriptor, buffers, file.bytes, end);
      };
      const isDirect = end <= file.allocatedBytes || end - file.bytes > PREALLOCATING_BYTES_MAX;
      if (isDirect || this.freeBytes() < PREALLOCATE_FREE_BYTES_MIN) write();
      else this.#writeAndPreallocate(file, buffers, end, write);
    });
  }

  /** Writes the buffers and zeros in one call. If they do not all fit, it calls `writePlain`. */
  #writeAndPreallocate(
    file: FileState,
    buffers: readonly Uint8Array[],
    end: number,
    writePlain: () => void,
  ): void {
    const allocatedBytes = end + ZEROS.length;
    const padded = [...buffers, ZEROS];
    this.#calls.writev(file.durableDescriptor, padded, file.bytes, (error, written) => {
      if (error && !isDiskFull(error)) {
        return this.#complete(file, this.#fail("write", file.path, error));
      }
      if (error || file.bytes + written < allocatedBytes) {
        return this.#releasePreallocation(file, writePlain);
      }
      file.bytes = end;
      file.allocatedBytes = allocatedBytes;
      this.#complete(file, "done");
    });
  }

  #releasePreallocation(file: FileState, then: () => void): void {
    this.#calls.ftruncate(file.descriptor, file.bytes, (error) => {
      if (error) return this.#complete(file, this.#fail("truncate", file.path, error));
      file.allocatedBytes = file.bytes;
      then();
    });
  }

  #write(
    file: FileState,
    descriptor: number,
    buffers: readonly Uint8Array[],
    at: number,
    end: number,
  ): void {
    this.#calls.writev(descriptor, buffers, at, (error, written) => {
      if (error) {
        if (isDiskFull(error)) return this.#rollBackAppend(file);
        return this.#complete(file, this.#fail("write", file.path, error));
      }
      if (at + written < end) {
        // After a short write, writing the rest either succeeds or returns the error.
        if (written > 0) {
          return this.#write(file, descriptor, skipBytes(buffers, written), at + written, end);
        }
        const shortWrite = new Error("the system wrote no bytes and reported no error");
        return this.#complete(file, this.#fail("write", file.path, shortWrite));
      }
      file.bytes = end;
      file.allocatedBytes = Math.max(file.allocatedBytes, end);
      this.#complete(file, "done");
    });
  }

  #rollBackAppend(file: FileState): void {
    this.#calls.ftruncate(file.descriptor, file.bytes, (error) => {
      file.allocatedBytes = file.bytes;
      this.#complete(file, error ? this.#fail("truncate", file.path, error) : "full");
    });
  }

  #sync(file: FileState): void {
    if (!file.isUnsynced) {
      return this.#isDirectorySynced
        ? this.#completeLater(file, "done")
        : this.#syncDirectory(file);
    }
    this.#calls.fdatasync(file.descriptor, (error) => {
      if (error) return this.#complete(file, this.#fail("sync", file.path, error));
      file.isUnsynced = false;
      if (this.#isDirectorySynced) this.#complete(file, "done");
      else this.#syncDirectory(file);
    });
  }

  get #isDirectorySynced(): boolean {
    return this.#directoryChanges === this.#directoryChangesSynced || !SYNCS_DIRECTORIES;
  }

  #syncDirectory(file: FileState): void {
    const covered = this.#directoryChanges;
    this.#calls.fsync(this.#directory, (error) => {
      if (error) return this.#complete(file, this.#fail("sync", this.path, error));
      this.#directoryChangesSynced = Math.max(this.#directoryChangesSynced, covered);
      this.#complete(file, "done");
    });
  }

  #truncate(file: FileState, from: number): void {
    this.#calls.ftruncate(file.descriptor, from, (error) => {
      if (error) return this.#complete(file, this.#fail("truncate", file.path, error));
      file.bytes = Math.min(file.bytes, from);
      file.allocatedBytes = from;
      this.#calls.fsync(file.descriptor, (failure) => {
        if (failure) return this.#complete(file, this.#fail("sync", file.path, failure));
        file.isUnsynced = false;
        this.#complete(file, "done");
      });
    });
  }

  /**
   * Unlinks first, so that reads can continue meanwhile. Closing the descriptor frees the space.
   */
  #unlink(file: FileState): void {
    if (!file.exists) return this.#completeLater(file, "done");
    this.#calls.unlink(file.path, (error) => {
      if (error) return this.#complete(file, this.#fail("remove", file.path, error));
      this.#directoryChanges++;
      file.exists = false;
      file.isUnsynced = false;
      file.bytes = 0;
      file.allocatedBytes = 0;
      if (file.descriptor === NO_DESCRIPTOR) return this.#complete(file, "done");
      this.#descriptors.close(file, () => this.#complete(file, this.#problem ?? "done"));
    });
  }

  #completeLater(file: FileState, result: "done" | DiskError): void {
    setImmediate(() => this.#complete(file, result));
  }

  /** Starts the next operation before the callback, which may submit another operation or throw. */
  #complete(file: FileState, outcome: AppendResult): void {
    const { callback } = file.operations.shift()!;
    if (file.isBusy) {
      this.#startNext(file);
    } else {
      this.#busyCount--;
      if (!file.exists) this.#files.delete(file.name);
    }
    try {
      (callback as (result: AppendResult) => void)(outcome);
    } finally {
      this.#closeWhenIdle();
    }
  }

  /** Records a failure. All operations report the first one. */
  #fail(action: string, path: string, error: Error): DiskError {
    const remedy = systemErrorRemedy(error);
    const problem = `could not ${action} ${path} (${errorMessage(error)}): ${remedy}`;
    this.#problem ??= { problem };
    return this.#problem;
  }

  /** Truncates preallocated zeros on a clean shutdown. If that fails, recovery truncates them. */
  #releaseAllPreallocations(callback: () => void): void {
    const files = [...this.#files.values()].filter(({ allocatedBytes, bytes, descriptor }) => {
      return allocatedBytes > bytes && descriptor !== NO_DESCRIPTOR;
    });
    let left = files.length;
    if (left === 0 || this.#problem !== undefined) return callback();
    for (const { descriptor, bytes } of files) {
      this.#calls.ftruncate(descriptor, bytes, () => {
        if (--left === 0) callback();
      });
    }
  }

  #closeWhenIdle(): void {
    const closed = this.#onClosed;
    if (closed === undefined || this.#busyCount > 0 || this.#isClosing) return;
    this.#isClosing = true;
    this.#releaseAllPreallocations(() => {
      this.#descriptors.closeAll(() => {
        if (this.#directory === NO_DESCRIPTOR) return closed(this.#problem ?? "done");
        this.#calls.close(this.#directory, () => closed(this.#problem ?? "done"));
      });
    });
  }
}

/** Returns the buffers without their first `count` bytes, without copying. */
function skipBytes(buffers: readonly Uint8Array[], count: number): Uint8Array[] {
  let skip = count;
  let index = 0;
  while (skip >= buffers[index]!.length) skip -= buffers[index++]!.length;
  return [buffers[index]!.subarray(skip), ...buffers.slice(index + 1)];
}

function listFiles(directory: string): Map<string, FileState> {
  const files = new Map<string, FileState>();
  for (const entry of fs.readdirSync(directory, { withFileTypes: true })) {
    if (!entry.isFile() || !isManagedName(entry.name)) continue;
    const path = join(directory, entry.name);
    files.set(entry.name, new FileState(entry.name, path, fs.statSync(path).size));
  }
  return files;
}

function isManagedName(name: string): boolean {
  return name !== "" && !name.startsWith(".");
}

function lengthOf(buffers: readonly Uint8Array[]): number {
  let total = 0;
  for (const piece of buffers) total += piece.length;
  return total;
}
