/**
 * Overlays drawn from seeds, checked by rules that hold of every run, and the bugs that each rule
 * must find. `npm test -- kademlia --seeds 1000` goes five times as far.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { OverlayBug } from "#src/sim/subsystems/kademlia/overlay-bugs.ts";
import { OVERLAY_BUGS } from "#src/sim/subsystems/kademlia/overlay-bugs.ts";
import { OVERLAY_RULES } from "#src/sim/subsystems/kademlia/overlay-checker.ts";
import { runOverlayScenario } from "#src/sim/subsystems/kademlia/overlay-scenario.ts";

const SEEDS = Math.ceil(Number(process.env["GRAMME_TEST_SEEDS"] ?? 200) / 20);
/** The rarest of the bugs shows in one run of three. */
const BUG_SEEDS_MAX = 20;

test(`${SEEDS} overlays drawn from seeds break no rule`, (t) => {
  let acked = 0;
  let exempt = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const scenario = runOverlayScenario(seed);
    assert.deepEqual(scenario.findings, [], `seed ${seed}`);
    acked += scenario.acked;
    exempt += scenario.exempt;
  }
  t.diagnostic(`${acked} writes acknowledged, ${exempt} lost with too many of their holders`);
});

for (const [name, bug] of OVERLAY_BUGS) {
  test(`${bug.rule} finds ${name}: ${bug.description}`, (t) => {
    const seed = firstFound(bug);
    assert.ok(seed !== undefined, `not found in ${BUG_SEEDS_MAX} seeds`);
    t.diagnostic(`found by seed ${seed}`);
  });
}

test("every rule of an overlay has a planted bug to find", () => {
  const rules = new Set([...OVERLAY_BUGS.values()].map(({ rule }) => rule));
  assert.deepEqual([...rules].toSorted(), [...OVERLAY_RULES]);
});

function firstFound({ apply, rule }: OverlayBug): number | undefined {
  const undo = apply();
  try {
    for (let seed = 1; seed <= BUG_SEEDS_MAX; seed++) {
      if (runOverlayScenario(seed).findings.some((finding) => finding.rule === rule)) return seed;
    }
    return undefined;
  } finally {
    undo();
  }
}
