/**
 * Checks invariants on randomized overlays, and that each invariant detects its injected bugs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { OverlayBug } from "./overlay-bugs.ts";
import { OVERLAY_BUGS } from "./overlay-bugs.ts";
import { OVERLAY_RULES } from "./overlay-checker.ts";
import { runOverlayScenario } from "./overlay-scenario.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const SEEDS = scaled(10, 2);
const BUG_SEEDS_MAX = 20;

test(`${SEEDS} randomized overlays violate no rule`, () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    assert.deepEqual(runOverlayScenario(seed), [], `seed ${seed}`);
  }
});

for (const [name, bug] of OVERLAY_BUGS) {
  test(`${bug.rule} finds ${name}: ${bug.description}`, (t) => {
    const seed = firstFound(bug);
    assert.ok(seed !== undefined, `not found in ${BUG_SEEDS_MAX} seeds`);
    t.diagnostic(`found by seed ${seed}`);
  });
}

test("every overlay rule has an injected bug", () => {
  const rules = new Set([...OVERLAY_BUGS.values()].map(({ rule }) => rule));
  assert.deepEqual(rules, new Set(OVERLAY_RULES));
});

function firstFound({ apply, rule }: OverlayBug): number | undefined {
  const undo = apply();
  try {
    for (let seed = 1; seed <= BUG_SEEDS_MAX; seed++) {
      if (runOverlayScenario(seed).some((finding) => finding.rule === rule)) return seed;
    }
    return undefined;
  } finally {
    undo();
  }
}
