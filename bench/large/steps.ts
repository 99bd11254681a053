/**
 * The benchmark `large`: three nodes on RocksDB, each with ten times as much data as its cgroup has
 * memory. Each step starts the cluster from the data that `load` has left in the directory.
 */
import { execFile, execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";
import { CLI } from "../../test/support/clusters/cli.ts";
import {
  bytesRead,
  cpuMicroseconds,
  diskBytes,
  ioCounter,
  residentMiB,
  versionOf,
} from "../stores/processes.ts";
import { duration, machineAndVersions, replaceResults, table } from "../report.ts";
import { RespClient } from "../stores/resp-client.ts";
import { LimitedCluster, type LimitedNode, untilIdle } from "./cluster.ts";
import {
  inParallel,
  plainKey,
  randomBelow,
  randomValue,
  RECORD_BYTES,
  recordsByPartition,
  ttlMsOf,
  tupleKey,
} from "./data-set.ts";
import { compareEngines } from "./engines.ts";
import {
  drive,
  grammeTarget,
  operationsOf,
  p99Of,
  runWorkload,
  startKvrocks,
  type Target,
  type Workload,
  type WorkloadResult,
  WORKLOADS,
} from "./ycsb.ts";

export interface LargeOptions {
  readonly keys: number;
  /** The length of each measurement of a rate. */
  readonly seconds: number;
  /** Keeps the data for later runs. Without it, a temporary directory is used. */
  readonly dir: string | undefined;
}

type Options = LargeOptions & { readonly dir: string };

interface StepResult {
  readonly step: string;
  readonly keys: number;
}

interface LoadResult extends StepResult {
  readonly perSecond: number;
  readonly residentByTenth: readonly number[];
}

interface JoinResult {
  readonly seconds: number;
  readonly isComplete: boolean;
  readonly rows: number;
  readonly mibPerSecond: number;
  readonly p99BeforeMs: number;
  readonly p99Ms: number;
  readonly requests: number;
  readonly failed: number;
}

const STEPS: Readonly<Record<string, (options: Options) => Promise<object>>> = {
  load,
  restart,
  repair,
  expiry,
  "slow-disk": slowDisk,
  ycsb,
  kvrocks,
  join: joinNode,
  engines: compareEngines,
};

const LOAD_CALLERS = 512;
const LOAD_BATCH = 100;
/**
 * The load is as fast as the nodes allow, so a write may have to wait for compaction. With W=2, the
 * slowest node would fall behind, and the others would spend their time on hints.
 */
const LOAD_OPTIONS = { w: "all", timeoutMs: 30_000 } as const;
const STALE_KEYS = 1_000;
const EXPIRING_KEYS = 20_000;
const SMALL_STORE_KEYS = 20_000;
const CONNECTIONS = 256;
const PACED_PER_SECOND = 5_100;
const JOIN_STALL_SECONDS_MAX = 600;
const MIB = 2 ** 20;

export async function benchLarge(
  names: readonly string[],
  given: LargeOptions,
): Promise<StepResult[]> {
  const unknown = names.find((name) => !(name in STEPS));
  if (unknown) throw new Error(`${unknown} is not one of ${Object.keys(STEPS).join(", ")}`);
  const dir = given.dir ?? mkdtempSync(join(tmpdir(), "gramme-large-"));
  const results: StepResult[] = [];
  try {
    for (const step of names.length > 0 ? names : Object.keys(STEPS)) {
      results.push({ step, keys: given.keys, ...(await STEPS[step]!({ ...given, dir })) });
      console.log(JSON.stringify(results.at(-1)));
    }
  } finally {
    if (given.dir === undefined) rmSync(dir, { recursive: true, force: true });
  }
  return results;
}

/** Updates the benchmarks page if this run has loaded the keys and completed a join. */
export function publishLarge(results: readonly StepResult[]): void {
  const loaded = results.find(({ step }) => step === "load") as LoadResult | undefined;
  const joined = results.find(({ step }) => step === "join") as JoinResult | undefined;
  if (loaded === undefined || joined?.isComplete !== true) return;
  const count = (value: number): string => Math.round(value).toLocaleString("en-US");
  const { seconds, mibPerSecond, requests, failed, p99Ms, p99BeforeMs } = joined;
  const rows = [
    [`Load of ${count(loaded.keys)} keys`, `${count(loaded.perSecond)} per second`],
    ["Largest resident memory during the load", `${Math.max(...loaded.residentByTenth)} MiB`],
    ["Join", `${count(joined.rows)} keys in ${count(seconds)} s, at ${mibPerSecond} MiB/s`],
    ["Requests during the join", `${count(requests / seconds)} per second, and ${failed} failed`],
    ["Their p99", `${duration(p99Ms)}, and ${duration(p99BeforeMs)} before the join`],
  ];
  const date = new Date().toISOString().slice(0, 10);
  const conditions = `Measured on ${date} in one run.\n${machineAndVersions([])}`;
  replaceResults("large", [table(["Measurement", "Result"], rows), conditions]);
}

/** Any failed write ends the run. */
async function load({ dir, keys }: Options): Promise<object> {
  await using cluster = await LimitedCluster.start(dir);
  const { pids } = cluster;
  const startedAt = performance.now();
  const residentByTenth: number[] = [];
  const slowestMs = await fill(cluster, keys, (index) => {
    if (index % (keys / 50) !== 0 || index === 0) return;
    const resident = Math.round(Math.max(...pids.map((pid) => residentMiB([pid]))));
    const tenth = Math.floor((10 * index) / keys);
    residentByTenth[tenth] = Math.max(resident, residentByTenth[tenth] ?? 0);
    console.error(`${index} keys, ${secondsSince(startedAt)} s, ${resident} MiB resident`);
  });
  const seconds = secondsSince(startedAt);
  await untilIdle(pids);
  const [node] = cluster.nodes as [LimitedNode];
  return {
    perSecond: Math.round(keys / seconds),
    slowestMs,
    residentByTenth,
    rows: await Promise.all(cluster.nodes.map((each) => each.metric("gramme_rows "))),
    nodeMicrosecondsPerKey: Math.round(cpuMicroseconds(pids) / pids.length / keys),
    diskBytesPerKey: Math.round(diskBytes(node.dir) / keys),
    writtenBytesPerKey: Math.round(ioCounter(node.pid, "write_bytes") / keys),
    indexBytesPerKey: round((await node.metric("gramme_memory_row_bytes")) / keys),
  };
}

async function restart({ dir, keys }: Options): Promise<object> {
  await using cluster = await startWithoutScrub(dir);
  const [node] = cluster.nodes as [LimitedNode];
  // The node has a write-ahead log to replay, and nothing in the page cache.
  await drive(64, 5, operationsOf(grammeTarget(cluster), "A", keys / 2));
  await node.stop("SIGKILL");
  evictFiles(node.dir);
  skipScrub(node.dir);
  const startedAt = performance.now();
  await node.start();
  const readySeconds = secondsSince(startedAt);
  const readAtReady = bytesRead(node.pid);
  await sleep(startedAt + 60_000 - performance.now());
  const read = bytesRead(node.pid);
  const percent = round((100 * read) / (keys * RECORD_BYTES));
  return {
    readySeconds,
    readAtReadyMiB: round(readAtReady / MIB),
    readMiB: round(read / MIB),
    percent,
  };
}

/** One node misses the writes, and there are no hints, so only anti-entropy can repair it. */
async function repair({ dir, keys }: Options): Promise<object> {
  await using cluster = await startWithoutScrub(dir, ["--set", "hints.enabled=false"]);
  const stale = cluster.nodes[2]!;
  await stale.stop();
  await inParallel(STALE_KEYS, 16, () =>
    cluster.bucket.put(plainKey(randomBelow(keys / 2)), randomValue()),
  );
  await sleep(5_000);
  for (const node of cluster.nodes) evictFiles(node.dir);
  skipScrub(stale.dir);
  const before = cluster.nodes.slice(0, 2).map(({ pid }) => bytesRead(pid));
  await stale.start();
  before.push(bytesRead(stale.pid));
  const startedAt = performance.now();
  await promisify(execFile)(process.execPath, [CLI, "repair", "--node", cluster.addresses[0]!]);
  return {
    seconds: secondsSince(startedAt),
    moved: await cluster.metric('gramme_anti_entropy_keys_total{result="moved"}'),
    readMiB: cluster.pids.map((pid, at) => round((bytesRead(pid) - before[at]!) / MIB)),
  };
}

async function expiry({ dir }: Options): Promise<object> {
  const smallDir = join(dir, "small");
  rmSync(smallDir, { recursive: true, force: true });
  const small = await (async (): Promise<number> => {
    await using cluster = await LimitedCluster.start(smallDir);
    await fill(cluster, SMALL_STORE_KEYS, () => {});
    return await expiryMicroseconds(cluster);
  })();
  await using cluster = await startWithoutScrub(dir);
  const large = await expiryMicroseconds(cluster);
  return { smallMicroseconds: small, largeMicroseconds: large, ratio: round(large / small) };
}

/** Returns the CPU time of all nodes per key, from before its expiry until its row is gone. */
async function expiryMicroseconds(cluster: LimitedCluster): Promise<number> {
  const expiresAt = performance.now() + 12_000;
  await inParallel(EXPIRING_KEYS, 256, (index) => {
    const ttlMs = Math.round(expiresAt - performance.now());
    return cluster.bucket.put(`${plainKey(index)}-short`, randomValue(), { ttlMs });
  });
  await sleep(expiresAt - performance.now());
  const before = cpuMicroseconds(cluster.pids);
  while ((await cluster.metric("gramme_tombstones_collected_total")) < EXPIRING_KEYS) {
    await sleep(1_000);
  }
  return Math.round((cpuMicroseconds(cluster.pids) - before) / EXPIRING_KEYS);
}

/**
 * All gets go to one node with R=1, first as fast as possible and then at a fixed rate. Another
 * connection reads one key again and again.
 */
async function slowDisk({ dir, keys, seconds }: Options): Promise<object> {
  const [library, flag] = [join(dir, "slow-reads.so"), join(dir, "slow-reads")];
  execFileSync("cc", ["-shared", "-fPIC", "-O2", "-o", library, "bench/large/slow-reads.c"]);
  Object.assign(process.env, { LD_PRELOAD: library, SLOW_READS_FLAG: flag });
  await using cluster = await startWithoutScrub(dir, ["--r", "one"]).finally(() => {
    delete process.env["LD_PRELOAD"];
  });
  await cluster.bucket.configure({ database: 0 });
  const { pid, redisPort } = cluster.nodes[0]!;
  const clients = Array.from({ length: CONNECTIONS }, () => new RespClient(redisPort));
  const getRandom = (caller: number): Promise<unknown> =>
    clients[caller]!.get(plainKey(randomBelow(keys / 2)));
  writeFileSync(flag, "");
  try {
    await drive(CONNECTIONS, seconds / 4, getRandom);
    const readsBefore = ioCounter(pid, "syscr");
    const [cold, cached] = await Promise.all([
      drive(CONNECTIONS, seconds, getRandom),
      cachedLatencies(redisPort, seconds),
    ]);
    const readCalls = ioCounter(pid, "syscr") - readsBefore;
    const [paced, pacedCached] = await Promise.all([
      drive(CONNECTIONS, seconds, paceOf(getRandom)),
      cachedLatencies(redisPort, seconds),
    ]);
    return {
      perSecond: Math.round(cold.length / seconds),
      p99Ms: p99Of(cold),
      cachedP99Ms: p99Of(cached),
      readCallsPerGet: round(readCalls / cold.length),
      pacedPerSecond: Math.round(paced.length / seconds),
      pacedCachedP99Ms: p99Of(pacedCached),
    };
  } finally {
    rmSync(flag);
    for (const client of clients) client.close();
  }
}

/** Spreads the requests of all callers evenly over time. Late requests do not wait. */
function paceOf(run: (caller: number) => Promise<unknown>): typeof run {
  let nextAt = performance.now();
  return async (caller) => {
    const waitMs = (nextAt += 1_000 / PACED_PER_SECOND) - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    return run(caller);
  };
}

async function cachedLatencies(port: number, seconds: number): Promise<number[]> {
  const workerData = { port, key: plainKey(0), seconds };
  const thread = new Worker(new URL("cached-gets.js", import.meta.url), { workerData });
  const [latencies] = (await once(thread, "message")) as [number[]];
  return latencies;
}

async function ycsb(options: Options): Promise<object> {
  await using cluster = await startWithoutScrub(options.dir);
  return await runWorkloads(grammeTarget(cluster), options);
}

async function kvrocks(options: Options): Promise<object> {
  const version = versionOf("kvrocks");
  if (version === undefined) throw new Error("install Kvrocks, or name the other steps");
  await using target = await startKvrocks(join(options.dir, "kvrocks"), options.keys / 2);
  return { version, ...(await runWorkloads(target, options)) };
}

async function runWorkloads(target: Target, { keys, seconds }: Options): Promise<object> {
  const results: Record<string, WorkloadResult> = {};
  for (const workload of Object.keys(WORKLOADS) as Workload[]) {
    results[workload] = await runWorkload(target, workload, keys / 2, seconds);
    console.error(workload, results[workload]);
  }
  return results;
}

/** This step changes the cluster for good. The load is workload B. */
async function joinNode({ dir, keys, seconds: length }: Options): Promise<JoinResult> {
  await using cluster = await startWithoutScrub(dir);
  const run = operationsOf(grammeTarget(cluster), "B", keys / 2);
  const counts = { requests: 0, failed: 0 };
  const latencies: number[] = [];
  const isDone = new AbortController();
  const clients = inParallel(8, 8, async (caller) => {
    for (; !isDone.signal.aborted; counts.requests++) {
      const sentAt = performance.now();
      await run(caller).catch((error: unknown) => console.error(++counts.failed, String(error)));
      latencies.push(performance.now() - sentAt);
      await sleep(5);
    }
  });
  await sleep(length * 1_000);
  const p99BeforeMs = p99Of(latencies.splice(0));
  counts.requests = 0;
  const startedAt = performance.now();
  const node = await cluster.join();
  const isChanging = async (): Promise<boolean> =>
    (await node.metric("gramme_rows ")) === 0 ||
    (await cluster.metric("gramme_layout_changing")) > 0;
  let progress = { rows: 0, at: startedAt };
  while (secondsSince(progress.at) < JOIN_STALL_SECONDS_MAX && (await isChanging())) {
    await sleep(2_000);
    const received = await node.metric("gramme_rows ");
    if (received > progress.rows) progress = { rows: received, at: performance.now() };
    console.error(`${received} rows, ${secondsSince(startedAt)} s`);
  }
  const seconds = secondsSince(startedAt);
  isDone.abort();
  await clients;
  const rows = await node.metric("gramme_rows ");
  const rowMiB = (await node.metric("gramme_row_bytes ")) / MIB;
  const isComplete = !(await isChanging());
  const mibPerSecond = round(rowMiB / seconds);
  return {
    seconds,
    isComplete,
    rows,
    mibPerSecond,
    p99BeforeMs,
    p99Ms: p99Of(latencies),
    ...counts,
  };
}

/** Puts plain keys one by one, and tuple keys in batches. Returns the time of the slowest write. */
async function fill(
  { bucket }: LimitedCluster,
  keys: number,
  onKey: (index: number) => void,
): Promise<number> {
  let slowestMs = 0;
  const records = recordsByPartition(keys);
  await inParallel(keys, LOAD_CALLERS, async (done) => {
    onKey(done);
    const record = records[done]!;
    const [index, isPlain, startedAt] = [record >>> 1, record % 2 === 0, performance.now()];
    const options = { ...LOAD_OPTIONS, ttlMs: ttlMsOf(index) };
    if (isPlain) await bucket.put(plainKey(index), randomValue(), options);
    else if (index % LOAD_BATCH === 0) {
      const items = Array.from({ length: LOAD_BATCH }, (_, at) => {
        return { type: "put", key: tupleKey(index + at), value: randomValue() } as const;
      });
      await bucket.atomicBatch(items, LOAD_OPTIONS);
    }
    slowestMs = Math.max(slowestMs, performance.now() - startedAt);
  });
  return Math.round(slowestMs);
}

async function startWithoutScrub(dir: string, args?: readonly string[]): Promise<LimitedCluster> {
  for (const id of ["n0", "n1", "n2"]) {
    evictFiles(join(dir, id));
    skipScrub(join(dir, id));
  }
  const cluster = await LimitedCluster.start(dir, args);
  await untilIdle(cluster.pids);
  return cluster;
}

/** A start begins with a scrub. With a position beyond the last key, it ends at once. */
function skipScrub(nodeDir: string): void {
  mkdirSync(join(nodeDir, "rocksdb"), { recursive: true });
  writeFileSync(join(nodeDir, "rocksdb", ".scrub"), "\xff", "latin1");
}

/** Cached pages would stay charged to the cgroup that has read them first. */
function evictFiles(dir: string): void {
  const drop = ["dd", "if={}", "iflag=nocache", "count=0", "status=none"];
  execFileSync("sync");
  execFileSync("find", [dir, "-type", "f", "-ignore_readdir_race", "-exec", ...drop, ";"]);
}

function secondsSince(startedAt: number): number {
  return round((performance.now() - startedAt) / 1_000);
}

function round(value: number): number {
  return Math.round(value * 100) / 100;
}
