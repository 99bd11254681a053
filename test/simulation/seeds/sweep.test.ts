/**
 * Runs a range of seeds, which `npm test -- --first-seed N --seeds N` selects.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { differencesBetween } from "../../support/simulator/runner/determinism.ts";
import { drawElasticRun } from "../../support/simulator/runner/elastic-run.ts";
import { type RunResult, runSeed } from "../../support/simulator/runner/run.ts";
import { drawKinds, drawRunOf } from "../../support/simulator/runner/run-kinds.ts";
import { SweepTotals, type SweepSummary } from "../../support/simulator/runner/sweep.ts";
import { FIRST_SEED as first } from "../../support/seeds.ts";
import { IS_FULL_SWEEP, scaled, SWEEP_SEEDS } from "#src/core/base/sweep-size.fixture.ts";

/** One in this many seeds runs twice to check that the traces match. */
const TWICE_EVERY = 20;
const ELASTIC_SEEDS = scaled(20);
const DEATH_SEEDS = scaled(4);
/** A short sweep cannot check its coverage, so it leaves most of its time to the other kinds. */
const PLAIN_SEEDS = IS_FULL_SWEEP ? SWEEP_SEEDS : scaled(50);
const MIXED_SEEDS = scaled(40);

test(`${PLAIN_SEEDS} seeds starting at ${first} violate no invariant`, (t) => {
  const totals = new SweepTotals();
  const violations: string[] = [];
  const startedAt = performance.now();
  for (let seed = first; seed < first + PLAIN_SEEDS; seed++) {
    const result = runSeed(seed);
    totals.add(result);
    violations.push(...violationsOf(result, ""));
    if ((seed - first) % TWICE_EVERY !== 0) continue;
    violations.push(...differencesBetween(result, runSeed(seed)));
  }
  const hours = (performance.now() - startedAt) / 3_600_000;
  const summary = totals.summary();
  t.diagnostic(
    `seeds ${first} to ${first + PLAIN_SEEDS - 1}, ${Math.round(PLAIN_SEEDS / hours)} per hour`,
  );
  for (const line of reportOf(summary)) t.diagnostic(line);
  assert.deepEqual(violations, []);
  assert.deepEqual(summary.missing, [], "required coverage is missing");
});

test(`${ELASTIC_SEEDS} elastic seeds starting at ${first} violate no invariant`, () => {
  const violations: string[] = [];
  for (let seed = first; seed < first + ELASTIC_SEEDS; seed++) {
    violations.push(...violationsOf(runSeed(seed, drawElasticRun(seed)), " --elastic"));
  }
  assert.deepEqual(violations, []);
});

test(`${MIXED_SEEDS} mixed seeds starting at ${first} violate no invariant`, () => {
  const violations: string[] = [];
  for (let seed = first; seed < first + MIXED_SEEDS; seed++) {
    violations.push(...violationsOf(runSeed(seed, drawRunOf(seed, drawKinds(seed))), " --mixed"));
  }
  assert.deepEqual(violations, []);
});

test(`${DEATH_SEEDS} seeds with deaths starting at ${first} violate no invariant`, () => {
  for (let seed = first; seed < first + DEATH_SEEDS; seed++) {
    assert.deepEqual(violationsOf(runSeed(seed, drawRunOf(seed, ["deaths"])), " --deaths"), []);
  }
});

function violationsOf({ seed, findings }: RunResult, flags: string): readonly string[] {
  const command = `npm run sim -- --seed ${seed}${flags}`;
  return findings.map(({ checker, detail }) => `${command}: ${checker} ${detail}`);
}

function reportOf(summary: SweepSummary): readonly string[] {
  const { runs, events, virtualMs, operations, faults, eventCounts, checked } = summary;
  return [
    `${runs} runs, ${events} events, ${Math.round(virtualMs / 1_000)} virtual seconds`,
    `operations: ${countsOf(operations)}`,
    `faults: ${countsOf(faults)}`,
    `events: ${countsOf(eventCounts)}`,
    `checked: ${countsOf(checked)}`,
    `skipped: ${countsOf(summary.skipped)}`,
  ];
}

function countsOf(counts: ReadonlyMap<string, number>): string {
  return [...counts].map(([name, times]) => `${name} ${times}`).join(", ");
}
