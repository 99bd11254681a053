/** Registers lost on a majority of replicas stay unavailable until an operator forces recovery. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientOperation } from "#src/sim/index.ts";
import { Simulation } from "#src/sim/index.ts";

const CAS = { mode: "cas" } as const;
const KEYS = ["a", "b", "c", "d"];

test("forced recovery: keeps the third replica's values after two of three lose their disks", () => {
  const sim = started();
  lose(sim, ["n2", "n3"]);
  sim.runFor(30_000);
  assert.ok(!sim.node("n2").hasAcceptorState && !sim.node("n3").hasAcceptorState);
  assert.equal(ended(sim, sim.client("c1").get("a", CAS)).entry.code, "QUORUM_NOT_MET");
  const { partitions, forced, waits } = sim.node("n2").casRecovery("list")!;
  assert.ok(partitions > 0);
  assert.equal(forced, 0);
  assert.deepEqual(waits, [{ node: "n3", reason: "no-state", partitions }]);
  for (const node of ["n2", "n3"]) sim.node(node).casRecovery("force");
  awaitRecovery(sim);
  for (const key of KEYS) {
    const read = ended(sim, sim.client("c1").get(key, CAS));
    assert.deepEqual(read.entry.returned, [`${key}1`]);
    const { context } = read;
    assert.equal(
      ended(sim, sim.client("c1").put(key, "x", { ...CAS, context })).entry.status,
      "ok",
    );
  }
});

test("forced recovery: waits for a replica that is down and keeps its values", () => {
  const sim = started(5);
  const [first, second, third] = sim.replicas(sim.keys[0]!);
  sim.node(first!).crash();
  sim.runFor(2_000);
  put(sim, "a", "a2");
  for (const node of [second, third]) sim.node(node!).crash();
  for (const node of [first, second]) sim.node(node!).restart(node === second ? "lost" : "default");
  sim.runFor(20_000);
  // The first replica missed the latest value, and the second lost it.
  const { waits } = sim.node(second!).casRecovery("force")!;
  assert.ok(waits.some(({ node, reason }) => node === third && reason === "down"));
  sim.runFor(20_000);
  assert.ok(!sim.node(second!).hasAcceptorState);
  sim.node(third!).restart();
  awaitRecovery(sim);
  assert.deepEqual(ended(sim, sim.client("c1").get("a", CAS)).entry.returned, ["a2"]);
});

test("forced recovery: registers start empty when all replicas lost them", () => {
  const sim = started(5);
  const owners = sim.replicas(sim.keys[0]!);
  lose(sim, owners);
  sim.runFor(30_000);
  assert.equal(ended(sim, sim.client("c1").get("a", CAS)).entry.code, "QUORUM_NOT_MET");
  for (const node of owners) sim.node(node).casRecovery("force");
  awaitRecovery(sim);
  assert.deepEqual(ended(sim, sim.client("c1").get("a", CAS)).entry.returned, []);
  put(sim, "a", "new");
});

test("forced recovery: unblocks a waiting membership change", () => {
  const sim = started(4, 3);
  lose(sim, ["n2", "n3"]);
  sim.runFor(20_000);
  sim.changeMembers(["n1", "n2", "n4"], "n1", () => {});
  sim.runFor(30_000);
  assert.ok(sim.layout.change !== undefined);
  for (const node of ["n2", "n3"]) sim.node(node).casRecovery("force");
  const hasMoved = (): boolean => sim.layout.change === undefined;
  assert.ok(sim.runUntil(hasMoved, { within: 60_000 }), sim.layoutBlockers);
  awaitRecovery(sim);
  for (const key of KEYS) {
    const read = ended(sim, sim.client("c1").get(key, { ...CAS, node: "n4" }));
    assert.deepEqual(read.entry.returned, [`${key}1`]);
  }
});

function started(nodes = 3, members = nodes): Simulation {
  const sim = new Simulation({ seed: 1, nodes, members, wire: true });
  sim.runFor(2_000);
  for (const key of KEYS) put(sim, key, `${key}1`);
  sim.runFor(1_000);
  return sim;
}

function lose(sim: Simulation, nodes: readonly string[]): void {
  for (const node of nodes) sim.node(node).crash();
  for (const node of nodes) sim.node(node).restart("lost");
}

function awaitRecovery(sim: Simulation): void {
  const areRecovered = (): boolean => sim.members.every((node) => sim.node(node).hasAcceptorState);
  assert.ok(sim.runUntil(areRecovered, { within: 30_000 }));
}

function put(sim: Simulation, key: string, value: string): void {
  assert.equal(ended(sim, sim.client("writer").put(key, value, CAS)).entry.status, "ok", key);
}

function ended(sim: Simulation, operation: ClientOperation): ClientOperation {
  assert.ok(
    sim.runUntil(() => operation.isDone, { within: 10_000 }),
    "the operation completes",
  );
  return operation;
}
