/**
 * Runs each attack of test/support/faults/attacks.ts against a new cluster. It reports the attacked
 * node's peak resident memory, and the worst latency of an honest client. That client runs in a
 * worker thread, so that the attacker's own work does not delay it.
 */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { startAttackedCluster } from "../test/support/clusters/attacked-cluster.ts";
import { ATTACKS, type AttackTarget } from "../test/support/faults/attacks.ts";
import { columns } from "./record.ts";

export interface AttackResult {
  readonly attack: string;
  readonly scale: number;
  readonly budgetMiB: number;
  readonly peakResidentMiB: number;
  readonly worstLatencyMs: number;
  readonly evictedConnections: number;
}

const BUDGET_MIB = 512;
/** How long the attacker keeps its connections after it has opened the last one. */
const HOLD_MS = 3_000;
const PROBE_INTERVAL_MS = 10;

/** Runs the attacks whose names contain one of `filters`, or all. It needs Linux's /proc. */
export async function benchAttacks(
  scale: number,
  filters: readonly string[],
): Promise<readonly AttackResult[]> {
  const results: AttackResult[] = [];
  for (const [attack, run] of Object.entries(ATTACKS)) {
    if (filters.length > 0 && !filters.some((filter) => attack.includes(filter))) continue;
    await using cluster = await startAttackedCluster(`${BUDGET_MIB}MiB`);
    const target: AttackTarget = { ports: cluster.ports, token: cluster.token };
    const prober = new Worker(new URL(import.meta.url), { workerData: target });
    await once(prober, "message");
    const connections = await run(target, scale);
    await sleep(HOLD_MS);
    prober.postMessage("stop", []);
    const [worstLatencyMs] = (await once(prober, "message")) as [number];
    const { evictedConnections } = (await cluster.status()).memory;
    const peakKiB = /VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${cluster.pid}/status`, "utf8"))![1];
    const peakResidentMiB = Math.round(Number(peakKiB) / 1024);
    const figures = { peakResidentMiB, worstLatencyMs, evictedConnections };
    results.push({ attack, scale, budgetMiB: BUDGET_MIB, ...figures });
    for (const connection of connections) connection.destroy();
    await prober.terminate();
  }
  return results;
}

export function formatAttacks(results: readonly AttackResult[]): string {
  const rows = results.map((result) => [
    result.attack,
    `${result.peakResidentMiB} of ${result.budgetMiB} MiB`,
    `${result.worstLatencyMs} ms`,
    String(result.evictedConnections),
  ]);
  return columns([["attack", "peak RSS", "worst latency", "evicted"], ...rows]);
}

/** Reads a small key through Redis until it is stopped, and then posts its worst latency. */
async function probe({ ports, token }: AttackTarget): Promise<void> {
  const socket = connect(ports.redis, "127.0.0.1").setNoDelay(true);
  const call = async (command: string): Promise<number> => {
    const startedAt = performance.now();
    socket.write(`${command}\r\n`);
    const reply = String((await once(socket, "data"))[0]);
    if (reply.startsWith("-")) throw new Error(`the honest client received ${reply}`);
    return performance.now() - startedAt;
  };
  for (const command of [`AUTH ${token}`, "SET small 1", "GET small"]) await call(command);
  const stop = new AbortController();
  parentPort!.once("message", () => stop.abort());
  parentPort!.postMessage("ready", []);
  let worstMs = 0;
  while (!stop.signal.aborted) {
    worstMs = Math.max(worstMs, await call("GET small"));
    await sleep(PROBE_INTERVAL_MS);
  }
  parentPort!.postMessage(Math.round(worstMs), []);
}

if (!isMainThread) await probe(workerData as AttackTarget);
