/**
 * Measures how fast a fourth node receives its rows: idle, under load, and over a slow link. The
 * node is removed between these cases, so that they share one data set. In an unsharded bucket the
 * new node replaces another one, because a join might not move that partition.
 *
 * The time runs from the agreement on the change until all partitions have moved.
 */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import type * as Client from "#src/client/index.ts";
import type * as Remote from "#src/client/remote/remote-client.ts";
import { MOVED } from "#src/core/model/ring/changes/layout-change.ts";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import { TcpProxy } from "../test/support/faults/tcp-proxy.ts";
import { inParallel } from "./large/data-set.ts";
import { CLI, freePorts, NodeProcess } from "./nodes.ts";
import { type LoadSample, PacedLoad } from "./paced-load.ts";
import { columns } from "./record.ts";

interface Join {
  readonly seconds: number;
  readonly megabytesPerSecond: number;
  /** The CPU time of the old nodes together, and of the new one. It includes any requests. */
  readonly cpuUsPerRow: readonly number[];
  /** The higher p99 of gets and puts, before and during the join. */
  readonly p99Ms?: readonly number[];
}

export interface JoinResult extends Join {
  readonly engine: string;
  readonly name: string;
}

/** With its key and metadata, a row has about 250 bytes. */
const VALUE_BYTES = 200;
const ROW_BYTES = 250;
const FILL = { keys: 500, callers: 4 };
const ROUND_TRIP_MS = 30;
const LOAD_SHARE = 0.3;
const NORMAL_SAMPLE_MS = 20_000;
const READY_WITHIN_MS = 3_600_000;
const POLL_INTERVAL_MS = 50;
const QUIET_CPU_MS_PER_SECOND = 150;

export async function benchJoins(
  engine: string,
  keys: number,
  baseline: string | undefined,
): Promise<readonly JoinResult[]> {
  const results: JoinResult[] = [];
  const add = (name: string, result: Join): void => {
    results.push({ engine, name, ...result });
    console.error(`${engine}, ${name}: ${result.seconds.toFixed(1)} s`);
  };
  if (baseline !== undefined) {
    await withCluster(engine, join(baseline, "dist/bin/gramme.js"), async (cluster) => {
      await cluster.fill(keys, true);
      add("baseline, idle", await cluster.join());
    });
  }
  await withCluster(engine, CLI, async (cluster) => {
    await cluster.fill(Math.min(keys, 1_000), true);
    add("nearly empty", await cluster.join());
    await cluster.removeLast();
    await cluster.fill(keys, true);
    add("idle", await cluster.join());
    await cluster.removeLast();
    add("30 % of the peak load", await joinUnderLoad(cluster));
    await cluster.removeLast();
    await cluster.delayLinks();
    add(`${ROUND_TRIP_MS} ms round trip`, await cluster.join());
  });
  await withCluster(engine, CLI, async (cluster) => {
    await cluster.fill(keys, false);
    add("unsharded", await cluster.join({ replaces: "n2" }));
  });
  return results;
}

export function formatJoins(results: readonly JoinResult[]): string {
  const rows = results.map(({ engine, name, seconds, megabytesPerSecond, cpuUsPerRow, p99Ms }) => {
    const idle = results.find((each) => each.engine === engine && each.name === "idle")!;
    const figures = [seconds, megabytesPerSecond, megabytesPerSecond / idle.megabytesPerSecond];
    const pairs = [cpuUsPerRow, p99Ms ?? []].map((pair) => pair.map((each) => each.toFixed(1)));
    return [
      engine,
      name,
      ...figures.map((each) => each.toFixed(2)),
      ...pairs.map((pair) => pair.join(", ")),
    ];
  });
  return columns([
    ["engine", "case", "s", "MB/s", "of idle", "µs per row: old, new", "p99 ms: before, during"],
    ...rows,
  ]);
}

async function joinUnderLoad(cluster: Cluster): Promise<Join> {
  const load = await PacedLoad.start({
    addresses: cluster.addresses,
    keys: 5_000,
    valueBytes: VALUE_BYTES,
  });
  const p99Of = ({ getP99Ms, putP99Ms }: LoadSample): number => Math.max(getP99Ms, putP99Ms);
  let beforeMs = 0;
  const prepare = async (): Promise<void> => {
    await load.peak(64, 3);
    await load.pace(LOAD_SHARE * (await load.peak(64, 2)));
    await sleep(2_000);
    await load.sample();
    await sleep(NORMAL_SAMPLE_MS);
    beforeMs = p99Of(await load.sample());
  };
  try {
    const result = await cluster.join({ prepare, onStarted: () => load.sample() });
    return { ...result, p99Ms: [beforeMs, p99Of(await load.sample())] };
  } finally {
    load.stop();
  }
}

async function withCluster(
  engine: string,
  cli: string,
  use: (cluster: Cluster) => Promise<void>,
): Promise<void> {
  const cluster = new Cluster(engine, cli, await freePorts(3));
  try {
    await cluster.start();
    await use(cluster);
  } finally {
    await cluster.end();
  }
}

interface JoinOptions {
  readonly replaces?: string;
  readonly prepare?: () => Promise<unknown>;
  readonly onStarted?: () => Promise<unknown>;
}

class Cluster {
  readonly addresses: readonly string[];
  readonly #engine: string;
  readonly #cli: string;
  readonly #ports: readonly number[];
  readonly #directory: string = mkdtempSync(join(tmpdir(), "gramme-joins-"));
  readonly #nodes: NodeProcess[] = [];
  readonly #proxies: TcpProxy[] = [];
  #isDelayed = false;
  #nextIndex = 3;

  constructor(engine: string, cli: string, ports: readonly number[]) {
    this.addresses = ports.map(at);
    this.#engine = engine;
    this.#cli = cli;
    this.#ports = ports;
  }

