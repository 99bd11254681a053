/**
 * A file that occupies disk space while space is available, and is deleted when the disk is full.
 * Deletes and compaction free space, but they need some first.
 *
 *     allocated ──an append finds the disk full──▶ released ──space is available──▶ allocated
 */
import type { AppendResult, Disk } from "../disk.ts";
import type { DiskTask, DiskStep } from "./disk-task.ts";

export const RESERVE_FILE = "reserve";
const PIECE_BYTES = 256 * 1024;
/** The share of the remaining reserve for writes that are accepted on a full disk. */
const WRITERS_RATIO = 1 / 4;
/** The share of the reserve that is left out of the compaction budget as a safety margin. */
const MARGIN = 1 / 8;
/** The share of the reserve that pending writes may reach before free space is checked. */
const BURST_RATIO = 5 / 8;
/** Probing for free space stops at 1 / 2^PARTS_LOG2 of the reserve. */
const PARTS_LOG2 = 4;

export class DiskReserve {
  readonly #disk: Disk;
  readonly bytes: number;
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

  constructor(disk: Disk, bytes: number) {
    this.#disk = disk;
    this.bytes = bytes;
  }

  /** False after the disk filled up, or if there was never enough space for the reserve. */
  get isAllocated(): boolean {
    return this.#isAllocated;
  }

  /**
   * While the reserve is allocated, returns whether `bytes` can be appended, if necessary by
   * releasing it.
   */
  covers(bytes: number): boolean {
    const beyond = bytes - this.bytes * BURST_RATIO;
    return beyond <= 0 || beyond <= (this.#disk.freeBytes?.() ?? Infinity);
  }

  /** Records how much of the released reserve is already used. */
  setSpent(spentBytes: number): void {
    this.#spentBytes = spentBytes;
    this.#writersEnd = spentBytes + (this.bytes - spentBytes) * WRITERS_RATIO;
  }

  /** Charges a write to the reserve. Returns false and charges nothing if it does not fit. */
  tryConsume(bytes: number): boolean {
    if (this.#spentBytes + bytes > this.#writersEnd) return false;
    if (this.#movedBytes > 0 && bytes > this.compactionBudget - this.#movedBytes) return false;
    this.#spentBytes += bytes;
    return true;
  }

  /** The number of bytes that a compaction may copy now. */
  get compactionBudget(): number {
    return this.bytes - this.bytes * MARGIN - this.#spentBytes;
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
    const found = this.#disk.list().find(({ name }) => name === RESERVE_FILE);
    this.#isAllocated = found?.bytes === this.bytes;
    if (this.#isAllocated) return "done";
    this.#isFilling = true;
    let result = yield* this.#allocate(this.bytes);
    this.#isAllocated = result === "done" && this.#isFilling;
    if (this.#isAllocated) this.#spentBytes = 0;
    else if (result === "full") result = yield* this.#measure();
    this.#isFilling = false;
    return result;
  }

  /**
   * Measures free space by allocating smaller and smaller files, and limits the budget to the
   * result.
   */
  *#measure(): DiskTask<AppendResult> {
    let freeBytes = 0;
    let result: AppendResult = "full";
    for (let part = this.bytes >> 1; part >= this.bytes >> PARTS_LOG2; part >>= 1) {
      result = yield* this.#allocate(part);
      if (result === "full") continue;
      freeBytes = part;
      break;
    }
    if (this.#isFilling) this.setSpent(this.bytes - freeBytes);
    if (result !== "done") return result;
    const released = yield (done) => this.#disk.remove(RESERVE_FILE, 0, done);
    return released === "done" ? "full" : released;
  }

  /**
   * Also returns "full" if another operation ran out of space meanwhile, because that one has
   * priority.
   */
  *#allocate(bytes: number): DiskTask<AppendResult> {
    const piece = new Uint8Array(Math.min(PIECE_BYTES, bytes));
    const pieces: Uint8Array[] = [];
    for (let left = bytes; left > 0; left -= piece.length) {
      pieces.push(left >= piece.length ? piece : piece.subarray(0, left));
    }
    const removed = yield (done) => this.#disk.remove(RESERVE_FILE, 0, done);
    if (removed !== "done") return removed;
    if (!this.#isFilling) return "full";
    return yield (done) => this.#disk.append(RESERVE_FILE, pieces, done);
  }

  /** Runs an operation. If the disk is full, releases the reserve and retries once. */
  *withRetry(start: DiskStep): DiskTask<AppendResult> {
    const first = yield start;
    if (first !== "full") return first;
    if (this.#isAllocated) this.setSpent(0);
    this.#isAllocated = false;
    this.#isFilling = false;
    this.#pendingRetries++;
    // Retry even if the file is gone by now, because it may have existed during the first attempt.
    const removed = yield (done) => this.#disk.remove(RESERVE_FILE, 0, done);
    const second = removed === "done" ? yield start : removed;
    this.#pendingRetries--;
    return second;
  }
}
