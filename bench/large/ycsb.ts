/**
 * The YCSB workloads A, B, C and E, on Gramme and on Kvrocks with two replicas, synced writes and
 * `WAIT 1`. Both stores hold the same records under the same memory limits, and get 64 requests at
 * a time. Keys follow a Zipf distribution. In Kvrocks, a group of tuple keys is a hash.
 */
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { zipfRanks } from "../../test/support/zipf.ts";
import { freePorts } from "../../test/support/ports.ts";
import { cpuMicroseconds, startServers } from "../stores/processes.ts";
import { type Command, RespClient } from "../stores/resp-client.ts";
import { eventually } from "../stores/store.ts";
import { Cgroup } from "../../test/support/cgroup.ts";
import { CGROUP_MIB, type LimitedCluster, untilIdle } from "./cluster.ts";
import {
  GROUP_KEYS,
  inParallel,
  plainKey,
  randomBelow,
  randomValue,
  ttlMsOf,
  tupleKey,
} from "./data-set.ts";
import { KvrocksClients } from "./kvrocks-clients.ts";

export interface Target {
  readonly pids: readonly number[];
  read(caller: number, key: string): Promise<unknown>;
  update(caller: number, key: string): Promise<unknown>;
  insert(caller: number, key: [string, number]): Promise<unknown>;
  scan(caller: number, from: [string, number], limit: number): Promise<unknown>;
}

export interface WorkloadResult {
  readonly perSecond: number;
  readonly p99Ms: number;
  /** The CPU time of all servers per operation. */
  readonly serverMicroseconds: number;
}

/** The share of writes in each workload. */
export const WORKLOADS = { A: 0.5, B: 0.05, C: 0, E: 0.05 } as const;
export type Workload = keyof typeof WORKLOADS;

const CALLERS = 64;
const SCAN_KEYS_MAX = 100;
const LOAD_BATCH = 250;

/** Returns a function that runs one operation. `keys` counts the plain keys, or the tuple keys. */
export function operationsOf(
  target: Target,
  workload: Workload,
  keys: number,
): (caller: number) => Promise<unknown> {
  const rankOf = zipfRanks(keys);
  return (caller) => {
    const index = (rankOf(Math.random()) * 7_919_993) % keys;
    const isWrite = Math.random() < WORKLOADS[workload];
    if (workload !== "E") return target[isWrite ? "update" : "read"](caller, plainKey(index));
    const from = tupleKey(index);
    if (isWrite) return target.insert(caller, [from[0], GROUP_KEYS + randomBelow(1e6)]);
    return target.scan(caller, from, 1 + randomBelow(SCAN_KEYS_MAX));
  };
}

/** The first quarter of the time warms the caches, and is not measured. */
export async function runWorkload(
  target: Target,
  workload: Workload,
  keys: number,
  seconds: number,
): Promise<WorkloadResult> {
  const run = operationsOf(target, workload, keys);
  await drive(CALLERS, seconds / 4, run);
  const before = cpuMicroseconds(target.pids);
  const latencies = await drive(CALLERS, seconds, run);
  return {
    perSecond: Math.round(latencies.length / seconds),
    p99Ms: p99Of(latencies),
    serverMicroseconds: Math.round((cpuMicroseconds(target.pids) - before) / latencies.length),
  };
}

/** Each caller sends one request after the other. Returns their latencies. */
export async function drive(
  callers: number,
  seconds: number,
  run: (caller: number) => Promise<unknown>,
): Promise<number[]> {
  const latencies: number[] = [];
  const endAt = performance.now() + seconds * 1_000;
  await inParallel(callers, callers, async (caller) => {
    for (let at = performance.now(); at < endAt; at = performance.now()) {
      await run(caller);
      latencies.push(performance.now() - at);
    }
  });
  return latencies;
}

export function p99Of(latencies: readonly number[]): number {
  const sorted = Float64Array.from(latencies).sort();
  return Math.round(sorted[Math.floor(sorted.length * 0.99)]! * 10) / 10;
}

export function grammeTarget({ bucket, pids }: LimitedCluster): Target {
  return {
    pids,
    async read(_caller, key) {
      if ((await bucket.get(key)) === undefined) throw new Error(`${key} is missing`);
    },
    update: (_caller, key) => bucket.put(key, randomValue()),
    insert: (_caller, key) => bucket.put(key, randomValue()),
    scan: (_caller, start, limit) => bucket.range({ prefix: [start[0]], start, limit }).toArray(),
  };
}

