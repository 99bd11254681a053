/**
 * One file of a disk: what is known of it, and what was asked of it and is not answered yet.
 *
 * Operations of a file are carried out one after the other, which gives the order of the answers
 * for nothing. Different files do not wait for each other.
 */
import type { AppendResult } from "../../core/storage/disk.ts";

/**
 * The calls of the system that a disk of files makes while it works: `node:fs` has them all. They
 * stand here by themselves because every one of them can fail in a way that no real disk shows on
 * demand, and what happens then is what a store is judged by.
 */

export type SyscallError = NodeJS.ErrnoException | null;

export interface FileSyscalls {
  open(
    path: string,
    flags: number,
    mode: number,
    callback: (error: SyscallError, descriptor: number) => void,
  ): void;
  openSync(path: string, flags: number): number;
  close(descriptor: number, callback: (error: SyscallError) => void): void;
  readSync(
    descriptor: number,
    bytes: Uint8Array,
    start: number,
    count: number,
    position: number,
  ): number;
  writev(
    descriptor: number,
    buffers: readonly Uint8Array[],
    position: number,
    callback: (error: SyscallError, written: number) => void,
  ): void;
  writevSync(descriptor: number, buffers: readonly Uint8Array[], position: number): number;
  ftruncate(descriptor: number, bytes: number, callback: (error: SyscallError) => void): void;
  fsync(descriptor: number, callback: (error: SyscallError) => void): void;
  fdatasync(descriptor: number, callback: (error: SyscallError) => void): void;
  unlink(path: string, callback: (error: SyscallError) => void): void;
}

/** No descriptor is open. */
export const NO_DESCRIPTOR = -1;

export type FileOperation =
  | {
      readonly kind: "append";
      readonly buffers: readonly Uint8Array[];
      readonly callback: (result: AppendResult) => void;
    }
  | { readonly kind: "sync"; readonly callback: DiskCallback }
  | { readonly kind: "remove"; readonly from: number; readonly callback: DiskCallback };

type DiskCallback = (result: Exclude<AppendResult, "full">) => void;

export class FileState {
  readonly name: string;
  readonly path: string;
  /** False before the first append and after the removal. */
  exists: boolean;
  /** Only what was appended and answered: nobody reads what may still be cut off. */
  bytes: number;
  descriptor: number = NO_DESCRIPTOR;
  /** Every write to this one is durable when it returns. */
  durableDescriptor: number = NO_DESCRIPTOR;
  /** The room that the system gave it: zeros behind its bytes. */
  allocatedBytes: number;
  /** When it was last used, in a count of uses. */
  lastUse = 0;
  /** Something was appended since the last sync, or by a process that may have been killed. */
  isUnsynced: boolean;
  /** The first one is under way. */
  readonly operations: FileOperation[] = [];

  constructor(name: string, path: string, bytes: number | undefined) {
    this.name = name;
    this.path = path;
    this.exists = bytes !== undefined;
    this.bytes = bytes ?? 0;
    this.allocatedBytes = this.bytes;
    this.isUnsynced = this.exists;
  }

  get isBusy(): boolean {
    return this.operations.length > 0;
  }
}
