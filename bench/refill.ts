/**
 * Restarts three nodes one at a time without their data, under load, and waits only for `/readyz`
 * in between. It measures the time from each start to ready, and counts the lost keys.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, GrammeError, type Store } from "#src/client/index.ts";
import { freePorts, NodeProcess } from "./nodes.ts";
import { columns } from "./record.ts";

export interface RefillResult {
  readonly engine: "memory" | "log";
  readonly keys: number;
  /** The time from the start of each process until `/readyz` succeeds. */
  readonly readyMs: readonly number[];
  /** Writes that were acknowledged during the restarts. */
  readonly acknowledged: number;
  readonly lost: number;
}

const VALUE = "v".repeat(100);
/** Requests in flight during loading and verification. More of them share a frame and a sync. */
const CONCURRENCY = 512;
const WRITE_INTERVAL_MS = 5;
const POLL_INTERVAL_MS = 20;
const READY_WITHIN_MS = 600_000;
const ATTEMPTS_MAX = 20;

export async function benchRefill(
  engine: RefillResult["engine"],
  keys: number,
): Promise<RefillResult> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-refill-"));
  const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`);
  const members = addresses.slice(0, 3);
  const peers = members.map((address, index) => `n${index}=${address}`).join(",");
  const nodes = members.map((address, index) => {
    const [id, http] = [`n${index}`, addresses[3 + index]!];
    const args = ["--id", id, "--listen", address, "--peers", peers, "--http", http];
    if (engine === "log") args.push("--data-dir", join(dir, id));
    else args.push("--memory");
    return { http, process: new NodeProcess(id, args, READY_WITHIN_MS) };
  });
  try {
    await Promise.all(nodes.map((node) => node.process.start()));
    await using store = await connect(members);
    const stored = Array.from({ length: keys }, (_, index) => `key-${index}`);
    await forEachKey(stored, (key) => store.put(key, VALUE));
    const restarts = new AbortController();
    const load = writeUntil(store, restarts.signal);
    const readyMs: number[] = [];
    try {
      for (const node of nodes) {
        await node.process.kill();
        await rm(join(dir, node.process.id), { recursive: true, force: true });
        const startedAt = performance.now();
        await Promise.all([node.process.start(), waitForReadyz(node.http, restarts.signal)]);
        readyMs.push(Math.round(performance.now() - startedAt));
      }
    } finally {
      restarts.abort();
    }
    const written = await load;
    let lost = 0;
    await forEachKey([...stored, ...written], async (key) => {
      if ((await store.get(key)) !== VALUE) lost++;
    });
    return { engine, keys, readyMs, acknowledged: written.length, lost };
  } finally {
    await Promise.all(nodes.map((node) => node.process.kill()));
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatRefill(results: readonly RefillResult[]): string {
  const rows = results.map(({ engine, keys, readyMs, acknowledged, lost }) => {
    return [engine, keys, readyMs.join(" "), acknowledged, lost].map(String);
  });
  return columns([["engine", "keys", "ms to ready", "writes meanwhile", "lost"], ...rows]);
}

async function waitForReadyz(address: string, signal: AbortSignal): Promise<void> {
  for (;;) {
    const response = await fetch(`http://${address}/readyz`).catch(() => undefined);
    await response?.arrayBuffer();
    if (response?.status === 200) return;
    await sleep(POLL_INTERVAL_MS, undefined, { signal });
  }
}

/** Returns the keys whose writes were acknowledged. */
async function writeUntil(store: Store, signal: AbortSignal): Promise<readonly string[]> {
  const written: string[] = [];
  for (let index = 0; !signal.aborted; index++) {
    try {
      await store.put(`load-${index}`, VALUE);
      written.push(`load-${index}`);
    } catch (error) {
      if (!(error instanceof GrammeError)) throw error;
    }
    await sleep(WRITE_INTERVAL_MS);
  }
  return written;
}

/** Retries failed requests, because a busy machine may time them out. */
export async function forEachKey(
  keys: readonly string[],
  visit: (key: string) => Promise<unknown>,
): Promise<void> {
  const queue = keys.values();
  const work = async (): Promise<void> => {
    for (const key of queue) {
      for (let attempt = 1; ; attempt++) {
        try {
          await visit(key);
          break;
        } catch (error) {
          if (attempt === ATTEMPTS_MAX) throw error;
          await sleep(POLL_INTERVAL_MS * attempt);
        }
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
}
