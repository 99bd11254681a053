/** The injected bugs of queue runs. Each checker of `checks.ts` has at least one. */
import { afterLane, JobStore } from "#src/client/api/queues/job-store.ts";
import { stepItems } from "#src/client/api/queues/job-writes.ts";
import { QueueClient } from "#src/client/api/queues/queue-client.ts";
import type { Job } from "#src/client/api/queues/queue-contract.ts";
import { QueueSignal } from "#src/client/api/queues/queue-signal.ts";
import { Queue } from "#src/client/api/queues/queue.ts";
import { RunningJob } from "#src/client/api/queues/running-job.ts";
import { Worker } from "#src/client/api/queues/worker.ts";
import { startTransaction } from "#src/client/api/run-transaction.ts";
import { Transaction } from "#src/client/api/transaction.ts";
import { TransactionAttempt } from "#src/client/api/transaction-attempt.ts";
import { wallMsOf } from "#src/client/request/call-ids.ts";
import { sleep } from "#src/client/request/clock.ts";
import { outsideCallback } from "#src/client/request/running-callback.ts";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import { callOf, type Command, redisSignature } from "#src/core/commands/command.ts";
import { decodeRecord, inState, type JobRecord } from "#src/core/commands/job-record.ts";
import {
  CANCEL_JOB_SIGNATURE,
  END_JOB_SIGNATURE,
  ENQUEUE_SIGNATURE,
  REMOVE_PARTS_SIGNATURE,
  UPDATE_JOB_SIGNATURE,
} from "#src/core/commands/signatures.ts";
import { commandNamed } from "#src/core/commands/table.ts";
import { bucketOf } from "#src/core/model/keys/key.ts";
import { type AtomicBatch, commandItem } from "#src/core/protocol/atomic-batch.ts";
import type { InjectedBug } from "../bugs/injected-bug.ts";
import { patchGetter, patchMethod, type Undo } from "../bugs/patch.ts";
import { NO_FAULTS } from "../runner/nemesis.ts";
import type { QueueRunOptions } from "./options.ts";

export interface QueueBug extends Omit<InjectedBug, "provoke"> {
  /** Overrides the drawn options so that a rare bug shows often. */
  readonly provoke?: Partial<QueueRunOptions>;
}

const LPUSH = redisSignature<number>("lpush", "write");
/** A bug that shows on a healthy cluster needs only the last phases of a run. */
const HEALTHY = { nemesis: NO_FAULTS, faultsMs: 0, hasSchedule: false } as const;
const WORK = { concurrency: 4, retries: 1, backoffMs: 20, timeoutMs: 8_000, undecodableMs: 3_000 };
/** Most faults of a process outlast this lease. */
const PROCESS_FAULTS_ONLY = {
  ...HEALTHY,
  faultsMs: 10_000,
  criticalFaultRate: 0.6,
  producers: 8,
  workers: 6,
  calls: 60,
  tenantLimit: undefined,
  work: { ...WORK, leaseMs: 1_000 },
} as const;

