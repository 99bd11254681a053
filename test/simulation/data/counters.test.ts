/** Counters: which node coordinates an addition, and what a reset covers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "#src/core/model/node-id.ts";
import { recordOf } from "../../support/simulator/checks/storage/stored-records.ts";
import { Simulation } from "#src/sim/index.ts";

test("counters: additions run on the preferred coordinator even if other replicas are faster", () => {
  const sim = new Simulation({ seed: 1, nodes: 5 });
  const client = sim.client("c");
  client.get("k");
  const key = sim.keys[0]!;
  const preferred = sim.replicas(key)[0]!;
  sim.node(preferred).slow(20);
  for (let round = 0; round < 20; round++) {
    for (const node of sim.members) client.add("k", 1, { node });
    sim.runFor(50);
  }
  const record = recordOf(sim.row(preferred, key))!;
  assert.equal(record.context.length, 1, "one node coordinated all additions");
});

test("counters: a reset covers earlier additions, even through a replica that missed them", () => {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  const client = sim.client("c");
  client.get("k");
  const key = sim.keys[0]!;
  const [preferred, behind, third] = sim.replicas(key) as [NodeId, NodeId, NodeId];
  sim.runFor(100);
  sim.network.partition([behind]);
  const added = client.add("k", 5, { node: preferred });
  sim.runFor(500);
  assert.equal(added.entry.status, "ok");
  sim.node(preferred).crash();
  sim.network.heal();
  sim.runFor(2_000);
  const reset = client.reset("k", { node: behind });
  sim.runFor(1_000);
  assert.equal(reset.entry.status, "ok");
  const read = client.get("k", { node: third });
  sim.runFor(1_000);
  assert.deepEqual(read.entry.returned, []);
});
