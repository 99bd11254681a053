/** One producer adds empty jobs, and then workers complete them. A load returns their number. */
import { Queue as BullQueue, Worker } from "bullmq";
import type { Queue, Store } from "gramme";
import { mapConcurrent } from "#src/client/request/map-concurrent.ts";

const JOBS = 3_000;
const TENANTS = 100;
const CONCURRENCY = 64;

export function queuesOf(db: Store): Record<"group" | "sharded" | "ordered", Queue<unknown>> {
  return {
    group: db.group("jobs").queue("grouped-jobs"),
    sharded: db.queue("sharded-jobs"),
    ordered: db.group("jobs").queue("ordered-jobs", undefined, { ordered: true }),
  };
}

/** It ends when the last completion is stored. */
export async function runJobs(queue: Queue<unknown>, workers = 1): Promise<number> {
  const numbers = [...Array(JOBS).keys()];
  await mapConcurrent(numbers, (job) => queue.enqueue([job % TENANTS, job], {}), CONCURRENCY);
  const stop = new AbortController();
  let count = 0;
  const options = { concurrency: CONCURRENCY / workers, signal: stop.signal };
  const handler = (): unknown => ++count === JOBS && stop.abort();
  await Promise.all(Array.from({ length: workers }, () => queue.work(handler, options)));
  return JOBS;
}

export async function runBullJobs(name: string, port: number): Promise<number> {
  const connection = { host: "127.0.0.1", port };
  const queue = new BullQueue(name, { connection });
  const options = { connection, concurrency: CONCURRENCY, autorun: false };
  const worker = new Worker(name, async () => {}, options);
  let [added, completed] = [0, 0];
  await Promise.all(
    Array.from({ length: CONCURRENCY }, async () => {
      while (added++ < JOBS) await queue.add("job", {});
    }),
  );
  await new Promise<void>((resolve, reject) => {
    worker.on("error", reject).on("completed", () => ++completed === JOBS && resolve());
    worker.run().catch(reject);
  });
  await Promise.all([queue.close(), worker.close(true)]);
  return JOBS;
}
