/**
 * Read, change, write with the context of the read: what to write, and when to begin again.
 *
 *     read ─▶ change ─▶ put │ delete, with the context │ nothing
 *      ▲                     │
 *      └── TOO_MANY_SIBLINGS, CONFLICT ┘   others were faster: take in theirs
 *
 * A write whose outcome is unknown ends it: it may be stored, and read and replaced by others
 * meanwhile. Made anew it would add to what it has already changed.
 */
import type { OperationKind } from "../protocol/requests.ts";

export class UpdateRetries {
  #retriesLeft: number;

  constructor(retries: number) {
    this.#retriesLeft = retries;
  }

  /** Whether another round follows one that ended with this error. */
  shouldRetry(code: string): boolean {
    if (code !== "TOO_MANY_SIBLINGS" && code !== "CONFLICT") return false;
    if (this.#retriesLeft === 0) return false;
    this.#retriesLeft--;
    return true;
  }
}

/** What makes a key that holds so many values show the new one, or none. */
export function writeKindFor(
  hasValue: boolean,
  siblings: number,
): Exclude<OperationKind, "get"> | "none" {
  if (hasValue) return "put";
  return siblings > 0 ? "delete" : "none";
}
