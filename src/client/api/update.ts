/**
 * Read, change, put with the context of the read.
 *
 *     wait for the turn ─▶ getSiblings ─▶ change ─▶ put │ delete, with the context
 *                               ▲                        │
 *                               └────── start over ──────┘
 *
 * What to write and when to start over, `core/caller/update-rounds.ts` decides. After a put whose
 * outcome is unknown the caller is told, and looks before it changes again.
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
 * From what get would show, and all siblings behind it, newest first, to the new value; undefined
 * for none. It may run more than once, so it does nothing else.
 */
export type Updater<V> = (current: V | undefined, siblings: readonly V[]) => V | undefined;

export interface UpdateJob<V> {
  readonly bucket: SingleKeyOps<V>;
  readonly queue: KeyQueue;
  readonly fold: (siblings: readonly V[]) => V | undefined;
  readonly change: Updater<V>;
  /** How often it starts over when others were faster, unless the caller says. */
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
  const { signal, retries, consistency, session, r, pr, w, pw } = options;
  const getOptions: GetOptions = { signal, retries, consistency, session, r, pr };
  const { values, context } = await bucket.getSiblings(key, budget.withRemaining(getOptions));
  const value = change(fold(values), values);
  const writeOptions = { signal, retries, consistency, session, w, pw, context };
  const putOptions: PutOptions = budget.withRemaining(writeOptions);
  if (value instanceof Promise) throw asyncUpdaterError(value);
  const write = writeKindFor(value !== undefined, values.length);
  if (write === "put") await bucket.put(key, value!, { ...putOptions, ttlMs: options.ttlMs });
  else if (write === "delete") await bucket.delete(key, putOptions);
  return value;
}

function asyncUpdaterError(value: Promise<unknown>): GrammeError {
  value.catch(() => undefined);
  const hint = "Prepare what it needs before the update, or use getSiblings and put";
  return new GrammeError("INVALID_ARGUMENT", "the change of an update returned a promise", {
    hint,
  });
}
