/** When the countdown to the replacement of a dead node starts, and what stops it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hasReadQuorum } from "#src/backup/archive/read-quorum.ts";
import { replacedMembers } from "#src/core/cluster/rebalance/replacement/replacement-decision.ts";
import { copysetsOf, neededMembers } from "#src/core/model/ring/copysets.ts";
import { TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { assessCluster } from "#src/core/node/reports/cluster-health.ts";
import type { RemovalAdvice } from "#src/core/node/reports/removal-advice.ts";
import { HEALTHY } from "#src/core/node/condition.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { Scenario } from "../../support/scenarios/scenario.ts";

const SHORT = { nodes: 5, config: { replaceAfterMs: 30_000 } };

function status(sim: Simulation): string {
  const all = sim.nodes.flatMap((id) => sim.node(id).condition?.replacements ?? []);
  return all.map(([, sentence]) => sentence).join();
}

function advice(sim: Simulation): RemovalAdvice {
  const up = sim.members.filter((id) => sim.isUp(id));
  const conditions = up.map((id) => ({ ...HEALTHY, ...sim.node(id).condition! }));
  return assessCluster(sim.layout, conditions).removal!;
}

/** Runs the command that the status advises, which must remove the dead nodes. */
function acceptLoss(sim: Simulation, dead: readonly string[]): void {
  const { change, text } = advice(sim);
  assert.match(text, /--accept-data-loss/);
  sim.applyTarget(
    change!.target,
    change!.lost,
    sim.members.find((id) => sim.isUp(id))!,
  );
  sim.runFor(5_000);
  assert.deepEqual(sim.layout.removed, dead);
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

for (const members of [3, 5]) {
  test(`replacement: the advice for a dead node of ${members} is to use the waiting standby`, () => {
    const { sim } = new Scenario({ nodes: members + 1, members });
    const standby = sim.node(`n${members + 1}`);
    standby.crash();
    standby.setFlags({ isJoining: true });
    standby.restart();
    sim.runFor(2_000);
    // The first node leads the changes, so the next leader must learn of the standby.
    sim.node("n1").crash();
    sim.runFor(10_000);
    const { change, text } = advice(sim);
    assert.match(text, new RegExp(`gramme layout apply --replace n1=n${members + 1}=\\S*\\.$`));
    sim.applyTarget(change!.target, change!.lost, "n2");
    sim.runFor(60_000);
    assert.deepEqual([sim.layout.removed, sim.layout.nodes.length], [["n1"], members]);
  });
}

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
  assert.ok(sim.layout.epochs.every((_, at) => sim.layout.owners(at).every((id) => sim.isUp(id))));
  acceptLoss(sim, ["n4", "n5"]);
});

for (const loss of ["its disk", "a row"]) {
  test(`replacement: a survivor that has lost ${loss} remembers that across a restart`, () => {
    const scenario = new Scenario(SHORT);
    const { sim } = scenario;
    sim.runFor(2_000);
    const key = keyIn("strict", "key");
    const [survivor = "", dead = ""] = sim.replicas(key);
    scenario.put(survivor, "value", { bucket: "strict", w: "all" });
    sim.node(dead).crash();
    sim.runFor(100);
    if (loss === "a row") sim.node(survivor).damage(key);
    else scenario.loseData(survivor);
    sim.runFor(15_000);
    scenario.get(survivor, { bucket: "strict", r: "one" });
    sim.runFor(1_000);
    sim.node(survivor).stop();
    sim.node(survivor).restart();
    sim.runFor(60_000);
    assert.match(status(sim), new RegExp(`only copy of writes that ${survivor} lost`));
  });
}

