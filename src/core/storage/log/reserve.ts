/**
 * Room that is taken while there is some, and given back when the disk is full: deletes and
 * compaction, which make room again, need a little of it first.
 *
 *     kept ──an append finds no room──▶ spent ──there is room again──▶ kept
 */
import type { AppendResult, Disk } from "../disk.ts";
import type { DiskTask, DiskStep } from "./disk-task.ts";

export const RESERVE_FILE = "reserve";
const PIECE_BYTES = 256 * 1024;
/** Of what is left of it, for writes that take no more room than what they replace. */
const WRITERS_RATIO = 1 / 4;
/** Of the reserve, when the disk is full: what nobody plans with. */
const MARGIN = 1 / 8;
/** Of the reserve, what may be on its way to a disk that has no room for it. */
const BURST_RATIO = 5 / 8;
/** Less than this part of the reserve, a power of two, is not worth finding. */
const PARTS_LOG2 = 4;

export class DiskReserve {
  readonly #disk: Disk;
  readonly bytes: number;
  /** So much of it is used up, since it was given back. */
  #spentBytes = 0;
  /** Promised to a compaction that is under way. */
  #movedBytes = 0;
  /** So far writes may go, of which no more is spent: the rest is for compaction. */
  #writersEnd = 0;
  #isAllocated = false;
  #isFilling = false;
  /** Those that it was given back for, until they have had their second try. */
  #pendingRetries = 0;

  constructor(disk: Disk, bytes: number) {
    this.#disk = disk;
    this.bytes = bytes;
  }

  /** False when the disk has been full, or there never was enough room. */
  get isAllocated(): boolean {
    return this.#isAllocated;
  }

  /** While it is kept: whether so much can be appended, if need be by giving it back. */
  covers(bytes: number): boolean {
    const beyond = bytes - this.bytes * BURST_RATIO;
    return beyond <= 0 || beyond <= (this.#disk.freeBytes?.() ?? Infinity);
  }

  /** The disk is full, and so much of the reserve is gone already. */
  setSpent(spentBytes: number): void {
    this.#spentBytes = spentBytes;
    this.#writersEnd = spentBytes + (this.bytes - spentBytes) * WRITERS_RATIO;
  }

  /** Whether a write may have so much of it, which is spent then. */
  tryConsume(bytes: number): boolean {
    if (this.#spentBytes + bytes > this.#writersEnd) return false;
    if (this.#movedBytes > 0 && bytes > this.compactionBudget - this.#movedBytes) return false;
    this.#spentBytes += bytes;
    return true;
  }

  /** What a compaction may move now. */
  get compactionBudget(): number {
    return this.bytes - this.bytes * MARGIN - this.#spentBytes;
  }

  /** A compaction begins. Writers go on meanwhile, as long as there is enough for both. */
  beginMove(bytes: number): void {
    this.#movedBytes = bytes;
  }

  /** It is over, and has freed so much. */
  endMove(freedBytes: number): void {
    this.#spentBytes = Math.max(0, this.#spentBytes + this.#movedBytes - freedBytes);
    this.#movedBytes = 0;
  }

  /** Takes the room, if there is as much. If not, it finds out how much there is. */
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

  /** What could be taken a moment ago is there: only that much is left to promise. */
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

  /** "full" also when somebody found no room meanwhile: what is there is theirs. */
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

  /**
   * What `start` starts, and once more with the reserve given back when the disk is full for it.
   */
  *withRetry(start: DiskStep): DiskTask<AppendResult> {
    const first = yield start;
    if (first !== "full") return first;
    if (this.#isAllocated) this.setSpent(0);
    this.#isAllocated = false;
    this.#isFilling = false;
    this.#pendingRetries++;
    // Also when it is gone by now: it may have been in the way when the first try was made.
    const removed = yield (done) => this.#disk.remove(RESERVE_FILE, 0, done);
    const second = removed === "done" ? yield start : removed;
    this.#pendingRetries--;
    return second;
  }
}
