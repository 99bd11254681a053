/** The queues, producers and handlers of `npm run test:queues` and of the soak run. */
import { randomInt, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import {
  type Codec,
  type Job,
  json,
  type LinearizableBucket,
  type Queue,
  type Store,
} from "gramme/client";

export interface TestJob {
  /**
   * Each transaction enqueues an `item`, or a `new-item`, which old workers cannot decode. Some
   * handlers enqueue a `follow-up` under the key that they are running.
   */
  readonly kind: "item" | "new-item" | "follow-up";
  /** The number of the tenant's committed jobs before this one, or -1 in an aborted transaction. */
  readonly number: number;
  readonly notBeforeMs: number;
}

export type JobKey = [tenant: string, name: string];

export interface QueueUnderTest {
  readonly queue: Queue<TestJob, JobKey>;
  readonly isOrdered: boolean;
  /** It has a row for each committed job, and each tenant's list of the completed ones. */
  readonly data: LinearizableBucket<number, JobKey>;
}

export interface HandlerSettings {
  readonly leaseMs: number;
  /** How far the clock of a node may be ahead of this process. */
  readonly clockErrorMs: number;
  /** Receives a line for each job that has started when it should not have. */
  readonly onWrong: (line: string) => void;
}

/** The lease of the workers that get faults. A pause of such a worker is longer. */
export const SHORT_LEASE_MS = 5_000;
const ABORT = new Error("the producer has aborted the transaction");
const FOLLOW_UP_EVERY = 10;
const CODEC = json<TestJob>();

export const OLD_CODEC: Codec<TestJob> = {
  ...CODEC,
  decode: (bytes) => {
    const job = CODEC.decode(bytes);
    if (job.kind === "new-item") throw new Error("the worker does not know this kind of job");
    return job;
  },
};

export function queuesOf(db: Store, codec: Codec<TestJob> = CODEC): readonly QueueUnderTest[] {
  return ["grouped", "sharded"].flatMap((place) =>
    [false, true].map((isOrdered) => {
      const opener = place === "grouped" ? db.group("jobs") : db;
      const name = isOrdered ? `${place}-ordered` : place;
      const queue = opener.queue(name, codec, { ordered: isOrdered }).withKeys<JobKey>();
      return { queue, isOrdered, data: opener.bucket(`${name}-data`, json<number>()).withKeys() };
    }),
  );
}

function completedKey(tenant: string): JobKey {
  return [tenant, "completed"];
}

function followUpsKey(tenant: string): JobKey {
  return [tenant, "follow-ups"];
}

function hasFollowUp(number: number): boolean {
  return number % FOLLOW_UP_EVERY === 0;
}

/** Each completion appends the number of its job to a list of its tenant. */
export function handlerOf(
  { queue, isOrdered, data }: QueueUnderTest,
  { leaseMs, clockErrorMs, onWrong }: HandlerSettings,
): (job: Job<TestJob, JobKey>) => Promise<void> {
  return async (job) => {
    const { key, value, attempt } = job;
    const wrong = (problem: string): void =>
      onWrong(`wrong ${queue.name} ${key.join("/")} ${problem}`);
    const [completed, earlyMs] = [completedKey(key[0]), value.notBeforeMs - Date.now()];
    if (value.number < 0) wrong("is of an aborted transaction");
    if (earlyMs > clockErrorMs) wrong(`is ${earlyMs} ms early`);
    if (value.kind === "follow-up") {
      const numbers = await data.valueList(completed).values();
      if (!numbers.includes(value.number)) wrong("has started before its key was free");
      return job.complete((tx) => tx.in(data).valueList(followUpsKey(key[0])).push(value.number));
    }
    if (hasFollowUp(value.number)) await queue.enqueue(key, { ...value, kind: "follow-up" });
    if (isOrdered && (await data.valueList(completed).size()) < value.number) {
      wrong("has started before an earlier job has completed");
    }
    if (attempt === 1 && Math.random() < 0.01) throw new Error("a planned failure");
    // A few jobs need renewals of their lease.
    await sleep(Math.random() < 0.0005 ? leaseMs * 1.2 : Math.random() * 10);
    await job.complete(async (tx) => {
      tx.in(data).valueList(completed).push(value.number);
      // Faults should often hit a worker that is about to commit.
      await sleep(Math.random() * 40);
    });
  };
}

/** Throws if one of the queues has a job, a dead letter or an internal record. */
export async function assertEmpty(db: Store, queues: readonly QueueUnderTest[]): Promise<void> {
  for (const { name } of queues.map(({ queue }) => queue)) {
    for await (const key of db.bucket(name).keys()) {
      throw new Error(`${name} has ${JSON.stringify(key)}`);
    }
  }
}

/** Enqueues the jobs of one tenant, one after the other. */
export class Producer {
  readonly target: QueueUnderTest;
  readonly tenant: string;
  committed = 0;
  /** The share of the items that are of the new kind. */
  newShare = 0;

  constructor(target: QueueUnderTest, tenant: string) {
    this.target = target;
    this.tenant = tenant;
  }

  /** `tryRun` returns false if the transaction has failed, which is then repeated. */
  async enqueue(db: Store, tryRun: (call: () => Promise<void>) => Promise<boolean>): Promise<void> {
    const { queue, data, isOrdered } = this.target;
    const key: JobKey = [this.tenant, randomUUID()];
    const isAborted = Math.random() < 0.05;
    const delayMs = Math.random() < (isOrdered ? 0.02 : 0.2) ? randomInt(3_000) : 0;
    const kind = Math.random() < this.newShare ? "new-item" : "item";
    const number = isAborted ? -1 : this.committed;
    const job: TestJob = { kind, number, notBeforeMs: Date.now() + delayMs };
    const transaction = (): Promise<void> =>
      db
        .transaction(async (tx) => {
          // An attempt with an unknown outcome may have committed.
          if (await tx.in(data).has(key)) return;
          tx.in(data).put(key, job.number);
          tx.in(queue).enqueue(key, job, { delayMs });
          if (isAborted) throw ABORT;
        })
        .catch((error: unknown) => {
          if (error !== ABORT) throw error;
        });
    while (!(await tryRun(transaction)));
    if (!isAborted) this.committed++;
  }

  completedCount(): Promise<number> {
    return this.target.data.valueList(completedKey(this.tenant)).size();
  }

  async problems(): Promise<string[]> {
    const { queue, data, isOrdered } = this.target;
    const completed = await data.valueList(completedKey(this.tenant)).values();
    const distinct = new Set(completed);
    // A handler that has lost its lease may enqueue again, so a follow-up can run twice.
    const followed = new Set(await data.valueList(followUpsKey(this.tenant)).values());
    const numbers = [...Array(this.committed).keys()];
    const counts = {
      "completed twice": completed.length - distinct.size,
      "have a follow-up that did not complete": numbers.filter(
        (each) => hasFollowUp(each) && !followed.has(each),
      ).length,
      "did not complete": numbers.filter((each) => !distinct.has(each)).length,
      "were never committed": completed.filter((each) => each < 0 || each >= this.committed).length,
      "are out of order": isOrdered
        ? completed.filter((each, at) => each < completed[at - 1]!).length
        : 0,
    };
    return Object.entries(counts).flatMap(([problem, count]) => {
      return count === 0 ? [] : [`wrong ${queue.name} ${this.tenant}: ${count} jobs ${problem}`];
    });
  }
}