for (const [loss, end] of [
  ["its disk", "the node returns"],
  ["its disk twice", "the node returns"],
  ["a row", "the node returns"],
  ["its disk", "the loss is accepted"],
] as const) {
  test(`replacement: if a survivor loses ${loss} during the transfers, it waits until ${end}`, () => {
    const scenario = new Scenario(SHORT);
    const { sim } = scenario;
    sim.runFor(2_000);
    const key = keyIn("strict", "key");
    const [dead, survivor, third] = sim.replicas(key) as [NodeId, NodeId, NodeId];
    // Anti-entropy must not make a third copy.
    dropMessages(sim, ({ kind }) => kind === "anti-entropy" && !sim.isUp(dead));
    scenario.connectOnly(dead, survivor);
    scenario.put(dead, "value", { bucket: "strict" });
    sim.node(dead).crash();
    sim.runFor(15_000);
    scenario.connectAll();
    assert.ok(sim.runUntil(() => sim.layout.change !== undefined, { within: 60_000 }));
    assert.equal(sim.row(third, key), undefined);
    if (loss === "a row") sim.node(survivor).damage(key);
    else scenario.loseData(survivor);
    sim.runFor(40_000);
    if (loss === "its disk twice") scenario.loseData(survivor);
    sim.runFor(15_000);
    assert.deepEqual(sim.layout.removed, []);
    assert.match(advice(sim).text, new RegExp(`--accept-data-loss ${dead} .*loses the writes`));
    // A new disk already stops the moves, because the dead node may have the only commit log.
    const isMoving = sim.layout.change!.stages.includes(TRANSFERRING);
    if (loss !== "a row") assert.ok(isMoving);
    else assert.match(status(sim), new RegExp(`not remove ${dead}, .* that ${survivor} lost`));
    if (end === "the loss is accepted") return acceptLoss(sim, [dead]);
    sim.node(dead).restart();
    assert.ok(sim.runUntil(() => sim.layout.removed.includes(dead), { within: 60_000 }));
    assert.deepEqual(scenario.get(survivor, { bucket: "strict" }).entry.returned, ["value"]);
  });
}

for (const returning of ["replica", "fallback"] as const) {
  test(`replacement: a sloppy write that only silent nodes know returns with its ${returning}`, () => {
    const scenario = new Scenario({ ...SHORT, nodes: 11 });
    const { sim } = scenario;
    sim.runFor(2_000);
    const { layout, members } = sim;
    const [replica, fallback] = sim
      .replicas(keyIn("siblings", "key"))
      .flatMap((one) => members.map((other) => [one, other] as const))
      .find((pair) => layout.epochs.every((_, at) => !pair.every((id) => layout.isOwner(id, at))))!;
    sim.network.partition([replica, fallback]);
    sim.runFor(15_000);
    scenario.put(replica, "value", { bucket: "siblings" });
    for (const id of [replica, fallback]) sim.node(id).crash();
    scenario.connectAll();
    sim.runFor(60_000);
    assert.deepEqual(sim.layout.removed, []);
    assert.match(status(sim), /does not remove .* only copies of writes with a sloppy quorum/);
    // Their partitions have new replicas, but backups and expiry still wait for the two.
    const [after, silent] = [sim.layout, [replica, fallback]];
    assert.ok(after.epochs.every((_, at) => !silent.some((id) => after.isOwner(id, at))));
    const sets = copysetsOf(after, "siblings", "quorum");
    assert.deepEqual(neededMembers(sets, silent, replacedMembers(after)), silent);
    assert.ok(!hasReadQuorum(after, after.owners(0), silent, undefined));
    // A healthy node can still leave.
    const live = members.filter((id) => sim.isUp(id));
    sim.changeMembers(live.slice(0, -1), live[0]!, () => {});
    sim.runFor(15_000);
    assert.deepEqual(sim.layout.removed, live.slice(-1));
    sim.node({ replica, fallback }[returning]).restart();
    assert.ok(sim.runUntil(() => sim.layout.removed.length === 3, { within: 60_000 }));
    const { entry } = scenario.get(sim.members[0]!, { bucket: "siblings", r: "all" });
    assert.deepEqual(entry.returned, ["value"]);
  });
}
