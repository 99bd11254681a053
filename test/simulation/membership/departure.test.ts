/** Memory nodes that hand over their keys when they stop, as they do with `--kademlia`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Departure } from "#src/core/cluster/rebalance/departure.ts";
import { withMaintenance } from "#src/core/model/ring/changes/change-steps.ts";
import { planChange, targetLayoutOf } from "#src/core/model/ring/placement/desired-layout.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";

const KEYS = Array.from({ length: 50 }, (_, index) => `key ${index}`);

function start(nodes: number): Simulation {
  const sim = new Simulation({ seed: 1, nodes, replicas: 3 });
  sim.runFor(2_000);
  for (const key of KEYS) sim.client(key).put(key, key);
  sim.runFor(1_000);
  return sim;
}

/** Stops the nodes together, and returns the problems with which they gave up. */
function stop(sim: Simulation, names: readonly string[], within: number): readonly string[] {
  const problems: string[] = [];
  for (const id of names.map(nodeId)) {
    const departure = new Departure(id, (peer) => sim.isUp(peer));
    let isProposing = false;
    const poll = (): void => {
      if (sim.layout.removed.includes(id)) return sim.node(id).crash();
      const next = departure.step(sim.now, sim.layout, 0);
      if (next !== undefined && "problem" in next) {
        problems.push(next.problem);
        return sim.node(id).crash();
      }
      sim.after(50, poll);
      if (next === undefined || isProposing) return;
      const plan = ({ epoch }: Layout): Layout | undefined => {
        isProposing = epoch + 1 === next.epoch;
        return isProposing ? next : undefined;
      };
      sim.propose(plan, id, () => (isProposing = false));
    };
    poll();
  }
  assert.ok(
    sim.runUntil(() => names.every((id) => !sim.node(id).isUp), { within }),
    sim.layoutBlockers,
  );
  return problems;
}

function verify(sim: Simulation, node: string): void {
  const reads = KEYS.map((key) => sim.client(key).get(key, { node, r: "all" }));
  sim.runFor(2_000);
  assert.deepEqual(
    reads.flatMap(({ entry }) => entry.returned),
    KEYS,
  );
}

for (const [nodes, leaving] of [
  [3, ["n2"]],
  [4, ["n2"]],
  [5, ["n2", "n3"]],
] as const) {
  test(`departure: every key remains if ${leaving.length} of ${nodes} nodes stop after a crash`, () => {
    const sim = start(nodes);
    sim.node("n1").crash();
    assert.deepEqual(stop(sim, leaving, 30_000), []);
    assert.deepEqual(
      sim.layout.replacement.replaced.map(({ id }) => id),
      ["n1"],
    );
    verify(sim, `n${nodes}`);
  });
}

test("departure: all nodes stop promptly together, also after a crash", () => {
  for (const crashed of [0, 1]) {
    const sim = start(5);
    if (crashed > 0) sim.node("n1").crash();
    stop(sim, sim.nodes.slice(crashed), 3_000 + 3_000 * crashed);
  }
});

test("departure: no node is replaced during maintenance, or while enough others remain", () => {
  for (const layout of [withMaintenance(start(4).layout, true), start(5).layout]) {
    const departure = new Departure(nodeId("n2"), (peer) => peer !== "n1");
    for (const now of [0, 10_000]) {
      const next = departure.step(now, layout, 0);
      assert.ok(next instanceof Layout);
      assert.deepEqual(next.change?.leaving, ["n2"]);
    }
  }
});

test("departure: sent bytes count as progress", () => {
  const departure = new Departure(nodeId("n1"), () => true);
  const layout = departure.step(0, start(4).layout, 0);
  assert.ok(layout instanceof Layout);
  for (const step of [0, 1, 2, 3]) {
    assert.equal(departure.step(step * 100_000, layout, step), undefined);
  }
  assert.deepEqual(departure.step(500_000, layout, 3), {
    problem: "the layout change makes no progress",
  });
});

test("departure: a bucket that needs three replicas keeps no node from leaving", () => {
  const sim = start(3);
  sim.changeBucket("strict", { w: 3 }, "n1");
  sim.runFor(1_000);
  const lowered = { ...targetLayoutOf(sim.layout), replicas: 2, isForced: true };
  assert.ok("problem" in planChange(sim.layout, lowered));
  assert.deepEqual(stop(sim, ["n3"], 10_000), []);
  sim.changeBucket("default", { w: 2 }, "n1");
  verify(sim, "n1");
  assert.deepEqual(sim.layout.catalogue.get("default"), { w: 2 });
});

test("departure: a node that another member reaches is not replaced", () => {
  const { layout } = start(3);
  const departure = new Departure(
    nodeId("n3"),
    (peer) => peer !== "n2",
    () => true,
  );
  assert.equal(departure.step(0, layout, 0), undefined);
  assert.deepEqual(departure.step(10_000, layout, 0), { problem: "it cannot reach n2" });
});
