/**
 * One process's view of a disk. Completions are inputs of the process, so they wait while it is
 * paused or busy, even though the disk itself continues.
 */
import type { AppendResult, Disk, FileEntry, UNREADABLE } from "../../core/storage/disk.ts";
import type { SyncResult } from "./disk/disk-queues.ts";
import type { Random } from "../../core/base/random.ts";

/** The latency of background reads. With a mean of 0, the disk is not slow. */
export interface ReadDelays {
  readonly msMean: number;
  readonly random: Random;
  later(delayMs: number, action: () => void): void;
}

export class ProcessDisk implements Disk {
  readonly #disk: Disk;
  readonly #input: (run: () => void) => void;
  readonly #reads: ReadDelays;

  /** `input` runs a callback when the process reaches it, or never if the process dies first. */
  constructor(disk: Disk, input: (run: () => void) => void, reads: ReadDelays) {
    this.#reads = reads;
    this.#disk = disk;
    this.#input = input;
  }

  list(): readonly FileEntry[] {
    return this.#disk.list();
  }

  read(file: string, offset: number, length: number): Uint8Array | typeof UNREADABLE {
    return this.#disk.read(file, offset, length);
  }

  get isSlow(): boolean {
    return this.#reads.msMean > 0;
  }

  /** Returns the bytes that the file has at the start of the read. */
  readLater(
    file: string,
    offset: number,
    length: number,
    onDone: (bytes: Uint8Array | typeof UNREADABLE) => void,
  ): void {
    const { msMean, random } = this.#reads;
    const bytes = this.read(file, offset, length);
    this.#reads.later(random.exponential(msMean), () => onDone(bytes));
  }

  append(
    file: string,
    pieces: readonly Uint8Array[],
    callback: (result: AppendResult) => void,
  ): void {
    this.#disk.append(file, pieces, (result) => this.#input(() => callback(result)));
  }

  sync(file: string, callback: (result: SyncResult) => void): void {
    this.#disk.sync(file, (result) => this.#input(() => callback(result)));
  }

  resize(file: string, bytes: number): boolean {
    return this.#disk.resize(file, bytes);
  }

  remove(file: string, from: number, callback: (result: SyncResult) => void): void {
    this.#disk.remove(file, from, (result) => this.#input(() => callback(result)));
  }
}
