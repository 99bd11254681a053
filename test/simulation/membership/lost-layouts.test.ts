/** Nodes that miss a layout, or lose their stored layouts together with their disks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Simulation } from "#src/sim/index.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

const ISOLATED_NODES = [
  { role: "a voter", nodes: 3, node: "n1" },
  { role: "the only voter", nodes: 2, node: "n1" },
  { role: "a non-voter", nodes: 2, node: "n2" },
];

for (const { role, nodes, node } of ISOLATED_NODES) {
  test(`lost layouts: ${role} serves reads alone only if its disk records contact with its peers`, () => {
    const sim = new Simulation({ seed: 1, nodes, replicas: nodes });
    const client = sim.client("c1", { node, r: 1, w: nodes });
    const readAfter = (boot: "unclean" | "lost") => {
      sim.node(node).crash();
      sim.node(node).restart(boot);
      sim.runFor(1_000);
      const { entry } = client.get("k");
      sim.runFor(10_000);
      return entry;
    };
    sim.runFor(3_000);
    client.put("k", "v");
    sim.runFor(1_000);
    sim.network.partition([node]);
    assert.deepEqual(readAfter("unclean").returned, ["v"]);
    assert.equal(readAfter("lost").status, "fail");
    assert.equal(
      readAfter("unclean").status,
      "fail",
      "another restart does not make the layout trusted",
    );
    sim.network.heal();
    assert.equal(readAfter("unclean").status, "ok");
  });
}

test("lost layouts: an agreed layout takes effect although its proposer never announced it", () => {
  const sim = new Simulation({ seed: 1, nodes: 5, members: 4 });
  sim.runFor(3_000);
  let accepted = 0;
  sim.observe({
    onSend: (from, to, message) => {
      if (message.kind !== "rebalance" || message.payload.kind !== "accepted" || accepted === 3) {
        return;
      }
      accepted++;
      sim.network.clog(from, to, 500);
    },
  });
  sim.changeMembers(["n1", "n2", "n3", "n4", "n5"], "n4", () => {});
  assert.ok(sim.runUntil(() => accepted === 3, { within: 1_000 }));
  sim.node("n4").crash();
  sim.node("n4").restart("lost");
  sim.runFor(5_000);
  assert.equal(sim.layout.epoch, 1);
  const isDone = (): boolean => sim.members.length === 5 && sim.isRebalanced;
  assert.ok(sim.runUntil(isDone, { within: 60_000 }), sim.layoutBlockers);
});

test("lost layouts: a voter records contact with its peers although an initial member never joined", () => {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  sim.node("n3").crash();
  sim.runFor(15_000);
  for (const node of ["n1", "n2"]) sim.node(node).crash();
  sim.node("n1").restart("unclean");
  sim.runFor(1_000);
  const { entry } = sim.client("c1", { node: "n1", r: 1 }).get("k");
  sim.runFor(100);
  assert.equal(entry.status, "ok");
});

test("lost layouts: an isolated sole replica with an empty disk also rejects session reads", () => {
  const sim = new Simulation({ seed: 1, nodes: 2, replicas: 1 });
  sim.runFor(3_000);
  sim.network.partition(["n1"]);
  for (const node of ["n1", "n2"]) {
    sim.node(node).crash();
    sim.node(node).restart("lost");
    sim.runFor(1_000);
    const { entry } = sim.client(node, { node, session: true }).get("k");
    sim.runFor(10_000);
    assert.equal(entry.status, "fail");
  }
});

for (const pausedMs of [0, 30_000]) {
  test(`lost layouts: the leader resends a layout that a member missed (pause of ${pausedMs} ms)`, () => {
    const sim = new Simulation({ seed: 1, nodes: 6 });
    sim.runFor(3_000);
    // Anti-entropy would also reveal the newer epoch.
    dropMessages(sim, ({ kind }) => kind === "anti-entropy");
    const stopDropping = dropMessages(
      sim,
      ({ kind }, to) => kind === "layout-response" && to === "n6",
    );
    sim.node("n6").pause();
    sim.changeBucket("carts", { maxKeys: 10 }, "n1");
    sim.runFor(pausedMs);
    sim.node("n6").resume();
    sim.runFor(100);
    stopDropping();
    assert.ok(!sim.isRebalanced);
    assert.ok(
      sim.runUntil(() => sim.isRebalanced, { within: 5_000 }),
      sim.layoutBlockers,
    );
  });
}
