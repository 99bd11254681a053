/**
 * The open descriptors of a disk: a bounded number of them, or a store of many segments would meet
 * the limit of its process.
 *
 * The least recently used one is closed for a new one, but none of a file with an operation under
 * way: its number could be given to another file in the middle of it. Files with bytes that are not
 * synced go last. The system reports a failed write-back to those who have the file open, and may
 * have forgotten it by the time it is opened again.
 */
import * as fs from "node:fs";
import { systemErrorCode } from "./directory-error.ts";
import {
  type FileState,
  NO_DESCRIPTOR,
  type SyscallError,
  type FileSyscalls,
} from "./file-state.ts";

const { O_CREAT, O_DSYNC, O_RDONLY, O_RDWR, O_WRONLY } = fs.constants;
/** What is stored is nobody else's to read. */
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

  /** At once, for a file that is there. Throws what the system says. */
  use(file: FileState): number {
    if (file.descriptor === NO_DESCRIPTOR) {
      this.#evictIfFull();
      this.#register(file, this.#openSync(file.path));
    }
    file.lastUse = ++this.#uses;
    return file.descriptor;
  }

  /** Later, unless it is open: creates the file when it is not there. */
  open(file: FileState, callback: (error: SyscallError) => void): void {
    this.#evictIfFull();
    const flags = file.exists ? O_RDWR : O_RDWR | O_CREAT;
    this.#calls.open(file.path, flags, MODE, (error, descriptor) => {
      if (error !== null) return callback(error);
      // A read may have opened it meanwhile.
      if (file.descriptor === NO_DESCRIPTOR) this.#register(file, descriptor);
      else this.#calls.close(descriptor, () => {});
      file.lastUse = ++this.#uses;
      callback(null);
    });
  }

  /** A second one, of a file that has one: what is written to it is durable at once. */
  openDurable(file: FileState, callback: (error: SyscallError) => void): void {
    if (file.durableDescriptor !== NO_DESCRIPTOR) return callback(null);
    this.#calls.open(file.path, O_WRONLY | O_DSYNC, MODE, (error, descriptor) => {
      if (error === null) file.durableDescriptor = descriptor;
      callback(error);
    });
  }

  /** The file keeps no descriptor; `answer` is called when the system has let go of it. */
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
        if (error !== null) this.#onCloseFailed(file, error);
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

  /** Where nothing can be written there is still something to read. */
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

  /** Where every file is busy there are more for a moment: as many as are worked on at once. */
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

function evictsBefore(remaining: FileState, right: FileState): boolean {
  if (remaining.isUnsynced !== right.isUnsynced) return right.isUnsynced;
  return remaining.lastUse < right.lastUse;
}
