import assert from "node:assert/strict";
import { test } from "node:test";
import { drawRun } from "../../support/simulator/runner/swarm.ts";
import {
  checkedRun,
  optionsOf,
  injectBug,
  type SimPlan,
} from "../../support/simulator/command/plan.ts";

const AS_DRAWN: SimPlan = {
  kinds: [],
  nodes: undefined,
  durationMs: undefined,
  injected: undefined,
  twice: false,
};

test("sim plan: uses the drawn options when there are no overrides", () => {
  assert.deepEqual(optionsOf(11, AS_DRAWN), drawRun(11));
});

test("sim plan: a smaller cluster never loses more data than the drawn options allow", () => {
  for (let seed = 1; seed <= 60; seed++) {
    const drawn = drawRun(seed);
    const { simulation, nemesis } = optionsOf(seed, { ...AS_DRAWN, nodes: 3 });
    const { replicas = 3 } = drawn.simulation;
    assert.equal(simulation.nodes, 3);
    assert.equal(simulation.replicas, Math.min(replicas, 3));
    assert.ok(nemesis.dataLossNodes <= (replicas > 3 ? 0 : drawn.nemesis.dataLossNodes));
    if (replicas > 3) assert.equal(nemesis.damage, undefined);
  }
});

test("sim plan: --duration sets the duration of the fault phase", () => {
  assert.equal(optionsOf(11, { ...AS_DRAWN, durationMs: 1_500 }).safetyMs, 1_500);
});

test("sim plan: an injected bug stays active until it is removed", () => {
  const plan = { ...AS_DRAWN, injected: "newest-only", durationMs: 10_000 };
  const undo = injectBug(plan);
  const seeds = Array.from({ length: 30 }, (_, index) => index + 9);
  const failing = seeds.find((seed) => checkedRun(seed, plan).verdict === "safety");
  undo();
  assert.ok(failing !== undefined, "no run found the bug");
  assert.equal(checkedRun(failing, plan).verdict, "ok");
});
