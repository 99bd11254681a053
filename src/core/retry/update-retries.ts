/**
 * The retry policy of `update`, which reads a key, computes a new value and writes it with the
 * context of the read.
 *
 *     read ─▶ compute ─▶ put, delete or nothing
 *      ▲                     │
 *      └── TOO_MANY_SIBLINGS, CONFLICT ┘   another client wrote first: start again from its value
 *
 * OUTCOME_UNKNOWN ends the update. The write may have been applied, so repeating the update could
 * apply the change twice.
 */
import type { OperationKind } from "../protocol/requests.ts";

export class UpdateRetries {
  #retriesLeft: number;

  constructor(retries: number) {
    this.#retriesLeft = retries;
  }

  /** Whether to run the update again after this error. */
  shouldRetry(code: string): boolean {
    if (code !== "TOO_MANY_SIBLINGS" && code !== "CONFLICT") return false;
    if (this.#retriesLeft === 0) return false;
    this.#retriesLeft--;
    return true;
  }
}

/**
 * Returns the operation that leaves the key with the new value, or without one if `hasValue` is
 * false.
 */
export function writeKindFor(
  hasValue: boolean,
  siblings: number,
): Exclude<OperationKind, "get"> | "none" {
  if (hasValue) return "put";
  return siblings > 0 ? "delete" : "none";
}
