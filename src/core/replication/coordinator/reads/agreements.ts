/**
 * The result of the latest comparison of roots in each partition (`root-read.ts`). A match stands
 * for the read quorum of every write that was open when the comparison began.
 */
import type { Instant } from "../../../base/instant.ts";

/** A mismatch costs a round trip, so the pause before the next comparison doubles with each one. */
const PAUSE_MS = { min: 10, max: 10_000 };

export interface Agreement {
  /** Comparisons are numbered from 1, in the order in which they begin. */
  readonly comparison: number;
  readonly layoutEpoch: number;
  /** A bitmask of the replicas that had equal roots. */
  readonly replicas: number;
}

export class Agreements {
  /** The number of comparisons that have begun. */
  comparisons = 0;
  /** When the disk last rejected a write, or a damaged row was replaced. */
  rowsLostAt: Instant = -Infinity;
  readonly #latest: Map<number, Agreement> = new Map();
  readonly #pauses: Map<number, { readonly until: Instant; readonly ms: number }> = new Map();

  /** Returns the latest agreement, unless it is from one of the first `comparisons`. */
  after(partition: number, comparisons: number): Agreement | undefined {
    const latest = this.#latest.get(partition);
    return latest !== undefined && latest.comparison > comparisons ? latest : undefined;
  }

  isPaused(now: Instant, partition: number): boolean {
    return now < (this.#pauses.get(partition)?.until ?? now);
  }

  onMatch(partition: number, agreement: Agreement): void {
    this.#pauses.delete(partition);
    const latest = this.#latest.get(partition)?.comparison ?? 0;
    if (agreement.comparison > latest) this.#latest.set(partition, agreement);
  }

  onMismatch(now: Instant, partition: number): void {
    if (this.isPaused(now, partition)) return;
    const doubledMs = 2 * (this.#pauses.get(partition)?.ms ?? 0);
    const ms = Math.min(Math.max(doubledMs, PAUSE_MS.min), PAUSE_MS.max);
    this.#pauses.set(partition, { until: now + ms, ms });
  }
}
