/** Gramme nodes on RocksDB, each in its own cgroup. Their data directories outlast the run. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Bucket, bytes, connect, type Store } from "#src/client/index.ts";
import { freePorts, NodeProcess } from "../nodes.ts";
import { cpuMicroseconds } from "../stores/processes.ts";
import { Cgroup } from "./cgroup.ts";

export const BUCKET = "bench";
const READY_WITHIN_MS = 600_000;
/** The image sets this too. Under a small memory limit, V8 would choose 1 MiB. */
const NODE_FLAGS = ["--max-semi-space-size=16"];
/** The nodes are idle once they use less than this share of a core. */
const IDLE_CPU_SHARE = 0.15;

export class LimitedNode {
  readonly process: NodeProcess;
  readonly dir: string;
  readonly #http: string;
  readonly #cgroup: Cgroup;

  constructor(id: string, dir: string, http: string, args: readonly string[]) {
    this.dir = join(dir, id);
    this.#http = http;
    this.#cgroup = new Cgroup(id);
    const storage = ["--data-dir", this.dir, "--engine", "rocksdb"];
    const redis = ["--redis", "127.0.0.1:0"];
    const all = ["--id", id, "--http", http, ...storage, ...redis, ...args];
    this.process = new NodeProcess(id, all, READY_WITHIN_MS, NODE_FLAGS);
  }

  get pid(): number {
    return this.process.pid;
  }

  /** Resolves when `/readyz` succeeds. */
  async start(): Promise<void> {
    await this.process.start(this.#cgroup.wrapper);
    while ((await get(this.#http, "readyz")) === undefined) await sleep(20);
  }

  metric(start: string): Promise<number> {
    return metricOf(this.#http, start);
  }

  async stop(): Promise<void> {
    await this.process.stop();
    this.#cgroup.remove();
  }
}

export class Cluster {
  readonly nodes: LimitedNode[];
  readonly addresses: readonly string[];
  readonly store: Store;
  readonly bucket: Bucket<Uint8Array>;
  readonly #dir: string;

  private constructor(dir: string, nodes: LimitedNode[], addresses: string[], store: Store) {
    this.#dir = dir;
    this.nodes = nodes;
    this.addresses = addresses;
    this.store = store;
    this.bucket = store.bucket(BUCKET, bytes);
  }

  static async start(dir: string, more: readonly string[] = []): Promise<Cluster> {
    const all = (await freePorts(6)).map((port) => `127.0.0.1:${port}`);
    const addresses = all.slice(0, 3);
    const peers = addresses.map((address, at) => `n${at}=${address}`).join(",");
    const nodes = addresses.map((address, at) => {
      const args = ["--listen", address, "--peers", peers, ...more];
      return new LimitedNode(`n${at}`, dir, all[3 + at]!, args);
    });
    await Promise.all(nodes.map((node) => node.start()));
    return new Cluster(dir, nodes, addresses, await connect(addresses));
  }

  get pids(): readonly number[] {
    return this.nodes.map(({ pid }) => pid);
  }

  async join(): Promise<LimitedNode> {
    const [address, http] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
    const args = ["--listen", address!, "--join", this.addresses[0]!, "--auto-join"];
    const node = new LimitedNode(`n${this.nodes.length}`, this.#dir, http!, args);
    await node.start();
    this.nodes.push(node);
    return node;
  }

  async metric(start: string): Promise<number> {
    const values = await Promise.all(this.nodes.map((node) => node.metric(start)));
    return values.reduce((sum, value) => sum + value, 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.store.close();
    await Promise.all(this.nodes.map((node) => node.stop()));
  }
}

/** Waits until compaction and other background work have ended. */
export async function untilIdle(pids: readonly number[]): Promise<void> {
  for (let used = Infinity; used > IDLE_CPU_SHARE * 2e6;) {
    const before = cpuMicroseconds(pids);
    await sleep(2_000);
    used = cpuMicroseconds(pids) - before;
  }
}

/** Returns the sum of a node's samples that start with this text. */
export async function metricOf(http: string, start: string): Promise<number> {
  const lines = ((await get(http, "metrics")) ?? "").split("\n");
  const samples = lines.filter((line) => line.startsWith(start));
  return samples.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}

async function get(http: string, path: string): Promise<string | undefined> {
  const response = await fetch(`http://${http}/${path}`);
  const text = await response.text();
  return response.ok ? text : undefined;
}
