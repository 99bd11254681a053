/**
 * A bounded cache of open file descriptors. Without a bound, a store with many segments would reach
 * the open file limit of the process.
 *
 * The least recently used descriptor is evicted, but never that of a file with a pending operation,
 * because its number could be reassigned during the operation. Files with unsynced bytes are
 * evicted last: the kernel reports a write-back error to open descriptors, and may have dropped the
 * error by the time the file is reopened.
 */
import * as fs from "node:fs";
import { systemErrorCode } from "./directory/directory-error.ts";
import {
  type FileState,
  NO_DESCRIPTOR,
  type SyscallError,
  type FileSyscalls,
} from "./file-state.ts";

const { O_CREAT, O_DSYNC, O_RDONLY, O_RDWR, O_WRONLY } = fs.constants;
/** Only the owner may read data files. */
const MODE = 0o600;

export class DescriptorCache {
  readonly #calls: FileSyscalls;
  readonly #countMax: number;
  readonly #onCloseFailed: (file: FileState, error: Error) => void;
  readonly #open: Set<FileState> = new Set();
  #uses = 0;

  constructor(
    calls: FileSyscalls,
    countMax: number,
    onCloseFailed: (file: FileState, error: Error) => void,
  ) {
    this.#calls = calls;
    this.#countMax = countMax;
    this.#onCloseFailed = onCloseFailed;
  }

  get count(): number {
    return this.#open.size;
  }

  /**
   * Returns the descriptor of an existing file, opening it synchronously if needed. Throws system
   * errors.
   */
  use(file: FileState): number {
    if (file.descriptor === NO_DESCRIPTOR) {
      this.#evictIfFull();
      this.#register(file, this.#openSync(file.path));
    }
    file.lastUse = ++this.#uses;
    return file.descriptor;
  }

  /** Opens the file asynchronously, and creates it if it does not exist. */
  open(file: FileState, callback: (error: SyscallError) => void): void {
    this.#evictIfFull();
    const flags = file.exists ? O_RDWR : O_RDWR | O_CREAT;
    this.#calls.open(file.path, flags, MODE, (error, descriptor) => {
      if (error) return callback(error);
      // A read may have opened the file in the meantime.
      if (file.descriptor === NO_DESCRIPTOR) this.#register(file, descriptor);
      else this.#calls.close(descriptor, () => {});
      file.lastUse = ++this.#uses;
      callback(null);
    });
  }

  /** Opens a second descriptor with O_DSYNC for a file that is already open. */
  openDurable(file: FileState, callback: (error: SyscallError) => void): void {
    if (file.durableDescriptor !== NO_DESCRIPTOR) return callback(null);
    this.#calls.open(file.path, O_WRONLY | O_DSYNC, MODE, (error, descriptor) => {
      if (!error) file.durableDescriptor = descriptor;
      callback(error);
    });
  }

  /** Closes the descriptors of an open file, and calls back when they are closed. */
  close(file: FileState, callback: () => void): void {
    const descriptors = [file.descriptor, file.durableDescriptor].filter(
      (each) => each !== NO_DESCRIPTOR,
    );
    file.descriptor = NO_DESCRIPTOR;
    file.durableDescriptor = NO_DESCRIPTOR;
    this.#open.delete(file);
    let remaining = descriptors.length;
    for (const descriptor of descriptors) {
      this.#calls.close(descriptor, (error) => {
        if (error) this.#onCloseFailed(file, error);
        if (--remaining === 0) callback();
      });
    }
  }

  closeAll(callback: () => void): void {
    let remaining = this.#open.size;
    if (remaining === 0) return void setImmediate(callback);
    for (const file of [...this.#open]) {
      this.close(file, () => {
        if (--remaining === 0) callback();
      });
    }
  }

  /** Falls back to read-only access on a read-only file system. */
  #openSync(path: string): number {
    try {
      return this.#calls.openSync(path, O_RDWR);
    } catch (error) {
      if (systemErrorCode(error) !== "EROFS") throw error;
      return this.#calls.openSync(path, O_RDONLY);
    }
  }

  #register(file: FileState, descriptor: number): void {
    file.descriptor = descriptor;
    this.#open.add(file);
  }

  /** If every open file is busy, the cache temporarily exceeds its limit. */
  #evictIfFull(): void {
    while (this.#open.size >= this.#countMax) {
      let oldest: FileState | undefined;
      for (const file of this.#open) {
        if (!file.isBusy && (oldest === undefined || evictsBefore(file, oldest))) oldest = file;
      }
      if (oldest === undefined) return;
      this.close(oldest, () => {});
    }
  }
}

function evictsBefore(left: FileState, right: FileState): boolean {
  if (left.isUnsynced !== right.isUnsynced) return right.isUnsynced;
  return left.lastUse < right.lastUse;
}
