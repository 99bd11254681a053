/** An acknowledged transaction stays unfinished while its replicas are replaced. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pauseFinishes } from "../../support/scenarios/paused-finishes.ts";
import { put, transactionCluster } from "../../support/scenarios/transaction-cluster.ts";

test("intents: a hold and its intent outlast the loss of each disk in turn", () => {
  const { sim, low, high, holdsOf, commit, read, settle } = transactionCluster({ partitions: 16 });
  using resume = pauseFinishes();
  assert.equal(commit([put(low.key, "1"), put(high.key, "1")]).result, "result");
  for (const id of sim.nodes) {
    sim.node(id).crash();
    sim.node(id).restart("new-identity");
    assert.ok(sim.runUntil(() => sim.node(id).hasAcceptorState, { within: 30_000 }));
    sim.runFor(500);
    assert.equal(holdsOf(low, id).length, 1);
  }
  resume();
  settle();
  assert.equal(read(low.key), "1");
});

test("intents: a hold and its intent move with their partition to other nodes", () => {
  const { sim, low, high, commit, holdsOf, read, settle } = transactionCluster({
    nodes: 6,
    members: 3,
    partitions: 16,
  });
  using resume = pauseFinishes();
  assert.equal(commit([put(low.key, "1"), put(high.key, "1")]).result, "result");
  sim.changeMembers(["n4", "n5", "n6"], "n1", () => {});
  sim.runFor(500);
  assert.ok(sim.runUntil(() => sim.isRebalanced, { within: 60_000 }));
  assert.equal(holdsOf(low, sim.replicas(low.key)[0]).length, 1);
  resume();
  settle();
  assert.equal(read(low.key), "1");
});
