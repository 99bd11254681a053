/**
 * Runs the callback of a transaction or an update until its attempt commits.
 *
 *     callback ── returns ──▶ commit ──── checks hold ──▶ its result
 *       ▲    └─── throws ───▶ validate ── checks hold ──▶ its error
 *       └────────── conflict, once it is the transaction's turn
 *
 * Reads are not a snapshot, and gets can be stale. A callback can thus see a state that never
 * existed, and throw because of it. Its error is passed on only if its reads are still current.
 */
import { CONFLICT_RETRIES_DEFAULT, ConflictRetries } from "../../core/retry/conflict-retries.ts";
import { checkOptions, invalidOption, type ReadWriteOptions } from "../request/call-options.ts";
import { aborted, clockOf, closed } from "../request/call.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { refuseInCallback } from "../request/running-callback.ts";
import { TimeBudget } from "../request/time-budget.ts";
import type { KeyQueue } from "./key-queue.ts";
import type { StoreScope } from "./store-scope.ts";
import type { BucketRef } from "./key-request.ts";
import { type Conflict, TransactionAttempt } from "./transaction-attempt.ts";
import { TransactionTurns } from "./transaction-turns.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { inCallSpan } from "../../net/telemetry.ts";

export interface TransactionJob<Result> {
  readonly bucket: BucketRef;
  readonly options: ReadWriteOptions;
  readonly budget: TimeBudget;
  readonly queue: KeyQueue;
  /** Set for an update. Without a write, its one read needs only a confirmation, and no check. */
  readonly onlyKey?: Key;
  readonly onRerun?: (() => void) | undefined;
  readonly run: (attempt: TransactionAttempt) => Result | PromiseLike<Result>;
}

/** Implements the method `transaction`. `viewOf` returns the argument of `body`. */
export async function startTransaction<View, Result>(
  { scope, name }: { readonly scope: StoreScope; readonly name: string },
  viewOf: (attempt: TransactionAttempt) => View,
  body: (tx: View) => Result | PromiseLike<Result>,
  given: ReadWriteOptions | undefined,
): Promise<Result> {
  const options = checkOptions("transaction", given);
  if (typeof body !== "function") throw invalidOption("the callback", "a function", body);
  refuseInCallback(name);
  return inCallSpan("transaction", options, (traced, onRerun) =>
    runTransaction({
      bucket: { scope },
      options: traced,
      budget: new TimeBudget(options.timeoutMs, clockOf(scope)),
      queue: scope.updates,
      onRerun,
      run: (attempt) => {
        const view = viewOf(attempt);
        return attempt.run(() => body(view));
      },
    }),
  );
}

export async function runTransaction<Result>(job: TransactionJob<Result>): Promise<Result> {
  const { bucket, options, budget } = job;
  const clock = clockOf(bucket.scope);
  const retries = new ConflictRetries(options.retries ?? CONFLICT_RETRIES_DEFAULT, clock.random());
  const turns = new TransactionTurns(job);
  for (let known: Conflict | undefined; ;) {
    if (bucket.scope.isClosed) throw closed();
    if (options.signal?.aborted === true) throw aborted(options.signal);
    const ended = await runAttempt(
      job,
      retries,
      turns,
      new TransactionAttempt(bucket, options, budget, known),
    );
    if ("result" in ended) return ended.result;
    if (!retries.afterConflict()) throw contended(job.onlyKey);
    known = ended.conflict;
    job.onRerun?.();
  }
}

async function runAttempt<Result>(
  job: TransactionJob<Result>,
  retries: ConflictRetries,
  turns: TransactionTurns,
  attempt: TransactionAttempt,
): Promise<{ readonly result: Result } | { readonly conflict: Conflict }> {
  const { run, onlyKey } = job;
  const clock = clockOf(job.bucket.scope);
  const startedAt = clock.now();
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
  const runMs = clock.now() - startedAt;
  const turn = retries.afterRun(runMs);
  const { checks, items } = attempt.batch;
  const progress = retries.progressAfter(runMs);
  const onlyChecks = { checks, items: [], progress };
  const commits = "result" in ended && attempt.hasWrites;
  let conflict: Conflict | undefined;
  if (commits || isValidated) {
    conflict = await turns
      .send(attempt, commits ? { checks, items, progress } : onlyChecks, turn)
      .catch(async (error: unknown) => {
        // Rule L48: A batch can be refused before its checks run, such as for the size of a value.
        const current = isRefusal(error) ? await attempt.confirmReads() : undefined;
        if (current === undefined) throw error;
        return current;
      });
  } else if (!turn.isRerun) {
    const isUnserved =
      "error" in ended && ended.error === failure?.error && !isRefusal(ended.error);
    // Rule L48: No batch checks this result or error, which may come from a stale read.
    if (!isUnserved) conflict = await attempt.confirmReads();
  } else if (failure === undefined) {
    // This only ends the turn early. If it fails, the turn expires.
    await turns.send(attempt, onlyChecks, { ...turn, turnMs: 0 }).catch(() => {});
  } else await turns.endClaims();
  if (conflict !== undefined) return { conflict };
  if ("error" in ended) throw ended.error;
  return ended;
}

/** Whether a request has failed without any effect, and because of what it has asked for. */
function isRefusal(error: unknown): boolean {
  if (!GrammeError.is(error) || error.retryable) return false;
  return !["OUTCOME_UNKNOWN", "ABORTED", "TIMED_OUT", "CLOSED"].includes(error.code);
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
    const remedy = "Retry it, read less in it, or use a counter or collection without reading it";
    return new GrammeError("CONFLICT", problem, { remedy, retryable: true });
  }
  const problem = "another client changed the key during every attempt, so update changed nothing";
  const remedy = "Retry the update, or use a counter or collection for a key with many writers";
  return new GrammeError("CONFLICT", problem, { remedy, key, retryable: true });
}
