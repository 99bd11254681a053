/**
 * The window that the streams of one receiver share: the bytes that it has stored in one period. It
 * grows while the round trip is the limit, and a slow link or disk gets no queue of more than about
 * a period.
 */
import type { Instant } from "../base/instant.ts";

const PERIOD_MS = 250;
const WINDOW_BLOCKS = 8;
const WINDOW_BYTES_MIN: number = 512 * 1024;
export const WINDOW_BYTES_MAX: number = 4 * 1024 * 1024;

export class StreamWindow {
  #period = 0;
  #bytes = 0;
  #bytesBefore = 0;

  onStored(now: Instant, bytes: number): void {
    const period = Math.floor(now / PERIOD_MS);
    if (period !== this.#period) {
      this.#bytesBefore = period === this.#period + 1 ? this.#bytes : 0;
      this.#bytes = 0;
      this.#period = period;
    }
    this.#bytes += bytes;
  }

  /** Large blocks save messages and syncs, but would hold up a slow link or disk. */
  blockBytes(now: Instant): number {
    return this.share(now, WINDOW_BLOCKS);
  }

  /** Returns the bytes of each of this many streams. */
  share(now: Instant, streams: number): number {
    this.onStored(now, 0);
    const bytes = Math.max(WINDOW_BYTES_MIN, this.#bytes, this.#bytesBefore);
    return Math.floor(Math.min(WINDOW_BYTES_MAX, bytes) / streams);
  }
}
