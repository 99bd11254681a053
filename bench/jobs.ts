/**
 * Compares BullMQ on three in-memory nodes with BullMQ on a Redis primary that has two replicas.
 * One producer adds empty jobs, and then one worker completes them. Redis replicates
 * asynchronously here, because BullMQ does not send `WAIT`.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Queue, Worker } from "bullmq";
import { table, measuredOf } from "./report.ts";
import { startGrammeRedis } from "./stores/gramme.ts";
import { cpuMicroseconds } from "./stores/processes.ts";
import { startRedis } from "./stores/redis.ts";
import type { RedisStore } from "./stores/resp-client.ts";

export interface JobsCell {
  readonly name: string;
  /** Jobs that are added and completed per second. */
  readonly rate: number;
  /** Microseconds of CPU time per job, summed over the servers. */
  readonly cpuUs: number;
}

const JOBS = 3_000;
const CONCURRENCY = 64;

/**
 * With `profileDir`, one more round runs under the profiler and is not counted. `baseline` is
 * another built checkout, which is measured in the same rounds.
 */
export async function benchJobs(
  rounds: number,
  profileDir?: string,
  baseline?: string,
): Promise<readonly JobsCell[]> {
  const dir = mkdtempSync(join(tmpdir(), "gramme-jobs-"));
  const gramme = await startGrammeRedis({ profileDir });
  const others = baseline === undefined ? [] : [await startGrammeRedis({ checkout: baseline })];
  const stores = [gramme, ...others, await startRedis(dir, false)];
  const results = stores.map((): Omit<JobsCell, "name">[] => []);
  try {
    // The first round is the warm-up. The clients use another node in each round.
    for (let round = 0; round <= rounds; round++) {
      const order = [...stores.entries()];
      for (const [at, store] of round % 2 === 0 ? order : order.toReversed()) {
        const result = await runJobs(store, `{jobs${round}}`, round);
        if (round > 0) results[at]!.push(result);
      }
    }
    if (profileDir !== undefined) {
      await gramme.profile("jobs", () => runJobs(gramme, "{profile}", 0));
    }
  } finally {
    await Promise.all(stores.map((store) => store.stop()));
    rmSync(dir, { recursive: true });
  }
  return ["Gramme", ...others.map(() => "Baseline"), "Redis"].map((name, at) => ({
    name,
    rate: measuredOf(results[at]!.map(({ rate }) => rate)).median,
    cpuUs: measuredOf(results[at]!.map(({ cpuUs }) => cpuUs)).median,
  }));
}

export function formatJobs(cells: readonly JobsCell[]): string {
  const others = cells.slice(1);
  const rows = cells.map(({ name, rate, cpuUs }) => {
    const ratios = others.map((other) => (rate / other.rate).toFixed(2));
    return [name, rate.toFixed(0), ...ratios, cpuUs.toFixed(0)];
  });
  const titles = others.map(({ name }) => `÷ ${name}`);
  return table(["Store", "Jobs/s", ...titles, "Server CPU per job, µs"], rows, 1);
}

async function runJobs(
  { ports, pids }: RedisStore,
  name: string,
  round: number,
): Promise<Omit<JobsCell, "name">> {
  const connection = { host: "127.0.0.1", port: ports[round % ports.length]! };
  const queue = new Queue(name, { connection });
  const options = { connection, concurrency: CONCURRENCY, autorun: false };
  const worker = new Worker(name, async () => {}, options);
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  const [startedAt, cpuBefore] = [performance.now(), cpuMicroseconds(pids)];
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
  const rate = (JOBS * 1_000) / (performance.now() - startedAt);
  const cpuUs = (cpuMicroseconds(pids) - cpuBefore) / JOBS;
  await Promise.all([queue.close(), worker.close()]);
  return { rate, cpuUs };
}
