/**
 * Measures how fast a fourth node receives its rows: idle, under load, and over a slow link. The
 * node is removed between these cases, so that they share one data set. In a grouped bucket the
 * new node replaces another one, because a join might not move that partition.
 *
 * The time runs from the agreement on the change until all partitions have moved.
 *
 * `benchMove` compares both kinds of join with the move that shards a linearizable group.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { bytes, connect } from "#src/client/index.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { MOVED } from "#src/core/model/ring/changes/layout-change.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { gramme } from "../test/support/clusters/cli.ts";
import { ProcessCluster } from "../test/support/clusters/process-cluster.ts";
import { at, freePorts } from "../test/support/ports.ts";
import { TcpProxy } from "../test/support/faults/tcp-proxy.ts";
import { inParallel } from "./large/data-set.ts";
import { type LoadSample, startMixedLoad } from "./mixed-load.ts";
import { duration, rate, table } from "./report.ts";
import { cpuMicroseconds } from "./stores/processes.ts";

interface Join {
  readonly seconds: number;
  readonly megabytesPerSecond: number;
  /** The CPU time of the old nodes together, and of the new one. It includes any requests. */
  readonly cpuUsPerRow: readonly number[];
  /** The higher p99 of gets and puts, before and during the join. */
  readonly p99Ms?: readonly number[];
}

