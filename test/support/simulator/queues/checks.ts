/**
 * The checkers of a queue run. They compare its history with the promises of a queue, and share no
 * code with the queue. Each one yields a value for each case: true, or what is wrong.
 */
import { EPOCH_WALL_MS } from "#src/sim/cluster/wall-clock.ts";
import type { Finding } from "../runner/run.ts";
import {
  type Attempt,
  type Call,
  type Enqueue,
  HANDLER_ERROR,
  occurrenceName,
  occurrenceTime,
  type QueueHistory,
} from "./history.ts";
import { SCHEDULE } from "./options.ts";

type Cases = Generator<true | string>;

/** The time after the faults in which requests that they have hit may still wait or fail. */
export const RECOVERY_MS = 7_000;
/** On a healthy cluster, a job starts within this time once nothing holds it up. */
const PROMPT_MS = 1_000;
const QUEUE_ERRORS = /^TIMED_OUT: the (lease has expired|attempt has taken longer)/;

/** An enqueue, and what has become of its job. */
interface ModelJob extends Enqueue {
  readonly attempts: readonly Attempt[];
  /** Whether the call has taken effect. It adds no job if its key has one. */
  readonly isCommitted: boolean | undefined;
  /** The position in the tenant's list of committed transactions, or -1. */
  readonly commitIndex: number;
  /** The position in the tenant's list of completions, or -1. */
  readonly completionIndex: number;
  /** The other enqueues of the key that may have added a job. */
  readonly rivals: readonly Enqueue[];
  /** The calls that may have canceled or replayed this job. */
  readonly cancels: readonly Call[];
  readonly replays: readonly Call[];
}

interface Model {
  readonly history: QueueHistory;
  readonly jobs: readonly ModelJob[];
}

const CHECKERS: Record<string, readonly [Finding["verdict"], (model: Model) => Cases]> = {
  "lost-jobs": ["safety", lostJobs],
  "dead-letters": ["safety", deadLetters],
  "uncommitted-jobs": ["safety", uncommittedJobs],
  "duplicate-jobs": ["safety", duplicateJobs],
  "early-jobs": ["safety", earlyJobs],
  "job-order": ["safety", jobOrder],
  "exclusive-leases": ["safety", exclusiveLeases],
  completions: ["safety", completions],
  schedules: ["safety", schedules],
  "queue-errors": ["safety", queueErrors],
  "remaining-records": ["safety", remainingRecords],
  fairness: ["liveness", fairness],
  "prompt-jobs": ["liveness", promptJobs],
  "idle-workers": ["liveness", idleWorkers],
};

export const QUEUE_CHECKERS: readonly string[] = Object.keys(CHECKERS);

export function checkQueueHistory(history: QueueHistory): {
  readonly findings: readonly Finding[];
  readonly checked: ReadonlyMap<string, number>;
} {
  const model = { history, jobs: history.enqueues.map((each) => modelOf(history, each)) };
  const findings: Finding[] = [];
  const checked = new Map<string, number>();
  for (const [checker, [verdict, check]] of Object.entries(CHECKERS)) {
    const cases = [...check(model)];
    checked.set(checker, cases.length);
    const detail = cases.find((each) => each !== true);
    if (detail !== undefined) findings.push({ verdict, checker, detail });
  }
  return { findings, checked };
}

function modelOf(history: QueueHistory, enqueue: Enqueue): ModelJob {
  const { name, key, tenant, outcome, invokedAt, isInTransaction } = enqueue;
  const { enqueued = [], completed = [] } = history.data.get(tenant) ?? {};
  const mayAct = (call: Call): boolean =>
    call.key === key && call.outcome !== "false" && call.outcome !== "failed";
  const mayFollow = (call: Call): boolean => mayAct(call) && call.endedAt >= invokedAt;
  const commitIndex = enqueued.indexOf(name);
  const byOutcome = outcome === "true" || outcome === "committed";
  const ifUnknown = isInTransaction ? commitIndex >= 0 : undefined;
  return {
    ...enqueue,
    attempts: history.attempts.filter((each) => each.name === name),
    isCommitted: outcome === "unknown" ? ifUnknown : byOutcome,
    commitIndex,
    completionIndex: completed.findIndex((index) => history.attempts[index]!.name === name),
    rivals: history.enqueues.filter((each) => each !== enqueue && mayAct(each)),
    cancels: history.cancels.filter(mayFollow),
    replays: history.replays.filter(mayFollow),
  };
}

/** Whether another job may have had the key when this one was enqueued. */
function mayBeDuplicate({ history }: Model, job: ModelJob): boolean {
  return job.rivals.some(({ name, invokedAt }) => {
    const hasEnded = history.attempts.some((each) => {
      return each.name === name && each.end === "completed" && each.endedAt < job.invokedAt;
    });
    return invokedAt <= job.endedAt && !hasEnded;
  });
}

