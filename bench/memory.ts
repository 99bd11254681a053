/**
 * Measures the memory of nodes.
 *
 *     cluster     three memory nodes after pipelined puts and gets, and after an idle minute
 *     budget      the peak of a full node with a budget of 512 MiB
 *     container   the peak of a full node with default settings in a cgroup of 256 MiB
 *     parts       the bytes that a node counts for each part of a collection
 */
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Cgroup } from "../test/support/cgroup.ts";
import { CLI } from "../test/support/clusters/cli.ts";
import { type FullNodePlan, runFullNode } from "../test/support/clusters/full-node.ts";
import { measuredOf, rounded, type RoundPlan, table } from "./report.ts";
import { startGrammeRedis } from "./stores/gramme.ts";
import { preload, runRound } from "./stores/load.ts";
import { cpuMicroseconds, proportionalMiB, residentMiB } from "./stores/processes.ts";
import type { Command, RespClient } from "./stores/resp-client.ts";

interface Build {
  readonly name: string;
  readonly checkout: string | undefined;
  readonly cli: string;
}

type Part = (builds: readonly Build[], plan: RoundPlan) => Promise<string>;

const IDLE_MS = 60_000;
const ENGINES = ["memory", "log"] as const;
const PARTS: Readonly<Record<string, Part>> = {
  cluster: measureCluster,
  budget: (builds, { seconds }) =>
    measureFullNodes(builds, (node) => {
      return runFullNode({ ...node, args: ["--max-memory", "512MiB"], sortedSets: 300, seconds });
    }),
  container: (builds, { seconds }) =>
    measureFullNodes(builds, async ({ program, isDurable }) => {
      using cgroup = new Cgroup("memory", 256);
      const limited = [...cgroup.wrapper, ...program];
      return await runFullNode({ program: limited, isDurable, args: [], sortedSets: 100, seconds });
    }),
  parts: measureParts,
};
export const MEMORY_PARTS: readonly string[] = Object.keys(PARTS);

export function benchMemory(part: string, plan: RoundPlan, baseline?: string): Promise<string> {
  const builds: Build[] = [{ name: "Gramme", checkout: undefined, cli: CLI }];
  if (baseline !== undefined) {
    builds.push({
      name: "Baseline",
      checkout: baseline,
      cli: resolve(baseline, "dist/bin/gramme.js"),
    });
  }
  return PARTS[part]!(builds, plan);
}

async function measureCluster(builds: readonly Build[], plan: RoundPlan): Promise<string> {
  const runs = [];
  for (const { name, checkout } of builds) {
    const store = await startGrammeRedis({ checkout });
    await preload(store, plan.keys);
    runs.push({ name, store, put: [] as number[], get: [] as number[], loaded: [0, 0] });
  }
  for (const operation of ["put", "get"] as const) {
    // Round 0 is a warm-up.
    for (let round = 0; round <= plan.rounds; round++) {
      for (const run of round % 2 === 0 ? runs : runs.toReversed()) {
        const { pids } = run.store;
        const before = cpuMicroseconds(pids);
        const load = { operation, callers: 64, pipeline: 16 };
        const { perSecond } = await runRound(run.store, load, plan.keys, plan.seconds);
        const microseconds = (cpuMicroseconds(pids) - before) / (perSecond * plan.seconds);
        if (round > 0) run[operation].push(microseconds);
        run.loaded = [residentMiB(pids), proportionalMiB(pids)];
      }
    }
  }
  await sleep(IDLE_MS);
  const rows = runs.map(({ name, store: { pids }, put, get, loaded }) => [
    name,
    ...[put, get].map((rounds) => `${measuredOf(rounds).median.toFixed(1)} µs`),
    ...[...loaded, residentMiB(pids), proportionalMiB(pids)].map(mib),
  ]);
  for (const { store } of runs) await store.stop();
  const head = ["Build", "CPU per put", "CPU per get", "RSS", "PSS", "Idle RSS", "Idle PSS"];
  return table(head, rows, 1);
}

async function measureFullNodes(
  builds: readonly Build[],
  run: (
    node: Pick<FullNodePlan, "isDurable"> & { readonly program: readonly string[] },
  ) => ReturnType<typeof runFullNode>,
): Promise<string> {
  const rows: string[][] = [];
  for (const engine of ENGINES) {
    for (const { name, cli } of builds) {
      const result = await run({ program: [process.execPath, cli], isDurable: engine === "log" });
      const { acceptedMiB, peakResidentMiB, served } = result;
      rows.push([engine, name, mib(acceptedMiB), mib(peakResidentMiB), `${served}`]);
    }
  }
  return table(["Engine", "Build", "Accepted", "Peak RSS", "Commands served"], rows);
}

/** The command that adds a part. Keys have 12 bytes, and names and values have 16. */
const ADDITIONS: Readonly<Record<string, (key: string, name: string, index: number) => Command>> = {
  Hash: (key, name) => ["HSET", key, name, name],
  Set: (key, name) => ["SADD", key, name],
  List: (key, name) => ["RPUSH", key, name],
  "Sorted set": (key, name, index) => ["ZADD", key, `${index}`, name],
  Stream: (key, name) => ["XADD", key, "*", name, name],
};
const PIPELINE = 250;

/** Each cell has the bytes on a follower, and those on the leader, which also has the indexes. */
async function measureParts(builds: readonly Build[], { keys }: RoundPlan): Promise<string> {
  const sizes = [10, 1_000, keys];
  const rows: string[][] = [];
  for (const engine of ENGINES) {
    for (const [type, add] of Object.entries(ADDITIONS)) {
      for (const { name, checkout } of builds) {
        const store = await startGrammeRedis({ checkout, isDurable: engine === "log" });
        await preload(store, 1);
        const clients = await Promise.all(store.ports.map((_, caller) => store.client(caller)));
        const row = [engine, type, name];
        for (const [number, size] of sizes.entries()) {
          const before = await Promise.all(clients.map(countedBytes));
          const commands = Array.from({ length: keys }, (_, index) => {
            const key = `${number}:${Math.floor(index / size)}`.padEnd(12, "-");
            return add(key, `${index}`.padStart(16, "-"), index % size);
          });
          for (let from = 0; from < keys; from += PIPELINE) {
            await clients[0]!.commands(commands.slice(from, from + PIPELINE), true);
          }
          const after = await Promise.all(clients.map(countedBytes));
          const { lowest, highest } = measuredOf(after.map((bytes, at) => bytes - before[at]!));
          row.push(`${rounded(lowest / keys)} / ${rounded(highest / keys)}`);
        }
        await store.stop();
        rows.push(row);
      }
    }
  }
  return table(["Engine", "Type", "Build", ...sizes.map((size) => `${size} parts`)], rows, 3);
}

async function countedBytes(client: RespClient): Promise<number> {
  return Number(/used_memory_dataset:(\d+)/.exec(await client.command("INFO", "memory"))![1]);
}

function mib(value: number): string {
  return `${value.toFixed(0)} MiB`;
}