const BUGS: Record<string, QueueBug> = {
  "unchecked-completion": {
    description: "the commit of job.complete does not check the claim",
    checker: "completions",
    provoke: {
      ...PROCESS_FAULTS_ONLY,
      processFaults: ["cut"],
      isDataApart: false,
      hasFinalFailure: false,
    },
    apply: () => {
      const { prototype } = TransactionAttempt;
      const original = Object.getOwnPropertyDescriptor(prototype, "batch")!;
      return patchGetter(prototype, "batch", function () {
        const batch = original.get!.call(this) as AtomicBatch;
        const writesData = new Set(batch.items.map(({ key }) => bucketOf(key))).size > 1;
        const items = batch.items.flatMap((item) => {
          const isEnd =
            item.operation === "mutate" && item.body.command.name === END_JOB_SIGNATURE.name;
          return isEnd ? stepItems({ key: item.key, expected: {} }, false) : item;
        });
        return writesData ? { ...batch, items } : batch;
      });
    },
  },
  "unchecked-claim": {
    description: "a worker claims a job without checking that it is still ready",
    checker: "exclusive-leases",
    provoke: { ...HEALTHY, tenantLimit: undefined },
    apply: () =>
      patchMethod(commandOf(UPDATE_JOB_SIGNATURE), "run", (run) => (view, input, context) => {
        const step = input as { readonly change: Uint8Array };
        const isClaim = utf8Decode(step.change)!.includes("isStarted");
        return run(view, isClaim ? { ...step, expected: utf8Encode("{}") } : step, context);
      }),
  },
  "enqueue-is-dropped": {
    description: "an enqueue has no effect if the job of its key has started",
    checker: "lost-jobs",
    provoke: HEALTHY,
    apply: () => patchResult(ENQUEUE_SIGNATURE, (old) => (old.isStarted ? old : undefined)),
  },
  "second-successor": {
    description: "an enqueue behind a successor is queued after it, and not merged with it",
    checker: "merges",
    provoke: { ...HEALTHY, tenantLimit: undefined },
    apply: () =>
      patchResult(ENQUEUE_SIGNATURE, ({ successor: first }, job) => {
        return first && { ...job, successor: { ...first, successor: job.successor } };
      }),
  },
  "merge-drops-priority": {
    description: "a merged job has no priority",
    checker: "priorities",
    provoke: { ...HEALTHY, tenantLimit: undefined },
    apply: () =>
      patchResult(ENQUEUE_SIGNATURE, (_, job) =>
        inState({ ...job, priority: 0 }, job.state, job.at),
      ),
  },
  "cancel-keeps-successor": {
    description: "the cancel of a running job does not remove its successor",
    checker: "canceled-jobs",
    provoke: HEALTHY,
    apply: () =>
      patchResult(CANCEL_JOB_SIGNATURE, ({ successor }, job) => successor && { ...job, successor }),
  },
  "unnoticed-cancel": {
    description: "only the renewal of its lease tells a worker that a job was canceled",
    checker: "prompt-cancels",
    provoke: { ...HEALTHY, work: { ...WORK, leaseMs: 5_000 } },
    apply: () => patchMethod(RunningJob.prototype, "checkCancellation", () => async () => {}),
  },
  "limit-plus-one": {
    description: "a tenant gets one more place than its limit",
    checker: "tenant-limits",
    provoke: { ...HEALTHY, tenantLimit: 2 },
    apply: () => patchGetter(JobStore.prototype, "tenantLimit", () => 3),
  },
  "impatient-old-worker": {
    description: "a worker makes a dead letter at once of a job that it cannot decode",
    checker: "undecodable-jobs",
    provoke: { hasOldWorkers: true },
    apply: () => patchWorker(({ settings }) => Object.assign(settings, { undecodableMs: 0 })),
  },
  "separate-final-failure": {
    description: "onFinalFailure commits in its own transaction, before the dead letter",
    checker: "final-failures",
    provoke: { ...PROCESS_FAULTS_ONLY, processFaults: ["pause", "cut"], hasFinalFailure: true },
    apply: () =>
      patchWorker((worker) => {
        const { onFinalFailure: callback, jobs } = worker;
        const onFinalFailure: typeof callback = (_, job) =>
          outsideCallback(() => {
            const body = (attempt: TransactionAttempt) =>
              callback!(new Transaction(attempt, jobs.access), job);
            return startTransaction(jobs.access, (attempt) => attempt, body, undefined);
          });
        Object.assign(worker, { onFinalFailure });
      }),
  },
  "ignored-retry-delay": {
    description: "a job is retried after its backoff, although its JobError has a delay",
    checker: "retry-times",
    provoke: HEALTHY,
    apply: () =>
      patchHandler((handler, job) =>
        Promise.resolve(handler(job)).catch((error: Error) => {
          throw Object.assign(error, { delayMs: undefined });
        }),
      ),
  },
  "completion-reads-job": {
    description: "the transaction of job.complete reads the job, so an enqueue conflicts with it",
    checker: "conflicts",
    provoke: HEALTHY,
    apply: () =>
      patchHandler((handler, job, { key }) => {
        const complete: typeof job.complete = (body) =>
          job.complete(async (tx) => {
            await tx.in({ "~join": (attempt: TransactionAttempt) => attempt }).values(key);
            return body(tx);
          });
        return handler({ ...job, complete });
      }),
  },
  "failure-removes-job": {
    description: "a job is removed although its handler has thrown",
    checker: "lost-jobs",
    provoke: HEALTHY,
    apply: () => patchHandler((handler, job) => Promise.resolve(handler(job)).catch(() => {})),
  },
  "missing-retry": {
    description: "a job becomes a dead letter with one retry left",
    checker: "dead-letters",
    apply: () =>
      patchWorker(({ settings }) => Object.assign(settings, { retries: settings.retries - 1 })),
  },
  "enqueue-before-commit": {
    description: "a transaction enqueues its job at once, and not with its commit",
    checker: "uncommitted-jobs",
    apply: () =>
      patchMethod(Queue.prototype, "~join", (join) => {
        return function (this: Queue<unknown>, attempt) {
          return {
            ...join.call(this, attempt),
            enqueue: (...job) => void outsideCallback(() => this.enqueue(...job)).catch(() => {}),
          };
        };
      }),
  },
  "worker-clock": {
    description: "a worker decides by its own clock which jobs are due",
    checker: "early-jobs",
    provoke: { clockErrorsMs: [0, 300] },
    apply: () =>
      patchGetter(JobStore.prototype, "reachedMs", function () {
        return wallMsOf(this.access.scope.backend);
      }),
  },
  "newest-job-first": {
    description: "an ordered job is added at the start of its tenant's list",
    checker: "job-order",
    provoke: { ...HEALTHY, tenantLimit: 1 },
    apply: () =>
      patchMethod(QueueClient.prototype, "enqueueItems", (enqueueItems) => {
        return async function (this: QueueClient, ...job) {
          return (await enqueueItems.apply(this, job)).map((item, at) => {
            if (at !== 1 || item.operation !== "mutate") return item;
            return commandItem(item.key, callOf(LPUSH, item.body.input as Uint8Array[]));
          });
        };
      }),
  },
  "schedule-advances-later": {
    description: "a worker enqueues the job of a schedule, and advances it with a later write",
    checker: "schedules",
    provoke: { hasSchedule: true },
    apply: () =>
      patchMethod(JobStore.prototype, "write", (write) => {
        return async function (this: JobStore, checked, items) {
          if (checked?.record.state !== "scheduled") return write.call(this, checked, items);
          await write.call(this, checked, items.slice(1));
          await sleep(this.clock.random() * 300, this.clock);
          return write.call(this, checked, items.slice(0, 1));
        };
      }),
  },
  "outage-ends-worker": {
    description: "a worker ends when a query of the index fails",
    checker: "queue-errors",
    provoke: { processFaults: ["cut"], faultsMs: 30_000 },
    apply: () =>
      patchMethod(JobStore.prototype, "list", (list) => {
        return function (this: JobStore, ...query) {
          return list.apply(this, query).catch((error: Error) => {
            throw new Error(error.message);
          });
        };
      }),
  },
  "order-entries-remain": {
    description: "the entries of ended jobs stay in their tenant's list",
    checker: "remaining-records",
    provoke: { ...HEALTHY, tenantLimit: 1 },
    apply: () =>
      patchMethod(commandOf(REMOVE_PARTS_SIGNATURE), "run", (run) => (view, input, context) => {
        const { names } = input as { readonly names: readonly string[] };
        return run(view, { ...(input as object), names: names.slice(0, -1) }, context);
      }),
  },
  "oldest-tenant-only": {
    description: "a worker takes jobs only from the tenant that has the oldest ready job",
    checker: "fairness",
    provoke: { ...HEALTHY, tenantLimit: undefined, work: { ...WORK, leaseMs: 5_000 } },
    apply: () =>
      patchMethod(JobStore.prototype, "list", (list) => {
        return async function (this: JobStore, state, query) {
          if (state !== "ready") return list.call(this, state, query);
          const { listed } = await list.call(this, state, { limit: 256 });
          const [oldest] = listed.toSorted((one, other) => one.at - other.at);
          const ofLane = listed.filter((each) => afterLane(each) === afterLane(oldest!));
          const rest = ofLane.filter(({ position }) => position > (query.after ?? ""));
          return { listed: rest, hasMore: false };
        };
      }),
  },
  "lost-wake-up": {
    description: "an idle worker does not ask to be told of changes",
    checker: "prompt-jobs",
    provoke: HEALTHY,
    apply: () => patchMethod(QueueSignal.prototype, "request", () => () => {}),
  },
  "polling-worker": {
    description: "a worker takes every response of a journal for a change",
    checker: "idle-workers",
    provoke: HEALTHY,
    apply: () =>
      patchWorker(({ jobs: { rows } }) => {
        const copy = rows.copy.bind(rows);
        rows.copy = async (...request) => {
          const response = await copy(...request);
          return response.kind === "journal-response" ? { ...response, hasMore: true } : response;
        };
      }),
  },
};

