/**
 * A file that occupies disk space while space is available, and is deleted when the disk is full.
 * Deletes and compaction free space, but they need some first.
 *
 *     allocated ──an append finds the disk full──▶ released ──space is available──▶ allocated
 *
 * Its size follows the live data (see `reserveSize`) and the pending writes. It grows before a
 * write is accepted, because another process could take any space that is only known to be free.
 */
import type { AppendResult, Disk } from "../disk.ts";
import { neededReserve, reserveSize, type ReserveSizes, roundedReserve } from "../reserve-size.ts";
import { type DiskTask, type DiskStep, runTask } from "./disk-task.ts";

export const RESERVE_FILE = "reserve";
const PIECE_BYTES = 256 * 1024;
/** The share of the remaining reserve for writes that are accepted on a full disk. */
const WRITERS_RATIO = 1 / 4;
/**
 * Writes that delete nothing are accepted until this share of the whole reserve is used. With a
 * share of the remainder, they could use all of it, because each measurement renews that share.
 */
const OVERWRITES_RATIO = 1 / 8;
/** The share of the reserve that is left out of the compaction budget as a safety margin. */
const MARGIN = 1 / 8;
/** The share of the reserve that pending writes and a compaction may count on together. */
const BURST_RATIO = 5 / 8;
/** Probing for free space stops at 1 / PARTS_MAX of the reserve. */
const PARTS_MAX = 16;

export class DiskReserve {
  readonly #disk: Disk;
  readonly #sizes: ReserveSizes;
  readonly #liveBytes: () => number;
  /** The size of the file, or after its release, the size to which the budgets refer. */
  #bytes = 0;
  /** The bytes used since the reserve was released. */
  #spentBytes = 0;
  /** The bytes set aside for the running compaction. */
  #movedBytes = 0;
  /** The limit of `#spentBytes` for writes. The rest of the reserve is for compaction. */
  #writersEnd = 0;
  #isAllocated = false;
  #isFilling = false;
  /** Operations that released the reserve and have not finished their retry. */
  #pendingRetries = 0;

  /** `liveBytes` returns the size of all current records, including those not yet appended. */
  constructor(disk: Disk, sizes: ReserveSizes, liveBytes: () => number) {
    this.#disk = disk;
    this.#sizes = sizes;
    this.#liveBytes = liveBytes;
    this.#bytes = this.#sizeFrom(0);
  }

  /** False after the disk filled up, or if there was never enough space for the reserve. */
  get isAllocated(): boolean {
    return this.#isAllocated;
  }

  /** A gain of fewer free bytes is too small for `fill` to notice. */
  get precisionBytes(): number {
    return this.#bytes / PARTS_MAX;
  }

