/**
 * Sizes the slices of background work in the log engine. A slice is one uninterrupted run of
 * compaction or of writing hint files (segment indexes, unrelated to hinted handoff). A request
 * that arrives during a slice has to wait for it.
 *
 *     no reads or writes, or low on space    large slices
 *     otherwise                              small slices, enlarged to keep up with the writes
 */
import type { LogActivity } from "../../core/storage/log/log-engine.ts";

export const SLICE_BYTES_MIN: number = 64 * 1024;
export const SLICE_BYTES_MAX: number = 512 * 1024;
/**
 * The bytes of background work scheduled per written byte. With a third of the log dead, a written
 * byte causes three bytes of reads for compaction and three for hint files.
 */
const WORK_PER_BYTE = 8;
/** Limits the catch-up work after a burst of writes to 1,024 large slices. */
const BACKLOG_BYTES_MAX: number = 1_024 * SLICE_BYTES_MAX;
const IDLE_AFTER_MS = 1_000;

type EngineUsage = Pick<
  LogActivity,
  "bytesChanged" | "memoryReads" | "diskReads" | "isFull" | "writesRejected"
>;

export class CompactionThrottle {
  #written = 0;
  #reads = 0;
  #rejected = 0;
  #lastActiveAt: number = Number.NEGATIVE_INFINITY;
  #backlog = 0;

  /** Returns the size of the next slice in bytes. */
  next(now: number, usage: EngineUsage): number {
    const { bytesChanged, memoryReads, diskReads, isFull, writesRejected } = usage;
    if (writesRejected > this.#rejected) this.#backlog = BACKLOG_BYTES_MAX;
    this.#rejected = writesRejected;
    const written = bytesChanged - this.#written;
    if (written > 0 || memoryReads + diskReads > this.#reads) this.#lastActiveAt = now;
    this.#written = bytesChanged;
    this.#reads = memoryReads + diskReads;
    const isUnthrottled = isFull || now >= this.#lastActiveAt + IDLE_AFTER_MS;
    const due = Math.floor(this.#backlog / SLICE_BYTES_MIN) * SLICE_BYTES_MIN;
    const bytes = isUnthrottled
      ? SLICE_BYTES_MAX
      : Math.min(Math.max(due, SLICE_BYTES_MIN), SLICE_BYTES_MAX);
    const backlog = Math.max(0, this.#backlog - bytes) + WORK_PER_BYTE * written;
    this.#backlog = Math.min(backlog, BACKLOG_BYTES_MAX);
    return bytes;
  }

  /** Clears the backlog when the engine has no work left. */
  onCaughtUp(): void {
    this.#backlog = 0;
  }
}
