/**
 * Compares queues on three in-memory nodes with BullMQ on those nodes, and on a Redis primary that
 * has two replicas. One producer adds empty jobs, and then the workers complete them. Redis
 * replicates asynchronously here, because BullMQ does not send `WAIT`.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Queue as GrammeQueue, type Store } from "gramme";
import { mapConcurrent } from "#src/client/request/map-concurrent.ts";
import { queuesOf, runBullJobs, runJobs } from "./job-loads.ts";
import {
  machineAndVersions,
  measuredOf,
  rate as formatRate,
  replaceResults,
  table,
  today,
} from "./report.ts";
import { startGrammeRedis } from "./stores/gramme.ts";
import { cpuMicroseconds, versionOf } from "./stores/processes.ts";
import { startRedis } from "./stores/redis.ts";
import type { RedisStore } from "./stores/resp-client.ts";

export interface JobsCell {
  readonly name: string;
  /** Jobs that are added and completed per second. */
  readonly rate: number;
  /** Microseconds of CPU time per job, summed over the servers. */
  readonly cpuUs: number;
}

type Result = Omit<JobsCell, "name">;

export interface JobsReport {
  readonly cells: readonly JobsCell[];
  /** By how many milliseconds each delayed job has started after its time, in ascending order. */
  readonly latenessMs: ReadonlyMap<string, readonly number[]>;
}

/** The compiler takes a large share of the first rounds. */
const WARM_UP_ROUNDS = 3;
const WAITING_JOBS = 1_000_000;
const JOBS_PER_TRANSACTION = 500;
const TIMED = { jobs: 500, withinMs: 10_000 };
const DAY_MS = 86_400_000;

/** With `profileDir`, one more round of each kind runs under the profiler and is not counted. */
export async function benchJobs(rounds: number, profileDir?: string): Promise<JobsReport> {
  const dir = mkdtempSync(join(tmpdir(), "gramme-jobs-"));
  const [gramme, full] = [await startGrammeRedis({ profileDir }), await startGrammeRedis()];
  const redis = await startRedis(dir, false);
  const [db, fullDb] = [await connect(gramme.addresses), await connect(full.addresses)];
  const { group: grouped, sharded, ordered } = queuesOf(db);
  const crowded = fullDb.group("jobs").queue("crowded");
  const bullOn = (store: RedisStore) => (round: number) => runBull(store, `{jobs${round}}`, round);
  const contenders = new Map<string, (round: number) => Promise<Result>>([
    ["Queue in a group", () => runQueue(gramme, grouped)],
    ["The same, with four workers", () => runQueue(gramme, grouped, 4)],
    ["The same, with 1,000,000 delayed jobs", () => runQueue(full, crowded)],
    ["The same, ordered", () => runQueue(gramme, ordered)],
    ["Sharded queue", () => runQueue(gramme, sharded)],
    ["BullMQ on Gramme", bullOn(gramme)],
    ["BullMQ on Redis", bullOn(redis)],
  ]);
  const results = new Map([...contenders.keys()].map((name): [string, Result[]] => [name, []]));
  try {
    const latenessMs = new Map([
      ["In a group", await latenessOf(grouped)],
      ["Sharded", await latenessOf(sharded)],
    ]);
    await addDelayedJobs(fullDb, crowded);
    // The clients of BullMQ use another node in each round.
    for (let round = 0; round < WARM_UP_ROUNDS + rounds; round++) {
      for (const [name, run] of round % 2 === 0 ? contenders : [...contenders].toReversed()) {
        const result = await run(round);
        if (round >= WARM_UP_ROUNDS) results.get(name)!.push(result);
      }
    }
    if (profileDir !== undefined) {
      await gramme.profile("queue", () => runQueue(gramme, grouped));
      await gramme.profile("bullmq", () => runBull(gramme, "{profile}", 0));
    }
    const cells = [...results].map(([name, all]) => ({
      name,
      rate: measuredOf(all.map(({ rate }) => rate)).median,
      cpuUs: measuredOf(all.map(({ cpuUs }) => cpuUs)).median,
    }));
    return { cells, latenessMs };
  } finally {
    await Promise.all([db.close(), fullDb.close()]);
    await Promise.all([gramme, full, redis].map((store) => store.stop()));
    rmSync(dir, { recursive: true });
  }
}

export function formatJobs({ cells, latenessMs }: JobsReport): string {
  const others = cells.filter(({ name }) => name.startsWith("BullMQ"));
  const rates = cells.map(({ name, rate, cpuUs }) => {
    const ratios = others.map((other) => (rate / other.rate).toFixed(2));
    return [name, formatRate(rate), ...ratios, formatRate(cpuUs)];
  });
  const titles = others.map(({ name }) => `÷ ${name}`);
  const lateness = [...latenessMs].map(([name, all]) => {
    return [
      name,
      ...[0, 0.5, 0.99, 1].map((share) => `${all[Math.ceil(share * (all.length - 1))]}`),
    ];
  });
  return [
    table(["Queue", "Jobs/s", ...titles, "Server CPU per job, µs"], rates, 1),
    table(
      ["Start after the job's time, ms", "Earliest", "Median", "99th percentile", "Latest"],
      lateness,
      1,
    ),
  ].join("\n\n");
}

export function publishJobs(report: JobsReport, rounds: number): void {
  const versions = machineAndVersions([{ name: "Redis", version: versionOf("redis-server") }]);
  const conditions = `Measured on ${today()}, as the median of ${rounds} rounds.\n${versions}`;
  replaceResults("jobs", [formatJobs(report), conditions]);
}

function runQueue(store: RedisStore, queue: GrammeQueue<unknown>, workers = 1): Promise<Result> {
  return measure(store, () => runJobs(queue, workers));
}

function runBull(store: RedisStore, name: string, round: number): Promise<Result> {
  return measure(store, () => runBullJobs(name, store.ports[round % store.ports.length]!));
}

async function measure({ pids }: RedisStore, run: () => Promise<number>): Promise<Result> {
  const [startedAt, cpuBefore] = [performance.now(), cpuMicroseconds(pids)];
  const jobs = await run();
  const rate = (jobs * 1_000) / (performance.now() - startedAt);
  return { rate, cpuUs: (cpuMicroseconds(pids) - cpuBefore) / jobs };
}

async function addDelayedJobs(db: Store, queue: GrammeQueue<unknown>): Promise<void> {
  const batches = [...Array(WAITING_JOBS / JOBS_PER_TRANSACTION).keys()];
  const add = (batch: number): Promise<void> =>
    db.transaction((tx) => {
      for (let job = 0; job < JOBS_PER_TRANSACTION; job++) {
        tx.in(queue).enqueue([`tenant ${batch}/${job}`], {}, { delayMs: DAY_MS });
      }
    });
  await mapConcurrent(batches, add, 2);
}

/** The jobs are enqueued while the worker is idle, each up to a second before its time. */
async function latenessOf(queue: GrammeQueue<unknown>): Promise<number[]> {
  const stop = new AbortController();
  const latenessMs: number[] = [];
  const worker = queue.work(
    ({ value }) => latenessMs.push(Date.now() - Number(value)) === TIMED.jobs && stop.abort(),
    { signal: stop.signal },
  );
  await queue.get("declared");
  for (let job = 0; job < TIMED.jobs; job++) {
    await sleep((2 * Math.random() * TIMED.withinMs) / TIMED.jobs);
    const at = Date.now() + Math.floor(1_000 * Math.random() ** 3);
    await queue.enqueue([job], at, { at });
  }
  await worker;
  return latenessMs.sort((one, other) => one - other);
}
