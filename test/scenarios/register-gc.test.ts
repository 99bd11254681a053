/** Collected registers leave only a floor per partition, which every replica must know. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReadSpares } from "#src/core/consensus/cas/read-spares.ts";
import { patchMethod } from "#src/sim/mutations/patch.ts";
import type { NodeId } from "#src/core/model/ring/node-id.ts";
import type { ClientOperation } from "#src/sim/index.ts";
import { Simulation } from "#src/sim/index.ts";

const CAS = { mode: "cas" } as const;
const N4 = "n4" as NodeId;

test("register GC: new owners of a partition receive its floor", () => {
  const { sim, floor } = withCollectedRegister();
  sim.changeMembers(["n4", "n5", "n6"], "n1", () => {});
  const hasMoved = (): boolean => sim.layout.change === undefined && sim.members.includes(N4);
  assert.ok(sim.runUntil(hasMoved, { within: 60_000 }), sim.layoutBlockers);
  assert.deepEqual(floorsReported(sim), [floor, floor]);
});

test("register GC: replicas that lose their disks one at a time recover the floor", () => {
  const { sim, floor } = withCollectedRegister();
  for (const lost of sim.members) {
    sim.node(lost).crash();
    sim.node(lost).restart("lost");
    assert.ok(
      sim.runUntil(() => sim.node(lost).hasAcceptorState, { within: 10_000 }),
      lost,
    );
  }
  assert.deepEqual(floorsReported(sim), [floor, floor]);
});

test("register GC: a node that has all its registers from recovery repairs a damaged one", () => {
  const sim = started();
  done(sim, sim.client("c1").put("lock", "a", CAS));
  const key = sim.keys[0]!;
  const node = sim.node(sim.replicas(key)[2]!);
  sim.runFor(1_000);
  node.crash();
  node.restart("lost");
  assert.ok(sim.runUntil(() => node.hasAcceptorState, { within: 10_000 }));
  sim.runFor(1_000);
  assert.ok(node.damage(key));
  assert.ok(sim.runUntil(() => !node.isDamaged(key), { within: 20_000 }));
});

test("register GC: a restored disk does not resurrect a register", () => {
  const sim = started();
  const client = sim.client("c1");
  done(sim, client.put("lock", "a", CAS));
  const [preferred, second, third] = sim.replicas(sim.keys[0]!) as [NodeId, NodeId, NodeId];
  sim.node(third).backUp();
  done(sim, client.delete("lock", CAS));
  assert.ok(sim.runUntil(() => sim.tombstones.length === 0, { within: 10_000 }));
  sim.node(third).crash();
  sim.node(third).restart("restored");
  assert.ok(sim.runUntil(() => sim.node(third).hasAcceptorState, { within: 10_000 }));
  sim.node(preferred).crash();
  sim.runFor(2_000);
  const read = client.get("lock", { ...CAS, node: second });
  done(sim, read);
  assert.deepEqual(read.entry.returned, []);
});

test("register GC: waits while a replica is down and completes when it returns", () => {
  const sim = started();
  const client = sim.client("c1");
  const [, , third] = sim.members as [NodeId, NodeId, NodeId];
  for (const key of ["a", "b", "c"]) done(sim, client.put(key, "x", CAS));
  sim.node(third).crash();
  sim.runFor(5_000);
  for (const key of ["a", "b", "c"]) done(sim, client.delete(key, CAS));
  sim.runFor(10_000);
  assert.ok(sim.tombstones.length >= 6, `${sim.tombstones.length} rows`);
  sim.node(third).restart();
  assert.ok(sim.runUntil(() => sim.tombstones.length === 0, { within: 10_000 }));
});

test("register GC: does not starve a write on the second owner, even without a grace period", () => {
  const registerGc = { graceMs: 0 };
  const network = { delayMs: 2, delayMsMean: 0 };
  const sim = new Simulation({ seed: 1, nodes: 2, replicas: 2, registerGc, network });
  sim.runFor(2_000);
  const client = sim.client("c1");
  done(sim, client.get("lock", CAS));
  done(sim, client.put("other", "x", CAS));
  sim.runFor(5_000);
  const [first, second] = sim.replicas(sim.keys[0]!) as [NodeId, NodeId];
  // The second owner coordinates the write, because the first does not answer its ping.
  sim.node(first).pause();
  const put = client.put("lock", "a", { ...CAS, node: second });
  sim.runFor(400);
  sim.node(first).resume();
  done(sim, put);

  // The first owner has voted since, so it coordinates again.
  let forwarded = 0;
  sim.observe({
    onSend: (_from, _to, { kind }) => void (forwarded += +(kind === "forward-request")),
  });
  done(sim, client.put("lock", "b", { ...CAS, node: second }));
  assert.equal(forwarded, 1);
});

function started(): Simulation {
  const registerGc = { graceMs: 100, scanIntervalMs: 1_000 };
  const sim = new Simulation({ seed: 1, nodes: 6, members: 3, registerGc, wire: true });
  sim.runFor(2_000);
  return sim;
}

/** Returns a cluster in which a key was written, deleted and collected on every node. */
function withCollectedRegister(): { readonly sim: Simulation; readonly floor: number } {
  const sim = started();
  const client = sim.client("c1");
  done(sim, client.put("lock", "a", CAS));
  done(sim, client.delete("lock", CAS));
  assert.ok(sim.tombstones.length > 0);
  assert.ok(sim.runUntil(() => sim.tombstones.length === 0, { within: 10_000 }));
  const [floor] = floorsReported(sim);
  assert.ok(floor !== undefined && floor > 0);
  return { sim, floor };
}

/** Reads the collected key and returns the floor counters that the other two replicas report. */
function floorsReported(sim: Simulation): readonly number[] {
  const floors = new Map<NodeId, number>();
  sim.observe({
    onSend: (from, _to, message) => {
      if (message.kind !== "cas" || message.payload.kind !== "promised") return;
      floors.set(from, message.payload.floor.counter);
    },
  });
  // Without spares, the read asks all replicas.
  const undo = patchMethod(ReadSpares.prototype, "select", () => () => []);
  done(sim, sim.client("reader").get("lock", { ...CAS, node: sim.members[0]! }));
  undo();
  sim.runFor(1_000);
  return [...floors.values()];
}

function done(sim: Simulation, operation: ClientOperation): void {
  assert.ok(
    sim.runUntil(() => operation.isDone, { within: 5_000 }),
    "the operation completes",
  );
  assert.equal(operation.entry.status, "ok");
}
