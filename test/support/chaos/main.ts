/**
 * Entry point of `npm run chaos -- --minutes 10 --seed 7`. Runs real processes in network
 * namespaces, injects the fault plan of the seed, and checks the history. Exits with 1 if it finds
 * a problem.
 */
import { parseArgs } from "node:util";
import { ChaosCluster } from "./chaos-cluster.ts";
import { CHAOS_DISK, chaosRun } from "./chaos-run.ts";

const FIXED_PHASES_MS = 38_000;
const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "10" },
    seed: { type: "string", default: `${Date.now() % 1_000_000}` },
    keep: { type: "boolean", default: false },
    injected: { type: "boolean", default: false },
    quiet: { type: "boolean", default: false },
  },
});

for (const name of ChaosCluster.removeStale()) {
  console.log(`removed ${name}, left behind by an earlier run`);
}
const reason = ChaosCluster.skipReason(CHAOS_DISK);
if (reason === undefined) await main();
else console.log(`skipped: ${reason}`);

async function main(): Promise<void> {
  const seed = Number(values.seed);
  const wholeMs = Number(values.minutes) * 60_000;
  if (!Number.isSafeInteger(seed) || !(wholeMs > 0)) {
    console.error(
      `--seed must be an integer and --minutes a positive number (got ${values.seed} and ` +
        `${values.minutes})`,
    );
    process.exit(2);
  }
  console.log(`seed ${seed}`);
  const faultsMs = Math.max(5_000, wholeMs - FIXED_PHASES_MS);
  const show = values.quiet ? {} : { show: (line: string): void => console.log(line) };
  const { keep: keepsLogs, injected: isInjected } = values;
  const report = await chaosRun({ seed, faultsMs, keepsLogs, isInjected, ...show });
  for (const line of report.lines) console.log(line);
  if (!report.isClean) process.exitCode = 1;
}
