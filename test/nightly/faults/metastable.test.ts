/**
 * Liveness rules `overload-recovery` and `slow-nodes`: an overload ends with its trigger, and
 * neither a slow node nor joining nodes slow down the rest of the cluster.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BackgroundScheduler } from "#src/core/base/background-scheduler.ts";
import { Streams } from "#src/core/stream/streams.ts";
import { patchMethod, undoAll } from "../../support/simulator/bugs/patch.ts";
import { scaleOutScenario } from "../../support/scenarios/scale-out.ts";
import { overloadScenario } from "../../support/scenarios/overload.ts";
import { costIgnored, limitFixed } from "../../support/simulator/bugs/load-bugs.ts";
import { slowNodeScenario } from "../../support/scenarios/slow-node.ts";
import type { LoadStats } from "../../support/scenarios/steady-load.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const TRIGGER_MS = 10_000;
const WITHIN_MS = 30_000;
/** The minimum success rate in the last 5 s of the 30 s recovery, relative to the baseline. */
const GOODPUT_MIN = 0.9;

interface Goodput {
  readonly before: number;
  readonly during: number;
  readonly after: number;
}

/** Each input takes a node 0.5 ms, which gives a capacity of about 400 requests per second. */
function measureGoodput(seed: number): Goodput {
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

test("metastable retry storm: a threefold overload ends when its trigger does", (t) => {
  for (let seed = 1; seed <= scaled(2); seed++) {
    const { before, during, after } = measureGoodput(seed);
    t.diagnostic(
      `seed ${seed}: ${before.toFixed(2)}, then ${during.toFixed(2)}, ${after.toFixed(2)}`,
    );
    assert.equal(before, 1);
    assert.ok(during > 0.15, "the nodes keep serving requests during the overload");
    assert.ok(after >= GOODPUT_MIN * before, `success rate ${after}`);
  }
});

test("metastable retry storm: with a fixed concurrency limit, the overload persists", () => {
  const undo = limitFixed();
  try {
    const { before, after } = measureGoodput(1);
    assert.ok(after < GOODPUT_MIN * before, `success rate ${after}`);
  } finally {
    undo();
  }
});

test("slow node: a tenfold slowdown of one node less than doubles the p99 of the others", (t) => {
  for (const perSecond of [200, 1_200]) {
    const { before, during } = slowNodeScenario({ seed: 1, perSecond });
    t.diagnostic(`${perSecond} requests/s: p99 ${formatP99(before)}, ${formatP99(during)}`);
    assert.ok(
      during.p99Ms < 2 * before.p99Ms,
      `${formatP99(during)}, and ${formatP99(before)} before`,
    );
    assert.equal(before.failed + during.failed, 0);
  }
});

test("slow node: the p99 doubles if replica selection ignores latency", () => {
  const undo = costIgnored();
  try {
    const { before, during } = slowNodeScenario({ seed: 1, perSecond: 1_200 });
    assert.ok(during.p99Ms >= 2 * before.p99Ms, formatP99(during));
  } finally {
    undo();
  }
});

test("scale-out: growing from three to five nodes less than doubles the p99", (t) => {
  // The burst at the start of the change delays about 1 % of the requests, so single runs vary.
  // The median of five runs is below the bound as soon as three of them are.
  const growths: number[] = [];
  while (growths.filter((growth) => growth < 2).length < 3) {
    assert.ok(growths.length < 5, growths.join());
    growths.push(scaleOutGrowth(growths.length + 1, 800));
  }
  t.diagnostic(`the p99 grows ${growths.map((growth) => growth.toFixed(2)).join(", ")} times`);
});

test("scale-out: near saturation, no request fails, and the p99 less than triples", () => {
  const growth = scaleOutGrowth(1, 2_700);
  assert.ok(growth < 3, `${growth}`);
});

function scaleOutGrowth(seed: number, perSecond: number): number {
  const { before, during } = scaleOutScenario({ seed, perSecond, valueBytes: 1_000 });
  assert.equal(before.failed + during.failed, 0);
  return during.p99Ms / before.p99Ms;
}

test("scale-out: the p99 doubles if transfers are not throttled", () => {
  const undo = undoAll([
    patchMethod(BackgroundScheduler.prototype, "share", () => () => 1),
    // A simulated input costs the same at any size, so the blocks stay those of a busy node.
    patchMethod(Streams.prototype, "blockBytes", () => () => 16 * 1024),
  ]);
  try {
    const growth = scaleOutGrowth(1, 800);
    assert.ok(growth >= 2, `${growth}`);
  } finally {
    undo();
  }
});

function formatP99({ p99Ms }: LoadStats): string {
  return `${p99Ms.toFixed(1)} ms`;
}
