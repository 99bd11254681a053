/**
 * Fresh seeds in every test run, and all that ever failed.
 *
 * Where the seeds begin is drawn anew each time, so that no two runs of the tests try the same
 * ones; it is printed, and `GRAMME_TEST_FIRST_SEED` sets it. How many there are, `npm test --
 * --seeds` says. Every cluster has five nodes here; `gramme sim --seed N` alone draws their number.
 */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { differencesBetween } from "#src/sim/runner/determinism.ts";
import { drawElasticRun } from "#src/sim/runner/elastic-run.ts";
import { runSeed, type RunResult } from "#src/sim/runner/run.ts";
import { drawRun, withModel, type RunOptions } from "#src/sim/runner/swarm.ts";
import { SweepTotals, type SweepSummary } from "#src/sim/runner/sweep.ts";

interface KnownSeed {
  readonly seed: number;
  readonly checker: string;
  readonly what: string;
  /** Set where the seed draws another now than when it failed. */
  readonly storage?: "model";
  readonly options?: RunOptions;
}

const SEED_MAX = 2 ** 31 - 1;
/** Every so many seeds, one runs twice: the two traces must be the same. */
const TWICE_EVERY = 20;
const ELASTIC_SEEDS = 20;
const count = Number(process.env["GRAMME_TEST_SEEDS"] ?? 200);
const first = Number(process.env["GRAMME_TEST_FIRST_SEED"] ?? randomInt(SEED_MAX - count));

test(`${count} fresh seeds, from ${first} on, break no promise`, (t) => {
  const totals = new SweepTotals();
  const violations: string[] = [];
  const startedAt = performance.now();
  for (let seed = first; seed < first + count; seed++) {
    const result = runSeed(seed, withFiveNodes(seed));
    totals.add(result);
    violations.push(...violationsOf(result, " --nodes 5"));
    if ((seed - first) % TWICE_EVERY !== 0) continue;
    violations.push(...differencesBetween(result, runSeed(seed, withFiveNodes(seed))));
  }
  const hours = (performance.now() - startedAt) / 3_600_000;
  const summary = totals.summary();
  t.diagnostic(`seeds ${first} to ${first + count - 1}, ${Math.round(count / hours)} in an hour`);
  for (const line of reportOf(summary)) t.diagnostic(line);
  assert.deepEqual(violations, []);
  assert.deepEqual(summary.missing, [], "these never happened");
});

test(`${ELASTIC_SEEDS} fresh seeds in which members come and go, from ${first} on, too`, () => {
  const violations: string[] = [];
  for (let seed = first; seed < first + ELASTIC_SEEDS; seed++) {
    violations.push(...violationsOf(runSeed(seed, drawElasticRun(seed)), " --elastic"));
  }
  assert.deepEqual(violations, []);
});

for (const known of knownSeeds()) {
  const { seed, checker, what } = known;
  test(`seed ${seed}, which ${checker} once failed (${what}), is well`, () => {
    assert.deepEqual(violationsOf(runSeed(seed, optionsOf(known))), []);
  });
}

function optionsOf({ seed, storage, options = drawRun(seed) }: KnownSeed): RunOptions {
  return storage === "model" ? withModel(options) : options;
}

function withFiveNodes(seed: number): RunOptions {
  const drawn = drawRun(seed);
  return { ...drawn, simulation: { ...drawn.simulation, nodes: 5 } };
}

function violationsOf({ seed, findings }: RunResult, flags = ""): readonly string[] {
  const command = `gramme sim --seed ${seed}${flags}`;
  return findings.map(({ checker, detail }) => `${command}: ${checker} ${detail}`);
}

function reportOf(summary: SweepSummary): readonly string[] {
  const { runs, events, virtualMs, operations, faults, eventCounts, checked } = summary;
  return [
    `${runs} runs, ${events} events, ${Math.round(virtualMs / 1_000)} virtual seconds`,
    `operations: ${countsOf(operations)}`,
    `faults: ${countsOf(faults)}`,
    `sometimes: ${countsOf(eventCounts)}`,
    `checked: ${countsOf(checked)}`,
  ];
}

function countsOf(counts: ReadonlyMap<string, number>): string {
  return [...counts].map(([name, times]) => `${name} ${times}`).join(", ");
}

function knownSeeds(): readonly KnownSeed[] {
  return JSON.parse(readFileSync("seeds/known.json", "utf8")) as KnownSeed[];
}
