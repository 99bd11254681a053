/**
 * Implements `update`. In a linearizable bucket it is a transaction on one key. In a Dynamo bucket
 * it is a get, and then a put with the context of that get. The updates of a store run one at a
 * time for each key, so that they neither conflict nor become siblings of each other.
 */
import { TTL_MS_MAX } from "../../core/model/buckets/catalogue.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { inCallSpan } from "../../net/telemetry.ts";
import { aborted, clockOf } from "../request/call.ts";
import {
  checkOptions,
  type GetOptions,
  invalidOption,
  type ReadWriteOptions,
  type UpdateOptions,
} from "../request/call-options.ts";
import { decodeWith, isDiscardedPromise } from "../request/codec.ts";
import { wallMsOf } from "../request/call-ids.ts";
import { Context } from "../request/context.ts";
import { declaredSettings } from "../request/declared-settings.ts";
import { GrammeError, kindMismatch } from "../request/gramme-error.ts";
import { refuseInCallback, runUpdateCallback } from "../request/running-callback.ts";
import { TimeBudget } from "../request/time-budget.ts";
import { ValueReads } from "../request/unknown-fields.ts";
import type { UserKey } from "../request/user-key.ts";
import { type BucketAccess, unexpectedOutcome } from "./buckets/bucket-access.ts";
import { type KeyRef, sendRequest } from "./key-request.ts";
import { readExpiry } from "./key-ttl.ts";
import { runTransaction } from "./run-transaction.ts";
import type { TransactionAttempt } from "./transaction-attempt.ts";

/** Return this from the callback of `update` to delete the key. */
export const DELETE: unique symbol = Symbol.for("gramme.delete");

/**
 * The callback of `update`. It may run more than once, so it must be synchronous and
 * free of side effects.
 *
 * @param current The key's value, or undefined if it has none.
 * @returns The new value, or {@link DELETE}. It may return undefined only if the key has no value.
 */
export type Updater<V, Input = V> = (current: V | undefined) => Input | typeof DELETE | undefined;

interface UpdateJob<V> {
  readonly access: BucketAccess<V>;
  readonly ref: KeyRef;
  readonly change: Updater<V, unknown>;
  readonly options: ReadWriteOptions;
  readonly budget: TimeBudget;
  /** Undefined keeps the expiry. */
  readonly ttlMs: number | undefined;
  readonly onRerun: (() => void) | undefined;
}

export async function runUpdate<V>(
  access: BucketAccess<V>,
  userKey: UserKey,
  change: Updater<V, unknown>,
  given: UpdateOptions = {},
): Promise<V | undefined> {
  const { scope, name } = access;
  const ref = access.ref(userKey);
  const { signal, timeoutMs } = checkOptions("update", given);
  const { ttlMs, ...options } = given;
  if (typeof change !== "function") throw invalidOption("the callback", "a function", change);
  if (signal?.aborted === true) throw aborted(signal);
  refuseInCallback(name);
  const budget = new TimeBudget(timeoutMs, clockOf(scope));
  return inCallSpan("update", options, (traced, onRerun) =>
    updateInOrder({ access, ref, change, options: traced, budget, ttlMs, onRerun }),
  );
}

async function updateInOrder<V>(job: UpdateJob<V>): Promise<V | undefined> {
  const { access, ref, options, budget } = job;
  const { scope, name } = access;
  await scope.updates.acquire(ref.key, options.signal, budget.deadlineAt);
  try {
    if (!scope.isClosed) await access.ready(budget.withRemaining(options));
    if (access.isLinearizable) return await updateInTransaction(job);
    if (access.merge === undefined) throw kindMismatch(name, "an update without a resolver");
    return await updateWithContext(job);
  } finally {
    scope.updates.release(ref.key);
  }
}

function updateInTransaction<V>(job: UpdateJob<V>): Promise<V | undefined> {
  const { access, ref, options, budget, ttlMs, onRerun } = job;
  const { key } = ref;
  const run = async (attempt: TransactionAttempt): Promise<V | undefined> => {
    const value = changedValue(job, await attempt.values(key));
    if (value === DELETE) attempt.delete(key);
    if (value === DELETE || value === undefined) return undefined;
    attempt.put(key, value, ttlMs && ttlToWrite(access, ttlMs));
    // A schema may have added defaults to the callback's result.
    return decodeWith(access.codec, value, key);
  };
  const queue = access.scope.updates;
  return runTransaction({ bucket: ref, options, budget, queue, onlyKey: key, onRerun, run });
}

