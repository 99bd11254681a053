/** Tests workers with default settings, during cancellations, slow completions and outages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualTime } from "#src/app-sim/virtual-time.ts";
import { JobStore } from "#src/client/api/queues/job-store.ts";
import "#src/client/api/queues/queue-client.ts";
import type { Job, JobFailure } from "#src/client/api/queues/queue-contract.ts";
import { Store } from "#src/client/api/store.ts";
import { sleep } from "#src/client/request/clock.ts";
import { toFullKey, type UserKey } from "#src/client/request/user-key.ts";
import { Random } from "#src/core/base/random.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { BulkService } from "../../support/simulator/queues/bulk-service.ts";
import { ClientProcess } from "../../support/simulator/queues/client-process.ts";
import { ProcessBackend } from "../../support/simulator/queues/process-backend.ts";

const LEASE_MS = 30_000;
const DAY_MS = 86_400_000;
const never = (): Promise<never> => new Promise(() => {});

async function start(ordered = false, nodes = 5) {
  const jobs = { indexes: QUEUE_INDEXES, ...(ordered && { tenantLimit: 1 }) };
  const sim = new Simulation({ seed: 1, nodes, buckets: { jobs } });
  const random = new Random(1);
  const [time, bulk] = [new VirtualTime(sim, random), new BulkService(sim)];
  const connect = () => {
    const backend = new ProcessBackend(sim, bulk, new ClientProcess(sim, time, random), random);
    const db = new Store({ backend, rows: backend, status: async () => [] });
    return { backend, db, queue: db.queue<string>("jobs", undefined, { ordered }) };
  };
  const work = (handler: (job: Job<string>) => unknown) => {
    const worker = { ...connect(), failures: [] as JobFailure["type"][] };
    void worker.queue.work(handler, { onError: ({ type }) => worker.failures.push(type) });
    return worker;
  };
  const until = async (withinMs: number, isDone: () => boolean): Promise<void> => {
    await time.run(withinMs, isDone);
    assert.ok(isDone(), `${String(isDone)} is false after ${withinMs} ms`);
  };
  const finish = async <Result>(call: Promise<Result>, withinMs = 10_000): Promise<Result> => {
    let isSettled = false;
    void call.catch(() => {}).then(() => (isSettled = true));
    await until(withinMs, () => isSettled);
    return call;
  };
  await time.run(1_000);
  return { sim, time, ...connect(), work, until, finish };
}

for (const how of ["cancel", "transaction"] as const) {
  test(`the next ordered job waits for the handler of a job that was removed by ${how}`, async () => {
    const { time, db, queue, work, until, finish } = await start(true);
    const events: string[] = [];
    const handler = ({ value, signal }: Job<string>) => {
      events.push(value);
      signal.addEventListener("abort", () => events.push("aborted"));
      return never();
    };
    for (let worker = 0; worker < 2; worker++) work(handler);
    await finish(queue.enqueue(["a", 1], "first"));
    // The lease of the claim has ended by then, so only a renewal can hold up the next job.
    await time.run(LEASE_MS + 2_000);
    const remove = {
      cancel: () => queue.cancel(["a", 1]),
      transaction: () => db.transaction((tx) => (tx.in(queue).cancel(["a", 1]), true)),
    };
    await finish(remove[how]());
    await time.run(1_000);
    await finish(queue.enqueue(["a", 1], "second"));
    await until(LEASE_MS / 3, () => events.includes("second"));
    assert.deepEqual(events, ["first", "aborted", "second"]);
  });
}

test("the next ordered job waits for the lease of a canceled job whose worker is cut off", async () => {
  const { queue, work, until, finish } = await start(true);
  const jobs: Job<string>[] = [];
  const { backend } = work((job) => (jobs.push(job), never()));
  for (const number of [1, 2]) await finish(queue.enqueue(["a", number], "value"));
  await until(1_000, () => jobs.length === 1);
  backend.cut = { isOneWay: false, drops: true };
  let wasAborted: boolean | undefined;
  work(() => (wasAborted = jobs[0]!.signal.aborted));
  await finish(queue.cancel(["a", 1]));
  await until(LEASE_MS + 1_000, () => wasAborted !== undefined);
  assert.ok(wasAborted);
});

test("an ordered job that is canceled before its retry holds up nothing", async () => {
  const { queue, work, until, finish } = await start(true);
  let hasRun = false;
  const { failures } = work(({ key }) => (hasRun = key[1] === 2) || assert.fail());
  for (const number of [1, 2]) await finish(queue.enqueue(["a", number], "value"));
  await until(1_000, () => failures.length > 0);
  await finish(queue.cancel(["a", 1]));
  await until(1_000, () => hasRun);
});

test("a delayed head that is deleted as a plain key holds up its tenant for a minute", async () => {
  const { time, db, queue, work, until, finish } = await start(true);
  let hasRun = false;
  const { backend } = work(() => (hasRun = true));
  await finish(queue.enqueue(["a", 1], "head", { delayMs: DAY_MS }));
  await time.run(1_000);
  const trigger = () => finish(db.bucket("jobs").getVersioned(["a", "~gramme", "trigger"]));
  const { version } = await trigger();
  await time.run(61_000);
  assert.equal((await trigger()).version, version, "a head without later jobs needs no check");
  await finish(queue.enqueue(["a", 2], "next"));
  await time.run(1_000);
  await finish(db.bucket("jobs").delete(["a", 1]));
  await until(60_000, () => hasRun);
  assert.ok(backend.indexQueries < 1_000);
});

for (const awaits of [true, false]) {
  test(`a lease is renewed during complete, with await: ${awaits}`, async () => {
    const { time, db, queue, work, finish } = await start();
    let calls = 0;
    const worker = work((job) => {
      const completed = job.complete(async (tx) => {
        calls++;
        tx.in(worker.db.bucket("data")).counter(["a", "done"]).add();
        await sleep(1.5 * LEASE_MS, time);
      });
      return awaits && completed;
    });
    await finish(queue.enqueue(["a", 1], "value"));
    await time.run(1.6 * LEASE_MS);
    const done = await finish(db.bucket("data").counter(["a", "done"]).value());
    assert.deepEqual([calls, done, worker.failures], [1, 1, []]);
  });
}

test("a completion that meets a renewal commits, and aborts nothing", async () => {
  const { time, queue, work, until, finish } = await start();
  const aborted: boolean[] = [];
  const { failures } = work(async (job) => {
    await job.complete(() => sleep(LEASE_MS / 3 - Number(job.value), time));
    await sleep(1_000, time);
    aborted.push(job.signal.aborted);
  });
  for (let ms = 0; ms < 16; ms++) await finish(queue.enqueue([ms], `${ms / 2}`));
  await until(LEASE_MS, () => aborted.length === 16);
  assert.deepEqual([aborted.includes(true), failures], [false, []]);
});

test("a renewal that succeeds after its attempt has ended starts no timer", async (t) => {
  const { time, queue, work, until, finish } = await start(false, 3);
  let runs = 0;
  const { backend, db, failures } = work(() => (runs++, never()));
  await finish(queue.enqueue("k", "value"));
  await until(1_000, () => runs === 1);
  const write = Reflect.get(JobStore.prototype, "step");
  const responses: ((value: void) => void)[] = [];
  async function lateWrite(this: JobStore, ...args: Parameters<typeof write>) {
    const version = await write.apply(this, args);
    await new Promise((resolve) => responses.push(resolve));
    return version;
  }
  t.mock.method(JobStore.prototype, "step", lateWrite, { times: 1 });
  await until(LEASE_MS, () => failures.includes("lease-lost"));
  await finish(db.close());
  const { mock } = t.mock.method(backend.clock, "after");
  responses[0]!();
  await time.run(100);
  assert.equal(mock.callCount(), 0);
});

test("a completion runs again after a renewal whose response was lost", async () => {
  const { time, queue, work, until, finish } = await start();
  const events: string[] = [];
  const { backend } = work(async (job) => {
    await sleep(LEASE_MS / 3 - 100, time);
    backend.cut = { isOneWay: true, drops: true };
    // The renewal takes effect, but its retries end before the cut does.
    await sleep(LEASE_MS * 0.6, time);
    backend.cut = undefined;
    await job.complete(() => {});
    events.push("completed");
  });
  await finish(queue.enqueue(["a", 1], "value"));
  await until(LEASE_MS + 1_000, () => events.length > 0);
});

for (const fault of ["crash", "isolate"] as const) {
  for (const hasTenants of [true, false]) {
    test(`a worker runs the jobs of the other partitions after ${fault}, with tenants: ${hasTenants}`, async () => {
      const { sim, time, queue, work, until, finish } = await start();
      const keys: UserKey[] = [...Array(200).keys()].map((at) => (hasTenants ? [at] : `${at}`));
      const enqueues = keys.map((key, at) => queue.enqueue(key, "", { delayMs: (at % 2) * 2_000 }));
      await finish(Promise.all(enqueues));
      const down = sim.layout.ownersOf(toFullKey("jobs", keys[0]!)).slice(0, 2);
      const available = keys.filter((key) => {
        return !down.every((id) => sim.layout.ownersOf(toFullKey("jobs", key)).includes(id));
      });
      // An isolated node still serves its index to clients.
      for (const id of down) {
        if (fault === "crash") sim.node(id).crash();
        else sim.network.partition([id]);
      }
      await time.run(5_000);
      let runs = 0;
      const { backend, failures } = work(() => runs++);
      backend.avoided = down;
      await until(8_000, () => runs === available.length);
      await until(20_000, () => failures.includes("outage"));
      if (fault === "crash") for (const id of down) sim.node(id).restart();
      else sim.network.heal();
      await until(2 * LEASE_MS, () => runs === keys.length);
    });
  }
}

test("a job with no intact copy holds up only its partition, until it is discarded", async () => {
  const { sim, time, queue, work, until, finish } = await start();
  const keys: UserKey[] = [...Array(20).keys()].map((at) => [at % 2 === 0 ? "a" : "b", at]);
  await finish(Promise.all(keys.map((key) => queue.enqueue(key, "value"))));
  await time.run(1_000);
  const key = toFullKey("jobs", keys[0]!);
  const owners = sim.layout.ownersOf(key);
  for (const id of owners) assert.ok(sim.node(id).damage(key));
  const tenants: unknown[] = [];
  const { failures } = work((job) => tenants.push(job.key[0]));
  await until(20_000, () => failures.includes("outage"));
  await finish(queue.enqueue(["b", 100], "value"));
  await until(5_000, () => tenants.filter((tenant) => tenant === "b").length === 11);
  for (const id of owners) sim.node(id).discardDamaged(key);
  await until(LEASE_MS, () => tenants.length === 20);
});

test("a closing store gives back a job whose claim gets its response late", async () => {
  const { time, queue, work, until, finish } = await start(false, 3);
  await finish(queue.enqueue("k", "value"));
  const { backend, db, failures } = work(() => assert.fail("the job has started"));
  const submit = backend.submit.bind(backend);
  let isClaiming = false;
  backend.submit = (request, settle) => {
    if (isClaiming || request.operation !== "mutate") return submit(request, settle);
    isClaiming = true;
    return submit(request, (outcome) => time.after(4_000, () => settle(outcome)));
  };
  await until(1_000, () => isClaiming);
  await finish(db.close());
  const job = await finish(queue.get("k"));
  assert.deepEqual([job?.state, job?.failures, failures], ["ready", 0, []]);
});

test("a closing store waits only drainMs for a worker that cannot give its job back", async () => {
  const { sim, queue, work, until, finish } = await start(false, 3);
  const jobs: Job<string>[] = [];
  const { backend, db } = work((job) => (jobs.push(job), never()));
  await finish(queue.enqueue("k", "value"));
  await until(1_000, () => jobs.length === 1);
  backend.cut = { isOneWay: false, drops: true };
  const [closedAt, drainMs] = [sim.now, 5_000];
  await finish(db.close(), 20_000);
  assert.deepEqual([sim.now - closedAt, jobs[0]!.signal.aborted], [drainMs, true]);
  assert.equal((await finish(queue.get("k")))?.state, "running");
});

test("a worker moves a backlog of large jobs in pages of a few megabytes", async (t) => {
  const { queue, work, until, finish } = await start(false, 3);
  const value = "x".repeat(2 ** 19);
  for (let job = 0; job < 40; job++) await finish(queue.enqueue(`${job}`, value, { delayMs: 1 }));
  const list = t.mock.method(JobStore.prototype, "list");
  let runs = 0;
  work(() => runs++);
  await until(20_000, () => runs === 40);
  const limits = list.mock.calls.flatMap(({ arguments: [state, { limit }] }) => {
    return state === "delayed" ? [limit] : [];
  });
  // The first page comes before the worker knows the size of the jobs.
  assert.deepEqual(new Set(limits), new Set([16, 8]));
});

test("a worker reads a job again that has changed since its signal", async (t) => {
  const { time, queue, work, until, finish } = await start();
  const started: string[] = [];
  work(({ value }) => void started.push(value));
  await time.run(1_000);
  const write = Reflect.get(JobStore.prototype, "send");
  let isReplaced = false;
  t.mock.method(
    JobStore.prototype,
    "send",
    async function (this: JobStore, ...request: Parameters<typeof write>) {
      if (JSON.stringify(request[0]).includes("internal|update-job") && !isReplaced) {
        isReplaced = true;
        await queue.cancel("a");
        await queue.enqueue("a", "second");
      }
      return write.apply(this, request);
    },
  );
  await finish(queue.enqueue("a", "first"));
  await until(1_000, () => started.length > 0);
  assert.deepEqual(started, ["second"]);
});
