/**
 * Implements `Bucket.update`: a read, the callback, and a write on the condition that the key is
 * unchanged. `core/retry/update-retries.ts` builds the write and decides when to retry.
 */
import type { Answer } from "../../core/model/crdt/answer.ts";
import { encodeMutation } from "../../core/model/crdt/mutation.ts";
import { encodeQuery } from "../../core/model/crdt/query.ts";
import {
  UPDATE_RETRIES_DEFAULT,
  UpdateRetries,
  valuesToUpdate,
  updateSteps,
  wasApplied,
} from "../../core/retry/update-retries.ts";
import {
  type ReadWriteOptions,
  type UpdateOptions,
  checkOptions,
} from "../request/call-options.ts";
import { aborted, clockOf } from "../request/call.ts";
import { sleep } from "../request/clock.ts";
import { type Codec, decodeWith, encodeWith } from "../request/codec.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { type Resolver, resolveWith } from "../request/resolver.ts";
import { TimeBudget } from "../request/time-budget.ts";
import { requestParts } from "./collections/collection-handle.ts";
import type { KeyRef } from "./key-request.ts";
import type { KeyQueue } from "./key-queue.ts";
import { declaredSettings } from "../request/declared-settings.ts";
import { TTL_MS_MAX } from "../../core/model/ring/catalogue.ts";
import { bucketOf } from "../../core/model/ring/key.ts";

/** Return this from the callback of {@link Bucket.update} to delete the key. */
export const DELETE: unique symbol = Symbol.for("gramme.delete");

/**
 * The callback of {@link Bucket.update}. It may run more than once, so it must be synchronous and
 * free of side effects.
 *
 * @param current The key's value, or undefined if it has none.
 * @returns The new value, or {@link DELETE}. It may return undefined only if the key has no value.
 */
export type Updater<V> = (current: V | undefined) => V | typeof DELETE | undefined;

/** One version of a key, as read by an update. */
export interface UpdateBase {
  /** The encoded siblings, newest first. */
  readonly values: readonly Uint8Array[];
  /** Replaces this version with the value, or deletes it if the value is undefined. */
  write(
    value: Uint8Array | undefined,
    ttlMs: number | undefined,
    options: ReadWriteOptions,
  ): Promise<"applied" | UpdateConflict>;
}

interface UpdateConflict {
  /** The version that the write found instead, if the response included it. */
  readonly current: UpdateBase | undefined;
}

export interface UpdateJob<V> {
  readonly ref: KeyRef;
  readonly queue: KeyQueue;
  readonly codec: Codec<V>;
  readonly resolver: Resolver<V> | undefined;
  readonly read: (ref: KeyRef, options: ReadWriteOptions) => Promise<UpdateBase>;
  readonly change: Updater<V>;
}

export async function runUpdate<V>(
  job: UpdateJob<V>,
  options: UpdateOptions<V> = {},
): Promise<V | undefined> {
  const { signal, timeoutMs } = checkOptions("update", options);
  const { merge = job.change } = options;
  if (typeof job.change !== "function" || typeof merge !== "function") {
    throw new GrammeError("INVALID_ARGUMENT", "the callback and merge must be functions");
  }
  if (signal?.aborted === true) throw aborted(signal);
  const budget = new TimeBudget(timeoutMs, clockOf(job.ref.scope));
  await job.queue.acquire(job.ref.key, signal, budget.deadlineAt);
  try {
    return await updateWithRetries(job, options, budget);
  } finally {
    job.queue.release(job.ref.key);
  }
}

/** Reads the version to update, for a conditional write at the preferred coordinator. */
export async function readUpdateBase(ref: KeyRef, options: ReadWriteOptions): Promise<UpdateBase> {
  const query = encodeQuery({ dataType: "text", paths: undefined });
  return updateBaseOf(ref, await requestParts(ref, "query", query, options));
}

function updateBaseOf(ref: KeyRef, seen: Answer): UpdateBase {
  return {
    values: valuesToUpdate(seen, ref.mode),
    write: async (value, ttlMs, options) => {
      const steps = updateSteps(seen, value, ttlMs);
      if (steps === undefined) return "applied";
      const mutation = encodeMutation({ dataType: "text", steps });
      const before = await requestParts(ref, "mutate", mutation, options);
      return wasApplied(seen, before) ? "applied" : { current: updateBaseOf(ref, before) };
    },
  };
}

async function updateWithRetries<V>(
  job: UpdateJob<V>,
  { ttlMs: requestedTtlMs, merge, ...options }: UpdateOptions<V>,
  budget: TimeBudget,
): Promise<V | undefined> {
  const { ref, codec } = job;
  const clock = clockOf(ref.scope);
  const retries = new UpdateRetries(options.retries ?? UPDATE_RETRIES_DEFAULT);
  // A write without an expiry would get the bucket's default TTL.
  const hasDefaultTtl = declaredSettings(ref.scope.backend, bucketOf(ref.key))?.ttlMs !== undefined;
  const ttlMs = requestedTtlMs === Infinity && hasDefaultTtl ? TTL_MS_MAX : requestedTtlMs;
  let base: UpdateBase | undefined = undefined;
  for (;;) {
    base ??= await job.read(ref, budget.withRemaining(options));
    const changed = synchronous(job.change(currentValue(job, base, merge)));
    // A forgotten `return` must not delete the key.
    if (changed === undefined && base.values.length > 0) throw returnedNothing(ref);
    const value = changed === DELETE ? undefined : changed;
    const encoded = value === undefined ? undefined : encodeWith(codec, value, ref.key);
    const result: "applied" | UpdateConflict = await base.write(
      encoded,
      ttlMs,
      budget.withRemaining(options),
    );
    if (result === "applied") return value;
    const wait = retries.afterConflict(clock.random());
    if (wait === undefined) throw contended(ref);
    base = wait === "now" ? result.current : undefined;
    if (wait === "now") continue;
    const waitMs = Math.min(wait, Math.max(0, budget.deadlineAt - clock.now()));
    await sleep(waitMs, clock);
  }
}

/** The write replaces all siblings, so each of them has to pass through a merge rule. */
function currentValue<V>(
  { ref: { key }, codec, resolver }: UpdateJob<V>,
  { values }: UpdateBase,
  merge: UpdateOptions<V>["merge"],
): V | undefined {
  const siblings = values.map((value) => decodeWith(codec, value, key));
  if (siblings.length < 2) return siblings[0];
  if (merge !== undefined) return synchronous(merge(siblings));
  if (resolver !== undefined) return resolveWith(resolver, siblings, key);
  const problem = `the key has ${siblings.length} concurrent values, so update changed nothing`;
  throw new GrammeError("UNMERGED_SIBLINGS", problem, { key, got: siblings.length });
}

function contended({ key }: KeyRef): GrammeError {
  const problem = "another client changed the key during every attempt, so update changed nothing";
  const hint = "Retry the update, or use a counter or collection for a key with many writers";
  return new GrammeError("CONFLICT", problem, { hint, key, retryable: true });
}

function returnedNothing({ key }: KeyRef): GrammeError {
  const problem = "the update callback returned undefined, so update changed nothing";
  const hint = 'Return the new value, or import DELETE from "gramme" and return it';
  return new GrammeError("INVALID_ARGUMENT", problem, { hint, key });
}

function synchronous<T>(value: T): T {
  if (!(value instanceof Promise)) return value;
  value.catch(() => undefined);
  const hint = "Do asynchronous work before calling update, or use getSiblings and put";
  throw new GrammeError("INVALID_ARGUMENT", "the update callback returned a promise", { hint });
}
