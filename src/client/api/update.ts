/**
 * Implements `Bucket.update`: a transaction on one key. The updates of a store run one at a time
 * for each key, so that they do not conflict with each other.
 */
import { type UpdateOptions, checkOptions } from "../request/call-options.ts";
import { aborted, clockOf } from "../request/call.ts";
import { decodeWith, encodeWith } from "../request/codec.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { refuseInCallback, runUpdateCallback } from "../request/running-callback.ts";
import { TimeBudget } from "../request/time-budget.ts";
import type { KeyRef } from "./key-request.ts";
import type { KeyQueue } from "./key-queue.ts";
import { declaredSettings } from "../request/declared-settings.ts";
import { TTL_MS_MAX } from "../../core/model/ring/catalogue.ts";
import { bucketOf } from "../../core/model/ring/key.ts";
import { runTransaction } from "./run-transaction.ts";
import type { TransactionAttempt } from "./transaction-attempt.ts";
import { mergedValue, synchronous, type ValueRules } from "./transaction.ts";

/** Return this from the callback of {@link Bucket.update} to delete the key. */
export const DELETE: unique symbol = Symbol.for("gramme.delete");

/**
 * The callback of {@link Bucket.update}. It may run more than once, so it must be synchronous and
 * free of side effects.
 *
 * @param current The key's value, or undefined if it has none.
 * @returns The new value, or {@link DELETE}. It may return undefined only if the key has no value.
 */
export type Updater<V, Input = V> = (current: V | undefined) => Input | typeof DELETE | undefined;

export interface UpdateJob<V> extends Pick<ValueRules<V>, "codec" | "resolver"> {
  readonly ref: KeyRef;
  readonly queue: KeyQueue;
  readonly change: Updater<V, unknown>;
}

export async function runUpdate<V>(
  { ref, queue, codec, resolver, change }: UpdateJob<V>,
  given: UpdateOptions<V> = {},
): Promise<V | undefined> {
  const { signal, timeoutMs } = checkOptions("update", given);
  const { ttlMs: requestedTtlMs, merge, ...options } = given;
  if (typeof change !== "function" || typeof (merge ?? change) !== "function") {
    throw new GrammeError("INVALID_ARGUMENT", "the callback and merge must be functions");
  }
  if (signal?.aborted === true) throw aborted(signal);
  const { scope, key, mode } = ref;
  const name = bucketOf(key);
  refuseInCallback(name);
  // A write without an expiry would get the bucket's default TTL.
  const hasDefaultTtl = declaredSettings(scope.backend, name)?.ttlMs !== undefined;
  const ttlMs = requestedTtlMs === Infinity && hasDefaultTtl ? TTL_MS_MAX : requestedTtlMs;
  const run = async (attempt: TransactionAttempt): Promise<V | undefined> => {
    const values = await attempt.values(key);
    const changed = runUpdateCallback(() => {
      const current = mergedValue({ name, mode, codec, resolver, merge }, values, key);
      return synchronous(change(current), "update");
    });
    if (changed !== undefined && changed !== DELETE) {
      const value = encodeWith(codec, changed, key);
      attempt.put(key, value, ttlMs);
      // A schema may have added defaults to the callback's result.
      return decodeWith(codec, value, key);
    }
    if (values.length === 0) return undefined;
    // A forgotten `return` must not delete the key.
    if (changed === undefined) throw returnedNothing(ref);
    attempt.delete(key);
    return undefined;
  };
  const budget = new TimeBudget(timeoutMs, clockOf(scope));
  await queue.acquire(key, signal, budget.deadlineAt);
  try {
    return await runTransaction({ bucket: ref, options, budget, queue, onlyKey: key, run });
  } finally {
    queue.release(key);
  }
}

function returnedNothing({ key }: KeyRef): GrammeError {
  const problem = "the update callback returned undefined, so update changed nothing";
  const hint = 'Return the new value, or import DELETE from "gramme" and return it';
  return new GrammeError("INVALID_ARGUMENT", problem, { hint, key });
}
