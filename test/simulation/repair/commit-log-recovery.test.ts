/** A node recovers its lost commit logs. If most disks are lost, an operator must force it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientOperation } from "#src/sim/index.ts";
import { Simulation } from "#src/sim/index.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

const LINEARIZABLE = { bucket: "linearizable" } as const;
const KEYS = ["a", "b", "c", "d"];

test("commit log recovery: replicas that lose their disks one at a time vote again", () => {
  const sim = started();
  let value = "a1";
  for (const [lost, down] of [
    ["n2", "n3"],
    ["n1", "n2"],
    ["n3", "n1"],
  ] as const) {
    sim.runFor(1_000);
    lose(sim, [lost]);
    assert.ok(!sim.node(lost).hasAcceptorState);
    awaitRecovery(sim);
    // Two of three replicas remain, and the recovered one is among them.
    sim.node(down).crash();
    sim.runFor(2_000);
    const client = sim.client(`at ${lost}`, { ...LINEARIZABLE, node: lost });
    assert.deepEqual(ended(sim, client.get("a")).entry.returned, [value]);
    assert.equal(ended(sim, client.put("a", (value = lost))).entry.status, "ok");
    sim.node(down).restart();
  }
});

test("commit log recovery: a node votes again after partitions moved away while its new disk was full", () => {
  const sim = started(4, 3);
  const node = sim.node("n2");
  const stopDropping = dropMessages(sim, (message, to) => {
    if (message.kind !== "commit-log" || to !== node.id) return false;
    return message.messages.some(({ kind }) => kind === "log-state-response");
  });
  lose(sim, ["n2"]);
  sim.runFor(3_000);
  node.fillDisk();
  sim.changeMembers(sim.nodes, "n1", () => {});
  const hasMoved = (): boolean => sim.members.length === 4 && !sim.layout.change;
  assert.ok(sim.runUntil(hasMoved, { within: 60_000 }), sim.layoutBlockers);
  sim.runFor(2_000);
  stopDropping();
  node.freeDisk();
  awaitRecovery(sim);
});

test("commit log recovery: a cluster without linearizable buckets has nothing to recover", () => {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  sim.runFor(2_000);
  ended(sim, sim.client("c1").put("k", "v"));
  lose(sim, ["n2", "n3"]);
  sim.runFor(100);
  assert.equal(sim.node("n2").logRecovery("list")!.partitions, 0);
  awaitRecovery(sim);
});

test("forced recovery: keeps the third replica's values after two of three lose their disks", () => {
  const sim = started();
  lose(sim, ["n2", "n3"]);
  sim.runFor(30_000);
  assert.ok(!sim.node("n2").hasAcceptorState && !sim.node("n3").hasAcceptorState);
  assert.equal(ended(sim, sim.client("c1").get("a", LINEARIZABLE)).entry.code, "QUORUM_NOT_MET");
  const { partitions, forced, waits } = sim.node("n2").logRecovery("list")!;
  assert.ok(partitions > 0);
  assert.equal(forced, 0);
  assert.deepEqual(waits, [{ node: "n3", reason: "no-state", partitions }]);
  for (const node of ["n2", "n3"]) sim.node(node).logRecovery("force");
  awaitRecovery(sim);
  for (const key of KEYS) {
    const read = ended(sim, sim.client("c1").get(key, LINEARIZABLE));
    assert.deepEqual(read.entry.returned, [`${key}1`]);
    put(sim, key, "x");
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
  const { waits } = sim.node(second!).logRecovery("force")!;
  assert.ok(waits.some(({ node, reason }) => node === third && reason === "down"));
  sim.runFor(20_000);
  assert.ok(!sim.node(second!).hasAcceptorState);
  sim.node(third!).restart();
  awaitRecovery(sim);
  assert.deepEqual(ended(sim, sim.client("c1").get("a", LINEARIZABLE)).entry.returned, ["a2"]);
});

test("commit log recovery: a partition that all replicas lost starts empty, with higher tokens", () => {
  const sim = started(5);
  const before = put(sim, "a", "old");
  lose(sim, sim.replicas(sim.keys[0]!));
  sim.runFor(30_000);
  assert.deepEqual(ended(sim, sim.client("c1").get("a", LINEARIZABLE)).entry.returned, []);
  assert.ok(put(sim, "a", "new") > before);
});

test("forced recovery: unblocks a waiting membership change", () => {
  const sim = started(4, 3);
  lose(sim, ["n2", "n3"]);
  sim.runFor(20_000);
  sim.changeMembers(["n1", "n2", "n4"], "n1", () => {});
  sim.runFor(30_000);
  assert.ok(sim.layout.change !== undefined);
  for (const node of ["n2", "n3"]) sim.node(node).logRecovery("force");
  const hasMoved = (): boolean => sim.layout.change === undefined;
  assert.ok(sim.runUntil(hasMoved, { within: 60_000 }), sim.layoutBlockers);
  awaitRecovery(sim);
  for (const key of KEYS) {
    const read = ended(sim, sim.client("c1").get(key, { ...LINEARIZABLE, node: "n4" }));
    assert.deepEqual(read.entry.returned, [`${key}1`]);
  }
});

test("commit log recovery: does not wait for an owner that has been declared lost", () => {
  const sim = started(4, 3);
  sim.node("n3").crash();
  sim.runFor(1_000);
  sim.node("n4").crash();
  sim.abandonMembers(["n1", "n2", "n4"], "n1", () => {});
  assert.ok(sim.runUntil(() => sim.layout.change !== undefined, { within: 5_000 }));
  lose(sim, ["n2"]);
  sim.node("n4").restart();
  const hasRecovered = (): boolean => sim.node("n2").hasAcceptorState && sim.members.length === 3;
  assert.ok(sim.runUntil(hasRecovered, { within: 30_000 }), sim.layoutBlockers);
  assertKeysKept(sim);
});

test("log reset: in-memory nodes continue from the survivor, and report it", () => {
  const sim = started();
  const resets = watchResets(sim);
  restartInMemory(sim, ["n2"]);
  awaitRecovery(sim);
  assert.equal(resets.size, 0);
  const token = put(sim, "a", "a1");
  restartInMemory(sim, ["n2", "n3"]);
  awaitRecovery(sim);
  assert.deepEqual(resets, new Set(sim.keys.map((key) => sim.layout.partitioner.of(key))));
  assertKeysKept(sim);
  assert.ok(put(sim, "a", "a2") > token);
});

for (const ending of ["returns", "is removed"]) {
  test(`log reset: in-memory nodes wait for an owner that is down until it ${ending}`, () => {
    const sim = started(5);
    const resets = watchResets(sim);
    const [survivor, restarted, down] = sim.replicas(sim.keys[0]!);
    sim.node(down!).crash();
    restartInMemory(sim, [restarted!]);
    sim.runFor(20_000);
    assert.ok(!sim.node(restarted!).hasAcceptorState);
    assert.equal(resets.size, 0);
    const others = sim.members.filter((node) => node !== down);
    if (ending === "returns") sim.node(down!).restartInMemory();
    else {
      sim.changeMembers(others, survivor!, () => {});
      const hasMoved = (): boolean => sim.members.length === 4 && !sim.layout.change;
      assert.ok(sim.runUntil(hasMoved, { within: 120_000 }), sim.layoutBlockers);
    }
    awaitRecovery(sim);
    assertKeysKept(sim, survivor);
    assert.ok(resets.size > 0);
  });
}

test("log reset: an in-memory node waits for the operator if another owner has lost a disk", () => {
  const sim = started();
  lose(sim, ["n2"]);
  restartInMemory(sim, ["n3"]);
  sim.runFor(10_000);
  assert.ok(!sim.node("n2").hasAcceptorState && !sim.node("n3").hasAcceptorState);
});

function restartInMemory(sim: Simulation, nodes: readonly string[]): void {
  for (const node of nodes) sim.node(node).crash();
  for (const node of nodes) sim.node(node).restartInMemory();
}

/** Collects the partitions whose logs are reset. */
function watchResets(sim: Simulation): ReadonlySet<number> {
  const partitions = new Set<number>();
  sim.observe({
    onEvent: (_, event) => {
      if (event.kind === "log-reset") partitions.add(event.partition);
    },
  });
  return partitions;
}

function assertKeysKept(sim: Simulation, node = "n1"): void {
  for (const key of KEYS) {
    const read = ended(sim, sim.client("c1").get(key, { ...LINEARIZABLE, node }));
    assert.deepEqual(read.entry.returned, [`${key}1`]);
  }
}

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

/** Returns the fencing token. */
function put(sim: Simulation, key: string, value: string): number {
  const { entry } = ended(sim, sim.client("writer").put(key, value, LINEARIZABLE));
  assert.equal(entry.status, "ok", key);
  return entry.receipt!.sequence!;
}

function ended(sim: Simulation, operation: ClientOperation): ClientOperation {
  assert.ok(
    sim.runUntil(() => operation.isDone, { within: 10_000 }),
    "the operation completes",
  );
  return operation;
}