/** Every job that was added completes, becomes a dead letter, or is canceled. */
function* lostJobs(model: Model): Cases {
  for (const job of model.jobs) {
    const { name, attempts, outcome, isCommitted } = job;
    const isAdded =
      outcome === "true" || attempts.length > 0 || (isCommitted && !mayBeDuplicate(model, job));
    if (!isAdded || job.cancels.length > 0) continue;
    const hasEnded =
      job.completionIndex >= 0 ||
      attempts.some(({ end }) => end === "returned") ||
      model.history.deadLetters.some((letter) => letter.name === name);
    yield hasEnded || `${name} was added, but has not ended after ${attempts.length} attempts`;
  }
}

/**
 * A dead letter has used up its retries. Each of its failures is a handler that threw or timed out,
 * or else a lease that expired, which takes the time of a lease and a fault.
 */
function* deadLetters({ history, jobs }: Model): Cases {
  const { retries, leaseMs } = history.options.work;
  for (const { name, failures, error = "" } of history.deadLetters) {
    const attempts = history.attempts.filter((each) => each.name === name);
    const failed = attempts.filter(({ end, hasTimedOut }) => end === "threw" || hasTimedOut).length;
    const addedAt = occurrenceTime(name) ?? jobs.find((job) => job.name === name)!.invokedAt;
    const expiriesMax = Math.max(0, Math.ceil((history.healthyAt - addedAt) / leaseMs) + 1);
    const isAllowed =
      failures === retries + 1 &&
      failures <= failed + expiriesMax &&
      (error === HANDLER_ERROR ? failed > 0 : QUEUE_ERRORS.test(error));
    yield (
      isAllowed ||
      `${name} is a dead letter with ${failures} failures, ${failed} of its handler: ${error}`
    );
  }
}

/** No job runs whose enqueue was refused, has failed, or was part of an aborted transaction. */
function* uncommittedJobs({ jobs }: Model): Cases {
  for (const { name, isCommitted, attempts, commitIndex, outcome } of jobs) {
    if (isCommitted !== false) continue;
    yield (
      (attempts.length === 0 && commitIndex < 0) ||
      `${name} has taken effect, although its enqueue has not committed (outcome: ${outcome})`
    );
  }
}

/** An enqueue adds a job if and only if its key has none. */
function* duplicateJobs(model: Model): Cases {
  for (const job of model.jobs) {
    if (job.outcome === "false") {
      yield mayBeDuplicate(model, job) || `${job.name} was refused, although its key was free`;
    }
    if (job.outcome !== "true" && job.attempts.length === 0) continue;
    for (const first of model.jobs) {
      if (first.key !== job.key || first.outcome !== "true") continue;
      if (first.endedAt >= job.invokedAt) continue;
      const mayHaveEnded =
        first.cancels.some(({ invokedAt }) => invokedAt <= job.endedAt) ||
        first.attempts.some(({ end, endedAt }) => {
          const mayComplete = end === "returned" || end === "completing";
          return end === "completed" || (mayComplete && endedAt <= job.endedAt);
        });
      yield mayHaveEnded || `${job.name} was added while ${first.name} had its key`;
    }
  }
}

/** No job starts before its time. The clocks of the nodes define that time. */
function* earlyJobs({ history, jobs }: Model): Cases {
  for (const { name, startedAt } of history.attempts) {
    const job = jobs.find((each) => each.name === name);
    const earlyMs = (job?.dueAt ?? occurrenceTime(name)!) - startedAt;
    yield (
      earlyMs <= clockErrorMs(history) ||
      `${name} has started ${earlyMs} ms early, at ${format(startedAt)}`
    );
  }
}

/** Ordered jobs start and complete in the order of their commits. A replay is a new commit. */
function* jobOrder({ history, jobs }: Model): Cases {
  if (!history.options.isOrdered) return;
  for (const first of jobs) {
    if (first.attempts.length === 0 || first.replays.length > 0) continue;
    for (const second of jobs) {
      if (second.tenant !== first.tenant || second.attempts.length === 0) continue;
      const isListedBefore = first.commitIndex >= 0 && first.commitIndex < second.commitIndex;
      if (!isListedBefore && first.endedAt >= second.invokedAt) continue;
      const startsInOrder = first.attempts.at(-1)!.startedAt <= second.attempts[0]!.startedAt;
      const completesInOrder =
        second.completionIndex < 0 || first.completionIndex < second.completionIndex;
      yield (
        (startsInOrder && completesInOrder) ||
        `${first.name} was committed before ${second.name}, but has run after it`
      );
    }
  }
}

/**
 * Before a job starts, every other attempt at it has ended or been aborted. If jobs are ordered,
 * so has every attempt of its tenant. A paused process must abort its attempt as it resumes.
 */
function* exclusiveLeases({ history }: Model): Cases {
  const { attempts, options } = history;
  for (const [index, second] of attempts.entries()) {
    for (const first of attempts.slice(0, index)) {
      if (options.isOrdered ? first.tenant !== second.tenant : first.name !== second.name) continue;
      const overlapMs = first.activeUntil - second.startedAt;
      const isOtherLease = first.number < second.number || first.name !== second.name;
      yield (
        overlapMs <= (isOtherLease ? clockErrorMs(history) : 0) ||
        `${second.name} has started at ${format(second.startedAt)}, ` +
          `while an attempt at ${first.name} had ${overlapMs} ms left`
      );
    }
  }
}

