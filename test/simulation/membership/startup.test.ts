/** How a node becomes a member, and that it runs no request with outdated bucket settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MembershipCheck } from "#src/core/cluster/startup/membership-check.ts";
import { balancedPlacement } from "#src/core/model/ring/placement/balanced-placement.ts";
import { AdmissionGate } from "#src/core/node/admission-gate.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { Simulation } from "#src/sim/index.ts";
import { patchGetter } from "../../support/simulator/bugs/patch.ts";
import type { BootMode } from "#src/sim/storage/simulated-storage.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

const TTL_MS = 5_000;

function finish(sim: Simulation, operation: ClientOperation): ClientOperation["entry"] {
  assert.ok(sim.runUntil(() => operation.isDone, { within: 10_000 }));
  return operation.entry;
}

function started(nodes = 3): Simulation {
  const sim = new Simulation({ seed: 1, nodes });
  sim.runFor(3_000);
  return sim;
}

function dropLayouts(sim: Simulation, node: string): () => void {
  return dropMessages(sim, ({ kind }, to) => kind === "layout-response" && to === node);
}

function valuesAfterTtl(sim: Simulation): unknown {
  sim.runFor(2 * TTL_MS);
  return finish(sim, sim.client("reader").get("k", { node: "n1" })).returned;
}

/** Writes through n3 as soon as it is back. The bucket got its TTL while n3 was down. */
function writeOnReturn(boot: BootMode): unknown {
  const sim = started();
  sim.node("n3").crash();
  sim.changeBucket("default", { ttlMs: TTL_MS }, "n1");
  sim.runFor(1_000);
  sim.node("n3").slowDisk(50);
  sim.node("n3").restart(boot);
  sim.runFor(20);
  // The preferred coordinator of this key is n3, so no other node examines the request.
  const key = Array.from({ length: 100 }, (_, at) => `k${at}`).find((name) => {
    return sim.replicas(sim.client("reader").get(name, { node: "n1" }).entry.key)[0] === "n3";
  })!;
  assert.equal(finish(sim, sim.client("c1").put(key, "v", { node: "n3" })).status, "ok");
  sim.runFor(2 * TTL_MS);
  return finish(sim, sim.client("reader").get(key, { node: "n1" })).returned;
}

for (const boot of ["new-identity", "unclean"] as const) {
  test(`startup: the first write after the boot "${boot}" gets the bucket's TTL`, () => {
    assert.deepEqual(writeOnReturn(boot), []);
  });
}

test("startup: with the injected bug that an empty node serves at once, a key lacks its TTL", (t) => {
  t.after(patchGetter(AdmissionGate.prototype, "isOpen", () => true));
  const sim = started();
  sim.changeBucket("default", { ttlMs: TTL_MS }, "n1");
  sim.runFor(1_000);
  sim.node("n3").crash();
  sim.network.partition(["n3"]);
  sim.node("n3").restart("new-identity");
  finish(sim, sim.client("c1").put("k", "v", { node: "n3", w: 1 }));
  sim.network.heal();
  assert.deepEqual(valuesAfterTtl(sim), ["v"]);
});

test("startup: a minority of empty nodes refuses every request, without any effect", () => {
  const sim = started(5);
  for (const node of ["n4", "n5"]) sim.node(node).crash();
  sim.network.partition(["n4", "n5"]);
  for (const node of ["n4", "n5"]) sim.node(node).restart("new-identity");
  sim.runFor(5_000);
  for (const key of ["a", "b", "c", "k"]) {
    const put = sim.client("c1").put(key, "v", { node: "n4", w: 1 });
    assert.equal(finish(sim, put).code, "QUORUM_NOT_MET");
  }
  sim.network.heal();
  assert.deepEqual(valuesAfterTtl(sim), []);
});

test("startup: two empty nodes of three give the third one time to connect", () => {
  const sim = started();
  sim.changeBucket("default", { ttlMs: TTL_MS }, "n1");
  sim.runFor(1_000);
  for (const node of ["n2", "n3"]) sim.node(node).crash();
  sim.network.partition(["n1"]);
  for (const node of ["n2", "n3"]) sim.node(node).restart("new-identity");
  const put = sim.client("c1").put("k", "v", { node: "n2" });
  sim.runFor(200);
  sim.network.heal();
  assert.equal(finish(sim, put).status, "ok");
  assert.deepEqual(valuesAfterTtl(sim), []);
});

test("startup: a new cluster serves with a majority of its nodes", () => {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  sim.node("n3").crash();
  assert.equal(finish(sim, sim.client("c1").put("k", "v", { node: "n1" })).status, "ok");
});

