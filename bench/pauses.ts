/**
 * Measures how long background work holds the event loop. Three nodes are filled with small rows,
 * and then go through a refill, a rebalance and a compaction. A probe in each node records the CPU
 * time of every turn of its event loop, including garbage collection (see `usage-probe.ts`).
 *
 * The refill and the rebalance run without clients, so the scheduler does not slow them down.
 */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { connect, type Store } from "#src/client/index.ts";
import { CLI, freePorts, NodeProcess } from "./nodes.ts";
import { columns } from "./record.ts";
import type { TurnUsage, UsageQuery } from "./usage-probe.ts";

export interface PausesResult {
  readonly engine: "memory" | "log";
  readonly keys: number;
  readonly work: string;
  /** The CPU time of all nodes. */
  readonly cpuMs: number;
  /** The turns that took at least `BUSY_MS`. The percentiles describe only these. */
  readonly turns: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly longestMs: number;
  readonly turnsOverLimit: number;
}

const PROBE = ["--import", new URL("./usage-probe.js", import.meta.url).href];
const VALUE = "v".repeat(100);
const LIMIT_MS = 5;
const BUSY_MS = 0.5;
const IN_FLIGHT = { filling: 512, watched: 16 };
/** Compaction starts when a third of a segment is dead, so these overwrites do not trigger it. */
const UNWATCHED_SHARE = 1 / 5;
const OVERWRITES_PER_POLL = 5_000;
/** A joining node listens before it has finished starting. */
const STARTUP_MS = 2_000;
const POLL_INTERVAL_MS = 20;
const WRITE_TIMEOUT_MS = 30_000;
const WITHIN_MS = 600_000;

export async function benchPauses(
  engine: PausesResult["engine"],
  keys: number,
): Promise<readonly PausesResult[]> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-pauses-"));
  const addresses = (await freePorts(4)).map((port) => `127.0.0.1:${port}`);
  const entries = addresses.map((address, index) => `n${index}=${address}`);
  const nodes = addresses.map((address, index) => {
    const id = `n${index}`;
    const cluster = index < 3 ? ["--peers", entries.slice(0, 3).join()] : ["--join", addresses[0]!];
    const storage = engine === "log" ? ["--data-dir", join(dir, id)] : ["--memory"];
    const args = ["--id", id, "--listen", address, ...cluster, ...storage];
    return new NodeProcess(id, args, WITHIN_MS, PROBE);
  });
  const [members, wiped, joiner] = [nodes.slice(0, 3), nodes[2]!, nodes[3]!];
  const results: PausesResult[] = [];
  const measure = async (
    work: string,
    watched: readonly NodeProcess[],
    action: () => Promise<unknown>,
  ): Promise<void> => {
    const before = await usageOf(watched, { watchesTurns: true });
    await action();
    const after = await usageOf(watched, { watchesTurns: false });
    results.push({ engine, keys, work, ...summarize(before, after) });
  };
  try {
    await Promise.all(members.map((node) => node.start()));
    await using store = await connect(addresses.slice(0, 3));
    await write(store, 0, keys, IN_FLIGHT.filling);
    if (engine === "log") {
      const unwatched = Math.floor(keys * UNWATCHED_SHARE);
      await write(store, 0, unwatched, IN_FLIGHT.filling);
      await measure("compaction", members, () => overwriteUntilCompacted(store, unwatched, keys));
    }
    await wiped.kill();
    await rm(join(dir, wiped.id), { recursive: true, force: true });
    const refilled = wiped.start();
    await waitUntilListening(addresses[2]!);
    await measure("refill", members, () => refilled);
    const joined = joiner.start();
    await waitUntilListening(addresses[3]!);
    await sleep(STARTUP_MS);
    const add = [CLI, "layout", "apply", "--add", entries[3]!, "--node", addresses[0]!];
    await measure("rebalance", nodes, () =>
      Promise.all([promisify(execFile)(process.execPath, add, { timeout: WITHIN_MS }), joined]),
    );
    return results;
  } finally {
    await Promise.all(nodes.map((node) => node.kill()));
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatPauses(results: readonly PausesResult[]): string {
  const head = ["work", "CPU s", "turns", "p50 ms", "p99 ms", "longest", `over ${LIMIT_MS} ms`];
  const rows = results.map((result) => [
    `${result.work}, ${result.engine}, ${result.keys} keys`,
    (result.cpuMs / 1_000).toFixed(1),
    String(result.turns),
    ...[result.p50Ms, result.p99Ms, result.longestMs].map((ms) => ms.toFixed(1)),
    String(result.turnsOverLimit),
  ]);
  return columns([head, ...rows]);
}

function usageOf(nodes: readonly NodeProcess[], query: UsageQuery): Promise<readonly TurnUsage[]> {
  return Promise.all(nodes.map((node) => node.ask<TurnUsage>(query)));
}

function summarize(
  before: readonly TurnUsage[],
  after: readonly TurnUsage[],
): Omit<PausesResult, "engine" | "keys" | "work"> {
  const busy = after.flatMap(({ turnsMs }) => turnsMs).filter((ms) => ms >= BUSY_MS);
  busy.sort((left, right) => left - right);
  const quantile = (share: number): number => busy[Math.floor((busy.length - 1) * share)] ?? 0;
  return {
    cpuMs: after.reduce((sum, { cpuMs }, index) => sum + cpuMs - before[index]!.cpuMs, 0),
    turns: busy.length,
    p50Ms: quantile(0.5),
    p99Ms: quantile(0.99),
    longestMs: quantile(1),
    turnsOverLimit: busy.filter((ms) => ms > LIMIT_MS).length,
  };
}

/** Waits until a node has loaded its code, which would otherwise count as one long turn. */
async function waitUntilListening(address: string): Promise<void> {
  const [host, port] = address.split(":");
  const deadline = performance.now() + WITHIN_MS;
  for (;;) {
    const socket = createConnection(Number(port), host);
    try {
      await once(socket, "connect");
      return;
    } catch (error) {
      if (performance.now() > deadline) throw error;
      await sleep(POLL_INTERVAL_MS);
    } finally {
      socket.destroy();
    }
  }
}

async function overwriteUntilCompacted(store: Store, from: number, keys: number): Promise<void> {
  for (let at = from; !(await hasCompacted(store)); at += OVERWRITES_PER_POLL) {
    const start = at % keys;
    await write(store, start, Math.min(start + OVERWRITES_PER_POLL, keys), IN_FLIGHT.watched);
  }
}

async function hasCompacted(store: Store): Promise<boolean> {
  return (await store.status()).every(({ log }) => (log?.compactions ?? 0) > 0);
}

async function write(store: Store, from: number, to: number, inFlight: number): Promise<void> {
  let next = from;
  const work = async (): Promise<void> => {
    while (next < to) await store.put(`key-${next++}`, VALUE, { timeoutMs: WRITE_TIMEOUT_MS });
  };
  await Promise.all(Array.from({ length: inFlight }, work));
}
