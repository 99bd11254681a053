/**
 * Measures the failure detector in virtual time. The results do not depend on the machine.
 *
 *     node dist/bench/membership.js                all experiments (several minutes)
 *     node dist/bench/membership.js detection      time to detect a crash
 *     node dist/bench/membership.js idle           traffic of an idle cluster
 *     node dist/bench/membership.js slow           false positives and traffic with slow members
 *     node dist/bench/membership.js stalls         false positives with stalled processes
 */
import type { DetectionTimes, FalsePositives, SlowMemberParams } from "./membership-experiments.ts";
import {
  measureStalls,
  measureDetection,
  measureFalsePositives,
  measureIdleTraffic,
  VARIANTS,
} from "./membership-experiments.ts";

const SIZES: readonly (readonly [count: number, seeds: number])[] = [
  [3, 200],
  [5, 200],
  [64, 100],
  [128, 100],
  [1_000, 10],
];
const SLOW_COUNT = 128;
const SLOW_SEEDS = 1;
const STALL_COUNT = 5;
const STALL_SEEDS = 20;
const CONCURRENT = [4, 16, 32];
const STALLED_MS = [2_048, 16_384];
const RUNNING_MS = [512, 4_096];

const [only] = process.argv.slice(2);
if (only === undefined || only === "idle") idle();
if (only === undefined || only === "detection") detection();
if (only === undefined || only === "slow") slow();
if (only === undefined || only === "stalls") stalls();

function idle(): void {
  console.log("| members | messages/s | bytes/s |\n|---|---|---|");
  for (const [count] of SIZES) {
    const { messagesPerSecond, bytesPerSecond } = measureIdleTraffic(count, 120);
    console.log(`| ${count} | ${messagesPerSecond.toFixed(2)} | ${Math.round(bytesPerSecond)} |`);
  }
}

function detection(): void {
  console.log("| members | hint | first: median | 99 % | all: median | 99 % |");
  console.log("|---|---|---|---|---|---|");
  for (const [count, seeds] of SIZES) {
    for (const isNotified of [false, true]) {
      const runs = Array.from({ length: seeds }, (_, index) =>
        measureDetection(index + 1, count, isNotified),
      );
      const cells = (["firstMs", "allMs"] as const).flatMap((field) => [
        quantile(runs, field, 0.5),
        quantile(runs, field, 0.99),
      ]);
      console.log(`| ${count} | ${isNotified ? "yes" : "no"} | ${cells.join(" | ")} |`);
    }
  }
}

function quantile(
  runs: readonly DetectionTimes[],
  field: keyof DetectionTimes,
  share: number,
): string {
  const sorted = runs.map((run) => run[field]).toSorted((left, right) => left - right);
  const value = sorted[Math.min(Math.floor(share * sorted.length), sorted.length - 1)]!;
  return `${(value / 1_000).toFixed(2)} s`;
}

function slow(): void {
  console.log(
    "| slow members | pattern | variant | false positives | at healthy | messages/s | bytes/s |",
  );
  console.log("|---|---|---|---|---|---|---|");
  const totals = new Map<string, FalsePositives[]>();
  for (const concurrent of CONCURRENT) {
    for (const stalledMs of STALLED_MS) {
      for (const runningMs of RUNNING_MS) slowCase({ concurrent, stalledMs, runningMs }, totals);
    }
  }
  for (const [name, runs] of totals) show(`all | | ${name}`, runs);
}

function slowCase(slowness: SlowMemberParams, totals: Map<string, FalsePositives[]>): void {
  const { concurrent, stalledMs, runningMs } = slowness;
  for (const variant of [VARIANTS[0]!, VARIANTS.at(-1)!]) {
    const runs = Array.from({ length: SLOW_SEEDS }, (_, index) =>
      measureFalsePositives(index + 1, SLOW_COUNT, slowness, variant),
    );
    totals.set(variant.name, [...(totals.get(variant.name) ?? []), ...runs]);
    show(
      `${concurrent} | delayed ${stalledMs} ms, then healthy ${runningMs} ms | ${variant.name}`,
      runs,
    );
  }
}

function stalls(): void {
  console.log("| variant | verdicts | wrong |\n|---|---|---|");
  for (const variant of VARIANTS) {
    let verdicts = 0;
    let wrong = 0;
    for (let seed = 1; seed <= STALL_SEEDS; seed++) {
      const run = measureStalls(seed, STALL_COUNT, variant);
      verdicts += run.verdicts;
      wrong += run.wrong;
    }
    console.log(`| ${variant.name} | ${verdicts} | ${wrong} |`);
  }
}

function show(head: string, runs: readonly FalsePositives[]): void {
  const sum = (field: keyof FalsePositives): number =>
    runs.reduce((total, run) => total + run[field], 0);
  const mean = (field: keyof FalsePositives): number => sum(field) / runs.length;
  const costs = `${mean("messagesPerSecond").toFixed(1)} | ${Math.round(mean("bytesPerSecond"))}`;
  console.log(`| ${head} | ${sum("all")} | ${sum("atHealthy")} | ${costs} |`);
}
