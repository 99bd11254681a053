/**
 * Runs the callback of a transaction or an update until its attempt commits.
 *
 *     callback ── returns ──▶ commit ──── checks hold ──▶ its result
 *       ▲    └─── throws ───▶ validate ── checks hold ──▶ its error
 *       └────────── conflict, after the delay of `ConflictRetries` ──┘
 *
 * Reads are not a snapshot, so a callback can see a state that never existed, and throw because of
 * it. Its error is therefore passed on only if its reads are still current.
 */
import { CONFLICT_RETRIES_DEFAULT, ConflictRetries } from "../../core/retry/conflict-retries.ts";
import type { ReadWriteOptions } from "../request/call-options.ts";
import { aborted, clockOf, closed } from "../request/call.ts";
import { sleep } from "../request/clock.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { TimeBudget } from "../request/time-budget.ts";
import type { BucketRef } from "./key-request.ts";
import { type Conflict, TransactionAttempt } from "./transaction-attempt.ts";
import type { Key } from "../../core/model/ring/key.ts";

export interface TransactionJob<Result> {
  readonly bucket: BucketRef;
  readonly options: ReadWriteOptions;
  readonly budget: TimeBudget;
  /** Set for an update. Its one read is consistent by itself, so only a write needs a check. */
  readonly onlyKey?: Key;
  readonly run: (attempt: TransactionAttempt) => Result | PromiseLike<Result>;
}

export async function runTransaction<Result>(job: TransactionJob<Result>): Promise<Result> {
  const { bucket, options, budget } = job;
  const clock = clockOf(bucket.scope);
  const retries = new ConflictRetries(options.retries ?? CONFLICT_RETRIES_DEFAULT);
  for (let known: Conflict | undefined; ;) {
    if (bucket.scope.isClosed) throw closed();
    if (options.signal?.aborted === true) throw aborted(options.signal);
    const ended = await runAttempt(job, new TransactionAttempt(bucket, options, budget, known));
    if ("result" in ended) return ended.result;
    const wait = retries.afterConflict(clock.random());
    if (wait === undefined) throw contended(job.onlyKey);
    known = wait === "now" ? ended.conflict : undefined;
    if (wait === "now") continue;
    await sleep(Math.min(wait, Math.max(0, budget.deadlineAt - clock.now())), clock);
  }
}

async function runAttempt<Result>(
  { run, onlyKey }: TransactionJob<Result>,
  attempt: TransactionAttempt,
): Promise<{ readonly result: Result } | { readonly conflict: Conflict }> {
  let ended: { readonly result: Result } | { readonly error: unknown };
  try {
    ended = { result: await run(attempt) };
  } catch (error) {
    ended = { error };
  }
  const failure = await attempt.end();
  if (failure !== undefined && "result" in ended) ended = failure;
  const isValidated =
    onlyKey === undefined && (failure === undefined || dependsOnData(failure.error));
  let conflict: Conflict | undefined;
  if ("result" in ended && attempt.hasWrites) conflict = await attempt.commit();
  else if (isValidated) conflict = await attempt.validate();
  if (conflict !== undefined) return { conflict };
  if ("error" in ended) throw ended.error;
  return ended;
}

/** Whether an inconsistent earlier read can have caused this failure of a read or a write. */
function dependsOnData(error: unknown): boolean {
  if (!GrammeError.is(error)) return true;
  return ["WRONG_TYPE", "NOT_A_NUMBER", "INVALID_ARGUMENT", "CODEC_FAILED"].includes(error.code);
}

function contended(key: Key | undefined): GrammeError {
  if (key === undefined) {
    const problem =
      "other clients changed what the transaction read in every attempt, so it wrote nothing";
    const hint = "Retry it, read less in it, or use a counter or collection without reading it";
    return new GrammeError("CONFLICT", problem, { hint, retryable: true });
  }
  const problem = "another client changed the key during every attempt, so update changed nothing";
  const hint = "Retry the update, or use a counter or collection for a key with many writers";
  return new GrammeError("CONFLICT", problem, { hint, key, retryable: true });
}
