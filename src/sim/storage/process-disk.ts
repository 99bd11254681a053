/**
 * The disk as one process sees it: what the disk answers is an input of the process, and waits
 * behind a pause or a queue like any other, while the disk itself goes on.
 */
import type { AppendResult, Disk, FileEntry, UNREADABLE } from "../../core/storage/disk.ts";
import type { SyncResult } from "./disk/disk-queues.ts";

export class ProcessDisk implements Disk {
  readonly #disk: Disk;
  readonly #input: (run: () => void) => void;

  /** `input` runs it when the process gets to it, or never when that dies before. */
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
    callback: (callback: AppendResult) => void,
  ): void {
    this.#disk.append(file, pieces, (result) => this.#input(() => callback(result)));
  }

  sync(file: string, callback: (callback: SyncResult) => void): void {
    this.#disk.sync(file, (result) => this.#input(() => callback(result)));
  }

  remove(file: string, from: number, callback: (callback: SyncResult) => void): void {
    this.#disk.remove(file, from, (result) => this.#input(() => callback(result)));
  }
}