async function updateWithContext<V>(job: UpdateJob<V>): Promise<V | undefined> {
  const { access, ref, options, budget } = job;
  const { r, pr, w, pw, ...shared } = options;
  const read = await readSiblings(job, { ...shared, r, pr });
  const value = changedValue(job, read.values);
  if (value === undefined) return undefined;
  const writeOptions = budget.withRemaining({ ...shared, w, pw, context: read.context });
  if (value === DELETE) {
    return sendRequest(ref, { operation: "delete" }, writeOptions, () => undefined);
  }
  const remainingMs =
    job.ttlMs ?? (read.expiresAtMs && read.expiresAtMs - wallMsOf(ref.scope.backend));
  const ttlMs =
    remainingMs === undefined ? undefined : ttlToWrite(access, Math.max(1, remainingMs));
  const putOptions = { ...writeOptions, ttlMs: ttlMs === Infinity ? undefined : ttlMs };
  await sendRequest(ref, { operation: "put", value }, putOptions, () => undefined);
  return decodeWith(access.codec, value, ref.key);
}

/** A get does not report the expiry, which a put must repeat in order to keep it. */
async function readSiblings<V>(
  { ref, budget, ttlMs }: UpdateJob<V>,
  options: GetOptions,
): Promise<{ values: readonly Uint8Array[]; context: Context; expiresAtMs?: number | undefined }> {
  for (let isLastTry = false; ; isLastTry = true) {
    const read = await sendRequest(
      ref,
      { operation: "get" },
      budget.withRemaining(options),
      (done) => {
        if (done.kind !== "found" && done.kind !== "not-found") return unexpectedOutcome(done);
        const values = done.kind === "found" ? done.siblings.map(({ value }) => value.slice()) : [];
        return { values, context: new Context(done.context) };
      },
    );
    if (ttlMs !== undefined || read.values.length === 0) return read;
    const expiresAtMs = await readExpiry(ref, budget.withRemaining(options));
    // If the key has expired between the two reads, its values must not return without an expiry.
    if (expiresAtMs !== undefined || isLastTry) return { ...read, expiresAtMs };
  }
}

/** Runs the callback, and returns its encoded result, or undefined if there is nothing to write. */
function changedValue<V>(
  { access, ref: { key }, change }: UpdateJob<V>,
  siblings: readonly Uint8Array[],
): Uint8Array | typeof DELETE | undefined {
  const exists = siblings.length > 0;
  const reads = new ValueReads();
  const used = access.merge === undefined ? siblings.slice(0, 1) : siblings;
  const changed = runUpdateCallback(() =>
    change(access.fold(reads.decode(access.codec, used, key), key)),
  );
  if (isDiscardedPromise(changed)) {
    const remedy = "Do asynchronous work before the call, or in the callback of a transaction";
    throw new GrammeError("INVALID_ARGUMENT", "the update callback returned a promise", { remedy });
  }
  if (changed !== undefined && changed !== DELETE) return reads.encode(access.codec, changed, key);
  if (!exists) return undefined;
  // A forgotten `return` must not delete the key.
  if (changed === undefined) throw returnedNothing(key);
  return DELETE;
}

/** A write without an expiry would get the bucket's default TTL. */
function ttlToWrite<V>({ scope, name }: BucketAccess<V>, ttlMs: number): number {
  const hasDefaultTtl = declaredSettings(scope.backend, name)?.ttlMs !== undefined;
  return ttlMs === Infinity && !hasDefaultTtl ? ttlMs : Math.min(Math.ceil(ttlMs), TTL_MS_MAX);
}

function returnedNothing(key: Key): GrammeError {
  const problem = "the update callback returned undefined, so update changed nothing";
  const remedy = 'Return the new value, or import DELETE from "gramme" and return it';
  return new GrammeError("INVALID_ARGUMENT", problem, { remedy, key });
}
