/** A replica that has lost its disk fetches its rows at once, and serves no reads until then. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "#src/core/model/keys/key.ts";
import { type NodeId, nodeId } from "#src/core/model/node-id.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Simulation } from "#src/sim/index.ts";
import { INJECTED_BUGS } from "../../support/simulator/bugs/index.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { done } from "../../support/scenarios/answered.ts";

const KEYS = Array.from({ length: 100 }, (_, index) => `k${index}`);
const [N1, N2, N3] = [nodeId("n1"), nodeId("n2"), nodeId("n3")];
/** Without hints, a replica that misses a write stays behind. */
const NO_HINTS = { hintBytesMax: 1, hintBytesPerTargetMax: 1 };

function started(nodes = 3, members = nodes, waitsForDamagedRows = true): Simulation {
  const rebalance = { blockBytes: 64, waitsForDamagedRows };
  const sim = new Simulation({ seed: 1, nodes, members, config: NO_HINTS, rebalance });
  sim.runFor(2_000);
  return sim;
}

function write(sim: Simulation, node: string): void {
  const client = sim.client("writer", { node });
  for (const key of KEYS) done(sim, client.put(key, key));
  sim.runFor(100);
}

function wipe(sim: Simulation, node: string): void {
  sim.node(node).crash();
  sim.node(node).restart("new-identity");
}

function refills(sim: Simulation, within: number): boolean {
  const before = sim.eventCount("refill-completed");
  return sim.runUntil(() => sim.eventCount("refill-completed") > before, { within });
}

/** Reads all keys at once, and returns the number of successful reads that missed the value. */
function missedReads(sim: Simulation, node: string, r: number): number {
  const client = sim.client(`reader-${node}-${r}`, { node, r });
  const reads = KEYS.map((key) => client.get(key).entry);
  assert.ok(sim.runUntil(() => sim.pendingOperations.length === 0, { within: 30_000 }));
  assert.deepEqual(new Set(reads.map(({ status }) => status)), new Set(["ok"]));
  return reads.filter(({ returned }) => returned?.length !== 1).length;
}

/** Only n1 and n3 store the writes. n1 is then wiped, while n3 is slow to respond. */
function missedAfterWipe(): number {
  const sim = started();
  sim.node(N2).crash();
  write(sim, N1);
  sim.node(N2).restart();
  wipe(sim, N1);
  sim.node(N3).slow(20);
  sim.runFor(20);
  return missedReads(sim, N2, 2);
}

test("refill: wiping all replicas in turn loses no acknowledged write", () => {
  const sim = started();
  write(sim, N1);
  for (const node of [N1, N2, N3]) {
    wipe(sim, node);
    assert.ok(refills(sim, 2_000), node);
  }
  for (const node of [N1, N2, N3]) assert.equal(sim.contents(node).length, KEYS.length);
});

test("refill: an empty replica does not count toward a read quorum", () => {
  assert.equal(missedAfterWipe(), 0);
  for (const bug of ["empty-replica-counts", "refill-ends-early"]) {
    const undo = INJECTED_BUGS.get(bug)!.apply();
    try {
      assert.ok(missedAfterWipe() > 0, bug);
    } finally {
      undo();
    }
  }
});

test("refill: an empty replica does not serve a read with r = 1 by itself", () => {
  const sim = started();
  write(sim, N1);
  wipe(sim, N1);
  assert.ok(sim.runUntil(() => sim.contents(N1).length > 0, { within: 1_000 }));
  assert.equal(missedReads(sim, N1, 1), 0);
});

test("refill: reads all other replicas, because each may have the last copy", () => {
  const sim = started();
  sim.node(N2).crash();
  write(sim, N1);
  sim.node(N3).crash();
  sim.node(N2).restart();
  wipe(sim, N1);
  assert.ok(!refills(sim, 3_000));
  sim.node(N3).restart();
  assert.ok(refills(sim, 3_000));
  assert.equal(sim.contents(N1).length, KEYS.length);
});

/** Only n1 and n3 store the writes. One row on n3 is then damaged, and n1 is wiped. */
function startedWithDamagedCopy(waitsForDamagedRows = true): Simulation {
  const sim = started(3, 3, waitsForDamagedRows);
  sim.node(N2).crash();
  write(sim, N1);
  assert.ok(sim.node(N3).damage(keyIn("default", "k0")));
  sim.node(N1).crash();
  sim.node(N2).restart();
  sim.node(N1).restart("new-identity");
  return sim;
}

test("refill: a key whose only copy is damaged is not reported as absent", () => {
  const sim = startedWithDamagedCopy();
  sim.runFor(20_000);
  for (const node of [N1, N2, N3]) {
    const client = sim.client(`reader-${node}`, { node });
    const reads = KEYS.map((key) => client.get(key).entry);
    assert.ok(sim.runUntil(() => sim.pendingOperations.length === 0, { within: 30_000 }));
    const results = reads.map(({ status, returned }) => (status === "ok" ? returned : "failed"));
    assert.deepEqual(results, ["failed", ...KEYS.slice(1).map((key) => [key])]);
  }
  assert.deepEqual(sim.node(N1).refillReport?.damagedKeys, [keyIn("default", "k0")]);
  done(sim, sim.client("c", { node: N2 }).put("k0", "again"));
  assert.ok(refills(sim, 35_000));
  assert.deepEqual(sim.node(N1).refillReport?.damagedKeys, []);
  assert.equal(missedReads(sim, N1, 2), 0);
});