interface MoveCase {
  readonly name: string;
  readonly rows: number;
  readonly seconds: number;
  readonly cpuMs: number;
  readonly failed: number;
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
const MOVE_LOAD_PER_SECOND = 300;
const LOAD_SHARE = 0.3;
const NORMAL_SAMPLE_SECONDS = 20;
const CHANGE_SECONDS_MAX = 3_600;
const MEMBERS = [0, 1, 2];
const JOINS_MAX = 4;
const POLL_INTERVAL_MS = 50;
const QUIET_CPU_MS_PER_SECOND = 150;

export async function benchJoins(engine: string, keys: number): Promise<readonly JoinResult[]> {
  const results: JoinResult[] = [];
  const add = (name: string, result: Join): void => {
    results.push({ engine, name, ...result });
    console.error(`${engine}, ${name}: ${result.seconds.toFixed(1)} s`);
  };
  await withCluster(engine, async (cluster) => {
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
  await withCluster(engine, async (cluster) => {
    await cluster.fill(keys, false);
    add("grouped", await cluster.join({ replaces: "n2" }));
  });
  return results;
}

/**
 * All cases run under the same load. A node replaces an owner of the group, the group is sharded,
 * and a fourth node joins. That node receives three quarters of the rows.
 */
export async function benchMove(engine: string, keys: number): Promise<string> {
  const results: MoveCase[] = [];
  await withCluster(engine, async (cluster) => {
    const seeds = [cluster.addresses[0]!];
    await using store = await connect(seeds);
    const bucket = store.bucket("rows", bytes);
    await bucket.configure({ group: bucket.name });
    await using load = await startMixedLoad(seeds, 5_000, VALUE_BYTES, bucket.name);
    await fillBucket(keys, (items) => bucket.batch(items, { timeoutMs: 30_000 }));
    const measure = async (
      name: string,
      rows: number,
      run: (onStarted: () => void) => Promise<unknown>,
    ) => {
      const ended = new AbortController();
      let started: { at: number; cpuMs: number; paced: Promise<LoadSample> } | undefined;
      await run(() => {
        const paced = load.pace(MOVE_LOAD_PER_SECOND, CHANGE_SECONDS_MAX, ended.signal);
        started = { at: performance.now(), cpuMs: cluster.totalCpuMs(), paced };
      }).finally(() => ended.abort());
      const seconds = (performance.now() - started!.at) / 1_000;
      const cpuMs = cluster.totalCpuMs() - started!.cpuMs;
      results.push({ name, rows, seconds, cpuMs, failed: (await started!.paced).failed });
      console.error(`${engine}, ${name}: ${seconds.toFixed(1)} s`);
    };
    await measure("A node replaces an owner of the group", keys, (onStarted) =>
      cluster.join({ replaces: "n2", onStarted }),
    );
    await cluster.awaitRemoval(2);
    await measure("The group is sharded", keys, (onStarted) => {
      onStarted();
      return bucket.configure({ group: false });
    });
    await measure("A fourth node joins", 0.75 * keys, (onStarted) => cluster.join({ onStarted }));
  });
  const rateOf = ({ rows, seconds }: MoveCase): number => rows / seconds;
  const lines = results.map((each) => {
    const { name, rows, seconds, cpuMs, failed } = each;
    const share = (rateOf(results[1]!) / rateOf(each)).toFixed(2);
    const cpu = `${Math.round((1_000 * cpuMs) / rows)} µs`;
    return [name, duration(1_000 * seconds), rate(rateOf(each)), share, cpu, `${failed}`];
  });
  const head = [
    `${rate(keys)} rows on \`${engine}\``,
    "Time",
    "Rows per second",
    "The move ÷ this",
  ];
  return table([...head, "CPU time per row", "Failed calls"], lines, 1);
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
  return table(
    ["engine", "case", "s", "MB/s", "of idle", "µs per row: old, new", "p99 ms: before, during"],
    rows,
  );
}

function fillBucket(
  count: number,
  write: (items: readonly { type: "put"; key: string; value: Uint8Array }[]) => Promise<unknown>,
): Promise<void> {
  return inParallel(Math.ceil(count / FILL.keys), FILL.callers, async (batch) => {
    const items = Array.from({ length: FILL.keys }, (_, index) => {
      const key = `key-${batch * FILL.keys + index}`;
      return { type: "put", key, value: randomBytes(VALUE_BYTES) } as const;
    });
    await write(items);
  });
}

async function joinUnderLoad(cluster: JoinedCluster): Promise<Join> {
  await using load = await startMixedLoad([cluster.addresses[0]!], 5_000, VALUE_BYTES);
  const joined = new AbortController();
  const samples: Promise<LoadSample>[] = [];
  let perSecond = 0;
  const prepare = async (): Promise<void> => {
    await load.peak(3);
    perSecond = LOAD_SHARE * (await load.peak(2));
    await load.pace(perSecond, 2);
    samples.push(load.pace(perSecond, NORMAL_SAMPLE_SECONDS));
    await samples[0];
  };
  const onStarted = (): void => {
    samples.push(load.pace(perSecond, CHANGE_SECONDS_MAX, joined.signal));
  };
  const result = await cluster.join({ prepare, onStarted }).finally(() => joined.abort());
  const p99Of = ({ getP99Ms, putP99Ms }: LoadSample): number => Math.max(getP99Ms, putP99Ms);
  return { ...result, p99Ms: (await Promise.all(samples)).map(p99Of) };
}

async function withCluster(
  engine: string,
  use: (cluster: JoinedCluster) => Promise<void>,
): Promise<void> {
  const options = { initialMembers: MEMBERS.length, args: ["--engine", engine] };
  await using cluster = new JoinedCluster(await freePorts(MEMBERS.length + JOINS_MAX), options);
  await cluster.startAll();
  await use(cluster);
}

interface JoinOptions {
  readonly replaces?: string;
  readonly prepare?: () => Promise<unknown>;
  readonly onStarted?: () => void;
}

class JoinedCluster extends ProcessCluster {
  readonly #proxies: TcpProxy[] = [];
  #last: number = MEMBERS.length - 1;

  async fill(count: number, sharded: boolean): Promise<void> {
    const store = await connect([this.addresses[0]!]);
    const bucket = store.bucket("rows", bytes, { conflicts: "newest" });
    if (!sharded) await bucket.configure({ group: bucket.name });
    await fillBucket(count, (items) => bucket.batch(items, { w: "all", timeoutMs: 30_000 }));
    await store.close();
  }

  async join({ replaces, prepare, onStarted }: JoinOptions = {}): Promise<Join> {
    const [http] = (await freePorts(1)) as [number];
    const node = ++this.#last;
    const link = this.#proxies.length > 0 ? await this.#startProxy(node) : [];
    this.launch(node, ["--http", at(http), ...link]);
    await this.#untilQuiet();
    await prepare?.();
    const member = `n${node}=${this.addresses[node]}`;
    const change = replaces ? ["--replace", `${replaces}=${member}`] : ["--add", member];
    const cpuBefore = this.#cpuMs();
    const [seconds] = await Promise.all([
      this.#timeChange(onStarted),
      this.#apply([...change, "--no-wait"]),
    ]);
    const cpuMs = this.#cpuMs().map((ms, index) => ms - cpuBefore[index]!);
    const page = await (await fetch(`http://${at(http)}/metrics`)).text();
    const received = Number(/^gramme_partition_received_bytes_total (.*)/m.exec(page)?.[1]);
    const cpuUsPerRow = [sum(cpuMs.slice(0, 3)), cpuMs[3]!].map(
      (ms) => (1_000 * ms * ROW_BYTES) / received,
    );
    return { seconds, megabytesPerSecond: received / seconds / 1e6, cpuUsPerRow };
  }

  async removeLast(): Promise<void> {
    await this.#untilQuiet();
    await this.#apply(["--remove", `n${this.#last}`]);
    await this.kill(this.#last);
    rmSync(this.directory(this.#last), { recursive: true });
  }

  totalCpuMs(): number {
    return sum(this.#cpuMs());
  }

  /** A replaced node exits once the change has ended. */
  async awaitRemoval(index: number): Promise<void> {
    const client = await RemoteClient.connect([this.addresses[0]!]);
    for (; ; await sleep(POLL_INTERVAL_MS)) {
      const report = await client.admin(nodeId("n0"), "layout.status", {}, 5_000);
      if ("stages" in report && !report.isChanging) break;
    }
    await client.close();
    await this.kill(index);
    await this.#untilQuiet();
  }

  /** Restarts the nodes behind proxies. */
  async delayLinks(): Promise<void> {
    await Promise.all(MEMBERS.map((index) => this.stop(index)));
    await Promise.all(
      MEMBERS.map(async (index) => this.start(index, await this.#startProxy(index))),
    );
  }

  override async end(): Promise<void> {
    await super.end();
    for (const proxy of this.#proxies) proxy.close();
  }

  /** Starts a slow proxy at the address of a node, and returns the flags that the node needs. */
  async #startProxy(index: number): Promise<readonly string[]> {
    const [port] = (await freePorts(1)) as [number];
    const proxy = await TcpProxy.start(this.ports[index]!, port);
    proxy.delayMs = ROUND_TRIP_MS / 2;
    this.#proxies.push(proxy);
    return ["--listen", at(port), "--advertise", this.addresses[index]!];
  }

  async #timeChange(onStarted: JoinOptions["onStarted"]): Promise<number> {
    const client = await RemoteClient.connect([this.addresses[0]!]);
    const untilMoving = async (isMoving: boolean): Promise<number> => {
      for (; ; await sleep(POLL_INTERVAL_MS)) {
        const report = await client.admin(nodeId("n0"), "layout.status", {}, 5_000);
        if (!("stages" in report)) continue;
        if (sum(report.stages.slice(0, MOVED)) > 0 === isMoving) return performance.now();
      }
    };
    const startedAt = await untilMoving(true);
    onStarted?.();
    const endedAt = await untilMoving(false);
    await client.close();
    return (endedAt - startedAt) / 1_000;
  }

  async #apply(change: readonly string[]): Promise<void> {
    const args = ["layout", "apply", ...change, "--node", this.addresses[0]!];
    const { code, stderr } = await gramme(args, { withinMs: CHANGE_SECONDS_MAX * 1_000 });
    assert.equal(code, 0, stderr);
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
    return this.pids.map((pid) => cpuMicroseconds([pid]) / 1_000);
  }
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}
