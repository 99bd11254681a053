/**
 * Measures the peak rate of puts on three node processes with default settings. It then starts puts
 * with a deadline of one second at twice that rate, regardless of their outcomes.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { bytes, type GrammeError } from "gramme";
import { connect } from "gramme/client";
import { type Nodes, startNodes } from "./nodes.ts";

export interface OverloadResult {
  readonly peakPerSecond: number;
  /** The puts that succeeded while the load lasted, within a second of the time they were due. */
  readonly timelyPerSecond: number;
  readonly calls: number;
  /** The number of failures with each code. */
  readonly failures: Readonly<Record<string, number>>;
}

type Put = (options?: typeof DEADLINE) => Promise<unknown>;

const DEADLINE = { timeoutMs: 1_000 };
const VALUE = new Uint8Array(100);
const KEYS = 100_000;
const PEAK_CALLERS = 1_024;

export async function benchOverload(seconds: number): Promise<OverloadResult> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-overload-"));
  let nodes: Nodes | undefined = undefined;
  try {
    nodes = await startNodes(dir);
    await using store = await connect(nodes.addresses);
    const bucket = store.bucket("load", bytes);
    let count = 0;
    const put: Put = (options) => bucket.put(`k${count++ % KEYS}`, VALUE, options);
    const warmUp = await measurePeak(put, seconds);
    return await overload(put, Math.max(warmUp, await measurePeak(put, seconds)), seconds);
  } finally {
    await nodes?.stop();
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatOverload(result: OverloadResult): string {
  const { peakPerSecond, timelyPerSecond, calls, failures } = result;
  return (
    `peak: ${peakPerSecond} puts/s; at twice that rate: ${timelyPerSecond}/s within a second\n` +
    `failures of ${calls} puts: ${JSON.stringify(failures)}`
  );
}

async function measurePeak(put: Put, seconds: number): Promise<number> {
  const startedAt = performance.now();
  let count = 0;
  const caller = async (): Promise<void> => {
    for (; performance.now() < startedAt + 1_000 * seconds; count++) await put();
  };
  await Promise.all(Array.from({ length: PEAK_CALLERS }, caller));
  return Math.round((1_000 * count) / (performance.now() - startedAt));
}

async function overload(put: Put, peakPerSecond: number, seconds: number): Promise<OverloadResult> {
  const calls = Math.round(2 * peakPerSecond * seconds);
  const failures: Record<string, number> = { OUTCOME_UNKNOWN: 0 };
  const counts = { ended: 0, timely: 0 };
  const startedAt = performance.now();
  const endsAt = startedAt + 1_000 * seconds;
  const onFailure = ({ code }: GrammeError): void => {
    counts.ended++;
    failures[code] = (failures[code] ?? 0) + 1;
  };
  for (let index = 0, now = startedAt; index < calls; index++) {
    const dueAt = startedAt + ((endsAt - startedAt) * index) / calls;
    for (; now < dueAt; now = performance.now()) await sleep(1);
    put(DEADLINE).then(() => {
      counts.ended++;
      if (performance.now() <= Math.min(endsAt, dueAt + DEADLINE.timeoutMs)) counts.timely++;
    }, onFailure);
  }
  while (counts.ended < calls) await sleep(10);
  return { peakPerSecond, timelyPerSecond: Math.round(counts.timely / seconds), calls, failures };
}
