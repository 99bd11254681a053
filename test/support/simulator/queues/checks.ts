/**
 * The checkers of a queue run. They compare its history with the promises of a queue, and share no
 * code with the queue. Each one yields a value for each case: true, or what is wrong.
 */
import { EPOCH_WALL_MS } from "#src/sim/cluster/wall-clock.ts";
import type { Finding } from "../runner/run.ts";
import {
  type Attempt,
  type Call,
  CODEC_ERROR,
  HANDLER_ERROR,
  occurrenceName,
  occurrenceTime,
  PERMANENT_ERROR,
  type QueueHistory,
} from "./history.ts";
import { isBefore, latestDueAt, mayAct, Model, type ModelJob } from "./model.ts";
import { SCHEDULE } from "./options.ts";

type Cases = Generator<true | string>;

/** The time after the faults in which requests that they have hit may still wait or fail. */
export const RECOVERY_MS = 7_000;
/** On a healthy cluster, a job starts within this time once nothing holds it up. */
const PROMPT_MS = 1_000;
const QUEUE_ERRORS = /^TIMED_OUT: the (lease has expired|attempt has taken longer)/;

const CHECKERS: Record<string, readonly [Finding["verdict"], (model: Model) => Cases]> = {
  "lost-jobs": ["safety", lostJobs],
  "dead-letters": ["safety", deadLetters],
  "uncommitted-jobs": ["safety", uncommittedJobs],
  "undecodable-jobs": ["safety", undecodableJobs],
  "final-failures": ["safety", finalFailures],
  merges: ["safety", merges],
  "canceled-jobs": ["safety", canceledJobs],
  "retry-times": ["safety", retryTimes],
  "tenant-limits": ["safety", tenantLimits],
  conflicts: ["safety", conflicts],
  priorities: ["safety", priorities],
  "early-jobs": ["safety", earlyJobs],
  "job-order": ["safety", jobOrder],
  "exclusive-leases": ["safety", exclusiveLeases],
  completions: ["safety", completions],
  schedules: ["safety", schedules],
  "queue-errors": ["safety", queueErrors],
  "remaining-records": ["safety", remainingRecords],
  fairness: ["liveness", fairness],
  "prompt-jobs": ["liveness", promptJobs],
  "prompt-cancels": ["liveness", promptCancels],
  "idle-workers": ["liveness", idleWorkers],
};

export const QUEUE_CHECKERS: readonly string[] = Object.keys(CHECKERS);

