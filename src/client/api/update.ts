/**
 * Implements `Bucket.update`: a read-modify-write that passes the read's context to the write.
 *
 *     lock the key ─▶ getSiblings ─▶ change ─▶ put or delete, with the context
 *                          ▲                        │
 *                          └──────── retry ─────────┘
 *
 * `core/retry/update-retries.ts` selects the write and decides when to retry. `OUTCOME_UNKNOWN` is
 * reported to the caller, which should read the key before updating it again.
 */
import { UpdateRetries, writeKindFor } from "../../core/retry/update-retries.ts";
import type { GetOptions, PutOptions, UpdateOptions } from "../request/call-options.ts";
import { checkOptions } from "../request/call-options.ts";
import { aborted } from "../request/call.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { KeyQueue } from "./key-queue.ts";
import type { SingleKeyOps } from "./single-key.ts";
import { TimeBudget } from "../request/time-budget.ts";
import type { UserKey } from "../request/user-key.ts";

/**
 * The callback of {@link Bucket.update}. It may run more than once, so it must be synchronous and
 * free of side effects.
 *
 * @param current The value that `get` would return.
 * @param siblings All concurrent values, newest first.
 * @returns The new value, or undefined to delete the key.
 */
export type Updater<V> = (current: V | undefined, siblings: readonly V[]) => V | undefined;

export interface UpdateJob<V> {
  readonly bucket: SingleKeyOps<V>;
  readonly queue: KeyQueue;
  readonly fold: (siblings: readonly V[]) => V | undefined;
  readonly change: Updater<V>;
  /** The default number of retries after a conflict with another writer. */
  readonly rounds: number;
}

export async function runUpdate<V>(
  job: UpdateJob<V>,
  key: UserKey,
  options: UpdateOptions | undefined,
): Promise<V | undefined> {
  const checked: UpdateOptions = checkOptions("update", options);
  const { signal } = checked;
  if (signal?.aborted === true) throw aborted(signal);
  const budget = new TimeBudget(checked.timeoutMs);
  const { queue } = job;
  const lockKey = job.bucket.fullKey(key);
  await queue.acquire(lockKey, signal, budget.deadlineAt);
  try {
    return await updateWithRetries(job, key, checked, budget);
  } finally {
    queue.release(lockKey);
  }
}

async function updateWithRetries<V>(
  job: UpdateJob<V>,
  key: UserKey,
  options: UpdateOptions,
  budget: TimeBudget,
): Promise<V | undefined> {
  const rounds = new UpdateRetries(options.retries ?? job.rounds);
  for (;;) {
    try {
      return await updateOnce(job, key, options, budget);
    } catch (error) {
      if (!GrammeError.is(error) || !rounds.shouldRetry(error.code)) throw error;
    }
  }
}

async function updateOnce<V>(
  { bucket, fold, change }: UpdateJob<V>,
  key: UserKey,
  options: UpdateOptions,
  budget: TimeBudget,
): Promise<V | undefined> {
  const { signal, retries, consistency, session, traceparent, r, pr, w, pw } = options;
  const shared = { signal, retries, consistency, session, traceparent };
  const getOptions: GetOptions = { ...shared, r, pr };
  const { values, context } = await bucket.getSiblings(key, budget.withRemaining(getOptions));
  const value = change(fold(values), values);
  const writeOptions = { ...shared, w, pw, context };
  const putOptions: PutOptions = budget.withRemaining(writeOptions);
  if (value instanceof Promise) throw asyncUpdaterError(value);
  const write = writeKindFor(value !== undefined, values.length);
  if (write === "put") await bucket.put(key, value!, { ...putOptions, ttlMs: options.ttlMs });
  else if (write === "delete") await bucket.delete(key, putOptions);
  return value;
}

function asyncUpdaterError(value: Promise<unknown>): GrammeError {
  value.catch(() => undefined);
  const hint = "Do asynchronous work before calling update, or use getSiblings and put";
  return new GrammeError("INVALID_ARGUMENT", "the update callback returned a promise", {
    hint,
  });
}
