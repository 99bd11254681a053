/**
 * The policy of a transaction or an `update`, which reads keys, computes new values and writes them
 * on the condition that those keys are unchanged.
 *
 *     read ─▶ compute ─▶ conditional write ─▶ applied
 *                ▲               │
 *                └───────────────┘ conflict: the response has the current values
 *
 * The coordinator reports a conflict when it is the transaction's turn (`plans/turns.ts`), so
 * a retry needs no delay. This policy chooses the length of that turn.
 *
 * Only a conflict is retried. After OUTCOME_UNKNOWN the write may have been applied, so repeating
 * the transaction could apply the change twice.
 */
import {
  TURN_MS_MAX,
  type TransactionProgress,
  type TurnRequest,
} from "../protocol/atomic-batch.ts";

export const CONFLICT_RETRIES_DEFAULT = 100;
/** Each conflict adds this to the turn, for the delays that the client cannot measure. */
const MARGIN_MS = 50;
/** A callback that outlasts this many turns gets no more. It may wait for one that it blocks. */
const OVERRUNS_MAX = 3;

export class ConflictRetries {
  readonly #retriesMax: number;
  readonly #id: number;
  #conflicts = 0;
  #overruns = 0;
  #longestRunMs = 0;
  #turnMs = Infinity;

  /** `fraction` is a uniform random number in [0, 1). */
  constructor(retriesMax: number, fraction: number) {
    this.#retriesMax = retriesMax;
    this.#id = Math.floor(fraction * 2 ** 48);
  }

  /** Returns the turn request for the batch of a run that took `runMs`, including its reads. */
  afterRun(runMs: number): TurnRequest {
    if (runMs > this.#turnMs) this.#overruns++;
    this.#longestRunMs = Math.max(this.#longestRunMs, runMs);
    const neededMs = Math.ceil(2 * this.#longestRunMs) + MARGIN_MS * (this.#conflicts + 1);
    const wantsTurn = this.#conflicts < this.#retriesMax && this.#overruns < OVERRUNS_MAX;
    this.#turnMs = wantsTurn ? Math.min(neededMs, TURN_MS_MAX) : 0;
    return { id: this.#id, isRerun: this.#conflicts > 0, waitedMs: 0, turnMs: this.#turnMs };
  }

  /** Returns the progress after a run that took `runMs`. Its sender fills in `contentionMs`. */
  progressAfter(runMs: number): TransactionProgress {
    const [reruns, callbackMs] = [this.#conflicts, Math.max(0, Math.round(runMs))];
    return { reruns, isLastRun: reruns >= this.#retriesMax, callbackMs, contentionMs: 0 };
  }

  /** Returns whether a retry is left. */
  afterConflict(): boolean {
    return ++this.#conflicts <= this.#retriesMax;
  }
}
