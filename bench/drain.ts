/**
 * Measures how fast an idle cluster of three durable nodes works off a backlog.
 *
 *     hints          a node is killed, misses the writes, and restarts
 *     anti-entropy   the same with hints disabled, until every pair is verified
 *     FLUSHALL       one Redis command deletes all keys
 */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { connect as connectSocket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { connect } from "#src/client/index.ts";
import { mapConcurrent } from "#src/client/request/map-concurrent.ts";
import { CLI, type Nodes, redisPortsOf, startNodes } from "./nodes.ts";
import { columns } from "./record.ts";

export interface DrainResult {
  readonly backlog: string;
  readonly keys: number;
  readonly seconds: number;
  readonly keysPerSecond: number;
}

const VALUE = "v".repeat(100);
const WRITE_CONCURRENCY = 256;

export async function benchDrain(keys: number): Promise<readonly DrainResult[]> {
  const catchUp =
    (command: readonly string[]) =>
    async (nodes: Nodes): Promise<number> => {
      const [, , missing] = nodes.processes;
      await missing!.kill();
      await fill(nodes, keys);
      await missing!.start();
      await assertBehind(nodes, keys);
      // Both commands return when the backlog is gone.
      const args = [CLI, ...command, "--node", nodes.addresses[0]!];
      return secondsOf(() => promisify(execFile)(process.execPath, args));
    };
  const flush = async (nodes: Nodes): Promise<number> => {
    await fill(nodes, keys);
    const [port] = redisPortsOf(nodes);
    return secondsOf(() => flushAll(port!));
  };
  const results: DrainResult[] = [];
  for (const [backlog, args, run] of [
    ["hints", [], catchUp(["hints", "deliver"])],
    ["anti-entropy", ["--set", "hints.bytesMax=0"], catchUp(["repair"])],
    ["FLUSHALL", ["--redis", "127.0.0.1:0"], flush],
  ] as const) {
    const seconds = await withNodes(args, run);
    results.push({ backlog, keys, seconds, keysPerSecond: Math.round(keys / seconds) });
  }
  return results;
}

export function formatDrain(results: readonly DrainResult[]): string {
  const rows = results.map(({ backlog, keys, seconds, keysPerSecond }) => {
    return [backlog, `${keys}`, seconds.toFixed(1), `${keysPerSecond}`];
  });
  return columns([["backlog", "keys", "seconds", "keys/s"], ...rows]);
}

async function withNodes(
  args: readonly string[],
  run: (nodes: Nodes) => Promise<number>,
): Promise<number> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-drain-"));
  let nodes: Nodes | undefined = undefined;
  try {
    nodes = await startNodes(dir, args);
    return await run(nodes);
  } finally {
    await nodes?.stop();
    await rm(dir, { recursive: true, force: true });
  }
}

async function fill({ addresses }: Nodes, keys: number): Promise<void> {
  await using store = await connect(addresses.slice(0, 2));
  const names = Array.from({ length: keys }, (_, index) => `key:${index}`);
  await mapConcurrent(
    names,
    (key) => store.put(key, VALUE, { timeoutMs: 10_000 }),
    WRITE_CONCURRENCY,
  );
}

/** A node that was refilled before it became ready would leave nothing to measure. */
async function assertBehind({ addresses }: Nodes, keys: number): Promise<void> {
  await using store = await connect(addresses);
  const rows = Math.min(...(await store.status()).map((status) => status.keys));
  if (rows >= keys) throw new Error("the restarted node has caught up already; raise --backlog");
}

async function flushAll(port: number): Promise<void> {
  const socket = connectSocket(port, "127.0.0.1").setEncoding("latin1");
  socket.write("FLUSHALL\r\n");
  const [reply] = (await once(socket, "data")) as [string];
  socket.destroy();
  if (reply !== "+OK\r\n") throw new Error(`FLUSHALL failed: ${reply}`);
}

async function secondsOf(run: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  await run();
  return (performance.now() - startedAt) / 1_000;
}
