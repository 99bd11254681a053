/** When the countdown to the replacement of a dead node starts, and what stops it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TRANSFERRING } from "#src/core/model/ring/layout-change.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { Scenario } from "../support/scenario.ts";

const SHORT = { nodes: 5, config: { replaceAfterMs: 30_000 } };

function status(sim: Simulation): string {
  return sim.nodes.flatMap((id) => sim.node(id).condition?.replacements ?? []).join();
}

test("replacement: the default time is 15 minutes, and outlasts a restart of the leader", () => {
  const { sim } = new Scenario({ nodes: 5 });
  sim.runFor(2_000);
  sim.node("n5").crash();
  sim.runFor(1_000);
  assert.match(status(sim), /Unless n5 returns, .* the remaining nodes within 15 minutes/);
  sim.runFor(600_000);
  sim.node("n1").stop();
  sim.node("n1").restart();
  sim.runFor(290_000);
  assert.match(status(sim), /within 1 minute\./);
  sim.runFor(40_000);
  assert.deepEqual(sim.layout.removed, ["n5"]);
});

test("replacement: the last node to return from an outage gets the whole time again", () => {
  const { sim } = new Scenario(SHORT);
  sim.runFor(2_000);
  for (const id of ["n4", "n5"]) sim.node(id).crash();
  sim.runFor(60_000);
  assert.match(status(sim), /more likely an outage/);
  sim.node("n4").restart();
  sim.runFor(25_000);
  assert.equal(sim.eventCount("replacement-proposed"), 0);
  sim.runFor(30_000);
  assert.deepEqual(sim.layout.removed, ["n5"]);
});

test("replacement: a standby that dies during its transfers is replaced in turn", () => {
  const { sim } = new Scenario({ ...SHORT, members: 4 });
  const standby = sim.node("n5");
  standby.crash();
  standby.setFlags({ isJoining: true });
  standby.restart();
  sim.runFor(2_000);
  sim.node("n4").crash();
  sim.runFor(1_000);
  assert.match(status(sim), /by the standby n5/);
  const isMoving = (): boolean => sim.layout.change?.stages.includes(TRANSFERRING) === true;
  assert.ok(sim.runUntil(() => standby.isUp && isMoving(), { within: 60_000 }));
  standby.crash();
  sim.runFor(60_000);
  assert.deepEqual(sim.layout.removed, ["n4", "n5"]);
});

for (const loss of ["its disk", "a row"]) {
  test(`replacement: a survivor that has lost ${loss} remembers that across a restart`, () => {
    const scenario = new Scenario(SHORT);
    const { sim } = scenario;
    sim.runFor(2_000);
    const key = keyIn("overwrite", "key");
    const [survivor = "", dead = ""] = sim.replicas(key);
    scenario.put(survivor, "value", { mode: "overwrite", w: "all" });
    sim.node(dead).crash();
    sim.runFor(100);
    if (loss === "a row") sim.node(survivor).damage(key);
    else scenario.loseData(survivor);
    sim.runFor(15_000);
    scenario.get(survivor, { mode: "overwrite", r: "one" });
    sim.runFor(1_000);
    sim.node(survivor).stop();
    sim.node(survivor).restart();
    sim.runFor(60_000);
    assert.match(status(sim), new RegExp(`only copy of writes that ${survivor} lost`));
  });
}
