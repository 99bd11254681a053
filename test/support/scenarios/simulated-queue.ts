/** A queue in a simulated cluster, with workers that record their attempts. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { JobStore } from "#src/client/api/queues/job-store.ts";
import type {
  Job,
  JobFailure,
  JobInfo,
  JobTime,
  WorkOptions,
} from "#src/client/api/queues/queue-contract.ts";
import type { Queue } from "#src/client/api/queues/queue.ts";
import type { Store } from "#src/client/api/store.ts";
import type { Codec } from "#src/client/request/codec.ts";
import { json } from "#src/client/request/json-codec.ts";
import type { UserKey } from "#src/client/request/user-key.ts";
import type { JobState } from "#src/core/commands/job-record.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { type SimulatedStores, simulatedStores } from "./simulated-store.ts";

export const KEY: string[] = ["ada", "reply"];
export const LEASE_MS = 30_000;
export const HOUR_MS = 3_600_000;
export const CUT = { isOneWay: false, drops: true };
export const never = (): Promise<never> => new Promise(() => {});

/** The codec of a worker that does not know the kind of job that starts with "new". */
export const OLD_CODEC: Codec<string> = {
  ...json<string>(),
  decode: (bytes) => {
    const value = json<string>().decode(bytes);
    return value.startsWith("new") ? assert.fail("unknown kind") : value;
  },
};

export interface SimulatedQueue extends Pick<SimulatedStores, "time" | "finish"> {
  readonly sim: Simulation;
  readonly db: Store;
  readonly queue: Queue<string>;
  readonly started: Job<string>[];
  readonly returns: (() => void)[];
  readonly held: () => Promise<void>;
  readonly work: (
    handler?: (job: Job<string>) => unknown,
    options?: WorkOptions<UserKey, string>,
    codec?: Codec<string>,
  ) => ReturnType<SimulatedStores["connect"]> & { readonly failures: JobFailure["type"][] };
  readonly until: (withinMs: number, isDone: () => boolean) => Promise<void>;
  readonly enqueue: (value: string, at?: JobTime, key?: UserKey) => Promise<void>;
  readonly values: (ms?: number) => Promise<string[]>;
  readonly list: (state: JobState) => Promise<JobInfo<string>[]>;
  readonly keys: () => Promise<UserKey[]>;
}

export async function start(tenantLimit?: number): Promise<SimulatedQueue> {
  const jobs = { indexes: QUEUE_INDEXES, ...(tenantLimit && { tenantLimit }) };
  const sim = new Simulation({ seed: 1, nodes: 3, partitions: 16, buckets: { jobs } });
  const { time, connect, finish } = simulatedStores(sim);
  await time.run(1_000);
  const { db } = connect();
  const queue = db.queue<string>("jobs");
  /** Every attempt of every worker, in the order of their starts. */
  const started: Job<string>[] = [];
  const returns: (() => void)[] = [];
  /** Returns when the test calls the function with the attempt's position in `returns`. */
  const held = (): Promise<void> =>
    new Promise((resolve) => (returns[started.length - 1] = resolve));
  const work = (
    handler: (job: Job<string>) => unknown = () => {},
    options: WorkOptions<UserKey, string> = {},
    codec?: Codec<string>,
  ) => {
    const worker = { ...connect(), failures: [] as JobFailure["type"][] };
    const onError = ({ type }: JobFailure): unknown => worker.failures.push(type);
    const run = (job: Job<string>): unknown => (started.push(job), handler(job));
    void worker.db.queue<string>("jobs", codec).work(run, { onError, ...options });
    return worker;
  };
  const until = async (withinMs: number, isDone: () => boolean): Promise<void> => {
    await time.run(withinMs, isDone);
    assert.ok(isDone(), `${String(isDone)} is false after ${withinMs} ms`);
  };
  const collect = async <Item>(items: AsyncIterable<Item>): Promise<Item[]> => {
    const all: Item[] = [];
    for await (const item of items) all.push(item);
    return all;
  };
  return {
    ...{ sim, time, db, queue, finish, work, until, started, returns, held },
    enqueue: (value: string, at?: JobTime, key: UserKey = KEY) =>
      finish(queue.enqueue(key, value, at)),
    /** Lets the workers do what they can, and returns the values of all attempts so far. */
    values: async (ms = 500) => (await time.run(ms), started.map(({ value }) => value)),
    list: (state: JobState) => finish(collect(queue.list(state))),
    keys: () => finish(collect(db.bucket("jobs").keys())),
  };
}

/** A test mocks `send` only once, because the first of two mocks would outlast the test. */
const PENDING_STEPS = new WeakMap<TestContext, Set<[string, () => Promise<unknown>]>>();

/** Runs `first` just before the next write of a worker that has `part` in its change. */
export function beforeStep(t: TestContext, part: string, first: () => Promise<unknown>): void {
  const isMocked = PENDING_STEPS.has(t);
  const pending = PENDING_STEPS.get(t) ?? new Set();
  PENDING_STEPS.set(t, pending.add([part, first]));
  if (isMocked) return;
  const send = Reflect.get(JobStore.prototype, "send");
  async function delayed(this: JobStore, ...args: Parameters<typeof send>) {
    const { input } = (args[0][0] as { body: { input?: { change?: Uint8Array } } }).body;
    for (const step of pending) {
      if (!Buffer.from(input?.change ?? []).includes(step[0])) continue;
      pending.delete(step);
      await step[1]();
    }
    return send.apply(this, args);
  }
  t.mock.method(JobStore.prototype, "send", delayed);
}
