/**
 * The interface to a directory of append-only files. The log engine and the identity file need only
 * these operations. The simulator implements them with fault injection, and the server
 * implements them with real files.
 *
 *     list      synchronous: returns the files
 *     read      synchronous: returns bytes of one file
 *     readLater asynchronous: the same, for the log engine on a slow disk
 *     append    asynchronous: adds bytes at the end of a file, completely or not at all
 *     appendNow synchronous: the same, if it needs no wait
 *     sync      asynchronous: makes earlier appends and the file's directory entry durable
 *     resize    synchronous: truncates a file, or extends it with zeros
 *     remove    asynchronous: truncates or deletes a file
 *
 * Each callback is called once, in submission order for one file, and never from inside the call.
 * Appended bytes are readable once the append has completed.
 *
 * A crash may lose any part of the unsynced changes: later bytes may survive while earlier ones do
 * not, a file may be shorter, and a deleted file may reappear.
 */

export interface FileEntry {
  readonly name: string;
  readonly bytes: number;
}

/** A node refuses writes below this free space, because the next few would fill the disk. */
export const DEVICE_FULL_BYTES: number = 64 * 1024;

/** The read failed, for example on a bad sector. This is different from the end of the file. */
export const UNREADABLE = "unreadable";

/** `full` means that the disk had no space and nothing was appended. */
export type AppendResult = "done" | "full" | DiskError;

/**
 * An I/O error, after which the state of the disk is unknown. The caller must not retry: after a
 * failed sync the operating system may have dropped the bytes, and a second sync would succeed
 * without them.
 */
export interface DiskError {
  readonly problem: string;
}

export interface Disk {
  /**
   * An estimate, if available. Other processes may use the space, so only an append is conclusive.
   */
  freeBytes?(): number;
  /** Returns the files sorted by name. */
  list(): readonly FileEntry[];
  /**
   * Returns fewer bytes at the end of the file, and none past the end or for a missing file. The
   * result may be a part of `scratch`, which must have at least `length` bytes.
   */
  read(
    file: string,
    offset: number,
    length: number,
    scratch?: Uint8Array,
  ): Uint8Array | typeof UNREADABLE;
  /** See `RowLoads.isSlow`. */
  readonly isSlow?: boolean;
  /**
   * Like `read`, in the background and in any order. If the file is removed meanwhile, the result
   * may be any bytes.
   */
  readLater?(
    file: string,
    offset: number,
    length: number,
    onDone: (bytes: Uint8Array | typeof UNREADABLE) => void,
  ): void;
  /** Creates the file if needed. The caller must not modify `pieces` until `onDone` is called. */
  append(file: string, pieces: readonly Uint8Array[], onDone: (result: AppendResult) => void): void;
  /** Returns false unless it has appended the pieces. The caller must then `append` them. */
  appendNow?(file: string, pieces: readonly Uint8Array[]): boolean;
  sync(file: string, onDone: (result: "done" | DiskError) => void): void;
  /**
   * The file must exist and have no pending operation. Returns false if the disk is full or has
   * failed. The file may then have a part of the zeros.
   */
  resize(file: string, bytes: number): boolean;
  /** Truncates the file at `from`, or deletes it if `from` is 0. The file need not exist. */
  remove(file: string, from: number, onDone: (result: "done" | DiskError) => void): void;
}