export function checkQueueHistory(history: QueueHistory): {
  readonly findings: readonly Finding[];
  readonly checked: ReadonlyMap<string, number>;
} {
  const model = new Model(history);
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

/**
 * After an enqueue or a replay has committed, a run of its key starts, unless the job is canceled
 * or fails for good. A job that has started completes, becomes a dead letter, or is canceled.
 */
function* lostJobs(model: Model): Cases {
  const { history, jobs } = model;
  for (const job of jobs) {
    const { name, attempts, isCommitted } = job;
    if (isCommitted !== true || job.cancels.length > 0) continue;
    const hasEnded =
      job.completionIndex >= 0 ||
      attempts.at(-1)?.end === "returned" ||
      model.mayHaveEndedDead(job) ||
      model.carriersOf(job).length > 0;
    yield hasEnded || `${name} has committed, but has not ended after ${attempts.length} attempts`;
  }
  for (const { key, outcome, invokedAt } of history.replays) {
    if (outcome !== "true" || mayAct(history.cancels, key, invokedAt).length > 0) continue;
    const hasRun = history.attempts.some((each) => each.key === key && each.startedAt >= invokedAt);
    const mayHaveFailed = jobs.some((job) => {
      const mayFailUnseen = model.expiriesMaxOf(job.name) > 0 || model.mayBeUndecodable(job.name);
      const removals = [...history.replays, ...history.discards];
      const isRemovedAgain = mayAct(removals, key, invokedAt).length > 1;
      const isDead = history.deadLetters.some((letter) => letter.key === key);
      return job.key === key && mayFailUnseen && (isDead || isRemovedAgain);
    });
    yield hasRun || mayHaveFailed || `no run has followed the replay of ${key}`;
  }
}

/**
 * A key has at most one dead letter, which has failed permanently or used up its retries. Each of
 * its failures is a handler that threw or timed out, or else a lease that expired.
 */
function* deadLetters(model: Model): Cases {
  const { deadLetters: letters, options, attempts, rejections } = model.history;
  const { retries } = options.work;
  for (const { name, key, failures, error = "" } of letters) {
    yield letters.filter((each) => each.key === key).length === 1 || `${key} has two dead letters`;
    if (error.includes(CODEC_ERROR)) continue;
    const failed = model.handlerFailuresOf(name);
    // A worker that cannot decode the value cannot call `onFinalFailure`, so it retries the job.
    const mayExceed = options.hasFinalFailure && rejections.some((each) => each.name === name);
    const hasReason =
      error === PERMANENT_ERROR
        ? attempts.some((each) => each.name === name && each.thrown?.permanent === true)
        : failures > retries && (error === HANDLER_ERROR ? failed > 0 : QUEUE_ERRORS.test(error));
    const isAllowed =
      hasReason &&
      (failures <= retries + 1 || mayExceed) &&
      failures <= failed + model.expiriesMaxOf(name);
    yield (
      isAllowed ||
      `${name} is a dead letter with ${failures} failures, ${failed} of its handler: ${error}`
    );
  }
}

/** A worker leaves a value that it cannot decode to the others for `undecodableMs`. */
function* undecodableJobs(model: Model): Cases {
  const { rejections, deadLetters: letters } = model.history;
  for (const name of new Set(rejections.map((each) => each.name))) {
    const isDead = letters.some((each) => each.name === name && each.error!.includes(CODEC_ERROR));
    yield !isDead || model.mayBeUndecodable(name) || `${name} was not left to other workers`;
  }
}

/**
 * The writes of `onFinalFailure` commit once with each dead letter. The letter then stays until it
 * is replayed, discarded or replaced, and its job runs again only after a replay.
 */
function* finalFailures(model: Model): Cases {
  const { history, jobs, finalFailures: failures } = model;
  if (!history.options.hasFinalFailure) return;
  for (const { name, key, error } of history.deadLetters) {
    if (error!.includes(CODEC_ERROR)) continue;
    const last = failures.findLast((each) => each.key === key)?.name;
    yield last === name || `${key} has the dead letter ${name}, but the final failure ${last}`;
  }
  for (const { name, key } of failures) {
    const job = jobs.find((each) => each.name === name);
    const count = failures.filter((each) => each.name === name).length;
    const ends = count + Number((job?.completionIndex ?? -1) >= 0);
    yield ends <= 1 + (job?.replays.length ?? 0) || `${name} has ended ${ends} times`;
    yield model.mayHaveNoRetry(name) || `${name} has failed for good with a retry left`;
    const isDead = history.deadLetters.some((letter) => letter.name === name);
    const mayBeGone = job !== undefined && (job.replays.length > 0 || model.mayLoseDeadLetter(job));
    yield isDead || mayBeGone || `${name} has a final failure, but no dead letter`;
    if (jobs.some((each) => each.key === key && model.mayBeUndecodable(each.name))) continue;
    const removals = [...history.replays, ...history.discards].filter((each) => {
      return each.outcome === "true";
    });
    const countOf = (all: readonly { readonly key: string }[]): number =>
      all.filter((each) => each.key === key).length;
    yield (
      countOf(removals) + countOf(history.deadLetters) <= countOf(failures) ||
      `${key} has had more dead letters than final failures`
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

/**
 * A job that has started keeps its ID and its value, and ends before a later value of its key runs.
 * A value does not run if a later one has committed before a worker could claim it.
 */
function* merges(model: Model): Cases {
  const { history, jobs, clockErrorMs } = model;
  for (const job of jobs) {
    const { name, key, attempts, startedAt } = job;
    if (attempts.length === 0) continue;
    const { id } = attempts[0]!;
    yield attempts.every((each) => each.id === id) || `${name} has run as two jobs`;
    if (job.replays.length > 0) continue;
    const ofKey = history.attempts.filter((each) => each.key === key && each.name !== name);
    const changed = ofKey.find((each) => each.id === id && each.startedAt > startedAt);
    yield changed === undefined || `${name} had started, but its job has run as ${changed.name}`;
    const claimableAt = Math.max(
      model.earliestDueAt(job),
      ...ofKey
        .filter((each) => each.startedAt < startedAt)
        .map((each) => each.activeUntil - clockErrorMs),
    );
    for (const later of model.rivalsOf(job)) {
      if (!isBefore(job, later)) continue;
      yield later.endedAt >= claimableAt || `${later.name} was not merged with ${name}`;
      yield (
        attempts.at(-1)!.startedAt <= later.startedAt ||
        `${name} has run after ${later.name}, which is a later value of its key`
      );
    }
  }
}

/**
 * After a cancel, no earlier job of its key completes or is claimed. A handler may still start on
 * an earlier claim, while the lease of that lasts.
 */
function* canceledJobs(model: Model): Cases {
  const { history, jobs } = model;
  for (const cancel of history.cancels) {
    if (cancel.outcome === "failed" || cancel.outcome === "unknown") continue;
    const isHealthy = cancel.invokedAt >= recoveredAt(history);
    const startsBy = cancel.endedAt + (isHealthy ? 0 : history.options.work.leaseMs);
    for (const job of jobs) {
      if (job.key !== cancel.key) continue;
      const { name, attempts, completionIndex } = job;
      if (cancel.outcome === "true" && model.rivalsOf(job).length === 0) {
        yield completionIndex < 0 || `${name} was canceled, but has also completed`;
      }
      if (!isBefore(job, cancel) || job.replays.length > 0) continue;
      const { completed } = history.data.get(job.tenant)!;
      const completedAt = history.attempts[completed[completionIndex] ?? -1]?.callbacks[0] ?? 0;
      yield (
        (completedAt <= cancel.endedAt && attempts.every((each) => each.startedAt <= startsBy)) ||
        `${name} has started or completed after its cancel at ${format(cancel.endedAt)}`
      );
    }
  }
}

/** No job starts before the earliest time of its enqueues. The nodes' clocks define that time. */
function* earlyJobs(model: Model): Cases {
  const { history, jobs, clockErrorMs } = model;
  for (const { name, startedAt } of history.attempts) {
    const job = jobs.find((each) => each.name === name);
    const dueAt = job ? model.earliestDueAt(job) : occurrenceTime(name)! - clockErrorMs;
    yield (
      startedAt >= dueAt ||
      `${name} has started ${dueAt - startedAt} ms early, at ${format(startedAt)}`
    );
  }
}

/** A retry waits for its backoff or the delay of its `JobError`. A permanent error has none. */
function* retryTimes({ history, clockErrorMs }: Model): Cases {
  const { attempts, options } = history;
  for (const [index, { name, end, endedAt, thrown, reported }] of attempts.entries()) {
    // If a fault keeps the worker from storing the failure, the lease expires instead.
    if (end !== "threw" || (reported !== "retry" && endedAt < recoveredAt(history))) continue;
    const next = attempts.slice(index + 1).find((each) => each.name === name);
    if (thrown?.permanent === true) {
      const isRetried = reported === "retry" || (next?.number ?? 1) > 1;
      yield !isRetried || `${name} has failed permanently, but was retried`;
    } else if (next !== undefined && next.number > 1) {
      const earlyMs = endedAt + (thrown?.delayMs ?? options.work.backoffMs) - next.startedAt;
      yield earlyMs <= clockErrorMs || `the retry of ${name} has started ${earlyMs} ms early`;
    }
  }
}

/**
 * Ordered jobs start and complete in the order of their commits. A replay is a new commit, and a
 * merged job has the place of the enqueue that was due first.
 */
function* jobOrder(model: Model): Cases {
  const { history, jobs, clockErrorMs } = model;
  if (history.options.tenantLimit !== 1) return;
  const placesOf = (job: ModelJob): Call[] => {
    const dueBy = Math.min(...model.certainPartsOf(job).map(latestDueAt)) + clockErrorMs;
    const parts = [job, ...model.possiblePartsOf(job)].filter(({ dueAt }) => dueAt <= dueBy);
    return [...parts, ...mayAct(history.replays, job.key)];
  };
  const started = jobs.filter(({ attempts }) => attempts.length > 0);
  const places = new Map(started.map((job) => [job, placesOf(job)]));
  for (const [first, firstPlaces] of places) {
    for (const [second, secondPlaces] of places) {
      if (second === first || second.tenant !== first.tenant) continue;
      // A replay that has followed the enqueue of the second job cannot move that job forward.
      const ofSecond = secondPlaces.filter(({ invokedAt }) => invokedAt <= second.startedAt);
      if (!firstPlaces.every((one) => ofSecond.every((other) => isBefore(one, other)))) continue;
      const startsInOrder = first.attempts.at(-1)!.startedAt <= second.startedAt;
      const completesInOrder =
        second.completionIndex < 0 || first.completionIndex < second.completionIndex;
      yield (
        (startsInOrder && completesInOrder) ||
        `${first.name} has its place before ${second.name}, but has run after it`
      );
    }
  }
}

/**
 * Before a job starts, every other attempt at its key has ended or been aborted. A paused process
 * must abort its attempt as it resumes.
 */
function* exclusiveLeases({ history: { attempts }, clockErrorMs }: Model): Cases {
  for (const [index, second] of attempts.entries()) {
    for (const first of attempts.slice(0, index)) {
      if (first.key !== second.key) continue;
      const overlapMs = first.activeUntil - second.startedAt;
      const isOtherLease = first.number < second.number || first.name !== second.name;
      yield (
        overlapMs <= (isOtherLease ? clockErrorMs : 0) ||
        `${second.name} has started at ${format(second.startedAt)}, ` +
          `while an attempt at ${first.name} had ${overlapMs} ms left`
      );
    }
  }
}

/** All workers together run no more jobs of a tenant than the limit of the queue. */
function* tenantLimits({ history: { attempts, options }, clockErrorMs }: Model): Cases {
  if (options.tenantLimit === undefined) return;
  for (const [index, { name, tenant, startedAt }] of attempts.entries()) {
    const others = attempts.slice(0, index).filter((each) => {
      return each.tenant === tenant && each.activeUntil > startedAt + clockErrorMs;
    });
    yield (
      others.length < options.tenantLimit ||
      `${name} has started at ${format(startedAt)} beside ${others.map((each) => each.name).join()}`
    );
  }
}

/** A probe has no contention but the enqueues of its key, which must not repeat its `complete`. */
function* conflicts(model: Model): Cases {
  for (const job of model.jobs) {
    if (job.role !== "probe" || job.completionIndex < 0) continue;
    if (model.rivalsOf(job).length === 0) continue;
    const { length } = job.attempts.flatMap(({ callbacks }) => callbacks);
    yield length === 1 || `the callback of complete has run ${length} times for ${job.name}`;
  }
}

/** A job with the higher priority of its two enqueues overtakes the ready jobs of its tenant. */
function* priorities({ history, jobs }: Model): Cases {
  for (const { name, role, tenant, endedAt, startedAt } of jobs) {
    if (role !== "urgent") continue;
    const other = history.attempts.find((each) => {
      return each.tenant === tenant && each.startedAt > endedAt && each.startedAt < startedAt;
    });
    yield other === undefined || `${other.name} has started before ${name}, which has a priority`;
  }
}

/** The writes of `complete` act once for each job, and together. */
function* completions({ history }: Model): Cases {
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
function* promptJobs(model: Model): Cases {
  const { history, jobs } = model;
  const { leaseMs, backoffMs, retries } = history.options.work;
  const backoffMsMax = 1.25 * backoffMs * 2 ** (retries - 1);
  const healthyFrom = recoveredAt(history);
  for (const job of jobs) {
    const freedAt = ({ tenant, end, endedAt, thrown }: Attempt): number => {
      const holdsUp = tenant === job.tenant && thrown?.delayMs !== undefined;
      return endedAt + (end === "killed" ? leaseMs : 0) + (holdsUp ? thrown.delayMs : backoffMsMax);
    };
    for (const [index, { startedAt }] of job.attempts.entries()) {
      if (startedAt < healthyFrom || job.role === "bystander") continue;
      const isFirstOfProbe = job.role === "probe" && index === 0;
      const ended = history.attempts.filter(({ endedAt }) => endedAt <= startedAt);
      // Any attempt may have taken the place that this one needs, and an ordered job also waits
      // while the workers leave an earlier one to each other.
      const causes = isFirstOfProbe
        ? ended.filter(({ key }) => key === job.key).map(({ endedAt }) => endedAt)
        : [
            ...ended.filter(({ name }) => occurrenceTime(name) === undefined).map(freedAt),
            ...history.rejections.map(({ at }) => at).filter((at) => at <= startedAt),
          ];
      const calls = [job, ...history.cancels, ...job.replays].filter(({ tenant, endedAt }) => {
        return tenant === job.tenant && endedAt <= startedAt + PROMPT_MS;
      });
      const readyAt = Math.max(
        job.invokedAt < healthyFrom ? healthyFrom + leaseMs + backoffMsMax : 0,
        Math.min(...model.certainPartsOf(job).map(({ dueAt }) => dueAt)),
        ...causes,
        ...calls.map(({ endedAt }) => endedAt),
      );
      yield (
        startedAt <= readyAt + PROMPT_MS ||
        `${job.name} could start at ${format(readyAt)}, but has waited until ${format(startedAt)}`
      );
    }
  }
}

/** On a healthy cluster, a cancel aborts the handler of its key within a second. */
function* promptCancels({ history }: Model): Cases {
  for (const { key, invokedAt, endedAt } of history.cancels) {
    if (invokedAt < recoveredAt(history)) continue;
    for (const attempt of history.attempts) {
      if (attempt.key !== key || attempt.startedAt > invokedAt) continue;
      const lateMs = attempt.endedAt - endedAt;
      yield lateMs <= PROMPT_MS || `${attempt.name} has run for ${lateMs} ms after its cancel`;
    }
  }
}

function* idleWorkers({ history: { idleQueries } }: Model): Cases {
  yield idleQueries === 0 || `idle workers have sent ${idleQueries} index queries`;
}

function recoveredAt({ healthyAt }: QueueHistory): number {
  return healthyAt + RECOVERY_MS;
}

/** Returns the virtual time, which the trace shows. */
function format(wallMs: number): string {
  return `${wallMs - EPOCH_WALL_MS} ms`;
}
