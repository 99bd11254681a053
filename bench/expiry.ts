/**
 * Measures whether tombstone GC keeps up with expiry, on three durable nodes with default settings.
 *
 *     burst   writes distinct keys with a 2 s TTL as fast as possible, which gives the top write
 *             rate, and measures the time from the last expiry until all rows are gone
 *     churn   writes such keys at a third of that rate, and samples rows, disk and RSS
 *
 * The churn runs on new nodes and its growth excludes their idle usage. Memory left over from the
 * burst, the runtime and the disk reserve would otherwise hide a leak.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { bytes, connect, type Store } from "#src/client/index.ts";
import { type Nodes, startNodes } from "./nodes.ts";
import { columns } from "./record.ts";

export interface ExpiryPlan {
  readonly keys: number;
  readonly churnSeconds: number;
}

/** The totals of all nodes. */
interface Usage {
  readonly rows: number;
  readonly diskBytes: number;
  readonly rssBytes: number;
}

export interface ExpiryResult extends ExpiryPlan {
  readonly topWritesPerSecond: number;
  /** Null if rows remained after `DRAIN_MS_MAX`. */
  readonly goneAfterSeconds: number | null;
  readonly churnWritesPerSecond: number;
  readonly failedWrites: number;
  readonly idle: Usage;
  /** The peak usage in each period of the churn. */
  readonly peaks: readonly Usage[];
  /** The peak above `idle` in the last third, divided by that in the middle third. */
  readonly growth: Usage;
}

const TTL_MS = 2_000;
const VALUE = new Uint8Array(100);
const IN_FLIGHT = 256;
/** Bounds the memory of this process if the cluster cannot take the churn's rate. */
const CHURN_IN_FLIGHT_MAX = 2_048;
/** New processes cannot take the churn's rate until their code is compiled. */
const WARM_UP_KEYS = 10_000;
const DRAIN_MS_MAX = 300_000;
const PERIODS_PER_THIRD = 4;
const PERIODS = 3 * PERIODS_PER_THIRD;
/** Usage counts as level up to this growth. Linear growth from zero gives 1.5. */
const LEVEL_GROWTH_MAX = 1.15;
/** A churn below this fraction of its target rate proves nothing, as a stall may have slowed it. */
const RATE_REACHED_MIN = 0.95;
/** Each third must outlast the warm-up's rows and span a cycle of log compaction. */
const CHURN_SECONDS_MIN = 300;
const MIB = 1024 * 1024;

interface Cluster {
  readonly writer: Writer;
  readonly admin: Store;
  readonly nodes: Nodes;
  readonly dir: string;
}

class Writer {
  started = 0;
  stored = 0;
  failed = 0;
  readonly #store: Store;

  constructor(store: Store) {
    this.#store = store;
  }

  async put(): Promise<void> {
    try {
      const bucket = this.#store.bucket("sessions", bytes);
      await bucket.put(`session:${this.started++}`, VALUE, { ttlMs: TTL_MS });
      this.stored++;
    } catch {
      this.failed++;
    }
  }
}

export async function benchExpiry(plan: ExpiryPlan): Promise<ExpiryResult> {
  const { failed: failedInBurst, ...burstResult } = await withCluster((cluster) => {
    return measureBurst(cluster, plan.keys);
  });
  const { failed: failedInChurn, ...churnResult } = await withCluster((cluster) => {
    return measureChurn(cluster, burstResult.topWritesPerSecond / 3, plan.churnSeconds);
  });
  return { ...plan, ...burstResult, ...churnResult, failedWrites: failedInBurst + failedInChurn };
}

export function formatExpiry(result: ExpiryResult): string {
  const { keys, goneAfterSeconds, churnSeconds, idle, peaks, growth } = result;
  const verdict = (ratio: number): string => {
    const trend = ratio <= LEVEL_GROWTH_MAX ? "level" : "GROWING";
    return `${churnSeconds < CHURN_SECONDS_MIN ? "too short" : trend} (x${ratio.toFixed(2)})`;
  };
  const rows = [idle, ...peaks].map((peak, index) => [
    `${Math.round((index * churnSeconds) / PERIODS)} s`,
    `${peak.rows}`,
    `${Math.round(peak.diskBytes / MIB)} MiB`,
    `${Math.round(peak.rssBytes / MIB)} MiB`,
  ]);
  const reached = result.churnWritesPerSecond / (result.topWritesPerSecond / 3);
  const shortfall = reached < RATE_REACHED_MIN ? ", which is BELOW a third of the top rate" : "";
  return [
    `top write rate: ${Math.round(result.topWritesPerSecond)} keys/s`,
    goneAfterSeconds === null
      ? `${keys} expired keys were NOT gone after ${DRAIN_MS_MAX / 1_000} s`
      : `${keys} expired keys were gone ${goneAfterSeconds.toFixed(1)} s after the last expiry`,
    `churn: ${Math.round(result.churnWritesPerSecond)} keys/s${shortfall}`,
    `failed writes in both phases: ${result.failedWrites}`,
    columns([
      ["peak until", "rows", "disk", "RSS"],
      ...rows,
      ["trend", verdict(growth.rows), verdict(growth.diskBytes), verdict(growth.rssBytes)],
    ]),
    "The trend compares the last third with the middle third, without the usage at 0 s.",
  ].join("\n");
}

