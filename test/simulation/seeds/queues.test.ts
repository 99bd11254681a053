/** Runs the queue API under faults, and shows that each of its checkers finds an injected bug. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";
import { checkedQueueRun } from "../../support/simulator/command/queue-runs.ts";
import { QUEUE_BUGS } from "../../support/simulator/queues/bugs.ts";
import { QUEUE_CHECKERS } from "../../support/simulator/queues/checks.ts";

const SEEDS = scaled(100, 10);
const SEEDS_PER_BUG_MAX = 30;

test("queues: no checker finds a violation, and each has cases", async () => {
  const unused = new Set(QUEUE_CHECKERS);
  for (let seed = 1; seed <= SEEDS; seed++) {
    // The first seeds run twice, and must give the same trace.
    const plan = { kinds: "queues", injected: undefined, twice: seed <= 2 } as const;
    const { findings, checked } = await checkedQueueRun(seed, plan);
    assert.deepEqual(findings, [], `seed ${seed}`);
    for (const [checker, cases] of checked) if (cases > 0) unused.delete(checker);
  }
  assert.deepEqual([...unused], []);
});

test("queues: each checker has an injected bug", () => {
  const checkers = [...QUEUE_BUGS.values()].map(({ checker }) => checker);
  assert.deepEqual(new Set(checkers), new Set(QUEUE_CHECKERS));
});

for (const [injected, { checker }] of QUEUE_BUGS) {
  test(`queues: the checker ${checker} finds the bug ${injected}`, async () => {
    for (let seed = 1; seed <= SEEDS_PER_BUG_MAX; seed++) {
      const { findings } = await checkedQueueRun(seed, { kinds: "queues", injected, twice: false });
      if (findings.some((finding) => finding.checker === checker)) return;
    }
    assert.fail(`the bug did not show in ${SEEDS_PER_BUG_MAX} seeds`);
  });
}
