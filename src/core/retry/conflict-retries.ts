/**
 * The policy of a transaction or an `update`, which reads keys, computes new values and writes them
 * on the condition that those keys are unchanged.
 *
 *     read ─▶ compute ─▶ conditional write ─▶ applied
 *      ▲         ▲               │
 *      │         └── at once ────┤ conflict: the response has the current values
 *      └──────────── backoff ────┘
 *
 * The two kinds of retry alternate. The immediate one need not read those keys, so it can overtake
 * the client that won. The backoff has full jitter, which spreads out the clients that lost.
 *
 * Only a conflict is retried. After OUTCOME_UNKNOWN the write may have been applied, so repeating
 * the transaction could apply the change twice.
 */

export const CONFLICT_RETRIES_DEFAULT = 100;
const BACKOFF_MS_INITIAL = 2;
const BACKOFF_MS_MAX = 128;

export class ConflictRetries {
  readonly #retriesMax: number;
  #conflicts = 0;
  #backoffMs = BACKOFF_MS_INITIAL;

  constructor(retriesMax: number) {
    this.#retriesMax = retriesMax;
  }

  /**
   * Returns "now" to retry at once, the delay before a new read, or undefined if no retry is left.
   * `fraction` is a uniform random number in [0, 1).
   */
  afterConflict(fraction: number): "now" | number | undefined {
    if (++this.#conflicts > this.#retriesMax) return undefined;
    if (this.#conflicts % 2 === 1) return "now";
    const waitMs = fraction * this.#backoffMs;
    this.#backoffMs = Math.min(BACKOFF_MS_MAX, 2 * this.#backoffMs);
    return waitMs;
  }
}
