/**
 * How much compaction and hint files get at one time: a request that comes meanwhile waits for it.
 *
 *     nobody reads or writes, or room is short    large slices
 *     else                                        small ones, and what keeps up with the writes
 */
import type { LogActivity } from "../../core/storage/log/log-engine.ts";

export const SLICE_BYTES_MIN: number = 64 * 1024;
export const SLICE_BYTES_MAX: number = 512 * 1024;
/** With a third of the log dead, a byte has three read for compaction and three for hint files. */
const WORK_PER_BYTE = 8;
/** A burst of writes is made up for during so many large slices at most. */
const OWED_BYTES_MAX: number = 1_024 * SLICE_BYTES_MAX;
const QUIET_AFTER_MS = 1_000;

type Use = Pick<
  LogActivity,
  "bytesChanged" | "memoryReads" | "diskReads" | "isFull" | "writesRefused"
>;

export class WorkPace {
  #written = 0;
  #reads = 0;
  #refused = 0;
  #usedAt: number = Number.NEGATIVE_INFINITY;
  #owed = 0;

  /** The bytes of the next slice. */
  next(now: number, use: Use): number {
    const { bytesChanged, memoryReads, diskReads, isFull, writesRefused } = use;
    if (writesRefused > this.#refused) this.#owed = OWED_BYTES_MAX;
    this.#refused = writesRefused;
    const written = bytesChanged - this.#written;
    if (written > 0 || memoryReads + diskReads > this.#reads) this.#usedAt = now;
    this.#written = bytesChanged;
    this.#reads = memoryReads + diskReads;
    const isFree = isFull || now >= this.#usedAt + QUIET_AFTER_MS;
    const due = Math.floor(this.#owed / SLICE_BYTES_MIN) * SLICE_BYTES_MIN;
    const bytes = isFree
      ? SLICE_BYTES_MAX
      : Math.min(Math.max(due, SLICE_BYTES_MIN), SLICE_BYTES_MAX);
    const owed = Math.max(0, this.#owed - bytes) + WORK_PER_BYTE * written;
    this.#owed = Math.min(owed, OWED_BYTES_MAX);
    return bytes;
  }

  /** There was nothing to do. */
  onCaughtUp(): void {
    this.#owed = 0;
  }
}