/** Returns a cluster with a node that is no replica of the key `k`. */
function withForwarder(): { sim: Simulation; forwarder: string; replicas: readonly string[] } {
  const sim = started(7);
  const replicas = sim.replicas(finish(sim, sim.client("c1").get("k")).key);
  return { sim, replicas, forwarder: sim.nodes.findLast((node) => !replicas.includes(node))! };
}

test("startup: the coordinator applies a TTL that the forwarder does not know", () => {
  const { sim, forwarder } = withForwarder();
  dropLayouts(sim, forwarder);
  sim.changeBucket("default", { ttlMs: TTL_MS }, "n1");
  sim.runFor(500);
  assert.equal(finish(sim, sim.client("c1").put("k", "v", { node: forwarder })).status, "ok");
  assert.deepEqual(valuesAfterTtl(sim), []);
});

const AUTO_JOIN = { isJoining: true, autoJoin: true };

test("startup: the initial members bootstrap only together, and the others join", () => {
  for (let seed = 1; seed <= 3; seed++) {
    const sim = new Simulation({ seed, nodes: 5, members: 3 });
    const { clusterId, partitionCount } = sim.layout;
    const shape = { clusterId, partitionCount, replicas: 3, regionReplicas: {} };
    const bootstrap = { ...shape, initialMembers: sim.members, strategy: balancedPlacement };
    const nodes = sim.nodes.map((id) => sim.node(id));
    for (const node of nodes) node.crash();
    sim.network.partition([`n${seed}`, "n4"]);
    for (const node of nodes) {
      node.setFlags({ ...AUTO_JOIN, bootstrap });
      node.restart("new-identity");
      sim.runFor(70 * seed);
    }
    sim.runFor(5_000);
    assert.ok(nodes.every(({ isUp }) => !isUp));
    sim.network.heal();
    const hasGrown = (): boolean => sim.members.length === 5 && sim.isRebalanced;
    assert.ok(sim.runUntil(hasGrown, { within: 120_000 }), sim.layoutBlockers);
    assert.equal(finish(sim, sim.client("c1").put("k", "v", { node: "n5" })).status, "ok");

    // The nodes confirm each other's membership while none of them runs.
    for (const node of nodes) node.crash();
    for (const node of nodes) node.restart();
    assert.ok(sim.runUntil(() => nodes.every(({ isUp }) => isUp), { within: 5_000 }));
    assert.deepEqual(finish(sim, sim.client("c1").get("k")).returned, ["v"]);
  }
});

/** Returns whether n4 runs again after it was removed while it was down. */
function startsAfterRemoval(): boolean {
  const sim = started(4);
  sim.changeBucket("default", { ttlMs: TTL_MS }, "n1");
  sim.runFor(1_000);
  const removed = sim.node("n4");
  removed.crash();
  sim.changeMembers(["n1", "n2", "n3"], "n1", () => {});
  assert.ok(sim.runUntil(() => sim.layout.node(removed.id) === undefined, { within: 120_000 }));
  sim.network.partition(["n4"]);
  removed.setFlags(AUTO_JOIN);
  removed.restart();
  sim.runFor(2_000);
  sim.network.heal();
  sim.runFor(2_000);
  assert.equal(sim.layout.nodes.length, 3);
  return removed.isUp;
}

test("startup: a removed member neither starts nor adds itself, unless its check is skipped", (t) => {
  assert.equal(startsAfterRemoval(), false);
  t.after(patchGetter(MembershipCheck.prototype, "isConfirmed", () => true));
  assert.equal(startsAfterRemoval(), true);
});

test("startup: the coordinator ignores a TTL and a quorum that only the forwarder still has", () => {
  const { sim, forwarder, replicas } = withForwarder();
  sim.changeBucket("default", { ttlMs: TTL_MS, w: "one" }, "n1");
  sim.runFor(2_000);
  dropLayouts(sim, forwarder);
  sim.changeBucket("default", { ttlMs: null, w: "all" }, replicas[0]!);
  sim.runFor(500);
  const put = finish(sim, sim.client("c1").put("k", "v", { node: forwarder }));
  assert.equal(put.receipt?.needed, 3);
  assert.deepEqual(valuesAfterTtl(sim), ["v"]);
});

test("startup: half of the nodes serve only if one of them has been in the cluster", () => {
  for (const [empty, code] of [
    [["n3", "n4"], "QUORUM_NOT_MET"],
    [["n4"], undefined],
  ] as const) {
    const sim = started(4);
    for (const node of empty) sim.node(node).crash();
    sim.network.partition(["n3", "n4"]);
    for (const node of empty) sim.node(node).restart("new-identity");
    sim.runFor(15_000);
    assert.equal(finish(sim, sim.client("c1").put("k", "v", { node: "n4", w: 1 })).code, code);
  }
});
