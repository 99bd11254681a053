/** Records a failed attempt: the job is delayed for its retry, or becomes a dead letter. */
import {
  bytesOfPayload,
  idOf,
  inState,
  type JobRecord,
} from "../../../core/commands/job-record.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { putItem } from "../../../core/protocol/enqueue-items.ts";
import { decodeWith } from "../../request/codec.ts";
import { toUserKey } from "../../request/user-key.ts";
import { startTransaction } from "../run-transaction.ts";
import { Transaction } from "../transaction.ts";
import { JobError } from "./job-error.ts";
import { hasJobChanged, isOutage, type JobStore } from "./job-store.ts";
import { deadKeyOf, type JobFields, type JobStep, stepItems } from "./job-writes.ts";
import type { JobFailure, WorkOptions } from "./queue-contract.ts";

export type WorkSettings = {
  readonly [Name in Exclude<keyof WorkOptions, "signal" | `on${string}`>]-?: number;
};

/** What the steps of a job need of its worker. */
export interface JobContext {
  readonly jobs: JobStore;
  readonly settings: WorkSettings;
  readonly onFinalFailure: WorkOptions["onFinalFailure"];
  report(type: JobFailure["type"], error: unknown, key?: Key): void;
}

export interface FailedJob {
  readonly key: Key;
  readonly record: JobRecord;
  /** The condition of the step that records the failure. */
  readonly expected: JobFields;
}

export type Decoded = { readonly value: unknown } | { readonly error: unknown };

export const BACKOFF_MS_MAX = 3_600_000;
const MESSAGE_LENGTH_MAX = 600;

/** Stores and reports a failure. It returns false, and does neither, if the job has changed. */
export async function recordFailure(
  context: JobContext,
  job: FailedJob,
  error: unknown,
): Promise<boolean> {
  const { jobs, settings, onFinalFailure } = context;
  const { key, record } = job;
  const { delayMs, permanent = false } = error instanceof JobError ? error : {};
  const failures = (record.failures ?? 0) + 1;
  // A job that has already failed for good keeps the count and the error of that failure.
  const fields = record.isFinal
    ? {}
    : { failures, expiries: record.expiries, error: messageOf(error) };
  const failed = { ...job, record: { ...record, ...fields } };
  if (permanent || record.isFinal || failures > settings.retries) {
    if (onFinalFailure === undefined) return makeDeadLetter(context, failed, error);
    const last = record.isFinal ? new JobError(record.error!, { permanent: true }) : error;
    return failFinally(context, failed, last);
  }
  // The random part keeps jobs that have failed together from returning together.
  const factor = 2 ** Math.min(failures - 1, 32) * (1 + jobs.clock.random() / 4);
  const pauseMs = delayMs ?? Math.min(settings.backoffMs * factor, BACKOFF_MS_MAX);
  if (!(await delay(jobs, job, pauseMs, fields))) return false;
  context.report("retry", error, key);
  return true;
}

/** Ends an attempt, and lets the job wait for the next one. Returns false if it has changed. */
export function delay(
  jobs: JobStore,
  { key, record, expected: read }: FailedJob,
  pauseMs: number,
  fields: JobFields,
): Promise<boolean> {
  const expected = notFinal(read);
  const change = { ...fields, state: "delayed", at: jobs.nowMs + Math.ceil(pauseMs) } as const;
  // Only an ordered job keeps its place in the list of its tenant meanwhile.
  if (jobs.tenantLimit === 1) return jobs.step({ key, expected, change });
  const freed = jobs.endOf(key, record, expected);
  return jobs.step({ ...freed, change: { ...change, entryId: undefined } });
}

/** The condition of a step after which the handler runs again. */
export function notFinal(expected: JobFields): JobFields {
  // Rule Q11: Another worker may have found the lease expired, and the job without a retry.
  return { ...expected, isFinal: undefined };
}

export async function makeDeadLetter(
  context: JobContext,
  job: FailedJob,
  error: unknown,
): Promise<boolean> {
  if (!(await context.jobs.step(deadLetterStep(context, job)))) return false;
  context.report("dead-letter", error, job.key);
  return true;
}

/** Rule Q10: The dead letter has its own key, so that it holds up no later job. */
function deadLetterStep({ jobs, settings }: JobContext, job: FailedJob): JobStep {
  const { value, base64, priority, failures, error } = job.record;
  const id = idOf(job.record);
  const letter = inState({ id, value, base64, priority, failures, error }, "dead", jobs.nowMs);
  const end = jobs.endOf(job.key, job.record, job.expected);
  const put = putItem(deadKeyOf(job.key), letter, settings.deadLetterTtlMs);
  return { ...end, others: [put, ...end.others!] };
}

/** Rule Q11: The dead letter and the writes of `onFinalFailure` are one transaction. */
async function failFinally(context: JobContext, job: FailedJob, error: unknown): Promise<boolean> {
  const { jobs, settings, onFinalFailure } = context;
  const { key, record, expected } = job;
  const at = jobs.nowMs + settings.leaseMs;
  const change = { at, isFinal: true, failures: record.failures, error: record.error } as const;
  // Rule Q11: If the callback throws or outlasts the lease, the handler must not run again.
  if (!(await jobs.step({ key, expected, change }))) return false;
  const decoded = decode(jobs, key, record);
  // Rule Q11: A worker that cannot decode the value leaves the callback to one that can.
  if ("error" in decoded) return true;
  // Each expiry extends the lease, so a slow callback could never commit if it depended on that.
  const final = { ...job, expected: { state: "running", claim: record.claim } } as const;
  try {
    await startTransaction(
      jobs.access,
      (attempt) => attempt,
      (attempt) => {
        attempt.append(async () => stepItems(deadLetterStep(context, final), true));
        const failed = { key: toUserKey(key), value: decoded.value, id: idOf(record), error };
        return onFinalFailure!(new Transaction(attempt, jobs.access), failed);
      },
      undefined,
    );
  } catch (thrown) {
    if (hasJobChanged(thrown)) return false;
    if (isOutage(thrown)) throw thrown;
    context.report("final-failure", thrown, key);
    return true;
  }
  context.report("dead-letter", error, key);
  return true;
}

export function decode({ access }: JobStore, key: Key, record: JobRecord): Decoded {
  try {
    return { value: decodeWith(access.codec, bytesOfPayload(record), key) };
  } catch (error) {
    return { error };
  }
}

export function messageOf(error: unknown): string {
  const { message = error } = Object(error) as { readonly message?: unknown };
  const text =
    typeof message === "string" ? message : `the handler threw a value of type ${typeof error}`;
  return text.slice(0, MESSAGE_LENGTH_MAX);
}