export const QUEUE_BUGS: ReadonlyMap<string, QueueBug> = new Map(Object.entries(BUGS));

function commandOf({ name }: { readonly name: string }): Command {
  return commandNamed(name)!;
}

/** Replaces the record that a command has made of an existing job, if `replace` returns one. */
function patchResult(
  signature: { readonly name: string },
  replace: (old: JobRecord, job: JobRecord) => JobRecord | undefined,
): Undo {
  return patchMethod(commandOf(signature), "run", (run) => (view, input, context) => {
    const old = view.get("");
    const reply = run(view, input, context);
    const stored = view.get("");
    const record = old && stored && replace(decodeRecord(old)!, decodeRecord(stored)!);
    if (record) view.replace(utf8Encode(JSON.stringify(record)), Infinity);
    return reply;
  });
}

function patchHandler(
  call: (
    handler: (job: Job<unknown>) => unknown,
    job: Job<unknown>,
    running: RunningJob,
  ) => unknown,
): Undo {
  return patchMethod(RunningJob.prototype, "run", (run) => {
    return function (this: RunningJob, handler, decoded) {
      return run.call(this, (job) => call(handler, job, this), decoded);
    };
  });
}

/** Changes each worker before it starts. */
function patchWorker(change: (worker: Worker) => void): Undo {
  return patchMethod(Worker.prototype, "run", (run) => {
    return function (this: Worker) {
      change(this);
      return run.call(this);
    };
  });
}