  /**
   * While the reserve is allocated, enlarges it for the pending writes, a new write and the copies
   * of a compaction. If the disk has no space for that, it releases the reserve.
   */
  grow(pendingBytes: number, newBytes: number, movedBytes: number): void {
    const written = pendingBytes + newBytes;
    const neededBytes = Math.max(
      neededReserve(this.#sizes, this.#liveBytes() + newBytes),
      written / WRITERS_RATIO,
      (written + movedBytes) / BURST_RATIO,
    );
    if (!this.#isAllocated || neededBytes <= this.#bytes) return;
    const bytes = roundedReserve(this.#sizes, neededBytes);
    if (bytes === this.#bytes || this.#disk.resize(RESERVE_FILE, bytes)) this.#bytes = bytes;
    else {
      // An error of the removal also fails the next append, which reports it.
      runTask(this.#releaseAnd(undefined), () => {});
      this.setSpent(pendingBytes);
    }
  }

  /** Returns the space that neither the live data nor the pending writes need any more. */
  shrink(pendingBytes: number): void {
    if (!this.#isAllocated) return;
    const forPending = roundedReserve(this.#sizes, pendingBytes / WRITERS_RATIO);
    const bytes = Math.max(this.#sizeFrom(this.#bytes), forPending);
    if (bytes < this.#bytes && this.#disk.resize(RESERVE_FILE, bytes)) this.#bytes = bytes;
  }

  /**
   * Call this after `grow`. Returns whether there is space for these writes, if necessary by
   * releasing the reserve. Beyond its largest size, only the free space can show that.
   */
  covers(writtenBytes: number, movedBytes: number): boolean {
    const beyond = Math.max(
      writtenBytes - this.#bytes * WRITERS_RATIO,
      writtenBytes + movedBytes - this.#bytes * BURST_RATIO,
    );
    return beyond <= 0 || beyond <= (this.#disk.freeBytes?.() ?? Infinity);
  }

  /** Records how much of the released reserve is already used. */
  setSpent(spentBytes: number): void {
    this.#spentBytes = spentBytes;
    this.#writersEnd = spentBytes + (this.#bytes - spentBytes) * WRITERS_RATIO;
  }

  /** Charges a write to the reserve. Returns false and charges nothing if it does not fit. */
  tryConsume(bytes: number, isOverwrite = false): boolean {
    const end = isOverwrite ? this.#bytes * OVERWRITES_RATIO : this.#writersEnd;
    if (this.#spentBytes + bytes > end) return false;
    if (this.#movedBytes > 0 && bytes > this.compactionBudget - this.#movedBytes) return false;
    this.#spentBytes += bytes;
    return true;
  }

  /** The number of bytes that a compaction may copy now. */
  get compactionBudget(): number {
    return this.#bytes - this.#bytes * MARGIN - this.#spentBytes;
  }

  /** Sets space aside for a compaction. Writes continue as long as there is enough for both. */
  beginMove(bytes: number): void {
    this.#movedBytes = bytes;
  }

  /** Records the end of a compaction and the space that it freed. */
  endMove(freedBytes: number): void {
    this.#spentBytes = Math.max(0, this.#spentBytes + this.#movedBytes - freedBytes);
    this.#movedBytes = 0;
  }

  /** Allocates the reserve file. If it does not fit, measures the free space instead. */
  *fill(): DiskTask<AppendResult> {
    if (this.#pendingRetries > 0) return "full";
    const found = this.#disk.list().find(({ name }) => name === RESERVE_FILE)?.bytes ?? 0;
    const bytes = this.#sizeFrom(found);
    this.#isFilling = true;
    let result = yield* this.#setLength(found, bytes);
    this.#isAllocated = result === "done" && this.#isFilling;
    if (this.#isAllocated) [this.#bytes, this.#spentBytes] = [bytes, 0];
    else if (result === "full") result = yield* this.#measure(found, bytes);
    this.#isFilling = false;
    return result;
  }

  /** Runs an operation. If the disk is full, releases the reserve and retries once. */
  *withRetry(start: DiskStep): DiskTask<AppendResult> {
    const first = yield start;
    return first === "full" ? yield* this.#releaseAnd(start) : first;
  }

  *#releaseAnd(retry: DiskStep | undefined): DiskTask<AppendResult> {
    if (this.#isAllocated) this.setSpent(0);
    this.#isAllocated = false;
    this.#isFilling = false;
    this.#pendingRetries++;
    // Retry even if the file is gone by now, because it may have existed during the first attempt.
    const removed = yield (done) => this.#disk.remove(RESERVE_FILE, 0, done);
    const result = removed === "done" && retry !== undefined ? yield retry : removed;
    this.#pendingRetries--;
    return result;
  }

  /**
   * Measures free space by appending smaller and smaller parts of `bytes` to the file, and limits
   * the budget to the result. It stops if another operation runs out of space, because that one has
   * priority.
   */
  *#measure(fileBytes: number, bytes: number): DiskTask<AppendResult> {
    let freeBytes = fileBytes;
    for (let parts = 2; parts <= PARTS_MAX && this.#isFilling; parts *= 2) {
      const length = Math.min(bytes, freeBytes + Math.floor(bytes / parts));
      const result = yield* this.#setLength(freeBytes, length);
      if (result === "done") freeBytes = length;
      else if (result !== "full") return result;
    }
    if (this.#isFilling) {
      this.#bytes = bytes;
      this.setSpent(bytes - freeBytes);
    }
    const released = yield (done) => this.#disk.remove(RESERVE_FILE, 0, done);
    return released === "done" ? "full" : released;
  }

  *#setLength(from: number, to: number): DiskTask<AppendResult> {
    if (to === from) return "done";
    if (to < from) return yield (done) => this.#disk.remove(RESERVE_FILE, to, done);
    const piece = new Uint8Array(Math.min(PIECE_BYTES, to - from));
    const pieces: Uint8Array[] = [];
    for (let left = to - from; left > 0; left -= piece.length) {
      pieces.push(left >= piece.length ? piece : piece.subarray(0, left));
    }
    return yield (done) => this.#disk.append(RESERVE_FILE, pieces, done);
  }

  #sizeFrom(currentBytes: number): number {
    return reserveSize(this.#sizes, this.#liveBytes(), currentBytes);
  }
}
