/**
 * What the application of a queue run has done and seen. The checkers read nothing else. All times
 * are true wall times, and the end of a call without a known outcome is `Infinity`.
 */
import type { QueueRunOptions } from "./options.ts";

export interface Call {
  /** The key as JSON. */
  readonly key: string;
  readonly tenant: string;
  readonly invokedAt: number;
  endedAt: number;
  /** A call that has `committed` has no result, like an enqueue or a part of a transaction. */
  outcome: "true" | "false" | "committed" | "failed" | "unknown";
}

export interface Enqueue extends Call {
  /** The value of the job, which no other job has. */
  readonly name: string;
  /** A transaction also appends the name to the tenant's list `enqueued`. */
  readonly isInTransaction: boolean;
  /** The job is not due before this. A delay counts from the commit, which may be later. */
  dueAt: number;
  readonly delayMs: number;
  /**
   * A `probe` finds idle workers. A `bystander` finds them busy with another tenant. An `urgent`
   * job finds them busy with its own tenant, whose other jobs have a lower priority.
   */
  readonly role: "ordinary" | "probe" | "bystander" | "urgent";
}

/** One call of a handler. */
export interface Attempt {
  readonly name: string;
  readonly key: string;
  readonly tenant: string;
  readonly id: string;
  readonly number: number;
  readonly startedAt: number;
  /** When the handler returned, threw, called `complete`, was aborted or was killed. */
  endedAt: number;
  /** When the process last ran before that. It is earlier if the attempt ended with a pause. */
  activeUntil: number;
  end: "returned" | "threw" | "completing" | "completed" | "aborted" | "killed" | undefined;
  hasTimedOut: boolean;
  /** The options of the `JobError` that the handler has thrown. */
  thrown: { readonly delayMs?: number; readonly permanent?: boolean } | undefined;
  /** What the worker has reported for the handler's error, such as `retry`. */
  reported: string | undefined;
  /** When the callback of `complete` has run. */
  readonly callbacks: number[];
}

/** One committed call of `onFinalFailure`. */
export interface FinalFailure {
  readonly name: string;
  readonly key: string;
}

export interface DeadLetter {
  readonly name: string;
  readonly key: string;
  readonly failures: number;
  readonly error: string | undefined;
}

/** The data of one tenant at the end of the run. */
export interface TenantData {
  readonly enqueued: readonly string[];
  /** Each call of `complete` appends the index of its attempt, and adds 1 to the counter. */
  readonly completed: readonly number[];
  readonly counter: number;
  readonly failed: readonly FinalFailure[];
}

export class QueueHistory {
  readonly options: QueueRunOptions;
  readonly enqueues: Enqueue[] = [];
  readonly cancels: Call[] = [];
  readonly replays: Call[] = [];
  readonly discards: Call[] = [];
  readonly attempts: Attempt[] = [];
  /** Each time that the codec of a worker has rejected a value. */
  readonly rejections: { readonly name: string; readonly at: number }[] = [];
  /** The errors that no fault explains, such as the failure of `work`. */
  readonly errors: string[] = [];
  /** When all faults had ended, and the cluster had recovered. */
  healthyAt: number = Infinity;
  /** The period in which the schedule and some worker ran without faults. */
  scheduled: { readonly from: number; readonly to: number } = { from: 0, to: 0 };
  readonly deadLetters: DeadLetter[] = [];
  readonly data: Map<string, TenantData> = new Map();
  /** The value of the key `TOTAL`. */
  total = 0;
  idleQueries = 0;
  /** The keys of the queue's bucket, after all jobs have ended and dead letters were discarded. */
  readonly remainingKeys: string[] = [];

  constructor(options: QueueRunOptions) {
    this.options = options;
  }
}

/** The name of the job that a schedule enqueues for a time. */
export function occurrenceName(at: number): string {
  return `@${at}`;
}

export function occurrenceTime(name: string): number | undefined {
  return name.startsWith("@") ? Number(name.slice(1)) : undefined;
}

export const HANDLER_ERROR = "the handler has failed";
export const PERMANENT_ERROR = "the handler has failed for good";
/** The error of a dead letter has this code if no worker has decoded its value. */
export const CODEC_ERROR = "CODEC_FAILED";