/** The writes of `complete` act once for each job, together, and never for a canceled job. */
function* completions({ history, jobs }: Model): Cases {
  if (history.options.isDataApart) {
    const { length } = [...history.data.values()].flatMap(({ completed }) => completed);
    yield history.total === length || `${length} completions have a total of ${history.total}`;
  }
  for (const [tenant, { completed, counter }] of history.data) {
    yield (
      counter === completed.length ||
      `${tenant} has ${completed.length} completions, but its counter is ${counter}`
    );
    const names = completed.map((index) => history.attempts[index]!.name);
    for (const [at, name] of names.entries()) {
      yield names.indexOf(name) === at || `the completion of ${name} has acted twice`;
    }
  }
  for (const [index, { name, tenant, end }] of history.attempts.entries()) {
    if (end !== "completed") continue;
    yield (
      history.data.get(tenant)!.completed.includes(index) ||
      `a completion of ${name} was acknowledged, but its writes are missing`
    );
  }
  for (const { name, rivals, cancels, completionIndex } of jobs) {
    if (rivals.length > 0 || !cancels.some(({ outcome }) => outcome === "true")) continue;
    yield completionIndex < 0 || `${name} was canceled, but has also completed`;
  }
}

/** No time of the schedule has two jobs. Without faults, none of them is missed. */
function* schedules({ history }: Model): Cases {
  const { intervalMs } = SCHEDULE;
  const ids = new Map<string, string>();
  for (const { name, id } of history.attempts) {
    const at = occurrenceTime(name);
    if (at === undefined) continue;
    yield at % intervalMs === 0 || `${format(at)} is not a time of the schedule`;
    yield (ids.get(name) ?? id) === id || `the time ${format(at)} has two jobs`;
    ids.set(name, id);
  }
  const { from, to } = history.scheduled;
  for (let at = Math.ceil(from / intervalMs) * intervalMs; at < to; at += intervalMs) {
    yield ids.has(occurrenceName(at)) || `the time ${format(at)} has no job`;
  }
}

/** Faults never end a worker, and fail other calls only with the errors of an outage. */
function* queueErrors({ history }: Model): Cases {
  yield history.errors[0] ?? true;
}

function* remainingRecords({ history: { remainingKeys } }: Model): Cases {
  yield remainingKeys.length === 0 || `the queue still has ${remainingKeys.join(", ")}`;
}

/** The stuck handlers and the backlog of one tenant do not delay the job of another. */
function* fairness({ jobs }: Model): Cases {
  for (const { name, role, attempts, endedAt } of jobs) {
    if (role !== "bystander") continue;
    const waitedMs = (attempts[0]?.startedAt ?? Infinity) - endedAt;
    yield waitedMs <= PROMPT_MS || `${name} has waited ${waitedMs} ms for another tenant`;
  }
}

/** On a healthy cluster, each attempt starts soon after the last event that it had to wait for. */
function* promptJobs({ history, jobs }: Model): Cases {
  const { leaseMs, backoffMs, retries } = history.options.work;
  const backoffMsMax = 1.25 * backoffMs * 2 ** (retries - 1);
  const recoveredAt = history.healthyAt + RECOVERY_MS;
  const freedAt = ({ end, endedAt }: Attempt): number =>
    endedAt + (end === "killed" ? leaseMs : 0) + backoffMsMax;
  for (const job of jobs) {
    for (const [index, { startedAt }] of job.attempts.entries()) {
      if (startedAt < recoveredAt || job.role === "bystander") continue;
      const isFirstOfProbe = job.role === "probe" && index === 0;
      // Any attempt may have taken the place that this one needs.
      const ended = history.attempts.filter(({ name, endedAt }) => {
        return !isFirstOfProbe && endedAt <= startedAt && occurrenceTime(name) === undefined;
      });
      const calls = [job, ...history.cancels, ...job.replays].filter(({ tenant, endedAt }) => {
        return tenant === job.tenant && endedAt <= startedAt + PROMPT_MS;
      });
      const readyAt = Math.max(
        job.invokedAt < recoveredAt ? recoveredAt + leaseMs + backoffMsMax : 0,
        job.dueAt,
        ...ended.map(freedAt),
        ...calls.map(({ endedAt }) => endedAt),
      );
      yield (
        startedAt <= readyAt + PROMPT_MS ||
        `${job.name} could start at ${format(readyAt)}, but has waited until ${format(startedAt)}`
      );
    }
  }
}

function* idleWorkers({ history: { idleQueries } }: Model): Cases {
  yield idleQueries === 0 || `idle workers have sent ${idleQueries} index queries`;
}

/** The clocks of two nodes differ by at most this, which includes their rounding. */
function clockErrorMs({ options }: QueueHistory): number {
  return 2 * options.simulation.wall!.offsetMsMax! + 1;
}

/** Returns the virtual time, which the trace shows. */
function format(wallMs: number): string {
  return `${wallMs - EPOCH_WALL_MS} ms`;
}
