/**
 * Checks that the disk has space for a write to an ordered database, before the write becomes
 * visible. If a commit ran out of space, rows that were already read would be lost and the node
 * would have to stop. Writes are therefore rejected well before the disk is full:
 *
 *     free bytes  -  headroom  -  needs of uncommitted writes   >=   need of this write
 *
 * A row needs more than its own size: LMDB rewrites the pages on the path to it, and RocksDB writes
 * it twice, to its log and later to a table. The headroom is for compaction, and for writes that
 * free space or keep the cluster working.
 *
 * Another process may take the headroom. A reserve file is then deleted to replace it. The file is
 * written again once there is space. It grows with the data (see `reserveSize`), from the size of
 * the smallest headroom.
 */
import { closeSync, openSync, rmSync, statSync, truncateSync, writeSync } from "node:fs";
import { reserveSize, type ReserveSizes } from "../../../core/storage/reserve-size.ts";

const HEADROOM_BYTES_MIN = 16 * 1024 * 1024;
/** A compaction writes its new files before it deletes the old ones. */
const HEADROOM = { shareOfStore: 1 / 4, bytesMax: 2 * 1024 ** 3 };
const ROW_PAGES_BYTES = 16 * 1024;
const ROW_COPIES = 2;
const FULL_BELOW_BYTES = 4 * ROW_PAGES_BYTES;
const ZEROS_BYTES = 1024 * 1024;

export interface DiskSpaceOptions {
  readonly reserveFile: string;
  readonly reserveBytes: number;
  readonly freeBytes: () => number;
}

export class DiskSpaceGuard {
  /** The size of the keys and rows, which the engine keeps current. */
  storeBytes: number;
  readonly #options: DiskSpaceOptions;
  readonly #sizes: ReserveSizes;
  /** The size of the reserve file, or 0 if it is released. */
  #reserveBytes: number;
  /** The free bytes as of the last check. */
  #freeBytes = 0;
  /** The estimated needs of pending writes; `#inFlight` covers the running commit. */
  #pending = 0;
  #inFlight = 0;

  constructor(options: DiskSpaceOptions, storeBytes: number) {
    this.storeBytes = storeBytes;
    this.#options = options;
    this.#sizes = { reserveBytes: options.reserveBytes, reserveBytesMin: HEADROOM_BYTES_MIN };
    this.#reserveBytes = statSync(options.reserveFile, { throwIfNoEntry: false })?.size ?? 0;
    this.#refresh();
  }

  /** Deletes the reserve file if the disk has almost no other space. */
  static releaseIfFull({ reserveFile, freeBytes }: DiskSpaceOptions): void {
    if (freeBytes() < HEADROOM_BYTES_MIN / 2) rmSync(reserveFile, { force: true });
  }

  /** Whether there is no space for a few small rows. */
  get isFull(): boolean {
    if (this.#freeBytes - this.#keptBytes < FULL_BELOW_BYTES) this.#refresh();
    return this.#freeBytes - this.#keptBytes < FULL_BELOW_BYTES;
  }

  /** Whether enough of the headroom is left for a compaction. */
  get canCompact(): boolean {
    return this.#options.freeBytes() >= this.#headroomBytes / 2;
  }

  /**
   * Reserves space for a write. Returns false and reserves nothing if it does not fit.
   * `mayUseHeadroom` is called only if that is the only space left.
   */
  tryReserve(rows: number, bytes: number, mayUseHeadroom: () => boolean): boolean {
    const need = rows * ROW_PAGES_BYTES + bytes * ROW_COPIES;
    if (!this.#has(need + this.#keptBytes)) this.#refresh();
    if (!this.#has(need + this.#keptBytes) && !(this.#has(need) && mayUseHeadroom())) return false;
    this.#pending += need;
    return true;
  }

  /** The pending writes are now in flight, and the previous commit is on disk. */
  onCommitStarted(): void {
    this.#inFlight = this.#pending;
    this.#pending = 0;
    this.#refresh();
  }

  onCommitEnded(): void {
    this.#inFlight = 0;
  }

  get #headroomBytes(): number {
    const { shareOfStore, bytesMax } = HEADROOM;
    return HEADROOM_BYTES_MIN + Math.min(this.storeBytes * shareOfStore, bytesMax);
  }

  /** The free bytes that ordinary writes must leave. */
  get #keptBytes(): number {
    return this.#headroomBytes + Math.max(0, this.#wantedReserveBytes - this.#reserveBytes);
  }

  get #wantedReserveBytes(): number {
    return reserveSize(this.#sizes, this.storeBytes, this.#reserveBytes);
  }

  #has(need: number): boolean {
    return this.#freeBytes - this.#inFlight - this.#pending >= need;
  }

  #refresh(): void {
    const { freeBytes } = this.#options;
    this.#freeBytes = freeBytes();
    const wanted = this.#freeBytes < this.#headroomBytes / 2 ? 0 : this.#wantedReserveBytes;
    if (wanted === this.#reserveBytes) return;
    if (wanted > this.#reserveBytes && this.#freeBytes < this.#keptBytes) return;
    this.#resizeReserve(wanted);
    this.#freeBytes = freeBytes();
  }

  /** Deletes the file if it cannot get this size. */
  #resizeReserve(bytes: number): void {
    const { reserveFile } = this.#options;
    try {
      if (bytes < this.#reserveBytes) truncateSync(reserveFile, bytes);
      else appendZeros(reserveFile, bytes - this.#reserveBytes);
      this.#reserveBytes = bytes;
    } catch {
      this.#reserveBytes = 0;
    }
    if (this.#reserveBytes === 0) rmSync(reserveFile, { force: true });
  }
}

function appendZeros(file: string, bytes: number): void {
  const zeros = new Uint8Array(ZEROS_BYTES);
  const descriptor = openSync(file, "a", 0o600);
  try {
    for (let left = bytes; left > 0;) {
      left -= writeSync(descriptor, zeros, 0, Math.min(left, ZEROS_BYTES));
    }
  } finally {
    closeSync(descriptor);
  }
}
