/** Formats simulation results as text, or as JSON documents with stable fields for scripts. */
import type { Finding, RunResult, Verdict } from "../runner/run.ts";
import { describeRun } from "../runner/swarm.ts";
import { skippedShares, type SweepSummary } from "../runner/sweep.ts";
import { colorize, print, formatDuration } from "#src/cli/shared/output.ts";
import type { SeedRange } from "./pool.ts";

export interface SimRunReport {
  readonly result: RunResult;
  /** The smallest run that still fails, if `--shrink` was set. */
  readonly smallest: RunResult | undefined;
  readonly elapsedMs: number;
}

export interface SimSweepReport {
  readonly seeds: SeedRange;
  readonly summary: SweepSummary;
  /** Sorted by seed. */
  readonly failures: readonly RunResult[];
  readonly smallest: RunResult | undefined;
  readonly elapsedMs: number;
  /** The command that replays the first failure. */
  readonly replay: string | undefined;
}

const HOUR_MS = 3_600_000;
const YEAR_MS = 365.25 * 24 * HOUR_MS;
const FAILURES_PRINTED_MAX = 20;
const LABEL_WIDTH = 13;
const COUNTS_WIDTH = 84;
const VERDICTS: Readonly<Record<Verdict, string>> = {
  ok: "ok: all invariants held and the cluster recovered",
  crash: "CRASH: a node threw an exception",
  safety: "SAFETY: an invariant was violated",
  liveness: "LIVENESS: the cluster did not recover",
};

export function printRun({ result, smallest, elapsedMs }: SimRunReport): void {
  print(colorize("bold", `seed ${result.seed}`));
  print(indent(describeRun(result.options)));
  print("");
  printOutcome(result);
  print(`real time    ${formatDuration(elapsedMs)}, ${perHour(1, elapsedMs)} seeds per hour`);
  if (smallest !== undefined) printSmallest(smallest);
}

export function printSweep(report: SimSweepReport): void {
  const { seeds, summary, failures, smallest, elapsedMs, replay } = report;
  const { runs, verdicts, events, virtualMs, faults, eventCounts, operations, missing } = summary;
  const { hits, fewestHits } = summary;
  print(colorize("bold", `seeds ${seeds.from}..${seeds.to}`));
  print(`verdicts     ${formatCounts(verdicts)}`);
  print(`virtual time ${(virtualMs / YEAR_MS).toFixed(4)} years, ${events} events`);
  print(`operations   ${totalOf(operations)}: ${formatCounts(operations)}`);
  print(`transactions ${summary.dividedCommits} have committed across partitions`);
  print(`injections   ${hits} took effect, at least ${fewestHits} per run`);
  print(`faults       ${formatCounts(faults)}`);
  print(`events       ${formatCounts(eventCounts)}`);
  printCases(summary);
  print(`collected    ${eventCounts.get("tombstone-collected") ?? 0} tombstones`);
  print(`real time    ${formatDuration(elapsedMs)}, ${perHour(runs, elapsedMs)} seeds per hour`);
  for (const { seed, findings } of failures.slice(0, FAILURES_PRINTED_MAX)) {
    print(`${colorize("red", `seed ${seed}`)}: ${formatFinding(findings[0]!)}`);
  }
  if (failures.length > FAILURES_PRINTED_MAX) {
    print(`and ${failures.length - FAILURES_PRINTED_MAX} more seeds failed`);
  }
  for (const gap of missing) print(`${colorize("red", "never happened")}: ${gap}`);
  if (smallest !== undefined) printSmallest(smallest);
  if (replay !== undefined) print(`\nreplay with  ${replay}`);
}

export function runDocument({ result, smallest, elapsedMs }: SimRunReport): object {
  return {
    ...resultDocument(result),
    ...(smallest === undefined ? {} : { smallest: resultDocument(smallest) }),
    elapsedMs: Math.round(elapsedMs),
    seedsPerHour: perHour(1, elapsedMs),
  };
}

