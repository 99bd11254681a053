/**
 * L3 and L4: an overload ends with its trigger, and one slow node does not make the others slow;
 * nor do those that join.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { scaleOutScenario } from "../support/scale-out.ts";
import { overloadScenario } from "../support/overload.ts";
import { costIgnored, limitFixed } from "#src/sim/mutations/load-bugs.ts";
import { slowNodeScenario } from "../support/slow-node.ts";
import type { LoadStats } from "../support/steady-load.ts";

const TRIGGER_MS = 10_000;
const WITHIN_MS = 30_000;
/** What is answered of what is asked, in whole percent: before, and in the last 5 s of 30. */
const GOODPUT_MIN = 0.9;

interface Goodput {
  readonly before: number;
  readonly during: number;
  readonly after: number;
}

/** An input takes a node half a millisecond; about 400 requests a second are what they can do. */
function stormed(seed: number): Goodput {
  const windows = overloadScenario({
    seed,
    slowdown: 10,
    baseRate: 150,
    peakRate: 1_200,
    triggerMs: TRIGGER_MS,
    afterMs: WITHIN_MS,
  });
  const shares = windows.map(({ requests, succeeded }) => succeeded / requests);
  return { before: shares[2]!, during: shares[4]!, after: shares.at(-1)! };
}

test("metastable retry storm: threefold overload is over when its trigger is", (t) => {
  for (const seed of [1, 2]) {
    const { before, during, after } = stormed(seed);
    t.diagnostic(
      `seed ${seed}: ${before.toFixed(2)}, then ${during.toFixed(2)}, ${after.toFixed(2)}`,
    );
    assert.equal(before, 1);
    assert.ok(during > 0.15, "what they can do they go on doing");
    assert.ok(after >= GOODPUT_MIN * before, `${after} of what is asked`);
  }
});

test("metastable retry storm: with a limit that stays where it is, it is found to last", () => {
  const undo = limitFixed();
  try {
    const { before, after } = stormed(1);
    assert.ok(after < GOODPUT_MIN * before, `${after} of what is asked`);
  } finally {
    undo();
  }
});

test("slow node: one that is ten times as slow makes the others less than twice as slow", (t) => {
  for (const perSecond of [200, 800]) {
    const { before, during } = slowNodeScenario({ seed: 1, perSecond });
    t.diagnostic(`${perSecond} a second: p99 ${result(before)}, ${result(during)}`);
    assert.ok(during.p99Ms < 2 * before.p99Ms, `${result(during)}, and ${result(before)} before`);
    assert.equal(before.failed + during.failed, 0);
  }
});

test("slow node: where nobody looks at who is slow, it is found", () => {
  const undo = costIgnored();
  try {
    const { before, during } = slowNodeScenario({ seed: 1, perSecond: 800 });
    assert.ok(during.p99Ms >= 2 * before.p99Ms, result(during));
  } finally {
    undo();
  }
});

test("growth: while three nodes become five clients wait less than twice as long", (t) => {
  for (const [perSecond, valueBytes] of [
    [800, 100],
    [800, 1_000],
    [3_000, 1_000],
  ] as const) {
    const { before, during } = scaleOutScenario({ seed: 1, perSecond, valueBytes });
    t.diagnostic(`${perSecond} of ${valueBytes} B: p99 ${result(before)}, ${result(during)}`);
    assert.ok(during.p99Ms < 2 * before.p99Ms, `${result(during)}, and ${result(before)} before`);
    assert.equal(before.failed + during.failed, 0);
  }
});

test("growth: where rows come as fast as they can, it is found", () => {
  const rebalance = { pagePauseMs: 0 };
  const growth = scaleOutScenario({ seed: 1, perSecond: 800, valueBytes: 100, rebalance });
  assert.ok(growth.during.p99Ms >= 2 * growth.before.p99Ms, result(growth.during));
});

function result({ p99Ms }: LoadStats): string {
  return `${p99Ms.toFixed(1)} ms`;
}
