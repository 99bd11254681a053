/**
 * Measures whether tombstone GC keeps up with expiry, on three durable nodes with default settings.
 *
 *     burst   writes distinct keys with a 2 s TTL as fast as possible, which gives the top write
 *             rate, and measures the time from the last expiry until all rows are gone
 *     churn   writes such keys at a third of that rate, and samples rows, disk and RSS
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
  /** The peak usage in each tenth of the churn. */
  readonly peaks: readonly Usage[];
  /** The peak of the last three tenths, divided by that of the three before. */
  readonly growth: Usage;
}

const TTL_MS = 2_000;
const VALUE = new Uint8Array(100);
const IN_FLIGHT = 256;
/** Bounds the memory of this process if the cluster cannot take the churn's rate. */
const CHURN_IN_FLIGHT_MAX = 2_048;
const DRAIN_MS_MAX = 300_000;
const PERIODS = 10;
/** Usage counts as level up to this growth. Linear growth from zero gives 1.43. */
const LEVEL_GROWTH_MAX = 1.15;
const MIB = 1024 * 1024;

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
  const dir = mkdtempSync(join(tmpdir(), "gramme-expiry-"));
  const nodes = await startNodes(dir);
  try {
    await using store = await connect(nodes.addresses);
    await using admin = await connect(nodes.addresses);
    const writer = new Writer(store);
    const rowsBefore = await countRows(admin);
    const topWritesPerSecond = await burst(writer, plan.keys);
    // Each node adds the row that stores its GC epoch.
    const goneAfterSeconds = await drain(admin, rowsBefore + nodes.processes.length);
    const [storedBefore, startedAt] = [writer.stored, performance.now()];
    const [peaks] = await Promise.all([
      samplePeaks(plan.churnSeconds, () => usageOf(admin, nodes, dir)),
      churn(writer, topWritesPerSecond / 3, plan.churnSeconds),
    ]);
    const churnWritesPerSecond = (writer.stored - storedBefore) / secondsSince(startedAt);
    const [before, last] = [peakOf(peaks.slice(-6, -3)), peakOf(peaks.slice(-3))];
    const growth = mapUsage((field) => last[field] / before[field]);
    const rates = { topWritesPerSecond, churnWritesPerSecond, failedWrites: writer.failed };
    return { ...plan, ...rates, goneAfterSeconds, peaks, growth };
  } finally {
    await nodes.stop();
    rmSync(dir, { recursive: true, force: true });
  }
}

export function formatExpiry(result: ExpiryResult): string {
  const { keys, goneAfterSeconds, churnSeconds, peaks, growth } = result;
  const verdict = (ratio: number): string =>
    `${ratio <= LEVEL_GROWTH_MAX ? "level" : "GROWING"} (x${ratio.toFixed(2)})`;
  const rows = peaks.map((peak, index) => [
    `${((index + 1) * churnSeconds) / PERIODS} s`,
    `${peak.rows}`,
    `${Math.round(peak.diskBytes / MIB)} MiB`,
    `${Math.round(peak.rssBytes / MIB)} MiB`,
  ]);
  return [
    `top write rate: ${Math.round(result.topWritesPerSecond)} keys/s`,
    goneAfterSeconds === null
      ? `${keys} expired keys were NOT gone after ${DRAIN_MS_MAX / 1_000} s`
      : `${keys} expired keys were gone ${goneAfterSeconds.toFixed(1)} s after the last expiry`,
    `churn: ${Math.round(result.churnWritesPerSecond)} keys/s`,
    `failed writes in both phases: ${result.failedWrites}`,
    columns([
      ["peak until", "rows", "disk", "RSS"],
      ...rows,
      ["trend", verdict(growth.rows), verdict(growth.diskBytes), verdict(growth.rssBytes)],
    ]),
  ].join("\n");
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

async function churn(writer: Writer, perSecond: number, seconds: number): Promise<void> {
  const [first, startedAt] = [writer.started, performance.now()];
  const inFlight = (): number => writer.started - writer.stored - writer.failed;
  while (secondsSince(startedAt) < seconds) {
    const due = first + perSecond * secondsSince(startedAt);
    while (writer.started < due && inFlight() < CHURN_IN_FLIGHT_MAX) void writer.put();
    await sleep(5);
  }
  while (inFlight() > 0) await sleep(5);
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

async function usageOf(admin: Store, { processes }: Nodes, dir: string): Promise<Usage> {
  const pids = processes.map(({ pid }) => pid).join(",");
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
