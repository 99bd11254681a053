/**
 * Mutation tests for the checkers. Each checker must find its injected bugs within a bounded number
 * of seeds. A short sweep tries every tenth bug. A full sweep tries all bugs, and the checker must
 * also report nothing for the same run without the bug.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkersFor } from "../../support/simulator/checks/all.ts";
import { differencesBetween } from "../../support/simulator/runner/determinism.ts";
import { INJECTED_BUGS, type InjectedBug } from "../../support/simulator/bugs/index.ts";
import { runSeed } from "../../support/simulator/runner/run.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { drawVariedRun, type RunOptions } from "../../support/simulator/runner/swarm.ts";
import { IS_FULL_SWEEP } from "#src/core/base/sweep-size.fixture.ts";

type Findings = readonly { readonly checker: string; readonly detail: string }[];

const SEEDS_MAX = 100;
/** Short runs find most bugs as often as long ones. A bug can ask for more in `provoke`. */
const SAFETY_MS = 10_000;
const OPERATIONS_MAX = 1_000;
/** The seeds to try first. They only save time: if one misses its bug, the search continues. */
const LIKELY_SEEDS: Readonly<Record<string, number>> = {
  "always-marked-clean": 5,
  "barrier-ignored": 3,
  "boot-floor-ignored": 3,
  "checked-part-not-held": 3,
  "claims-not-rechecked": 2,
  "cluster-time-ignores-peers": 4,
  "conflict-ack-ignored": 2,
  "counter-overwrites-siblings": 3,
  "cursor-lacks-sequences": 12,
  "delete-covers-unseen-writes": 11,
  "delete-ignores-hints": 10,
  "feed-ignores-copysets": 6,
  "feed-skips-any-members": 14,
  "feed-trusts-old-entries": 3,
  "follower-misses-last-entry": 17,
  "gc-ignores-earlier-hints": 3,
  "get-ignores-holds": 12,
  "held-scope-written": 2,
  "index-answers-while-building": 2,
  "index-needs-no-quorum": 5,
  "inherited-hold-dropped": 2,
  "journal-lacks-repairs": 2,
  "journal-splits-buckets": 6,
  "last-copy-replaced": 2,
  "lease-before-durable": 4,
  "local-quorum-reads-one": 4,
  "move-misses-writes": 4,
  "pop-without-claim": 5,
  "range-short-read": 4,
  "read-quorum-ignored": 4,
  "repair-ignored": 4,
  "resend-changes-call-id": 2,
  "reserved-epoch-ignored": 3,
  "retry-unknown-overwrites": 2,
  "retry-unknown-puts": 6,
  "stale-ballot-confirmed": 2,
  "stale-generation-accepted": 2,
  "tombstone-dropped": 4,
  "watch-only-local": 4,
  "write-back-not-awaited": 14,
};

const BUGS = [...INJECTED_BUGS].filter((_, at) => IS_FULL_SWEEP || at % 10 === 0);

for (const [name, bug] of BUGS) {
  test(`${bug.checker} finds ${name}: ${bug.description}`, (t) => {
    const seed = firstFound(bug, LIKELY_SEEDS[name]);
    assert.ok(seed !== undefined, `not found in ${SEEDS_MAX} seeds`);
    t.diagnostic(`found by seed ${seed}`);
    if (IS_FULL_SWEEP) assert.deepEqual(findingsWithout(bug, seed), []);
  });
}

test("every checker has an injected bug to find", () => {
  const sim = new Simulation({ seed: 1 });
  const others = [
    "determinism",
    "recovery",
    "write-availability",
    "wake-ups",
    "replacement",
    "region-isolation",
    "region-loss",
    "region-traffic",
    "health-verdict",
  ];
  const features = {
    hasCommands: true,
    hasBlocking: true,
    hasTuples: true,
    hasEviction: true,
    hasJournal: true,
    hasIndexes: true,
    hasKnownOutcomes: true,
    hasLibraryClients: true,
  };
  const factories = [false, true].flatMap((isLinearizable) =>
    checkersFor({ ...features, isLinearizable, hasMoves: isLinearizable }),
  );
  const checkers = [...new Set(factories.map((factory) => factory(sim).id)), ...others];
  const injected = new Set([...INJECTED_BUGS.values()].map(({ checker }) => checker));
  assert.deepEqual([...injected].toSorted(), checkers.toSorted());
});

test("removing an injected bug restores the original behavior", () => {
  const { traceHash } = runSeed(1);
  for (const { apply } of INJECTED_BUGS.values()) apply()();
  assert.equal(runSeed(1).traceHash, traceHash);
});

function firstFound(bug: InjectedBug, firstSeed = 1): number | undefined {
  const undo = bug.apply();
  try {
    for (let tries = 0; tries < SEEDS_MAX; tries++) {
      const seed = 1 + ((firstSeed - 1 + tries) % SEEDS_MAX);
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
  const name = JSON.stringify([seed, bug.checker === "determinism", optionsOf(bug, seed)]);
  const findings = withoutBugs.get(name) ?? findingsOf(bug, seed);
  withoutBugs.set(name, findings);
  return findings;
}

function findingsOf(bug: InjectedBug, seed: number): Findings {
  const first = runSeed(seed, optionsOf(bug, seed));
  if (bug.checker !== "determinism") return first.findings;
  const second = runSeed(seed, optionsOf(bug, seed));
  const differences = differencesBetween(first, second);
  return [...first.findings, ...differences.map((detail) => ({ checker: "determinism", detail }))];
}

function optionsOf({ provoke }: InjectedBug, seed: number): RunOptions {
  const drawn = drawVariedRun(seed);
  const workload = { ...drawn.workload, operationsMax: OPERATIONS_MAX };
  const base = { ...drawn, workload, safetyMs: SAFETY_MS };
  return provoke === undefined ? base : provoke(base);
}