test("refill: without the wait, a key whose only copy is damaged is reported as absent", () => {
  const sim = startedWithDamagedCopy(false);
  assert.ok(refills(sim, 3_000));
  assert.equal(missedReads(sim, N1, 2), 1);
});

test("refill: completes when the replica with the only, damaged copy is wiped too", () => {
  const sim = startedWithDamagedCopy();
  assert.ok(!refills(sim, 20_000));
  wipe(sim, N3);
  sim.runFor(3_000);
  assert.equal(missedReads(sim, N1, 3), 1);
});

test("refill: does not wait for a damaged row that another replica can supply", () => {
  for (const source of [N2, N3]) {
    const sim = started();
    write(sim, N1);
    for (const key of KEYS) assert.ok(sim.node(source).damage(keyIn("default", key)));
    wipe(sim, N1);
    assert.ok(refills(sim, 3_000));
    assert.equal(missedReads(sim, N1, 2), 0);
  }
});

test("refill: continues after a crash, and is not repeated once it is complete", () => {
  const sim = started();
  write(sim, N1);
  wipe(sim, N1);
  assert.ok(sim.runUntil(() => sim.contents(N1).length > 30, { within: 1_000 }));
  sim.node(N1).crash({ crashScope: "machine" });
  sim.node(N1).restart();
  assert.ok(refills(sim, 2_000));
  assert.equal(sim.contents(N1).length, KEYS.length);
  sim.runFor(1_000);
  sim.node(N1).crash();
  sim.node(N1).restart();
  assert.ok(!refills(sim, 3_000));
  assert.equal(missedReads(sim, N1, 3), 0);
});

test("refill: skips a replica that stays down, but never all of them", () => {
  const sim = started();
  write(sim, N1);
  for (const node of [N2, N3]) sim.node(node).crash();
  wipe(sim, N1);
  assert.ok(!refills(sim, 30_000));
  sim.node(N2).restart();
  assert.ok(refills(sim, 5_000));
  assert.equal(missedReads(sim, N1, 2), 0);
});

test("refill: two empty replicas do not wait for each other", () => {
  const sim = started();
  write(sim, N1);
  for (const node of [N1, N2]) wipe(sim, node);
  assert.ok(sim.runUntil(() => sim.contents(N1).length > 0, { within: 2_000 }));
  assert.equal(missedReads(sim, N1, 2), 0);
});

test("refill: a new cluster does not wait for a member that never starts", () => {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  sim.node(N3).crash();
  assert.ok(sim.runUntil(() => sim.eventCount("refill-completed") === 2, { within: 1_000 }));
});

test("refill: a node that replaces a refilling owner also reads the other owners", () => {
  const sim = started(4, 3);
  write(sim, N1);
  wipe(sim, N3);
  sim.node(N3).fillDisk();
  sim.changeMembers([N1, N2, "n4"], N1, () => {});
  const n4 = nodeId("n4");
  const { partitionCount } = sim.layout;
  const ownsAll = (): boolean =>
    Array.from({ length: partitionCount }).every((_, index) => sim.layout.isOwner(n4, index));
  assert.ok(sim.runUntil(ownsAll, { within: 60_000 }), sim.layoutBlockers);
  assert.equal(sim.contents(n4).length, KEYS.length);
});

/** Wipes the node, and returns once it is connected but has not yet fetched the key. */
function startRefill(sim: Simulation, node: NodeId, key: Key): void {
  sim.after(
    300,
    dropMessages(sim, ({ kind }) => kind === "stream"),
  );
  wipe(sim, node);
  sim.runFor(50);
  assert.ok(sim.isRefilling(node, key));
  assert.equal(sim.row(node, key), undefined);
}

test("refill: an increment on an empty coordinator is not hidden by an expired key TTL", () => {
  const key = keyIn("default", "k");
  const sim = started();
  const node = sim.replicas(key)[0]!;
  const client = sim.client("c", { node, w: "all" });
  done(sim, client.add("k", 5));
  done(sim, client.expire("k", 20));
  startRefill(sim, node, key);
  done(sim, client.add("k", 1));
  sim.runFor(5_000);
  assert.deepEqual(done(sim, client.get("k")).entry.returned, ["1"]);
});

for (const bucket of ["default", "strict"] as const) {
  for (const other of ["up", "down", "paused"]) {
    test(`refill: an empty coordinator replaces a value (${bucket}, one replica ${other})`, () => {
      const key = keyIn(bucket, "k");
      const sim = started();
      const client = sim.client("c", { node: N1, bucket });
      done(sim, client.put("k", "old", { w: "all" }));
      if (other === "down") sim.node(N3).crash();
      startRefill(sim, N1, key);
      if (other === "paused") sim.node(N3).pause();
      done(sim, client.put("k", "new", { ttlMs: 1_000 }));
      if (other === "paused") sim.node(N3).resume();
      sim.runFor(15_000);
      assert.deepEqual(done(sim, client.get("k")).entry.returned, []);
    });
  }
}

test("refill: an empty coordinator accepts writes while no other replica responds", () => {
  const key = keyIn("default", "k");
  const sim = started();
  write(sim, N1);
  startRefill(sim, N1, key);
  const client = sim.client("c", { node: N1, w: "one" });
  for (const node of [N2, N3]) sim.node(node).pause();
  done(sim, client.put("k", "1"));
  for (const node of [N2, N3]) sim.node(node).crash();
  sim.runFor(100);
  done(sim, client.add("k", 1));
});