/** Starts a primary and two replicas. If `dir` has no data yet, it fills the primary first. */
export async function startKvrocks(dir: string, keys: number): Promise<Target & AsyncDisposable> {
  const ports = await freePorts(3);
  const loaded = join(dir, "loaded");
  if (!existsSync(loaded)) rmSync(dir, { recursive: true, force: true });
  const cgroups = ports.map((_, at) => new Cgroup(`kvrocks-${at}`, CGROUP_MIB));
  const servers = ports.map((port, at) => {
    mkdirSync(join(dir, `${at}`), { recursive: true });
    const config = join(dir, `${at}.conf`);
    writeFileSync(config, kvrocksConfig(port, join(dir, `${at}`)));
    const [program, ...args] = [...cgroups[at]!.wrapper, "kvrocks", "-c", config];
    return startServers(program, dir, [args]);
  });
  const pids = servers.flatMap((server) => server.pids);
  const ask = (port: number, ...args: string[]): Promise<string> =>
    eventually(async () => {
      const client = new RespClient(port);
      return client.command(...args).finally(() => client.close());
    });
  await ask(ports[0]!, "PING");
  if (!existsSync(loaded)) await fillKvrocks(ports[0]!, keys);
  writeFileSync(loaded, "");
  await untilIdle(pids);
  for (const port of ports.slice(1)) await ask(port, "SLAVEOF", "127.0.0.1", `${ports[0]}`);
  for (const port of ports.slice(1)) {
    while (!/link_status:up/.test(await ask(port, "INFO", "replication"))) await sleep(1_000);
  }
  await untilIdle(pids);
  const clients = new KvrocksClients(ports[0]!);
  const write = (caller: number, command: Command): Promise<unknown> =>
    clients.send(caller, (client) => client.commands([command], true));
  return {
    pids,
    read: (caller, key) => clients.send(caller, (client) => client.get(key)),
    update: (caller, key) => write(caller, ["SET", key, valueText()]),
    insert: (caller, [group, at]) => write(caller, ["HSET", group, fieldOf(at), valueText()]),
    scan: (caller, [group, at], limit) =>
      clients.send(caller, (client) =>
        client.command("HRANGEBYLEX", group, `[${fieldOf(at)}`, "+", "LIMIT", "0", `${limit}`),
      ),
    async [Symbol.asyncDispose]() {
      clients.close();
      await Promise.all(servers.map((server) => server.stop()));
      for (const cgroup of cgroups) cgroup[Symbol.dispose]();
    },
  };
}

/** The defaults assume gigabytes of memory. These sizes are close to Gramme's. */
function kvrocksConfig(port: number, dir: string): string {
  return `port ${port}\ndir ${dir}\nprocesses 2\nlog-level error
rocksdb.write_options.sync yes\nrocksdb.block_cache_size 160\nrocksdb.write_buffer_size 16
rocksdb.max_write_buffer_number 2\nrocksdb.max_background_jobs 2\nrocksdb.compression lz4
rocksdb.wal_size_limit_mb 512\nrocksdb.block_size 4096\n`;
}

async function fillKvrocks(port: number, keys: number): Promise<void> {
  const client = new RespClient(port);
  const transaction = (commands: Command[]): Promise<unknown> =>
    client.commands([["MULTI"], ...commands, ["EXEC"]], false);
  await inParallel(keys / LOAD_BATCH, 4, (batch) => {
    const indexes = Array.from({ length: LOAD_BATCH }, (_, at) => batch * LOAD_BATCH + at);
    const sets = indexes.map((index) => {
      const ttlMs = ttlMsOf(index);
      return ["SET", plainKey(index), valueText(), ...(ttlMs ? ["PX", `${ttlMs}`] : [])];
    });
    const fields = indexes.flatMap((index) => [fieldOf(tupleKey(index)[1]), valueText()]);
    return transaction([...sets, ["HSET", tupleKey(indexes[0]!)[0], ...fields]]);
  });
  client.close();
}

function fieldOf(at: number): string {
  return `${at}`.padStart(9, "0");
}

function valueText(): string {
  return randomValue().toString("latin1");
}
