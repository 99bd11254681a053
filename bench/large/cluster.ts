/** Gramme nodes on RocksDB, each in its own cgroup. Their data directories outlast the run. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type DynamoBucket, bytes, connect, type Store } from "#src/client/index.ts";
import { CLI } from "../../test/support/clusters/cli.ts";
import { ProcessCluster } from "../../test/support/clusters/process-cluster.ts";
import { at, freePorts } from "../../test/support/ports.ts";
import { eventually } from "../../test/support/eventually.ts";
import { cpuMicroseconds } from "../stores/processes.ts";
import { Cgroup } from "../../test/support/cgroup.ts";

export const BUCKET = "bench";
export const CGROUP_MIB = 512;
const READY_WITHIN_MS = 600_000;
/** The image sets this too. Under a small memory limit, V8 would choose 1 MiB. */
const NODE_FLAGS = ["--max-semi-space-size=16"];
/** The nodes are idle once they use less than this share of a core. */
const IDLE_CPU_SHARE = 0.15;

export interface LimitedNode {
  readonly pid: number;
  readonly dir: string;
  readonly redisPort: number;
  /** Resolves when `/readyz` succeeds. */
  start(): Promise<void>;
  stop(signal?: NodeJS.Signals): Promise<unknown>;
  metric(start: string): Promise<number>;
}

export class LimitedCluster extends ProcessCluster {
  readonly nodes: LimitedNode[] = [];
  store!: Store;
  bucket!: DynamoBucket<Uint8Array>;
  readonly #cgroups: readonly Cgroup[];

  private constructor(ports: readonly number[], dir: string, memberArgs: readonly string[]) {
    const cgroups = ports.map((port) => new Cgroup(`${port}`, CGROUP_MIB));
    super(ports, {
      initialMembers: 3,
      memberArgs,
      args: ["--engine", "rocksdb"],
      dirOf: (index) => join(dir, `n${index}`),
      programOf: (index) => [...cgroups[index]!.wrapper, process.execPath, ...NODE_FLAGS, CLI],
    });
    this.#cgroups = cgroups;
  }

  static async start(dir: string, args: readonly string[] = []): Promise<LimitedCluster> {
    const cluster = new LimitedCluster(await freePorts(4), dir, args);
    await Promise.all([0, 1, 2].map((index) => cluster.#add(index)));
    cluster.store = await connect(cluster.addresses.slice(0, 3));
    cluster.bucket = cluster.store.bucket(BUCKET, bytes, { conflicts: "newest" });
    return cluster;
  }

  join(): Promise<LimitedNode> {
    return this.#add(3, ["--auto-join"]);
  }

  async #add(index: number, args: readonly string[] = []): Promise<LimitedNode> {
    const [http, redisPort] = (await freePorts(2)) as [number, number];
    const probe = async (): Promise<void> =>
      assert.notEqual(await get(at(http), "readyz"), undefined);
    const node = {
      pid: 0,
      dir: this.directory(index),
      redisPort,
      start: (): Promise<void> => {
        const listeners = ["--http", at(http), "--redis", at(redisPort)];
        node.pid = this.launch(index, [...listeners, ...args]).process.pid!;
        return eventually(`n${index} is ready`, probe, READY_WITHIN_MS, 20);
      },
      stop: (signal?: NodeJS.Signals) => this.stop(index, signal),
      metric: (start: string) => metricOf(at(http), start),
    };
    await node.start();
    return (this.nodes[index] = node);
  }

  async metric(start: string): Promise<number> {
    const values = await Promise.all(this.nodes.map((node) => node.metric(start)));
    return values.reduce((sum, value) => sum + value, 0);
  }

  override async end(): Promise<void> {
    await this.store.close();
    // A node that takes too long to stop is killed, and recovers at the next start.
    await Promise.allSettled(this.nodes.map((node) => node.stop()));
    await super.end();
    for (const cgroup of this.#cgroups) cgroup[Symbol.dispose]();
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
