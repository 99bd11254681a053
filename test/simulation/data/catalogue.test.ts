/** Bucket settings: how they are agreed and spread, and how they apply to requests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { ALL_CHECKERS } from "../../support/simulator/checks/all.ts";
import { Simulation } from "#src/sim/index.ts";

function finish(sim: Simulation, operation: ClientOperation): ClientOperation["entry"] {
  assert.ok(sim.runUntil(() => operation.isDone, { within: 10_000 }));
  return operation.entry;
}

test("catalogue: the default quorum applies unless the request has its own", () => {
  const sim = new Simulation({ seed: 1, nodes: 3, buckets: { default: { r: 1, w: "one" } } });
  sim.runFor(3_000);
  for (const node of ["n2", "n3"]) sim.node(node).crash();
  sim.runFor(3_000);
  const client = sim.client("c1", { node: "n1" });
  assert.equal(finish(sim, client.put("k", "v")).status, "ok");
  assert.deepEqual(finish(sim, client.get("k")).returned, ["v"]);
  assert.equal(finish(sim, client.get("k", { r: "quorum" })).code, "QUORUM_NOT_MET");
  assert.equal(finish(sim, client.put("k", "v", { bucket: "strict" })).code, "QUORUM_NOT_MET");
});

for (const bucket of ["default", "linearizable"] as const) {
  test(`catalogue: the default TTL applies to a put in bucket ${bucket} that has none`, () => {
    const sim = new Simulation({ seed: 2, buckets: { [bucket]: { ttlMs: 2_000 } } });
    sim.runFor(3_000);
    const client = sim.client("c1", { bucket });
    finish(sim, client.put("default", "v"));
    finish(sim, client.put("own", "v", { ttlMs: 60_000 }));
    assert.deepEqual(finish(sim, client.get("default")).returned, ["v"]);
    sim.runFor(2_500);
    assert.deepEqual(finish(sim, client.get("default")).returned, []);
    assert.deepEqual(finish(sim, client.get("own")).returned, ["v"]);
  });
}

test("catalogue: the default TTL applies to each put of a batch that has none", () => {
  const sim = new Simulation({ seed: 2, buckets: { default: { ttlMs: 2_000 } } });
  sim.runFor(3_000);
  const client = sim.client("c1");
  const writes = [
    { key: '["ada",1]', value: "default" },
    { key: '["ada",2]', value: "own", ttlMs: 60_000 },
  ];
  const values = (): unknown[] => writes.map(({ key }) => finish(sim, client.get(key)).returned);
  finish(sim, client.atomicBatch(writes));
  assert.deepEqual(values(), [["default"], ["own"]]);
  sim.runFor(2_500);
  assert.deepEqual(values(), [[], ["own"]]);
});

test("catalogue: settings reach a node that was down or lost its disk, and survive restarts", () => {
  const sim = new Simulation({ seed: 3, nodes: 5 });
  sim.runFor(3_000);
  sim.node("n5").crash();
  sim.declareBucket("carts", { kind: "dynamo" }, "n1");
  sim.runFor(1_000);
  sim.node("n4").crash();
  sim.node("n4").restart("lost");
  sim.node("n5").restart("unclean");
  sim.runFor(10_000);
  for (const node of sim.nodes) sim.node(node).crash();
  for (const node of sim.nodes) {
    sim.node(node).restart("unclean");
    sim.runFor(100);
    assert.equal(sim.layoutOf(node).catalogue.kindOf("carts"), "dynamo", node);
  }
});

test("catalogue: a minority cannot change settings, and keeps serving with the old ones", () => {
  const sim = new Simulation({ seed: 4, nodes: 3, buckets: { default: { w: 1 } } });
  sim.runFor(3_000);
  sim.network.partition(["n1"]);
  sim.runFor(5_000);
  const results: string[] = [];
  sim.changeBucket("default", { ttlMs: 1 }, "n1", ({ kind }) => results.push(kind));
  sim.changeBucket("default", { w: "all" }, "n2", ({ kind }) => results.push(kind));
  sim.runFor(6_000);
  assert.deepEqual(results.sort(), ["agreed", "unavailable"]);
  assert.equal(finish(sim, sim.client("c1").put("k", "v", { node: "n1" })).status, "ok");
  assert.equal(finish(sim, sim.client("c1").put("k", "w", { node: "n2" })).status, "fail");
  sim.network.heal();
  assert.ok(sim.runUntil(() => sim.isRebalanced, { within: 20_000 }));
  assert.deepEqual(sim.layout.catalogue.get("default"), { w: "all" });
});

test("catalogue: a majority confirms a change that equals a node's settings", () => {
  const sim = new Simulation({ seed: 4, nodes: 3, buckets: { default: { w: 1 } } });
  const repeat = (node: string): string[] => {
    const results: string[] = [];
    for (let count = 0; count < 30; count++) {
      sim.changeBucket("default", { w: 1 }, node, (agreement) => {
        const isOutdated = agreement.kind === "agreed" && !agreement.isOurs;
        results.push(isOutdated ? "outdated" : agreement.kind);
      });
    }
    assert.ok(sim.runUntil(() => results.length === 30, { within: 10_000 }));
    return [...new Set(results)];
  };
  sim.runFor(3_000);
  const { epoch } = sim.layout;
  assert.deepEqual(repeat("n1"), ["agreed"]);
  sim.runFor(1_000);
  assert.equal(sim.layout.epoch, epoch);
  sim.network.partition(["n1"]);
  sim.runFor(5_000);
  sim.changeBucket("default", { w: "all" }, "n2");
  sim.runFor(1_000);
  assert.ok(!repeat("n1").includes("agreed"));
});

test("catalogue: changes during a rebalance fail no request and are kept when it ends", () => {
  const sim = new Simulation({
    seed: 5,
    nodes: 5,
    members: 4,
    rebalance: { cleanupDelayMsMax: 1_000 },
  });
  const checkers = ALL_CHECKERS.map((factory) => factory(sim));
  for (const { observer } of checkers) if (observer) sim.observe(observer);
  sim.runFor(3_000);
  const operations: ClientOperation[] = [];
  let agreedWhileMoving = 0;
  sim.changeMembers(sim.nodes, "n1", () => {});
  sim.runFor(20);
  for (let step = 1; step <= 60; step++) {
    const node = `n${1 + (step % 4)}`;
    operations.push(sim.client("c1").put(`k${step}`, `v${step}`, { node }));
    sim.changeBucket(`b${step}`, { ttlMs: step }, node, (agreement) => {
      if (agreement.kind !== "agreed" || !agreement.isOurs) return;
      if (agreement.layout.change !== undefined) agreedWhileMoving++;
    });
    sim.runFor(50);
  }
  assert.ok(
    sim.runUntil(() => sim.isRebalanced, { within: 60_000 }),
    sim.layoutBlockers,
  );
  assert.equal(sim.members.length, 5);
  assert.ok(agreedWhileMoving > 0 && sim.layout.catalogue.entries.length >= agreedWhileMoving);
  assert.deepEqual(new Set(operations.map(({ entry }) => entry.status)), new Set(["ok"]));
  assert.ok(sim.runUntil(() => sim.converged, { within: 20_000 }));
  for (const checker of checkers) assert.deepEqual(checker.finish(sim), [], checker.id);
});
