/** Failure detection in the full simulation, and its effect on requests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Simulation } from "#src/sim/index.ts";

function cluster(nodes: number): Simulation {
  const sim = new Simulation({ seed: 1, nodes, replicas: 3 });
  sim.runFor(2_000);
  return sim;
}

test("membership: a node that crashes silently is detected within ten seconds", () => {
  const sim = cluster(5);
  const client = sim.client("c");
  sim.node("n5").crash({ silent: true });
  sim.runFor(10_000);
  const puts = Array.from({ length: 50 }, (_, i) =>
    client.put(`k${i}`, "v", { node: "n1", bucket: "siblings", w: "all" }),
  );
  sim.runFor(1_000);
  // Fallbacks are used immediately, without waiting for the dead node.
  assert.deepEqual(new Set(puts.map(({ entry }) => entry.status)), new Set(["ok"]));
  const longest = Math.max(...puts.map(({ entry }) => entry.completedAt! - entry.invokedAt));
  assert.ok(longest < 50, `the longest took ${longest} ms`);
});

test("membership: a node paused for two seconds is not declared dead", () => {
  const sim = cluster(5);
  const dead: string[] = [];
  sim.observe({
    onEvent: (_node, event) => {
      if (event.kind === "member-changed" && event.state === "dead") dead.push(event.member);
    },
  });
  for (let round = 0; round < 10; round++) {
    const node = sim.node(`n${(round % 5) + 1}`);
    node.pause();
    sim.runFor(2_000);
    node.resume();
    sim.runFor(5_000);
  }
  assert.deepEqual(dead, []);
});

test("membership: the cluster reunites after a 30 s partition", () => {
  const sim = cluster(5);
  const partition = sim.network.partition(["n1", "n2"]);
  sim.runFor(30_000);
  partition.heal();
  sim.runFor(6_000);
  for (const node of sim.nodes) {
    const put = sim.client("c").put(`k ${node}`, "v", { node, w: "all" });
    sim.runFor(500);
    assert.equal(put.entry.status, "ok");
    assert.equal(put.entry.receipt!.hinted, 0, `through ${node}`);
  }
});
