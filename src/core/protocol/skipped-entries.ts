/**
 * Decides whether a replica's response counts for a listing or an index query.
 *
 * Such a reader asks a majority of the replicas, and not the leader. One of them has accepted each
 * acknowledged write of a linearizable bucket. If that replica skips entries of the log, it can
 * drop the write before it is in its rows. A majority has the write in its rows by then, but the
 * other replicas may have responded earlier.
 *
 * A skip before the start of the read is harmless, because all responses are later. The replica and
 * the reader compare only durations, so their clocks need not agree.
 */

/** A replica reports this if it has not skipped for so long, or never. */
export const NO_SKIP_MS: number = 2 ** 31 - 1;

/** `elapsedMs` is the time from the reader's first request to the arrival of this response. */
export function mayHaveSkipped(msSinceSkip: number, elapsedMs: number): boolean {
  // Rule X14: The reader must otherwise ask all replicas again.
  return msSinceSkip < elapsedMs;
}
