/**
 * Derives from a history what may have become of each enqueue. The application cannot see a merge,
 * a claim whose handler has never started, or a dead letter that was replaced.
 */
import {
  type Attempt,
  type Call,
  type Enqueue,
  type FinalFailure,
  occurrenceTime,
  type QueueHistory,
} from "./history.ts";

/** An enqueue, and what has become of its value. */
export interface ModelJob extends Enqueue {
  readonly attempts: readonly Attempt[];
  /** When its first attempt has started, or Infinity. */
  readonly startedAt: number;
  readonly isCommitted: boolean | undefined;
  /** The position in the tenant's list of committed transactions, or -1. */
  readonly commitIndex: number;
  /** The position in the tenant's list of completions, or -1. */
  readonly completionIndex: number;
  /** The calls that may have canceled or replayed this job. */
  readonly cancels: readonly Call[];
  readonly replays: readonly Call[];
}

export class Model {
  readonly history: QueueHistory;
  readonly jobs: readonly ModelJob[];
  readonly finalFailures: readonly FinalFailure[];
  /** The clocks of two nodes differ by at most this, which includes their rounding. */
  readonly clockErrorMs: number;
  readonly #byKey: ReadonlyMap<string, readonly ModelJob[]>;

  constructor(history: QueueHistory) {
    this.history = history;
    this.jobs = history.enqueues.map((each) => jobOf(history, each));
    this.finalFailures = [...history.data.values()].flatMap(({ failed }) => failed);
    this.clockErrorMs = 2 * history.options.simulation.wall!.offsetMsMax! + 1;
    const possible = this.jobs.filter(({ isCommitted }) => isCommitted !== false);
    this.#byKey = Map.groupBy(possible, ({ key }) => key);
  }

