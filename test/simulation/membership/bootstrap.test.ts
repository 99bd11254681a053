/** A new cluster survives the loss of a node from the moment that node has its layout vote. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Simulation } from "#src/sim/index.ts";

test("bootstrap: a node that is killed as soon as it votes can be replaced", () => {
  for (let seed = 1; seed <= 5; seed++) {
    const sim = new Simulation({ seed, nodes: 4, members: 3 });
    const late = sim.node("n3");
    late.crash();
    sim.runFor(1_100);
    late.restart();
    assert.ok(sim.runUntil(() => late.hasLayoutVote, { within: 10_000 }));
    late.crash();
    sim.runFor(2_000);
    // A commit log with an owner that is down must not block the replacement.
    sim.client("c1").put("lock", "a", { bucket: "linearizable", node: "n1" });
    const results: string[] = [];
    sim.changeMembers(["n1", "n2", "n4"], "n1", ({ kind }) => results.push(kind));
    sim.runUntil(() => results.length > 0, { within: 10_000 });
    assert.deepEqual(results, ["agreed"], `seed ${seed}`);
    const isReplaced = (): boolean => sim.layout.node(late.id) === undefined;
    assert.ok(sim.runUntil(isReplaced, { within: 120_000 }), sim.layoutBlockers);
    const put = sim.client("c2").put("lock", "b", { bucket: "linearizable", node: "n4" });
    sim.runUntil(() => put.isDone, { within: 10_000 });
    assert.equal(put.entry.status, "ok");
  }
});
