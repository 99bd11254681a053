/**
 * Checks randomized register runs for linearizability (`linearizability`), and that the checker
 * detects each injected bug.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { RegisterBug } from "./register-bugs.ts";
import { REGISTER_BUGS } from "./register-bugs.ts";
import { randomRegisterOptions } from "./register-options.ts";
import type { RegisterScenarioResult } from "./register-scenario.ts";
import { runRegisterScenario } from "./register-scenario.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const SEEDS = scaled(2_000);
/** The rarest bug appears in one run out of a hundred. */
const BUG_SEEDS_MAX = 1_000;

test(`${SEEDS} randomized register runs are linearizable and end readable`, (t) => {
  const counts = new Map<string, number>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    const result = runRegisterScenario(seed);
    assert.equal(result.verdict, "linearizable", `seed ${seed}`);
    assert.ok(result.isReadable, `seed ${seed} ends with a register that cannot be read`);
    for (const [name, count] of result.counts) counts.set(name, (counts.get(name) ?? 0) + count);
  }
  t.diagnostic([...counts].map(([name, count]) => `${name} ${count}`).join(", "));
  for (const name of EXPECTED_COUNTERS) assert.ok((counts.get(name) ?? 0) > SEEDS / 20, name);
});

/** These events must be common, or the runs would prove little. */
const EXPECTED_COUNTERS = [
  "changed",
  "kept",
  "unavailable",
  "unknown",
  "acceptor crashed",
  "proposer crashed",
  "moved",
] as const;

for (const [name, bug] of REGISTER_BUGS) {
  test(`linearizability finds ${name}: ${bug.description}`, (t) => {
    const seed = firstFound(bug);
    assert.ok(seed !== undefined, `not found in ${BUG_SEEDS_MAX} seeds`);
    t.diagnostic(`found by seed ${seed}`);
    assert.equal(resultOf(bug, seed).verdict, "linearizable", `seed ${seed} without the bug`);
  });
}

test("the same seed gives the same run", () => {
  for (let seed = 1; seed <= 20; seed++) {
    const { history, events } = runRegisterScenario(seed);
    const again = runRegisterScenario(seed);
    assert.deepEqual([again.history, again.events], [history, events]);
  }
});

function firstFound(bug: RegisterBug): number | undefined {
  const undo = bug.apply();
  try {
    for (let seed = 1; seed <= BUG_SEEDS_MAX; seed++) {
      if (resultOf(bug, seed).verdict === "violated") return seed;
    }
    return undefined;
  } finally {
    undo();
  }
}

function resultOf({ adjustOptions }: RegisterBug, seed: number): RegisterScenarioResult {
  const options = randomRegisterOptions(seed);
  return runRegisterScenario(seed, adjustOptions === undefined ? options : adjustOptions(options));
}
