/**
 * One process's view of a disk. Completions are inputs of the process, so they wait while it is
 * paused or busy, even though the disk itself continues.
 */
import type { AppendResult, Disk, FileEntry, UNREADABLE } from "../../core/storage/disk.ts";
import type { SyncResult } from "./disk/disk-queues.ts";

export class ProcessDisk implements Disk {
  readonly #disk: Disk;
  readonly #input: (run: () => void) => void;

  /** `input` runs a callback when the process reaches it, or never if the process dies first. */
  constructor(disk: Disk, input: (run: () => void) => void) {
    this.#disk = disk;
    this.#input = input;
  }

  list(): readonly FileEntry[] {
    return this.#disk.list();
  }

  read(file: string, offset: number, length: number): Uint8Array | typeof UNREADABLE {
    return this.#disk.read(file, offset, length);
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

  remove(file: string, from: number, callback: (result: SyncResult) => void): void {
    this.#disk.remove(file, from, (result) => this.#input(() => callback(result)));
  }
}
