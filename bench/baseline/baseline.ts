/**
 * Compares the rate and the CPU time of loads with those of another checkout, on three in-memory
 * nodes or in an embedded store. The other checkout runs twice, which shows the noise.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster } from "../../test/support/clusters/process-cluster.ts";
import { at, freePorts } from "../../test/support/ports.ts";
import { measuredOf, rate as formatRate, type RoundPlan, rounded, table } from "../report.ts";
import { cpuMicroseconds } from "../stores/processes.ts";
import { NODE_COUNT } from "../stores/store.ts";
import type { CallerSetup, Round } from "./caller.ts";

/** The compiler takes a large share of the first seconds of each load. */
const WARM_UP_ROUNDS = 5;
/** A commit log is idle again after this time, so its work counts for the round that caused it. */
const SETTLE_MS = 700;

interface Measurement {
  readonly rate: number;
  /** Microseconds of CPU time per operation, of all nodes and of the busiest one. */
  readonly cpuUs: number;
  readonly busiestUs: number;
}

interface Build {
  measure(round: Round): Promise<Measurement>;
  stop(): Promise<void>;
}

export async function benchBaseline(
  loads: readonly string[],
  baseline: string,
  { rounds, seconds }: Omit<RoundPlan, "keys">,
): Promise<string> {
  const builds: Build[] = [];
  const rows: string[][] = [];
  try {
    for (const checkout of [baseline, ".", baseline]) builds.push(await start(checkout));
    for (const load of loads) {
      const results = builds.map((): Measurement[] => []);
      for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
        for (let turn = 0; turn < builds.length; turn++) {
          const build = (turn + round + WARM_UP_ROUNDS) % builds.length;
          const measured = await builds[build]!.measure({ load, seconds });
          if (round >= 0) results[build]!.push(measured);
        }
      }
      rows.push([
        load,
        ...cellsOf(results, "rate", formatRate),
        ...cellsOf(results, "cpuUs", rounded),
        ...cellsOf(results, "busiestUs", rounded),
      ]);
      console.error(rows.at(-1)!.join(" | "));
    }
  } finally {
    for (const build of builds) await build.stop();
  }
  const figures = ["Operations/s", "CPU time, µs", "Of the busiest node, µs"];
  const titles = figures.flatMap((figure) => [figure, "This ÷ baseline (identical builds)"]);
  return table(["Load", ...titles], rows, 1);
}

/** Returns the figure of the baseline, and the median ratios of the other two builds to it. */
function cellsOf(
  [first, ...others]: readonly (readonly Measurement[])[],
  figure: keyof Measurement,
  format: (value: number) => string,
): string[] {
  const [own, identical] = others.map((rounds) => {
    const ratios = rounds.map((each, round) => each[figure] / first![round]![figure]);
    return measuredOf(ratios).median.toFixed(2);
  });
  return [format(measuredOf(first!.map((each) => each[figure])).median), `${own} (${identical})`];
}

async function start(checkout: string): Promise<Build> {
  const ports = await freePorts(3 * NODE_COUNT);
  const [redis, http, grpc] = [0, 1, 2].map((kind) => ports.filter((_, n) => n % 3 === kind));
  const nodes = await startCluster({
    programOf: () => [process.execPath, resolve(checkout, "dist/bin/gramme.js")],
    ownArgs: (node) =>
      Object.entries({ redis, http, grpc }).flatMap(([name, all]) => [
        `--${name}`,
        at(all![node]!),
      ]),
  });
  const library = resolve(checkout, "dist/bundle/index.js");
  const cluster = nodes.addresses;
  const setup: CallerSetup = { library, cluster, redis: redis!, http: http!, grpc: grpc! };
  const caller = fork(new URL("caller.js", import.meta.url), [JSON.stringify(setup)]);
  const exit = once(caller, "exit");
  const failure = exit.then(() => Promise.reject(new Error(`the caller of ${checkout} has ended`)));
  const reply = async (): Promise<number> =>
    (await Promise.race([once(caller, "message"), failure]))[0] as number;
  await reply();
  return {
    async measure(round) {
      const pids = round.load.startsWith("embedded") ? [caller.pid!] : nodes.pids;
      const before = pids.map((pid) => cpuMicroseconds([pid]));
      const startedAt = performance.now();
      caller.send(round);
      const count = await reply();
      const rate = (count * 1_000) / (performance.now() - startedAt);
      await sleep(SETTLE_MS);
      const used = pids.map((pid, node) => (cpuMicroseconds([pid]) - before[node]!) / count);
      return { rate, cpuUs: used.reduce((sum, each) => sum + each), busiestUs: Math.max(...used) };
    },
    async stop() {
      caller.kill();
      await exit;
      await nodes.end();
    },
  };
}
