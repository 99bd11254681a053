/**
 * Decides whether an engine reads on the event loop or in the thread pool, and limits the reads in
 * the pool.
 *
 * A read from the page cache takes a few microseconds, and several times as long through the pool.
 * A read from the device stops the event loop for far longer. Node.js cannot ask which of the two a
 * read will be, so the reads on the event loop are timed:
 *
 *     fast ──a few reads have waited──▶ slow ──several probes in a row were fast──▶ fast
 *
 * While the disk is slow, only probes are read on the event loop. A probe that has waited is the
 * last one for `PROBE_INTERVAL_MS`.
 */

/** Reads that take this long on average are still fast. */
const ALLOWED_MS = 0.1;
/** A longer read counts as this long, because a pause of the process may have caused it. */
const SAMPLE_MS_MAX = 1;
const EXCESS_MS_MAX = 4.5;
const PROBE_INTERVAL_MS = 250;
const FAST_PROBES_MIN = 16;
/** A sync uses the same pool, and then waits for at most this many reads of one thread. */
const READS_PER_THREAD = 4;
const POOL_THREADS_DEFAULT = 4;

export class DiskReads {
  isSlow = false;
  /** By how much the recent reads have exceeded their allowance. */
  #excessMs = 0;
  #probeAt = 0;
  #isProbing = false;
  #fastProbes = 0;
  #freeCount: number =
    READS_PER_THREAD * (Number(process.env["UV_THREADPOOL_SIZE"]) || POOL_THREADS_DEFAULT);
  #queue: (() => void)[] = [];
  #next = 0;

  /** Reports a read on the event loop. A larger one may take as long as `weight` small ones. */
  record(startedAt: number, weight = 1): void {
    const excessMs = performance.now() - startedAt - weight * ALLOWED_MS;
    if (!this.isSlow) {
      this.#excessMs = Math.max(0, this.#excessMs + Math.min(excessMs, SAMPLE_MS_MAX));
      this.isSlow = this.#excessMs > EXCESS_MS_MAX;
      this.#fastProbes = 0;
    } else if (this.#isProbing) {
      this.#isProbing = false;
      this.#fastProbes = excessMs > 0 ? 0 : this.#fastProbes + 1;
      if (excessMs <= 0) this.#probeAt = 0;
      this.isSlow = this.#fastProbes < FAST_PROBES_MIN;
      this.#excessMs = 0;
    }
  }

  /** Returns true if the caller should read on the event loop this time. */
  takeProbe(): boolean {
    const now = performance.now();
    if (now < this.#probeAt) return false;
    this.#probeAt = now + PROBE_INTERVAL_MS;
    return (this.#isProbing = true);
  }

  /** Calls `start` once the pool has room. Its read must end with a later call of `onFinished`. */
  enqueue(start: () => void): void {
    if (this.#freeCount === 0) return void this.#queue.push(start);
    this.#freeCount--;
    start();
  }

  onFinished(): void {
    const start = this.#queue[this.#next];
    if (start === undefined) {
      this.#freeCount++;
      return;
    }
    if (2 * ++this.#next >= this.#queue.length) {
      this.#queue = this.#queue.slice(this.#next);
      this.#next = 0;
    }
    start();
  }
}