  async start(): Promise<void> {
    const peers = this.addresses.map((address, index) => `n${index}=${address}`).join(",");
    for (const [index, port] of this.#ports.entries()) {
      await this.#create(`n${index}`, port, ["--peers", peers]);
    }
    await Promise.all(this.#nodes.map((node) => node.start()));
  }

  /** Uses the client of the nodes' build, which may have another protocol. */
  async fill(count: number, sharded: boolean): Promise<void> {
    const { connect, bytes } = await this.#import<typeof Client>("client/index.js");
    const store = await connect(this.addresses);
    const bucket = store.bucket("rows", bytes);
    if (!sharded) await bucket.configure({ sharded });
    await inParallel(Math.ceil(count / FILL.keys), FILL.callers, async (batch) => {
      const items = Array.from({ length: FILL.keys }, (_, index) => {
        const key = `key-${batch * FILL.keys + index}`;
        return { type: "put", key, value: randomBytes(VALUE_BYTES) } as const;
      });
      await bucket.batch(items, { w: "all", timeoutMs: 30_000 });
    });
    await store.close();
  }

  async join({ replaces, prepare, onStarted }: JoinOptions = {}): Promise<Join> {
    const [port, http] = (await freePorts(2)) as [number, number];
    const id = `n${this.#nextIndex++}`;
    const node = await this.#create(id, port, ["--join", this.addresses[0]!, "--http", at(http)]);
    // The node is not ready until the change adds it.
    node.start().catch(() => {});
    await this.#untilQuiet();
    await prepare?.();
    const member = `${id}=${at(port)}`;
    const change = replaces ? ["--replace", `${replaces}=${member}`] : ["--add", member];
    const cpuBefore = this.#cpuMs();
    const [seconds] = await Promise.all([
      this.#timeChange(onStarted),
      this.#apply([...change, "--no-wait"]),
    ]);
    const cpuMs = this.#cpuMs().map((ms, index) => ms - cpuBefore[index]!);
    const page = await (await fetch(`http://${at(http)}/metrics`)).text();
    const bytes = Number(/^gramme_partition_received_bytes_total (.*)/m.exec(page)?.[1]);
    const cpuUsPerRow = [sum(cpuMs.slice(0, 3)), cpuMs[3]!].map(
      (ms) => (1_000 * ms * ROW_BYTES) / bytes,
    );
    return { seconds, megabytesPerSecond: bytes / seconds / 1e6, cpuUsPerRow };
  }

  async removeLast(): Promise<void> {
    const { id } = this.#nodes.at(-1)!;
    await this.#untilQuiet();
    await this.#apply(["--remove", id]);
    await this.#nodes.pop()!.kill();
    rmSync(join(this.#directory, id), { recursive: true, force: true });
  }

  /** Restarts the nodes behind proxies. */
  async delayLinks(): Promise<void> {
    await Promise.all(this.#nodes.splice(0).map((node) => node.stop()));
    this.#isDelayed = true;
    await this.start();
  }

  async end(): Promise<void> {
    await Promise.all(this.#nodes.map((node) => node.kill()));
    for (const proxy of this.#proxies) proxy.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #create(id: string, port: number, more: readonly string[]): Promise<NodeProcess> {
    const listenPort = this.#isDelayed ? (await freePorts(1))[0]! : port;
    if (this.#isDelayed) {
      const proxy = await TcpProxy.start(port, listenPort);
      proxy.delayMs = ROUND_TRIP_MS / 2;
      this.#proxies.push(proxy);
    }
    const args = ["--id", id, "--listen", at(listenPort), "--advertise", at(port), ...more];
    args.push("--data-dir", join(this.#directory, id), "--engine", this.#engine);
    const node = new NodeProcess(id, args, READY_WITHIN_MS, [], this.#cli);
    this.#nodes.push(node);
    return node;
  }

  async #timeChange(onStarted: JoinOptions["onStarted"]): Promise<number> {
    const { RemoteClient } = await this.#import<typeof Remote>("client/remote/remote-client.js");
    const client = await RemoteClient.connect([this.addresses[0]!]);
    const untilMoving = async (isMoving: boolean): Promise<number> => {
      for (; ; await sleep(POLL_INTERVAL_MS)) {
        const report = await client.admin(nodeId("n0"), "layout.status", {}, 5_000);
        if (!("stages" in report)) continue;
        if (sum(report.stages.slice(0, MOVED)) > 0 === isMoving) return performance.now();
      }
    };
    const startedAt = await untilMoving(true);
    await onStarted?.();
    const endedAt = await untilMoving(false);
    await client.close();
    return (endedAt - startedAt) / 1_000;
  }

  #import<Module>(path: string): Promise<Module> {
    return import(pathToFileURL(join(this.#cli, "../..", path)).href) as Promise<Module>;
  }

  async #apply(change: readonly string[]): Promise<void> {
    const args = [this.#cli, "layout", "apply", ...change, "--node", this.addresses[0]!];
    await promisify(execFile)(process.execPath, args);
  }

  /** Waits for up to two minutes for the end of compactions and cleanups. */
  async #untilQuiet(): Promise<void> {
    for (let second = 0; second < 120; second++) {
      const before = sum(this.#cpuMs());
      await sleep(1_000);
      if (second > 0 && sum(this.#cpuMs()) - before < QUIET_CPU_MS_PER_SECOND) return;
    }
  }

  #cpuMs(): readonly number[] {
    return this.#nodes.map((node) => {
      const fields = readFileSync(`/proc/${node.pid}/stat`, "utf8").split(") ")[1]!.split(" ");
      return 10 * (Number(fields[11]) + Number(fields[12]));
    });
  }
}

function at(port: number): string {
  return `127.0.0.1:${port}`;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}
