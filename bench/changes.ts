/**
 * What clients notice while members come and go: three nodes become five and three again, one dies
 * and is replaced, and then each is started anew, under a steady load with N=3 and R=W=2.
 *
 *     n0 n1 n2  ──▶ + n3 n4  ──▶ - n1 n4  ──▶ n2 dies, n5 in its place  ──▶ n0, n3, n5 restarted
 *
 * Every number is a ratio to the time before, in the same run and at the same pace. All processes
 * share the cores of this machine, and a node that is started loads and compiles its code first,
 * which elsewhere happens on a machine of its own: so it is started, and waits, in a stretch that
 * is told apart. Five nodes do the same work as three with less for each.
 *
 * What the sharing costs, a bystander tells: another cluster on the same machine, with a light
 * load, to which nothing is done. Where its p99 rises as well, the machine is measured and not the
 * change.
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
  /** Of what the cluster can do, 0 to 1. */
  readonly loadShare: number;
}

export interface ChangesResult {
  readonly racePerSecond: number;
  readonly pacePerSecond: number;
  readonly phases: readonly Phase[];
  readonly bystander: readonly Phase[];
  readonly findings: Readonly<Record<string, number>>;
  readonly loadAverage: number;
}

const KEYS = 50_000;
const VALUE_BYTES = 1_000;
const BYSTANDER = { keys: 2_000, perSecond: 100 };
const RACE_IN_FLIGHT = 64;
const WARM_UP_SECONDS = 8;
const RACES = 3;
const SETTLE_SECONDS = 10;
/** Long enough for every node to compact its log, as it does in the other stretches. */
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
  const others = await startNodes(join(directory, "bystander"));
  const beside = await PacedLoad.start({
    addresses: others.addresses,
    keys: BYSTANDER.keys,
    valueBytes: VALUE_BYTES,
  });
  const [phases, bystander] = [new Phases(), new Phases()];
  const findings: Record<string, number> = {};
  const step = async <Result>(name: string, action: () => Promise<Result>): Promise<Result> => {
    await Promise.all([load.cut(), beside.cut()]);
    const startedAt = performance.now();
    const result = await action();
    findings[`seconds: ${name}`] = (performance.now() - startedAt) / 1_000;
    phases.add(name, await load.cut());
    bystander.add(name, await beside.cut());
    return result;
  };
  try {
    for (const each of [beside, load]) await each.race(RACE_IN_FLIGHT, WARM_UP_SECONDS);
    const races: number[] = [];
    for (let race = 0; race < RACES; race++) races.push(await load.race(RACE_IN_FLIGHT, 1));
    const racePerSecond = measuredOf(races).median;
    const pacePerSecond = racePerSecond * loadShare;
    await load.pace(pacePerSecond);
    await beside.pace(BYSTANDER.perSecond);
    await sleep(SETTLE_SECONDS * 1_000);
    await step("before", () => sleep(BEFORE_SECONDS * 1_000));
    let joiners = await step("two are started", () => cluster.join(["n3", "n4"]));
    await step("three become five", () => cluster.grow(joiners));
    findings["partitions of the fullest, to the mean"] = await cluster.balance();
    findings["bytes moved, to what the new nodes hold"] = await cluster.movedShare();
    await step("five nodes", () => sleep(AFTER_SECONDS * 1_000));
    await step("five become three", () => cluster.shrink(["n1", "n4"]));
    await cluster.kill("n2");
    joiners = await step("another is started", () => cluster.join(["n5"]));
    await step("a dead one is replaced", () => cluster.replace("n2", joiners[0]!));
    await step("all are started anew, 20 s apart", () =>
      cluster.restartAll(BETWEEN_STARTS_SECONDS),
    );
    await step("all are started anew", () => cluster.restartAll(0));
    await step("after", () => sleep(AFTER_SECONDS * 1_000));
    const loadAverage = loadavg()[0]!;
    return {
      racePerSecond,
      pacePerSecond,
      phases: phases.all,
      bystander: bystander.all,
      findings,
      loadAverage,
    };
  } finally {
    load.stop();
    beside.stop();
    await Promise.all([cluster.stop(), others.stop()]);
    rmSync(directory, { recursive: true, force: true });
  }
}

export function formatChanges(result: ChangesResult): string {
  const { pacePerSecond, racePerSecond, loadAverage, phases, findings } = result;
  const title =
    `${Math.round(pacePerSecond)} a second, of ${Math.round(racePerSecond)}; ` +
    `load average ${loadAverage.toFixed(1)}`;
  const beside = ["the bystander", formatPhases(result.bystander, {})];
  return [title, formatPhases(phases, findings), ...beside].join("\n");
}

/** The processes by id; `n0` stays, and is asked. */
class Cluster {
  readonly #directory: string;
  readonly #processes: Map<string, NodeProcess> = new Map();
  readonly #asked: string;
  /** Of those that came later. */
  readonly #metricsAt: string[] = [];

  constructor({ addresses, processes }: Nodes, directory: string) {
    this.#directory = directory;
    this.#asked = addresses[0]!;
    for (const node of processes) this.#processes.set(node.id, node);
  }

  /** Started, and waiting to be named: answers how the layout will call them. */
  async join(ids: readonly string[]): Promise<readonly string[]> {
    const ports = await freePorts(2 * ids.length);
    const joiners = ids.map((id, index) => {
      const address = `127.0.0.1:${ports[index]}`;
      const http = `127.0.0.1:${ports[ids.length + index]}`;
      this.#metricsAt.push(`http://${http}/metrics`);
      const args = ["--id", id, "--listen", address, "--join", this.#asked, "--http", http];
      const node = new NodeProcess(id, [...args, "--data-dir", join(this.#directory, id)]);
      // It is ready when it was named, which somebody else waits for.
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
    for (const id of ids) await this.#forget(id);
  }

  async replace(dead: string, joiner: string): Promise<void> {
    await this.#layout(["apply", "--replace", `${dead}=${joiner}`]);
    this.#processes.delete(dead);
  }

  async kill(id: string): Promise<void> {
    await this.#processes.get(id)!.kill();
  }

  /** One after the other, so long after the one before is ready. */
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
    const client = await RemoteClient.connect([this.#asked]);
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

  async #forget(id: string): Promise<void> {
    await this.#processes.get(id)!.stop();
    this.#processes.delete(id);
  }

  #layout(args: readonly string[]): Promise<void> {
    return new Promise((resolve, reject) => {
      const options = { timeout: CHANGE_WITHIN_MS };
      const all = [CLI, "layout", ...args, "--node", this.#asked];
      execFile(process.execPath, all, options, (error) => {
        if (error === null) resolve();
        else reject(new Error(`gramme layout ${args.join(" ")}`, { cause: error }));
      });
    });
  }
}
