/**
 * Measures client latency during membership changes, under a steady load with N=3 and R=W=2. The
 * cluster grows from three nodes to five and shrinks again, a dead node is replaced, and then every
 * node is restarted.
 *
 *     n0 n1 n2  ──▶ + n3 n4  ──▶ - n1 n4  ──▶ n2 dies, n5 replaces it  ──▶ n0, n3, n5 restarted
 *
 * Each phase is compared with the baseline of the same run, at the same request rate. All processes
 * share this machine's cores. A new node first loads and compiles its code, which in production
 * happens on its own machine, so its startup is a separate phase. Five nodes do the same total work
 * as three, with less for each.
 *
 * A control cluster shows the cost of sharing the machine. It runs under a light load and is never
 * changed. If its p99 also rises, the run measures the machine rather than the change.
 */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { loadavg, tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { CLI, freePorts, NodeProcess, type Nodes, startNodes } from "./nodes.ts";
import { PacedLoad } from "./paced-load.ts";
import { measuredOf } from "./record.ts";
import { formatPhases, type Phase, Phases } from "./phases.ts";

export interface ChangesPlan {
  /** Fraction of peak throughput, from 0 to 1. */
  readonly loadShare: number;
}

export interface ChangesResult {
  readonly peakPerSecond: number;
  readonly pacePerSecond: number;
  readonly phases: readonly Phase[];
  readonly control: readonly Phase[];
  readonly findings: Readonly<Record<string, number>>;
  readonly loadAverage: number;
}

const KEYS = 50_000;
const VALUE_BYTES = 1_000;
const CONTROL = { keys: 2_000, perSecond: 100 };
const PEAK_IN_FLIGHT = 64;
const WARM_UP_SECONDS = 8;
const PEAK_TRIALS = 3;
const SETTLE_SECONDS = 10;
/** Long enough for every node to compact its log, as it does in the other phases. */
const BEFORE_SECONDS = 90;
const BETWEEN_STARTS_SECONDS = 20;
const STARTS_WITHIN_SECONDS = 5;
const AFTER_SECONDS = 10;
const CHANGE_WITHIN_MS = 600_000;

export async function benchChanges({ loadShare }: ChangesPlan): Promise<ChangesResult> {
  const directory = mkdtempSync(join(tmpdir(), "gramme-bench-"));
  const nodes = await startNodes(directory);
  const cluster = new Cluster(nodes, directory);
  const { addresses } = nodes;
  const load = await PacedLoad.start({ addresses, keys: KEYS, valueBytes: VALUE_BYTES });
  const controlNodes = await startNodes(join(directory, "bystander"));
  const controlLoad = await PacedLoad.start({
    addresses: controlNodes.addresses,
    keys: CONTROL.keys,
    valueBytes: VALUE_BYTES,
  });
  const [phases, control] = [new Phases(), new Phases()];
  const findings: Record<string, number> = {};
  const step = async <Result>(name: string, action: () => Promise<Result>): Promise<Result> => {
    await Promise.all([load.sample(), controlLoad.sample()]);
    const startedAt = performance.now();
    const result = await action();
    findings[`seconds: ${name}`] = (performance.now() - startedAt) / 1_000;
    phases.add(name, await load.sample());
    control.add(name, await controlLoad.sample());
    return result;
  };
  try {
    for (const each of [controlLoad, load]) await each.peak(PEAK_IN_FLIGHT, WARM_UP_SECONDS);
    const peaks: number[] = [];
    for (let peak = 0; peak < PEAK_TRIALS; peak++) peaks.push(await load.peak(PEAK_IN_FLIGHT, 1));
    const peakPerSecond = measuredOf(peaks).median;
    const pacePerSecond = peakPerSecond * loadShare;
    await load.pace(pacePerSecond);
    await controlLoad.pace(CONTROL.perSecond);
    await sleep(SETTLE_SECONDS * 1_000);
    await step("before", () => sleep(BEFORE_SECONDS * 1_000));
    let joiners = await step("start two nodes", () => cluster.join(["n3", "n4"]));
    await step("grow from three to five", () => cluster.grow(joiners));
    findings["partitions on the fullest node / mean"] = await cluster.balance();
    findings["bytes moved / bytes on the new nodes"] = await cluster.movedShare();
    await step("five nodes", () => sleep(AFTER_SECONDS * 1_000));
    await step("shrink from five to three", () => cluster.shrink(["n1", "n4"]));
    await cluster.kill("n2");
    joiners = await step("start a replacement", () => cluster.join(["n5"]));
    await step("replace a dead node", () => cluster.replace("n2", joiners[0]!));
    await step("rolling restart, 20 s apart", () => cluster.restartAll(BETWEEN_STARTS_SECONDS));
    await step("rolling restart, no pause", () => cluster.restartAll(0));
    await step("after", () => sleep(AFTER_SECONDS * 1_000));
    const loadAverage = loadavg()[0]!;
    return {
      peakPerSecond,
      pacePerSecond,
      phases: phases.all,
      control: control.all,
      findings,
      loadAverage,
    };
  } finally {
    load.stop();
    controlLoad.stop();
    await Promise.all([cluster.stop(), controlNodes.stop()]);
    rmSync(directory, { recursive: true, force: true });
  }
}

export function formatChanges(result: ChangesResult): string {
  const { pacePerSecond, peakPerSecond, loadAverage, phases, findings } = result;
  const title =
    `${Math.round(pacePerSecond)} ops/s (peak ${Math.round(peakPerSecond)}); load ` +
    `average ${loadAverage.toFixed(1)}`;
  const beside = ["control cluster", formatPhases(result.control, {})];
  return [title, formatPhases(phases, findings), ...beside].join("\n");
}

/** The node processes by id. `n0` is never removed, so admin commands go to it. */
class Cluster {
  readonly #directory: string;
  readonly #processes: Map<string, NodeProcess> = new Map();
  readonly #adminAddress: string;
  /** Metrics URLs of the nodes that joined later. */
  readonly #metricsAt: string[] = [];

  constructor({ addresses, processes }: Nodes, directory: string) {
    this.#directory = directory;
    this.#adminAddress = addresses[0]!;
    for (const node of processes) this.#processes.set(node.id, node);
  }

  /** Starts nodes that wait to be added to the layout. Returns them as `id=address`. */
  async join(ids: readonly string[]): Promise<readonly string[]> {
    const ports = await freePorts(2 * ids.length);
    const joiners = ids.map((id, index) => {
      const address = `127.0.0.1:${ports[index]}`;
      const http = `127.0.0.1:${ports[ids.length + index]}`;
      this.#metricsAt.push(`http://${http}/metrics`);
      const args = ["--id", id, "--listen", address, "--join", this.#adminAddress, "--http", http];
      const node = new NodeProcess(id, [...args, "--data-dir", join(this.#directory, id)]);
      // The node is not ready until a layout change adds it, and the caller waits for that change.
      node.start().catch(() => {});
      this.#processes.set(id, node);
      return `${id}=${address}`;
    });
    await sleep(STARTS_WITHIN_SECONDS * 1_000);
    return joiners;
  }

  async grow(joiners: readonly string[]): Promise<void> {
    await this.#layout(["apply", "--add", joiners.join(",")]);
  }

  async shrink(ids: readonly string[]): Promise<void> {
    await this.#layout(["apply", "--remove", ids.join(",")]);
    for (const id of ids) await this.#stopRemoved(id);
  }

  async replace(dead: string, joiner: string): Promise<void> {
    await this.#layout(["apply", "--replace", `${dead}=${joiner}`]);
    this.#processes.delete(dead);
  }

  async kill(id: string): Promise<void> {
    await this.#processes.get(id)!.kill();
  }

  /** Restarts the nodes one by one, and pauses after each is ready. */
  async restartAll(pauseSeconds: number): Promise<void> {
    for (const node of this.#processes.values()) {
      await node.stop();
      await node.start();
      await sleep(pauseSeconds * 1_000);
    }
  }

  async movedShare(): Promise<number> {
    const pages = await Promise.all(this.#metricsAt.map(async (url) => (await fetch(url)).text()));
    const sumOf = (name: string): number => {
      const line = new RegExp(`^${name} (.*)`, "m");
      return pages.reduce((sum, page) => sum + Number(line.exec(page)?.[1]), 0);
    };
    return sumOf("gramme_partition_received_bytes_total") / sumOf("gramme_row_bytes");
  }

  async balance(): Promise<number> {
    const client = await RemoteClient.connect([this.#adminAddress]);
    const layout = client.layout();
    const counts = new Map<string, number>();
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      for (const owner of layout.owners(partition)) {
        counts.set(owner, (counts.get(owner) ?? 0) + 1);
      }
    }
    await client.close();
    const all = [...counts.values()];
    return (Math.max(...all) * all.length) / all.reduce((sum, count) => sum + count, 0);
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#processes.values()].map((node) => node.stop()));
  }

  async #stopRemoved(id: string): Promise<void> {
    await this.#processes.get(id)!.stop();
    this.#processes.delete(id);
  }

  #layout(args: readonly string[]): Promise<void> {
    return new Promise((resolve, reject) => {
      const options = { timeout: CHANGE_WITHIN_MS };
      const all = [CLI, "layout", ...args, "--node", this.#adminAddress];
      execFile(process.execPath, all, options, (error) => {
        if (error === null) resolve();
        else reject(new Error(`gramme layout ${args.join(" ")}`, { cause: error }));
      });
    });
  }
}
