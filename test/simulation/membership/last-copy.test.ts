/** A layout change continues from the last copy once the leaving members are declared lost. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Simulation } from "#src/sim/index.ts";
import { done } from "../../support/scenarios/answered.ts";

const KEYS = Array.from({ length: 30 }, (_, index) => `k${index}`);
const BUCKETS = ["strict", "linearizable"] as const;
const SEEDS = [1, 2, 3];

interface Loss {
  readonly nodes: number;
  readonly members: number;
  readonly replicas: number;
  readonly lost: readonly string[];
}

const LOSSES: Readonly<Record<string, Loss>> = {
  "two of three nodes are removed": { nodes: 3, members: 3, replicas: 3, lost: ["n1", "n2"] },
  "two of three nodes are replaced": { nodes: 5, members: 3, replicas: 3, lost: ["n1", "n2"] },
  "two of five nodes are removed": { nodes: 5, members: 5, replicas: 3, lost: ["n1", "n2"] },
  "one of two replicas is replaced": { nodes: 4, members: 3, replicas: 2, lost: ["n1"] },
  "three of six replicas are lost": { nodes: 6, members: 6, replicas: 6, lost: ["n1", "n2", "n4"] },
  "three of five replicas are lost": {
    nodes: 7,
    members: 5,
    replicas: 5,
    lost: ["n1", "n2", "n4"],
  },
};

for (const [name, loss] of Object.entries(LOSSES)) {
  test(`last copy: the surviving values remain when ${name}`, () => {
    for (const seed of SEEDS) {
      const sim = afterLoss(seed, loss);
      const members = sim.nodes.filter((node) => !loss.lost.includes(node));
      sim.changeMembers(members, "n3", () => {});
      sim.runFor(20_000);
      assert.equal(sim.layout.removed.length, 0, "the change waits for the operator");
      abandon(sim, members);
      assertValues(sim);
    }
  });
}

test("last copy: the survivor serves its partitions before they move", () => {
  const sim = afterLoss(1, LOSSES["two of three nodes are replaced"]!);
  for (const node of ["n4", "n5"]) sim.node(node).crash();
  sim.abandonMembers(["n3", "n4", "n5"], "n3", () => {});
  assertValues(sim);
  assert.notEqual(sim.layout.change, undefined);
});

test("last copy: lost members that return during the change leave the cluster", () => {
  const sim = afterLoss(1, LOSSES["two of three nodes are replaced"]!);
  sim.abandonMembers(["n3", "n4", "n5"], "n3", () => {});
  assert.ok(sim.runUntil(() => sim.layout.change !== undefined, { within: 5_000 }));
  for (const node of ["n1", "n2"]) sim.node(node).restart();
  assert.ok(sim.runUntil(() => sim.layout.removed.length === 2, { within: 60_000 }));
  assertValues(sim);
});

test("last copy: the new replicas report a key whose surviving copy is damaged", () => {
  const sim = afterLoss(1, LOSSES["two of three nodes are replaced"]!);
  const key = keyIn("strict", "strict-k0");
  assert.ok(sim.node("n3").damage(key));
  const reported: string[] = [];
  sim.observe({
    onEvent: (node, event) => {
      if (event.kind === "key-lost") reported.push(`${node} ${event.key}`);
    },
  });
  abandon(sim, ["n3", "n4", "n5"]);
  assert.deepEqual(reported.toSorted(), [`n4 ${key}`, `n5 ${key}`]);
});

test("last copy: a level that only the lost replicas could meet is retryable", () => {
  const sim = afterLoss(1, LOSSES["two of three nodes are replaced"]!);
  for (const node of ["n4", "n5"]) sim.node(node).crash();
  sim.abandonMembers(["n3", "n4", "n5"], "n3", () => {});
  sim.runFor(1_000);
  const client = sim.client("reader", { node: "n3" });
  const calls = [
    client.get("k", { r: 2 }),
    client.put("k", "v", { w: 3 }),
    client.get("k", { r: 4 }),
  ];
  assert.ok(sim.runUntil(() => sim.pendingOperations.length === 0, { within: 30_000 }));
  assert.deepEqual(
    calls.map(({ entry }) => entry.code),
    ["QUORUM_NOT_MET", "QUORUM_NOT_MET", "INVALID_REQUEST"],
  );
});

test("last copy: a write in flight during the declaration has an unknown outcome", () => {
  const sim = new Simulation({ seed: 1, nodes: 5, members: 3 });
  sim.runFor(2_000);
  for (const node of ["n1", "n2"]) sim.node(node).crash();
  const { entry } = sim
    .client("writer", { node: "n3" })
    .put("k", "v", { w: 2, bucket: "siblings" });
  sim.abandonMembers(["n3", "n4", "n5"], "n3", () => {});
  assert.ok(sim.runUntil(() => sim.pendingOperations.length === 0, { within: 30_000 }));
  assert.equal(entry.code, "OUTCOME_UNKNOWN");
});

function afterLoss(seed: number, { lost, ...size }: Loss): Simulation {
  const sim = new Simulation({ seed, ...size, rebalance: { downTimeoutMs: 3_000 } });
  sim.runFor(2_000);
  const client = sim.client("writer", { node: "n3" });
  for (const bucket of BUCKETS) {
    for (const key of KEYS) done(sim, client.put(`${bucket}-${key}`, key, { bucket }));
  }
  sim.runFor(1_000);
  for (const node of lost) sim.node(node).crash();
  sim.runFor(2_000);
  return sim;
}

function abandon(sim: Simulation, members: readonly string[]): void {
  sim.abandonMembers(members, "n3", ({ kind }) => assert.equal(kind, "agreed"));
  const isComplete = (): boolean => sim.layout.removed.length > 0;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
  assert.deepEqual(sim.members, members);
}

/** Also shows that every key accepts writes again. */
function assertValues(sim: Simulation): void {
  sim.runFor(1_000);
  const client = sim.client("reader", { node: "n3" });
  for (const bucket of BUCKETS) {
    for (const key of KEYS) {
      const read = client.get(`${bucket}-${key}`, { bucket });
      done(sim, read);
      assert.deepEqual(read.entry.returned, [key]);
      done(sim, client.put(`${bucket}-${key}`, `new-${key}`, { bucket }));
    }
  }
}