export function sweepDocument(report: SimSweepReport): object {
  const { seeds, summary, failures, smallest, elapsedMs } = report;
  const { runs, verdicts, events, virtualMs, operations, faults, eventCounts, checked } = summary;
  return {
    ...seeds,
    ok: summary.ok,
    runs,
    verdicts: Object.fromEntries(verdicts),
    failed: failures.map(({ seed, verdict, findings }) => ({ seed, verdict, findings })),
    missing: summary.missing,
    events,
    virtualMs,
    operations: Object.fromEntries(operations),
    hits: summary.hits,
    fewestHits: summary.fewestHits,
    faults: Object.fromEntries(faults),
    eventCounts: Object.fromEntries(eventCounts),
    checked: Object.fromEntries(checked),
    skipped: Object.fromEntries(summary.skipped),
    ...(smallest === undefined ? {} : { smallest: resultDocument(smallest) }),
    elapsedMs: Math.round(elapsedMs),
    seedsPerHour: perHour(runs, elapsedMs),
  };
}

function resultDocument(result: RunResult): object {
  const { seed, verdict, findings, events, virtualMs, operations, traceHash, options } = result;
  return {
    seed,
    verdict,
    findings,
    traceHash,
    events,
    virtualMs,
    operations,
    hits: result.hits,
    faults: Object.fromEntries(result.faults),
    eventCounts: Object.fromEntries(result.eventCounts),
    checked: Object.fromEntries(result.checked),
    skipped: Object.fromEntries(result.skipped),
    options,
  };
}

function printOutcome(result: RunResult): void {
  const { verdict, findings, events, virtualMs, operations, faults, eventCounts, traceHash } =
    result;
  print(`virtual time ${formatDuration(virtualMs)}, ${events} events`);
  print(`operations   ${formatCounts(Object.entries(operations))}`);
  print(`injections   ${result.hits} took effect`);
  print(`faults       ${formatCounts(faults)}`);
  print(`events       ${formatCounts(eventCounts)}`);
  printCases(result);
  print(`trace        ${traceHash}`);
  print(`verdict      ${colorize(verdict === "ok" ? "green" : "red", VERDICTS[verdict])}`);
  for (const finding of findings) print(`  ${formatFinding(finding)}`);
}

function printCases(cases: RunResult | SweepSummary): void {
  const shares = [...skippedShares(cases)].filter(([, share]) => share > 0);
  const percents = shares.map(([name, share]) => [name, `${(100 * share).toFixed(1)}%`] as const);
  print(`checked      ${formatCounts(cases.checked)}`);
  print(`skipped      ${formatCounts(percents)}`);
}

function printSmallest(smallest: RunResult): void {
  print("");
  print(colorize("bold", "the smallest run that fails the same way"));
  print(indent(describeRun(smallest.options)));
  print("");
  printOutcome(smallest);
}

export function formatFinding({ checker, detail }: Finding): string {
  return `${colorize("red", checker)} ${detail}`;
}

/** Formats the entries as `name count`, sorted by name and wrapped to the line width. */
export function formatCounts(entries: Iterable<readonly [string, number | string]>): string {
  const shown = [...entries].map(([name, count]) => `${name} ${count}`).sort();
  const lines: string[] = [];
  for (const part of shown) {
    const line = lines.at(-1);
    if (line === undefined || line.length + part.length > COUNTS_WIDTH) lines.push(part);
    else lines[lines.length - 1] = `${line}, ${part}`;
  }
  return lines.length === 0 ? "none" : lines.join(`,\n${" ".repeat(LABEL_WIDTH)}`);
}

function totalOf(entries: Iterable<readonly [string, number]>): number {
  let total = 0;
  for (const [, count] of entries) total += count;
  return total;
}

function perHour(runs: number, elapsedMs: number): number {
  return Math.round((runs * HOUR_MS) / Math.max(1, elapsedMs));
}

function indent(text: string): string {
  return text.replace(/^/gm, "  ");
}
