/**
 * Compares the CPU time of calls within one slot with that of another checkout, on three in-memory
 * nodes or in an embedded store. The other checkout runs twice, which shows the noise.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { resolve } from "node:path";
import { startCluster } from "../../test/support/clusters/process-cluster.ts";
import { measuredOf, type RoundPlan, rounded, table } from "../report.ts";
import { cpuMicroseconds } from "../stores/processes.ts";
import type { Round } from "./caller.ts";

const OPERATIONS = ["put", "get", "linearizable put", "linearizable get", "transaction"] as const;
const CASES = [1, 64].flatMap((concurrency) => {
  return OPERATIONS.map((operation) => ({ operation, concurrency }));
});
const WARM_UP_ROUNDS = 3;

interface Build {
  /** Returns the microseconds of CPU time per call. */
  measure(round: Round): Promise<number>;
  stop(): Promise<void>;
}

export async function benchDynamo(
  place: string,
  baseline: string,
  { rounds, seconds }: Omit<RoundPlan, "keys">,
): Promise<string> {
  const builds: Build[] = [];
  const times = CASES.map(() => [[], [], []] as number[][]);
  try {
    for (const checkout of [baseline, ".", baseline]) builds.push(await start(place, checkout));
    for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
      for (const [at, each] of CASES.entries()) {
        for (let turn = 0; turn < builds.length; turn++) {
          const build = (turn + round + WARM_UP_ROUNDS) % builds.length;
          const microseconds = await builds[build]!.measure({ ...each, seconds });
          if (round >= 0) times[at]![build]!.push(microseconds);
        }
      }
    }
  } finally {
    for (const build of builds) await build.stop();
  }
  const rows = CASES.map(({ operation, concurrency }, at) => {
    const [first, ...others] = times[at]!;
    const ratios = others.map((own) => measuredOf(own.map((time, round) => time / first![round]!)));
    const title = `${operation}, ${concurrency} at once`;
    const medians = ratios.map(({ median }) => median.toFixed(2));
    return [title, rounded(measuredOf(first!).median), ...medians];
  });
  return table([place, "Baseline, µs", "This ÷ baseline", "Baseline ÷ baseline"], rows, 1);
}

async function start(place: string, checkout: string): Promise<Build> {
  const programOf = (): string[] => [process.execPath, resolve(checkout, "dist/bin/gramme.js")];
  const nodes = place === "cluster" ? await startCluster({ programOf }) : undefined;
  const library = resolve(checkout, "dist/bundle/index.js");
  const caller = fork(new URL("caller.js", import.meta.url), [
    library,
    ...(nodes?.addresses ?? []),
  ]);
  const exit = once(caller, "exit");
  const failure = exit.then(() => Promise.reject(new Error(`the caller of ${checkout} has ended`)));
  const reply = async (): Promise<number> =>
    (await Promise.race([once(caller, "message"), failure]))[0] as number;
  await reply();
  const pids = nodes?.pids ?? [caller.pid!];
  return {
    async measure(round) {
      const before = cpuMicroseconds(pids);
      caller.send(round);
      const calls = await reply();
      return (cpuMicroseconds(pids) - before) / calls;
    },
    async stop() {
      caller.kill();
      await exit;
      await nodes?.end();
    },
  };
}
