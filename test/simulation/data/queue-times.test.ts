/** Tests that jobs start on time although the clocks of clients and nodes are wrong. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualTime } from "#src/app-sim/virtual-time.ts";
import "#src/client/api/queues/queue-client.ts";
import { Store } from "#src/client/api/store.ts";
import { Random } from "#src/core/base/random.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { BulkService } from "../../support/simulator/queues/bulk-service.ts";
import { ClientProcess } from "../../support/simulator/queues/client-process.ts";
import { ProcessBackend } from "../../support/simulator/queues/process-backend.ts";

const HOUR_MS = 3_600_000;

/** Starts a worker, and a producer whose clock is wrong by `offsetMs`. */
async function start(offsetMs: number, ordered: boolean, options?: Partial<SimulationOptions>) {
  const sim = new Simulation({
    seed: 1,
    buckets: { jobs: { indexes: QUEUE_INDEXES, ...(ordered && { tenantLimit: 1 }) } },
    ...options,
  });
  const random = new Random(1);
  const [time, bulk] = [new VirtualTime(sim, random), new BulkService(sim)];
  const connect = () => {
    const backend = new ProcessBackend(sim, bulk, new ClientProcess(sim, time, random), random);
    const db = new Store({ backend, rows: backend, status: async () => [] });
    return { backend, queue: db.queue<number>("jobs", undefined, { ordered }) };
  };
  const [worker, { backend, queue }] = [connect(), connect()];
  backend.clock.offsetMs = offsetMs;
  await time.run(1_000);
  let lateMs: number | undefined;
  void worker.queue.work(({ value }) => (lateMs = sim.now - value));
  /** Enqueues a job, and requires that it starts within `toleranceMs` of its virtual time. */
  const runJob = async (delayMs: number, toleranceMs: number): Promise<void> => {
    lateMs = undefined;
    void queue.enqueue(["tenant", sim.now], sim.now + delayMs, { delayMs });
    await time.run(delayMs + toleranceMs, () => lateMs !== undefined);
    assert.ok(lateMs! >= -2 * sim.settings.wall.offsetMsMax - 1, `it was ${lateMs} ms late`);
  };
  return { time, backend, runJob };
}

test("an ordered job without a delay does not wait for the time of its producer", async () => {
  await (await start(HOUR_MS, true)).runJob(0, 150);
});

test("a delay counts from the cluster's time, even if the enqueue has to be resent", async () => {
  const { time, backend, runJob } = await start(-HOUR_MS, false);
  backend.cut = { isOneWay: false, drops: true };
  time.after(100, () => (backend.cut = undefined));
  // The delay begins with the commit, which follows the timeout of the lost request.
  await runJob(2_000, 5_000);
});

for (const direction of ["request", "response"]) {
  test(`a slow ${direction} of an enqueue makes no job early, and no later job late`, async () => {
    const { time, backend, runJob } = await start(-HOUR_MS, false);
    backend.cut = { isOneWay: direction === "response", drops: false };
    time.after(300, () => (backend.cut = undefined));
    await runJob(2_000, 1_000);
    await runJob(2_000, 100);
  });
}

test("a delayed job starts on time although the clocks of the nodes differ", async () => {
  const options = { wall: { offsetMsMax: 20 }, network: { delayMsMean: 2 } };
  const { runJob } = await start(0, false, options);
  for (let job = 0; job < 100; job++) await runJob(300, 500);
});
