/**
 * The state of one file of a `FileDisk`, including its queue of pending operations.
 *
 * Operations on one file run sequentially, so they complete in submission order. Operations on
 * different files run concurrently.
 */
import type { AppendResult } from "../../core/storage/disk.ts";

/** On success, Node.js passes `null`, but some calls in Deno pass `undefined`. */
export type SyscallError = NodeJS.ErrnoException | null | undefined;

/**
 * The subset of `node:fs` that `FileDisk` uses. Tests replace these calls to inject failures that
 * a real disk cannot produce on demand.
 */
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
  /** False before the first append and after deletion. */
  exists: boolean;
  /**
   * The length covered by completed appends. Reads never see bytes that may still be rolled back.
   */
  bytes: number;
  descriptor: number = NO_DESCRIPTOR;
  /** An O_DSYNC descriptor: each write to it is durable when it returns. */
  durableDescriptor: number = NO_DESCRIPTOR;
  /** The length on disk, including preallocated zeros. */
  allocatedBytes: number;
  /** The value of the descriptor cache's use counter at the last access. */
  lastUse = 0;
  /** The file has unsynced appends, or may have some from a killed process. */
  isUnsynced: boolean;
  /** The pending operations. The first one is running. */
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
