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
import { type Answer, valuesOf } from "../model/crdt/answer.ts";
import { hasSameDots } from "../model/crdt/key-version.ts";
import type { MutationStep } from "../model/crdt/mutation.ts";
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
export function valuesToUpdate({ parts }: Answer, mode: BucketMode): readonly Uint8Array[] {
  return valuesOf(parts[0]).slice(0, mode === "lww" ? 1 : Infinity);
}

/**
 * Returns the steps that replace `seen` with the value, or delete it if the value is undefined.
 * Returns undefined if there is nothing to delete.
 */
export function updateSteps(
  { parts, version }: Answer,
  value: Uint8Array | undefined,
  ttlMs: number | undefined,
): readonly MutationStep[] | undefined {
  if (value === undefined && parts.length === 0) return undefined;
  const step: MutationStep = value ? { kind: "replace", value, ttlMs } : { kind: "clear" };
  return [{ kind: "require-unchanged", version }, step];
}

/** `before` is the answer to the write. After a conflict, it is the current state. */
export function wasApplied(seen: Answer, before: Answer): boolean {
  return hasSameDots(seen.version, before.version);
}
