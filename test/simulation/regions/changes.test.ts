/** Layout changes and refills in a cluster with regions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { targetLayoutOf } from "#src/core/model/ring/placement/desired-layout.ts";
import { DRAINING, MOVED, TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { Simulation } from "#src/sim/index.ts";
import { done } from "../../support/scenarios/answered.ts";
import { observeTransfers } from "../../support/scenarios/transferred-rows.ts";

const KEYS = Array.from({ length: 50 }, (_, index) => `k${index}`);
const EU = ["n1", "n2", "n3"];
const US = ["n4", "n5", "n6"];
/** Without hints, a replica that misses a write stays behind. */
const NO_HINTS = { hintBytesMax: 1, hintBytesPerTargetMax: 1 };

/** Starts a cluster of the first nodes. n7 is a spare node in eu. */
function started(members: number): Simulation {
  const regions = ["eu", "eu", "eu", "us", "us", "us", "eu"];
  const options = { config: NO_HINTS, rebalance: { downTimeoutMs: 2_000 } };
  const sim = new Simulation({ seed: 1, nodes: 7, members, regions, ...options });
  sim.runFor(2_000);
  return sim;
}

function write(sim: Simulation, node: string, w = 2): void {
  const client = sim.client("writer", { node, w, timeoutMs: 5_000 });
  for (const key of KEYS) done(sim, client.put(key, key));
  sim.runFor(100);
}

/** Counts the rows that transfers send between each pair of nodes. */
function transferredRows(sim: Simulation): Map<string, number> {
  const rows = new Map<string, number>();
  observeTransfers(sim, ({ length }, from, to) => {
    if (length > 0) rows.set(`${from} ${to}`, (rows.get(`${from} ${to}`) ?? 0) + length);
  });
  return rows;
}

function completes(sim: Simulation, members: readonly string[], within = 60_000): boolean {
  const isDone = (): boolean => sim.members.join() === members.join() && !sim.layout.change;
  return sim.runUntil(isDone, { within });
}

function assertHaveAllKeys(sim: Simulation, nodes: readonly string[]): void {
  for (const node of nodes) assert.equal(sim.contents(node as NodeId).length, KEYS.length, node);
}

test("region changes: a new region gets each row once per replica, and a share of the voters", () => {
  const sim = started(3);
  write(sim, "n1");
  const rows = transferredRows(sim);
  sim.changeMembers([...EU, ...US], "n1", () => {});
  assert.ok(completes(sim, [...EU, ...US]), sim.layoutBlockers);
  assertHaveAllKeys(sim, US);
  assert.equal(
    [...rows.values()].reduce((sum, each) => sum + each),
    3 * KEYS.length,
  );
  assert.deepEqual(sim.layout.voters, [["n1", "n2", "n3", "n4", "n5"]]);
});

test("region changes: a replacement and a refill copy their rows within the region", () => {
  const sim = started(6);
  write(sim, "n4");
  const rows = transferredRows(sim);
  const members = ["n1", "n2", ...US, "n7"];
  sim.changeMembers(members, "n1", () => {});
  assert.ok(completes(sim, members), sim.layoutBlockers);
  sim.node("n4").crash();
  sim.node("n4").restart("new-identity");
  sim.runFor(2_000);
  assertHaveAllKeys(sim, members);
  assert.deepEqual([...rows.keys()].sort(), ["n3 n7", "n5 n4", "n6 n4"]);
});

test("region changes: a node refills from its own region while the other one is cut off", () => {
  const sim = started(6);
  write(sim, "n1");
  sim.network.partition(US);
  sim.node("n1").crash();
  sim.node("n1").restart("new-identity");
  sim.runFor(5_000);
  assertHaveAllKeys(sim, ["n1"]);
  assert.ok(sim.keys.every((key) => !sim.isRefilling("n1" as NodeId, key)));
});

test("region changes: a replacement waits for the replicas that have the local writes", () => {
  const sim = started(6);
  sim.network.partition(["n2", "n3"]);
  sim.runFor(3_000);
  write(sim, "n2");
  const members = ["n1", "n2", ...US, "n7"];
  sim.changeMembers(members, "n1", () => {});
  // No member of its region can confirm the suspicions of n1, so they may last their maximum.
  assert.ok(!completes(sim, members, 40_000));
  assert.match(sim.layoutBlockers, /n2 too-few-owners/);
  sim.network.heal();
  assert.ok(completes(sim, members), sim.layoutBlockers);
  assertHaveAllKeys(sim, ["n7"]);
});

test("region changes: a region that is cut off leaves only after it has handed over its writes", () => {
  // With two replicas in us, eu has a majority of all replicas.
  const sim = started(5);
  sim.network.partition(US);
  sim.runFor(3_000);
  write(sim, "n4");
  sim.changeMembers(EU, "n1", () => {});
  assert.ok(!completes(sim, EU, 15_000));
  sim.network.heal();
  assert.ok(completes(sim, EU), sim.layoutBlockers);
  assertHaveAllKeys(sim, EU);
});

for (const [lost, left] of [
  [US, EU],
  [EU, US],
] as const) {
  test(`region changes: ${left.join(" ")} continue after the other region is declared lost`, () => {
    const sim = started(6);
    // Only one of the survivors receives the writes.
    sim.network.partition(left.slice(1));
    sim.runFor(3_000);
    write(sim, left[0]!, 1);
    for (const node of lost) sim.node(node).crash();
    sim.network.heal();
    sim.runFor(200);
    sim.abandonMembers(left, left[0]!, () => {});
    assert.ok(completes(sim, left), sim.layoutBlockers);
    assertHaveAllKeys(sim, left);
    const read = done(sim, sim.client("reader", { node: left[0]! }).get("k1"));
    assert.deepEqual(read.entry.returned, ["k1"]);
  });
}

for (const [change, members, left] of [
  ["a replacement in the lost region", ["n1", "n2", ...US, "n7"], US],
  ["a replacement in the other region", ["n1", "n2", ...US, "n7"], ["n1", "n2", "n7"]],
  ["the removal of a replica", [...EU, "n4", "n5"], ["n4", "n5"]],
] as const) {
  for (const stage of [TRANSFERRING, DRAINING, MOVED]) {
    test(`region changes: a region is declared lost at stage ${stage} of ${change}`, () => {
      const sim = started(6);
      write(sim, left[0]);
      sim.changeMembers(members, "n1", () => {});
      const hasStage = (): boolean => sim.layout.change?.stages.includes(stage) === true;
      assert.ok(sim.runUntil(hasStage, { within: 10_000 }));
      const region = sim.regionOf(left[0] as NodeId);
      const survivors = sim.nodes.filter((node) => sim.regionOf(node) === region);
      for (const node of sim.nodes) if (!survivors.includes(node)) sim.node(node).crash();
      sim.runFor(3_000);
      const target = targetLayoutOf(sim.layout);
      const nodes = target.nodes.filter(({ id }) => survivors.includes(id));
      const lost = sim.members.filter((id) => !survivors.includes(id));
      sim.applyTarget({ ...target, nodes, isForced: true }, lost, left[0]);
      assert.ok(completes(sim, left), sim.layoutBlockers);
      assertHaveAllKeys(sim, left);
      write(sim, left[0]);
    });
  }
}
