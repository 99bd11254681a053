/**
 * Mutation tests for the checkers. Each checker must find its injected bugs within a bounded number
 * of seeds, and must report nothing for the same run without the bug.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ALL_CHECKERS,
  BLOCKING_CHECKERS,
  CACHE_CHECKERS,
  COLLECTION_CHECKERS,
  COUNTER_CHECKERS,
  ORDERED_CHECKERS,
  INDEX_CHECKERS,
  JOURNAL_CHECKERS,
  LINEARIZABLE_CHECKERS,
  SEQUENTIAL_CHECKERS,
  TRANSACTION_CHECKERS,
} from "#src/sim/checks/all.ts";
import { differencesBetween } from "#src/sim/runner/determinism.ts";
import { INJECTED_BUGS, type InjectedBug } from "#src/sim/mutations/index.ts";
import { runSeed } from "#src/sim/runner/run.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { drawRun, type RunOptions } from "#src/sim/runner/swarm.ts";

type Findings = readonly { readonly checker: string; readonly detail: string }[];

/** The rarest bug shows in about one run in thirteen. */
const SEEDS_MAX = 100;

for (const [name, bug] of INJECTED_BUGS) {
  test(`${bug.checker} finds ${name}: ${bug.description}`, (t) => {
    const seed = firstFound(bug);
    assert.ok(seed !== undefined, `not found in ${SEEDS_MAX} seeds`);
    t.diagnostic(`found by seed ${seed}`);
    assert.deepEqual(findingsWithout(bug, seed), []);
  });
}

test("every checker has an injected bug to find", () => {
  const sim = new Simulation({ seed: 1 });
  const others = ["S19", "L1", "L2", "L5", "L6", "S56", "S57", "S60"];
  const factories = new Set([
    ...ALL_CHECKERS,
    ...BLOCKING_CHECKERS,
    ...CACHE_CHECKERS,
    ...COLLECTION_CHECKERS,
    ...COUNTER_CHECKERS,
    ...ORDERED_CHECKERS,
    ...INDEX_CHECKERS,
    ...JOURNAL_CHECKERS,
    ...LINEARIZABLE_CHECKERS,
    ...SEQUENTIAL_CHECKERS,
    ...TRANSACTION_CHECKERS,
  ]);
  const checkers = [...[...factories].map((factory) => factory(sim).id), ...others];
  const injected = new Set([...INJECTED_BUGS.values()].map(({ checker }) => checker));
  assert.deepEqual([...injected].toSorted(), checkers.toSorted());
});

test("removing an injected bug restores the original behavior", () => {
  const { traceHash } = runSeed(1);
  for (const { apply } of INJECTED_BUGS.values()) apply()();
  assert.equal(runSeed(1).traceHash, traceHash);
});

function firstFound(bug: InjectedBug): number | undefined {
  const undo = bug.apply();
  try {
    for (let seed = 1; seed <= SEEDS_MAX; seed++) {
      if (findingsOf(bug, seed).some(({ checker }) => checker === bug.checker)) return seed;
    }
    return undefined;
  } finally {
    undo();
  }
}

const withoutBugs = new Map<string, Findings>();

/** Caches the results, because most bugs use the same bug-free runs. */
function findingsWithout(bug: InjectedBug, seed: number): Findings {
  const name = JSON.stringify([seed, bug.checker === "S19", optionsOf(bug, seed)]);
  const findings = withoutBugs.get(name) ?? findingsOf(bug, seed);
  withoutBugs.set(name, findings);
  return findings;
}

function findingsOf(bug: InjectedBug, seed: number): Findings {
  const first = runSeed(seed, optionsOf(bug, seed));
  if (bug.checker !== "S19") return first.findings;
  const second = runSeed(seed, optionsOf(bug, seed));
  const differences = differencesBetween(first, second);
  return [...first.findings, ...differences.map((detail) => ({ checker: "S19", detail }))];
}

function optionsOf({ provoke }: InjectedBug, seed: number): RunOptions {
  const base = drawRun(seed);
  return provoke === undefined ? base : provoke(base);
}