  /** Returns the other enqueues of the key that may have committed. */
  rivalsOf(job: ModelJob): ModelJob[] {
    return (this.#byKey.get(job.key) ?? []).filter((each) => each !== job);
  }

  /** Returns the enqueues that may have been merged into the job that has had this value. */
  possiblePartsOf(job: ModelJob): ModelJob[] {
    return this.rivalsOf(job).filter((each) => this.#mayMerge(each, job));
  }

  /** Returns the job, and the enqueues that no other run, cancel or failure accounts for. */
  certainPartsOf(job: ModelJob): ModelJob[] {
    const parts = this.possiblePartsOf(job).filter((part) => {
      if (part.isCommitted !== true || part.cancels.length > 0) return false;
      return !this.mayHaveEndedDead(part) && this.carriersOf(part).every((each) => each === job);
    });
    return [job, ...parts];
  }

  /** Returns the jobs with a later value whose run or failure may stand for this enqueue. */
  carriersOf(job: ModelJob): ModelJob[] {
    return this.rivalsOf(job).filter((each) => {
      return this.#mayMerge(job, each) && (each.attempts.length > 0 || this.mayHaveEndedDead(each));
    });
  }

  /** Returns the earliest time at which a worker may claim the job that has this value. */
  earliestDueAt(job: ModelJob): number {
    const parts = [job, ...this.possiblePartsOf(job)].map(({ dueAt }) => dueAt);
    const replays = mayAct(this.history.replays, job.key).map(({ invokedAt }) => invokedAt);
    return Math.min(...parts, ...replays) - this.clockErrorMs;
  }

  /** Whether the job has a dead letter, or may have had one that is gone for a good reason. */
  mayHaveEndedDead(job: ModelJob): boolean {
    const { name } = job;
    const { deadLetters, options } = this.history;
    if (deadLetters.some((letter) => letter.name === name)) return true;
    const mayHaveFailed = options.hasFinalFailure
      ? this.finalFailures.some((each) => each.name === name)
      : this.mayHaveNoRetry(name);
    return (mayHaveFailed || this.mayBeUndecodable(name)) && this.mayLoseDeadLetter(job);
  }

  /** Whether a replay, a discard or a later dead letter may have removed that of the job. */
  mayLoseDeadLetter(job: ModelJob): boolean {
    const { replays, discards, deadLetters } = this.history;
    const since = job.attempts.at(-1)?.startedAt ?? job.invokedAt;
    if (mayAct([...replays, ...discards], job.key, since).length > 0) return true;
    return this.rivalsOf(job).some((each) => {
      const mayBeLater = !isBefore(each, job) || each.replays.length > 0;
      return mayBeLater && deadLetters.some(({ name }) => name === each.name);
    });
  }

  mayHaveNoRetry(name: string): boolean {
    const { attempts, options } = this.history;
    return (
      attempts.some((each) => each.name === name && each.thrown?.permanent === true) ||
      this.handlerFailuresOf(name) + this.expiriesMaxOf(name) > options.work.retries
    );
  }

  /** Whether workers have rejected the value over the whole of `undecodableMs`. */
  mayBeUndecodable(name: string): boolean {
    const { rejections, options } = this.history;
    const times = rejections.filter((each) => each.name === name).map(({ at }) => at);
    return times.at(-1)! - times[0]! >= options.work.undecodableMs - this.clockErrorMs;
  }

  handlerFailuresOf(name: string): number {
    return this.history.attempts.filter((each) => {
      return each.name === name && (each.end === "threw" || each.hasTimedOut);
    }).length;
  }

  /** The expiry of a lease takes the time of that lease, and a fault. */
  expiriesMaxOf(name: string): number {
    const { healthyAt, options } = this.history;
    const addedAt = occurrenceTime(name) ?? this.jobs.find((job) => job.name === name)!.invokedAt;
    return Math.max(0, Math.ceil((healthyAt - addedAt) / options.work.leaseMs) + 1);
  }

  /** A value that has run was not replaced, and an enqueue is part of at most one job. */
  #mayMerge(part: ModelJob, job: ModelJob): boolean {
    if (part.attempts.length > 0 || isBefore(job, part)) return false;
    if (job.startedAt < part.invokedAt) return false;
    const isCanceled = part.cancels.some((cancel) => {
      return cancel.invokedAt > part.endedAt && cancel.endedAt < job.invokedAt;
    });
    const isInEarlierRun = this.rivalsOf(job).some((each) => {
      const hasRunFirst = each.attempts.length > 0 && isBefore(each, job);
      return hasRunFirst && isBefore(part, each);
    });
    return !isCanceled && !isInEarlierRun;
  }
}

/** Returns the calls that may have changed the key at or after a time. */
export function mayAct(calls: readonly Call[], key: string, since = 0): Call[] {
  return calls.filter(({ outcome, ...call }) => {
    return call.key === key && outcome !== "false" && outcome !== "failed" && call.endedAt >= since;
  });
}

/** Whether one call has certainly committed before another call of its tenant. */
export function isBefore(first: Call | ModelJob, second: Call | ModelJob): boolean {
  const indexOf = (call: Call | ModelJob) => ("commitIndex" in call ? call.commitIndex : -1);
  const isListedBefore = indexOf(first) >= 0 && indexOf(first) < indexOf(second);
  return isListedBefore || first.endedAt < second.invokedAt;
}

/** Returns a time by which the enqueue was due, if it has committed. */
export function latestDueAt({ dueAt, endedAt, delayMs }: ModelJob): number {
  return Math.max(dueAt, endedAt + delayMs);
}

function jobOf(history: QueueHistory, enqueue: Enqueue): ModelJob {
  const { name, key, tenant, outcome, invokedAt, isInTransaction } = enqueue;
  const { enqueued = [], completed = [] } = history.data.get(tenant) ?? {};
  const attempts = history.attempts.filter((each) => each.name === name);
  const startedAt = attempts[0]?.startedAt ?? Infinity;
  const commitIndex = enqueued.indexOf(name);
  const ifUnknown = isInTransaction ? commitIndex >= 0 : attempts.length > 0 || undefined;
  return {
    ...enqueue,
    endedAt: Math.min(enqueue.endedAt, startedAt),
    attempts,
    startedAt,
    isCommitted: outcome === "unknown" ? ifUnknown : outcome === "committed",
    commitIndex,
    completionIndex: completed.findIndex((index) => history.attempts[index]!.name === name),
    cancels: mayAct(history.cancels, key, invokedAt),
    replays: mayAct(history.replays, key, invokedAt),
  };
}
