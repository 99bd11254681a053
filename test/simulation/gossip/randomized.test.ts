/**
 * Checks membership invariants on randomized runs, and that each invariant detects its injected
 * bugs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MEMBER_BUGS } from "./member-bugs.ts";
import type { MemberBug } from "./member-bugs.ts";
import { runMemberScenario } from "./member-scenario.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const SEEDS = scaled(40);
/** The rarest bug appears in one run out of ten. */
const BUG_SEEDS_MAX = 30;

test(`${SEEDS} randomized membership runs violate no rule`, () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    assert.deepEqual(runMemberScenario(seed), [], `seed ${seed}`);
  }
});

for (const [name, bug] of MEMBER_BUGS) {
  test(`${bug.rule} finds ${name}: ${bug.description}`, (t) => {
    const seed = firstFound(bug);
    assert.ok(seed !== undefined, `not found in ${BUG_SEEDS_MAX} seeds`);
    t.diagnostic(`found by seed ${seed}`);
  });
}

test("every membership rule has an injected bug", () => {
  const rules = new Set([...MEMBER_BUGS.values()].map(({ rule }) => rule));
  assert.deepEqual(
    rules,
    new Set([
      "member-views",
      "false-deaths",
      "stale-deaths",
      "message-sizes",
      "gossip-ends",
      "crash-detection",
    ]),
  );
});

function firstFound({ apply, rule }: MemberBug): number | undefined {
  const undo = apply();
  try {
    for (let seed = 1; seed <= BUG_SEEDS_MAX; seed++) {
      if (runMemberScenario(seed).some((finding) => finding.rule === rule)) return seed;
    }
    return undefined;
  } finally {
    undo();
  }
}