async function withCluster<Result>(run: (cluster: Cluster) => Promise<Result>): Promise<Result> {
  const dir = mkdtempSync(join(tmpdir(), "gramme-expiry-"));
  let nodes: Nodes | undefined = undefined;
  try {
    nodes = await startNodes(dir);
    await using store = await connect(nodes.addresses);
    await using admin = await connect(nodes.addresses);
    return await run({ writer: new Writer(store), admin, nodes, dir });
  } finally {
    await nodes?.stop();
    rmSync(dir, { recursive: true, force: true });
  }
}

async function measureBurst({ writer, admin, nodes }: Cluster, keys: number) {
  const rowsBefore = await countRows(admin);
  const topWritesPerSecond = await burst(writer, keys);
  // Each node adds the row that stores its GC epoch.
  const goneAfterSeconds = await drain(admin, rowsBefore + nodes.processes.length);
  return { topWritesPerSecond, goneAfterSeconds, failed: writer.failed };
}

async function measureChurn(cluster: Cluster, perSecond: number, seconds: number) {
  const { writer } = cluster;
  const idle = await usageOf(cluster);
  await burst(writer, WARM_UP_KEYS);
  const [peaks, churnWritesPerSecond] = await Promise.all([
    samplePeaks(seconds, () => usageOf(cluster)),
    churn(writer, perSecond, seconds),
  ]);
  const middle = peakOf(peaks.slice(PERIODS_PER_THIRD, -PERIODS_PER_THIRD));
  const last = peakOf(peaks.slice(-PERIODS_PER_THIRD));
  const growth = mapUsage((field) => (last[field] - idle[field]) / (middle[field] - idle[field]));
  return { churnWritesPerSecond, idle, peaks, growth, failed: writer.failed };
}

/** Returns the writes per second. */
async function burst(writer: Writer, keys: number): Promise<number> {
  const startedAt = performance.now();
  const loop = async (): Promise<void> => {
    while (writer.started < keys) await writer.put();
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, loop));
  return writer.stored / secondsSince(startedAt);
}

async function drain(admin: Store, rowsLeft: number): Promise<number | null> {
  const expiredAt = performance.now() + TTL_MS;
  while ((await countRows(admin)) > rowsLeft) {
    if (performance.now() > expiredAt + DRAIN_MS_MAX) return null;
    await sleep(250);
  }
  return secondsSince(expiredAt);
}

/** Returns the writes per second that succeeded. */
async function churn(writer: Writer, perSecond: number, seconds: number): Promise<number> {
  const [first, storedBefore, startedAt] = [writer.started, writer.stored, performance.now()];
  const inFlight = (): number => writer.started - writer.stored - writer.failed;
  while (secondsSince(startedAt) < seconds) {
    const due = first + perSecond * secondsSince(startedAt);
    while (writer.started < due && inFlight() < CHURN_IN_FLIGHT_MAX) void writer.put();
    await sleep(5);
  }
  while (inFlight() > 0) await sleep(5);
  return (writer.stored - storedBefore) / secondsSince(startedAt);
}

async function samplePeaks(seconds: number, sample: () => Promise<Usage>): Promise<Usage[]> {
  const startedAt = performance.now();
  const peaks: Usage[] = [];
  for (let period = 1; period <= PERIODS; period++) {
    const samples: Usage[] = [];
    do {
      await sleep(1_000);
      samples.push(await sample());
    } while (secondsSince(startedAt) < (period * seconds) / PERIODS);
    peaks.push(peakOf(samples));
  }
  return peaks;
}

async function usageOf({ admin, nodes, dir }: Cluster): Promise<Usage> {
  const pids = nodes.processes.map(({ pid }) => pid).join(",");
  const rssKib = execFileSync("ps", ["-o", "rss=", "-p", pids], { encoding: "utf8" });
  const sizes = readdirSync(dir, { recursive: true, encoding: "utf8" }).map(
    // Compaction may have removed the file.
    (file) => statSync(join(dir, file), { throwIfNoEntry: false })?.size ?? 0,
  );
  const rssBytes = 1024 * sum(rssKib.trim().split(/\s+/).map(Number));
  return { rows: await countRows(admin), diskBytes: sum(sizes), rssBytes };
}

async function countRows(admin: Store): Promise<number> {
  return sum((await admin.status()).map(({ keys }) => keys));
}

function peakOf(samples: readonly Usage[]): Usage {
  return mapUsage((field) => Math.max(...samples.map((sample) => sample[field])));
}

function mapUsage(valueOf: (field: keyof Usage) => number): Usage {
  return { rows: valueOf("rows"), diskBytes: valueOf("diskBytes"), rssBytes: valueOf("rssBytes") };
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

function secondsSince(at: number): number {
  return (performance.now() - at) / 1_000;
}
