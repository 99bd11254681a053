/**
 * The policy of `update`, which reads a key, computes a new value and writes it on the condition
 * that the key is unchanged.
 *
 *     read ─▶ compute ─▶ conditional write ─▶ applied
 *      ▲         ▲               │
 *      │         └── at once ────┤ conflict: the response has the current value
 *      └──────────── backoff ────┘
 *
 * The two kinds of retry alternate. The immediate one needs no read, so it can overtake the client
 * that won. The backoff has full jitter, which spreads out the clients that lost.
 *
 * Only a conflict is retried. After OUTCOME_UNKNOWN the write may have been applied, so repeating
 * the update could apply the change twice.
 */
import type { CausalRecord } from "../model/causality/record.ts";
import { siblingsOf } from "../model/causality/register.ts";
import { ConditionalWrite } from "../model/crdt/conditional-write.ts";
import { NO_EXPIRY_CHECK } from "../model/crdt/query.ts";
import type { BucketMode } from "../protocol/requests.ts";

export const UPDATE_RETRIES_DEFAULT = 100;
const BACKOFF_MS_INITIAL = 2;
const BACKOFF_MS_MAX = 128;

export class UpdateRetries {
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

/** Returns the values that an update replaces, newest first. An `lww` bucket shows only one. */
export function valuesToUpdate(seen: CausalRecord, mode: BucketMode): readonly Uint8Array[] {
  const values = siblingsOf(seen, NO_EXPIRY_CHECK).map(({ value }) => value);
  return mode === "lww" ? values.slice(0, 1) : values;
}

/**
 * Returns the write that replaces `seen` with the value, or deletes it if the value is undefined.
 * Returns undefined if there is nothing to delete.
 */
export function updateWrite(
  seen: CausalRecord,
  value: Uint8Array | undefined,
  ttlMs: number | undefined,
): ConditionalWrite | undefined {
  if (value !== undefined) return new ConditionalWrite(seen, [{ kind: "replace", value, ttlMs }]);
  return seen.isTombstone ? undefined : new ConditionalWrite(seen, [{ kind: "clear" }]);
}
