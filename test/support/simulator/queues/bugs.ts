/** The injected bugs of queue runs. Each checker of `checks.ts` has at least one. */
import { isInternal } from "#src/client/api/queues/job-record.ts";
import { afterLane, JobStore } from "#src/client/api/queues/job-store.ts";
import { QueueClient } from "#src/client/api/queues/queue-client.ts";
import { QueueSignal } from "#src/client/api/queues/queue-signal.ts";
import { Queue } from "#src/client/api/queues/queue.ts";
import { RunningJob } from "#src/client/api/queues/running-job.ts";
import { Worker } from "#src/client/api/queues/worker.ts";
import { TransactionAttempt } from "#src/client/api/transaction-attempt.ts";
import { wallMsOf } from "#src/client/request/call-ids.ts";
import { sleep } from "#src/client/request/clock.ts";
import { outsideCallback } from "#src/client/request/running-callback.ts";
import { callOf, redisSignature } from "#src/core/commands/command.ts";
import { ABSENT_VERSION } from "#src/core/model/crdt/key-version.ts";
import { bucketOf } from "#src/core/model/keys/key.ts";
import { type AtomicBatch, commandItem } from "#src/core/protocol/atomic-batch.ts";
import type { InjectedBug } from "../bugs/injected-bug.ts";
import { patchGetter, patchMethod, type Undo } from "../bugs/patch.ts";
import { DATA, type QueueRunOptions } from "./options.ts";

export interface QueueBug extends Omit<InjectedBug, "provoke"> {
  /** Overrides the drawn options so that a rare bug shows often. */
  readonly provoke?: Partial<QueueRunOptions>;
}

type Write = JobStore["write"];

const LPUSH = redisSignature<number>("lpush", "write");

const BUGS: Record<string, QueueBug> = {
  "unchecked-completion": {
    description: "the commit of job.complete does not check the claim",
    checker: "completions",
    provoke: { processFaults: ["pause", "cut"], calls: 60 },
    apply: () => {
      const { prototype } = TransactionAttempt;
      const original = Object.getOwnPropertyDescriptor(prototype, "batch")!;
      return patchGetter(prototype, "batch", function () {
        const batch = original.get!.call(this) as AtomicBatch;
        const writesData = batch.items.some(({ key }) => bucketOf(key) === DATA);
        return writesData ? { ...batch, checks: [] } : batch;
      });
    },
  },
  "unchecked-claim": {
    description: "a worker claims a ready job without checking its version",
    checker: "exclusive-leases",
    provoke: { isOrdered: false },
    apply: () =>
      patchWrite((write, checked, items) => {
        return write(checked?.record.state === "ready" ? undefined : checked, items);
      }),
  },
  "failure-removes-job": {
    description: "a job is removed although its handler has thrown",
    checker: "lost-jobs",
    apply: () =>
      patchMethod(RunningJob.prototype, "run", (run) => {
        return function (this: RunningJob, handler) {
          return run.call(this, (job) => Promise.resolve(handler(job)).catch(() => {}));
        };
      }),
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
  "enqueue-replaces-job": {
    description: "an enqueue replaces the job that has its key",
    checker: "duplicate-jobs",
    provoke: { calls: 60 },
    apply: () =>
      patchMethod(QueueClient.prototype, "enqueue", (enqueue) => {
        return async function (this: QueueClient, key, ...rest) {
          await this.cancel(key);
          return enqueue.call(this, key, ...rest);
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
    provoke: { isOrdered: true, tenants: 1 },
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
    provoke: { isOrdered: true },
    apply: () =>
      patchWrite(async (write, checked, items) => {
        const isRemoval = checked === undefined && isInternal(items[0]!.key);
        return isRemoval ? ABSENT_VERSION : write(checked, items);
      }),
  },
  "oldest-tenant-only": {
    description: "a worker takes jobs only from the tenant that has the oldest ready job",
    checker: "fairness",
    provoke: { isOrdered: false, clockErrorsMs: [0] },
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
    provoke: { calls: 5 },
    apply: () => patchMethod(QueueSignal.prototype, "request", () => () => {}),
  },
  "polling-worker": {
    description: "a worker takes every response of a journal for a change",
    checker: "idle-workers",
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

function patchWrite(
  replace: (write: Write, ...args: Parameters<Write>) => ReturnType<Write>,
): Undo {
  return patchMethod(JobStore.prototype, "write", (write) => {
    return function (this: JobStore, ...args) {
      return replace(write.bind(this), ...args);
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
