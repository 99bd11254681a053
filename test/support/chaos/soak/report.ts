/** The verdict of a soak run, and its report in Markdown. */
import type { FaultKind } from "../fault-plan.ts";
import type { Totals } from "./operations.ts";
import type { Sample } from "./samples.ts";
import { JUDGED_FROM_MINUTES, trendsOf } from "./trends.ts";

export interface SoakOptions {
  readonly seed: number;
  readonly minutes: number;
  readonly perSecond: number;
  readonly intervalMs: number;
  readonly kinds: readonly FaultKind[];
  /** With `never`, the run is a control, which passes only if it loses writes. */
  readonly sync: "always" | "never";
  /** The directory for the report, the plots and the logs. */
  readonly folder: string;
}

export interface SoakOutcome {
  readonly options: SoakOptions;
  readonly totals: Totals;
  readonly samples: readonly Sample[];
  readonly faults: ReadonlyMap<FaultKind, number>;
  readonly skipped: readonly string[];
  readonly longestRecoveryMs: number;
  /** The number of findings of the client before the first fault. */
  readonly earlyFindings: number;
  /** The problems that the client does not see, such as a node that has stopped. */
  readonly problems: readonly string[];
}

export interface SoakReport {
  readonly hasPassed: boolean;
  readonly text: string;
}

const PROBLEMS_SHOWN_MAX = 20;

export function acknowledgedIn({ features }: Totals): number {
  return sum(Object.values(features).map(({ reads, writes }) => reads + writes));
}

export function findingsIn({ findings }: Totals): number {
  return sum(Object.values(findings));
}

export function reportOf(outcome: SoakOutcome): SoakReport {
  const { options, totals, samples } = outcome;
  const isJudged = options.minutes >= JUDGED_FROM_MINUTES && options.sync === "always";
  const trends = trendsOf(samples);
  const problems = [
    ...outcome.problems,
    ...trends.flatMap(({ name, isLevel }) => {
      return isJudged && !isLevel ? [`${name} does not level off`] : [];
    }),
    ...Object.entries(totals.features).flatMap(([name, { reads, writes }]) => {
      return reads === 0 || writes === 0 ? [`the feature ${name} was not checked`] : [];
    }),
  ];
  const [hasPassed, verdict] = verdictOf(outcome, problems.length + findingsIn(totals));
  const shown = [...problems.slice(0, PROBLEMS_SHOWN_MAX), ...totals.examples];
  const lines = [
    `# Soak run with seed ${options.seed}\n`,
    `**${verdict}**\n`,
    ...summaryOf(outcome).map((line) => `- ${line}`),
    "\n| Median between faults | Second quarter | Last quarter | Limit | Levels off |",
    "|---|--:|--:|--:|---|",
    ...trends.map(({ name, earlier, later, limit, isLevel }) => {
      const figures = [earlier, later, limit].map((one) => (one >= 0 ? one.toFixed(1) : "-"));
      const judgment = isLevel ? "yes" : "no";
      return `| ${name} | ${figures.join(" | ")} | ${isJudged ? judgment : "not judged"} |`;
    }),
    ...(isJudged
      ? []
      : [`\nA control, or a run of under ${JUDGED_FROM_MINUTES} minutes, is not judged.`]),
    ...(shown.length > 0 ? ["\n## First findings\n", ...shown.map((line) => `- ${line}`)] : []),
  ];
  return { hasPassed, text: `${lines.join("\n")}\n` };
}

function verdictOf(outcome: SoakOutcome, findings: number): readonly [boolean, string] {
  if (outcome.options.sync === "always") {
    if (findings > 0) return [false, `Failed. The number of findings is ${findings}.`];
    return [true, "Passed. Nothing was lost or resurrected, and no node stopped by itself."];
  }
  if (outcome.earlyFindings > 0) return [false, "The control failed before its first fault."];
  if (outcome.totals.findings.lost === 0) return [false, "The control failed: it lost no write."];
  return [true, "The control passed: with --sync never, writes were lost."];
}

function summaryOf(outcome: SoakOutcome): readonly string[] {
  const { options, totals, samples, faults, skipped, longestRecoveryMs } = outcome;
  const { lost, resurrected, other } = totals.findings;
  const features = Object.entries(totals.features);
  const writes = sum(features.map(([, counts]) => counts.writes));
  const seconds = sum(samples.map(({ forMs }) => forMs)) / 1_000;
  const nodesCpu = sum(samples.flatMap(({ nodes }) => nodes.map((one) => one?.cpuSeconds ?? 0)));
  const clientCpu = sum(samples.map(({ client }) => client?.cpuSeconds ?? 0));
  const modelSize = Math.max(0, ...samples.map((sample) => sample.modelSize));
  return [
    `Duration: ${(seconds / 60).toFixed(1)} minutes, at up to ${options.perSecond} operations ` +
      `per second, with --sync ${options.sync} on Node.js ${process.versions.node}.`,
    `Acknowledged operations: ${count(acknowledgedIn(totals))}, with ${count(writes)} writes.`,
    `Lost: ${lost}. Resurrected: ${resurrected}. Other findings of the client: ${other}.`,
    `Features: ${listOf(features.map(([name, each]) => [name, each.reads + each.writes]))}.`,
    `Failed operations: ${listOf(Object.entries(totals.failures))}.`,
    `Faults: ${listOf([...faults])}.`,
    ...skipped.map((line) => `Skipped: ${line}.`),
    `Longest recovery after a fault: ${(longestRecoveryMs / 1_000).toFixed(1)} s.`,
    `CPU time: ${count(nodesCpu)} s in the nodes, and ${count(clientCpu)} s in the client.`,
    `The model held at most ${count(modelSize)} writes.`,
  ];
}

function listOf(counts: readonly (readonly [string, number])[]): string {
  const items = counts.map(([name, number]) => `${name} ${count(number)}`);
  return items.sort().join(", ") || "none";
}

export function count(number: number): string {
  return Math.round(number).toLocaleString("en-US");
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
