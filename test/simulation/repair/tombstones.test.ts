/**
 * Tombstone GC collects a tombstone only when no copy of the deleted value remains. These scenarios
 * cover the ways in which other stores have resurrected deleted data.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GcEpochs } from "#src/core/repair/tombstone-gc/gc-epochs.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";
import { decodeBlock } from "#src/core/stream/block.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { cluster, ID, KEY, FAST_GC } from "../../support/scenarios/gc-cluster.ts";
import type { NodeId } from "#src/core/model/node-id.ts";

/** Long enough for several GC rounds. */
const ROUNDS_MS = 20_000;

function putAndDelete(sim: Simulation): void {
  const client = sim.client("c");
  done(sim, client.put(KEY, "v"));
  sim.runFor(500);
  done(sim, client.delete(KEY));
}

function collectsAll(sim: Simulation): boolean {
  const isCollected = (): boolean => sim.nodes.every((node) => sim.contents(node).length === 0);
  return sim.runUntil(isCollected, { within: ROUNDS_MS });
}

test("tombstones: the former replicas of a key do not block its collection after a node joins", () => {
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, tombstoneGc: FAST_GC });
  sim.runFor(2_000);
  const client = sim.client("c", { node: "n1" });
  const keys = Array.from({ length: 20 }, (_, index) => `k${index}`);
  for (const key of keys) done(sim, client.put(key, "v"));
  sim.changeMembers(["n1", "n2", "n3", "n4"], "n1", () => {});
  const hasJoined = (): boolean => sim.layout.nodes.length === 4 && !sim.layout.change;
  assert.ok(sim.runUntil(hasJoined, { within: 60_000 }), sim.layoutBlockers);
  for (const key of keys) done(sim, client.delete(key));
  assert.ok(collectsAll(sim));
});

test("tombstones: a delete confirmed by all nodes is collected on all replicas", () => {
  const sim = cluster();
  putAndDelete(sim);
  assert.equal(sim.tombstones.length, 3);
  assert.ok(collectsAll(sim));
  assert.equal(sim.eventCount("tombstone-collected"), 3);
  const read = done(sim, sim.client("c").get(KEY));
  assert.deepEqual(read.entry.returned, []);
});

test("tombstones: a tombstone corrupted after all nodes confirmed it is still collected", () => {
  const sim = cluster();
  putAndDelete(sim);
  const stop = dropMessages(sim, (message) => {
    return message.kind === "tombstone-gc" && message.payload.kind === "gc-collect";
  });
  const isCollectedSomewhere = (): boolean => sim.eventCount("tombstone-collected") > 0;
  assert.ok(sim.runUntil(isCollectedSomewhere, { within: ROUNDS_MS }));
  const left = sim.nodes.filter((node) => sim.node(node).damage(ID));
  assert.ok(left.length > 0);
  stop();
  sim.runFor(1_000);
  for (const node of sim.nodes) {
    done(sim, sim.client("c").put(KEY, `through ${node}`, { node, w: "all" }));
  }
});

test("tombstones: a member with a full disk does not stop collection", () => {
  const sim = cluster({ storage: "model" });
  sim.runFor(2_000);
  sim.node(sim.nodes.find((node) => !sim.replicas(ID).includes(node))!).fillDisk();
  putAndDelete(sim);
  assert.ok(collectsAll(sim));
});

test("tombstones: a tombstone is still collected after a full disk rejects its overwrite", () => {
  const sim = cluster({ storage: "model" });
  sim.runFor(2_000);
  const leader = sim.replicas(ID)[0]!;
  const absent = sim.nodes.find((node) => !sim.replicas(ID).includes(node))!;
  sim.node(absent).crash();
  sim.runFor(10_000);
  const client = sim.client("c", { node: leader });
  done(sim, client.put(KEY, "v", { w: "all" }));
  done(sim, client.delete(KEY, { w: "all" }));
  // The leader defers the tombstone until the member is back.
  sim.runFor(5_000);
  const running = sim.nodes.filter((node) => node !== absent);
  for (const node of running) sim.node(node).fillDisk();
  client.put(KEY, "rejected");
  sim.runFor(1_000);
  assert.ok(sim.faultCount("write-rejected") > 0);
  assert.equal(sim.tombstones.length, 3);
  for (const node of running) sim.node(node).freeDisk();
  sim.node(absent).restart();
  assert.ok(collectsAll(sim));
});

test("tombstones: a node too full to store the GC epoch can write again once it has space", (t) => {
  // The disk's reserve is used up too.
  t.after(
    patchMethod(GcEpochs.prototype, "row", (original) => {
      return function (this: GcEpochs) {
        return { ...original.call(this), canUseReserve: false };
      };
    }),
  );
  const sim = cluster({ storage: "model" });
  putAndDelete(sim);
  assert.ok(collectsAll(sim));
  sim.runFor(5_000);
  const [, victim] = sim.replicas(ID);
  sim.node(victim!).crash();
  sim.runFor(2_000);
  sim.node(victim!).restart("lost");
  assert.ok(sim.runUntil(() => sim.isUp(victim!), { within: 1_000 }));
  sim.node(victim!).fillDisk();
  sim.runFor(2_000);
  sim.node(victim!).freeDisk();
  sim.runFor(1_000);
  done(sim, sim.client("c").put(KEY, "again", { node: victim!, w: "all" }));
});

test("tombstones: a cluster without deletes stays in its first GC epoch", () => {
  const sim = cluster();
  for (let i = 0; i < 20; i++) done(sim, sim.client("c").put(`k${i}`, "v"));
  sim.runFor(ROUNDS_MS);
  assert.equal(sim.eventCount("gc-epoch-started"), 0);
});

test("tombstones: a write that arrives after its tombstone was collected is rejected", () => {
  const sim = cluster();
  const client = sim.client("c");
  const defaults = sim.network.options;
  // Every message sent now is delivered again a minute later.
  sim.network.options = { ...defaults, lateRate: 1, lateMsMin: 60_000, lateMsMax: 60_001 };
  done(sim, client.put(KEY, "v"));
  sim.runFor(500);
  sim.network.options = defaults;
  done(sim, client.delete(KEY));
  assert.ok(collectsAll(sim));
  sim.runFor(60_000);
  assert.ok((sim.eventDetails.get("tombstone-collected") ?? 0) >= 3);
  for (const node of sim.nodes) assert.deepEqual(sim.contents(node), [], node);
});

test("tombstones: nothing is collected while a replica that missed the delete is down", () => {
  const sim = cluster();
  const client = sim.client("c");
  done(sim, client.put(KEY, "v", { w: "all" }));
  const [preferred, , down] = sim.replicas(ID);
  sim.node(down!).crash();
  sim.runFor(1_000);
  done(sim, client.delete(KEY, { node: preferred! }));
  sim.runFor(10 * ROUNDS_MS);
  assert.equal(sim.eventCount("tombstone-collected"), 0);
  sim.node(down!).restart();
  assert.ok(sim.runUntil(() => sim.hints.length === 0, { within: ROUNDS_MS }));
  assert.ok(collectsAll(sim));
  sim.runFor(ROUNDS_MS);
  assert.deepEqual(done(sim, client.get(KEY, { r: "all" })).entry.returned, []);
});

test("tombstones: nothing is collected while a member that may hold a hint is down", () => {
  const sim = cluster();
  const outsider = sim.nodes.find((node) => !sim.replicas(ID).includes(node));
  sim.node(outsider!).crash();
  sim.runFor(15_000);
  putAndDelete(sim);
  sim.runFor(ROUNDS_MS);
  assert.equal(sim.eventCount("tombstone-collected"), 0);
  sim.node(outsider!).restart();
  assert.ok(collectsAll(sim));
});

test("tombstones: a late hint does not resurrect the value (Scylla 23712)", () => {
  const sim = cluster();
  const client = sim.client("c");
  const [preferred, second, third] = sim.replicas(ID);
  sim.node(third!).crash();
  sim.runFor(1_000);
  done(sim, client.put(KEY, "v", { node: preferred! }));
  sim.runFor(10);
  assert.ok(sim.hints.length > 0);
  done(sim, client.delete(KEY, { node: second! }));
  const { node: hintHolder } = sim.hints[0]!;
  // The replica returns while the holder of its hints is down.
  if (hintHolder !== preferred && hintHolder !== second) sim.node(hintHolder).crash();
  sim.node(third!).restart();
  sim.runFor(ROUNDS_MS);
  if (!sim.isUp(hintHolder)) sim.node(hintHolder).restart();
  assert.ok(collectsAll(sim));
  sim.runFor(ROUNDS_MS);
  assert.deepEqual(done(sim, client.get(KEY, { r: "all" })).entry.returned, []);
});

test("tombstones: the hints of a member that was removed while down resurrect nothing", () => {
  const sim = cluster();
  const [preferred, , third] = sim.replicas(ID);
  const client = sim.client("c", { node: preferred! });
  sim.node(third!).crash();
  sim.runFor(1_000);
  done(sim, client.put(KEY, "v", { w: "all" }));
  const holder = sim.hints.find(({ node }) => !sim.replicas(ID).includes(node))!.node;
  sim.node(holder).crash();
  sim.node(third!).restart();
  sim.runFor(2_000);
  const others = sim.nodes.filter((node) => node !== holder);
  sim.abandonMembers(others, preferred!, () => {});
  const isRemoved = (): boolean => !sim.members.includes(holder) && !sim.layout.change;
  assert.ok(sim.runUntil(isRemoved, { within: 120_000 }), sim.layoutBlockers);
  done(sim, client.delete(KEY));
  assert.ok(collectsAll(sim));
  sim.runFor(5_000);
  sim.node(holder).restart();
  sim.runFor(ROUNDS_MS);
  assert.deepEqual(done(sim, client.get(KEY, { r: "all" })).entry.returned, []);
});

test("tombstones: a collected key can be written again, even with an old context", () => {
  const sim = cluster();
  const client = sim.client("c");
  done(sim, client.put(KEY, "v"));
  const before = done(sim, client.get(KEY));
  done(sim, client.delete(KEY));
  assert.ok(collectsAll(sim));
  done(sim, client.put(KEY, "w", { context: before.context }));
  sim.runFor(ROUNDS_MS);
  assert.deepEqual(done(sim, client.get(KEY, { r: "all" })).entry.returned, ["w"]);
  done(sim, client.delete(KEY));
  assert.ok(collectsAll(sim));
});

test("tombstones: tombstones from before a restart are collected", () => {
  const sim = cluster({ tombstoneGc: { ...FAST_GC, intervalMs: 3_000 } });
  putAndDelete(sim);
  for (const node of sim.nodes) sim.node(node).stop();
  assert.equal(sim.eventCount("tombstone-collected"), 0);
  for (const node of sim.nodes) sim.node(node).restart();
  assert.ok(collectsAll(sim));
});

test("tombstones: the GC epoch survives a restart", () => {
  const sim = cluster();
  putAndDelete(sim);
  assert.ok(collectsAll(sim));
  const gcEpochs = sim.eventCount("gc-epoch-started");
  assert.equal(gcEpochs, 2 * sim.nodes.length);
  sim.runFor(1_000);
  for (const node of sim.nodes) sim.node(node).crash();
  for (const node of sim.nodes) sim.node(node).restart();
  sim.runFor(ROUNDS_MS);
  assert.equal(sim.eventCount("gc-epoch-started"), gcEpochs);
});

test("tombstones: collection never removes a newer write", () => {
  const sim = cluster();
  const client = sim.client("c");
  for (let i = 0; i < 40; i++) {
    done(sim, client.put(KEY, `v${i}`));
    done(sim, client.delete(KEY));
    done(sim, client.put(KEY, `w${i}`));
    sim.runFor(500);
    assert.deepEqual(done(sim, client.get(KEY)).entry.returned, [`w${i}`]);
  }
});

const STAYS = "stays";

/**
 * Backs up the disk of the preferred coordinator of `KEY`, then deletes and collects `KEY`. Returns
 * that node. The key `STAYS` is not deleted.
 */
function collectAfterBackup(sim: Simulation): string {
  const client = sim.client("c");
  done(sim, client.put(KEY, "v", { w: "all" }));
  done(sim, client.put(STAYS, "v", { w: "all" }));
  const preferred = sim.replicas(ID)[0]!;
  sim.node(preferred).backUp();
  done(sim, client.delete(KEY, { w: "all" }));
  const isCollected = (): boolean => sim.tombstones.length === 0;
  assert.ok(sim.runUntil(isCollected, { within: ROUNDS_MS }));
  return preferred;
}

function restoreCopy(sim: Simulation, ...nodes: readonly string[]): void {
  for (const node of nodes) sim.node(node).crash();
  for (const node of nodes) sim.node(node).restart("restored");
}

function readsOf(sim: Simulation, key: string): readonly (string | undefined)[] {
  return done(sim, sim.client("c").get(key, { r: "all" })).entry.returned!;
}

function verdicts(sim: Simulation): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const [detail, count] of sim.eventDetails) {
    const [kind, verdict] = detail.split("/");
    if (kind === "restore-check") counts[verdict!] = count;
  }
  return counts;
}

for (const storage of ["model", "log"] as const) {
  test(`tombstones: a disk restored from before a collection resurrects nothing (${storage})`, () => {
    const sim = cluster({ storage });
    const preferred = collectAfterBackup(sim);
    restoreCopy(sim, preferred);
    sim.runFor(ROUNDS_MS);
    assert.deepEqual(verdicts(sim), { discard: 1 });
    assert.deepEqual([readsOf(sim, KEY), readsOf(sim, STAYS)], [[], ["v"]]);
    // The other replicas have refilled the node.
    assert.ok(sim.converged);
  });

  test(`tombstones: a disk restored from after the collection keeps its rows (${storage})`, () => {
    const sim = cluster({ storage });
    const preferred = collectAfterBackup(sim);
    sim.node(preferred).backUp();
    restoreCopy(sim, preferred);
    assert.ok(sim.runUntil(() => sim.isUp(preferred as NodeId), { within: 1_000 }));
    assert.deepEqual(verdicts(sim), { keep: 1 });
  });
}

test("tombstones: a restored node stays unavailable until its restore check completes", () => {
  const sim = cluster();
  const preferred = collectAfterBackup(sim);
  sim.network.partition([preferred]);
  restoreCopy(sim, preferred);
  sim.runFor(ROUNDS_MS);
  assert.equal(sim.isUp(preferred as NodeId), false);
  // A crash does not bypass the check.
  sim.node(preferred).crash();
  sim.node(preferred).restart();
  sim.runFor(ROUNDS_MS);
  assert.equal(sim.isUp(preferred as NodeId), false);
  assert.deepEqual(verdicts(sim), {});
  sim.network.heal();
  sim.runFor(ROUNDS_MS);
  assert.deepEqual(verdicts(sim), { discard: 1 });
  assert.deepEqual([readsOf(sim, KEY), readsOf(sim, STAYS)], [[], ["v"]]);
});

test("tombstones: a node that was down for long but not restored skips the restore check", () => {
  const sim = cluster();
  const preferred = collectAfterBackup(sim);
  sim.node(preferred).crash();
  sim.runFor(10 * ROUNDS_MS);
  sim.network.partition([preferred]);
  sim.node(preferred).restart();
  assert.ok(sim.isUp(preferred as NodeId));
});

test("tombstones: a cluster restored as a whole keeps all its rows", () => {
  const sim = cluster();
  collectAfterBackup(sim);
  for (const node of sim.nodes) sim.node(node).backUp();
  restoreCopy(sim, ...sim.nodes);
  sim.runFor(ROUNDS_MS);
  assert.deepEqual(verdicts(sim), { keep: 5 });
  assert.deepEqual([readsOf(sim, KEY), readsOf(sim, STAYS)], [[], ["v"]]);
});

test("tombstones: an old backup restored among newer ones discards its rows", () => {
  const sim = cluster();
  const preferred = collectAfterBackup(sim);
  for (const node of sim.nodes) if (node !== preferred) sim.node(node).backUp();
  restoreCopy(sim, ...sim.nodes);
  sim.runFor(ROUNDS_MS);
  assert.deepEqual([verdicts(sim)["keep"], verdicts(sim)["discard"]], [4, 1]);
  assert.deepEqual([readsOf(sim, KEY), readsOf(sim, STAYS)], [[], ["v"]]);
});

test("tombstones: a disk restored from before an uncollected delete resurrects nothing", () => {
  const sim = cluster({ tombstoneGc: { ...FAST_GC, intervalMs: 3_600_000 } });
  const client = sim.client("c");
  done(sim, client.put(KEY, "v", { w: "all" }));
  const preferred = sim.replicas(ID)[0]!;
  sim.node(preferred).backUp();
  done(sim, client.delete(KEY, { w: "all" }));
  sim.node(preferred).crash();
  sim.node(preferred).restart("restored");
  sim.runFor(ROUNDS_MS);
  assert.deepEqual(done(sim, client.get(KEY, { r: "all" })).entry.returned, []);
});

test("tombstones: a delayed replay of an anti-entropy round resurrects nothing", () => {
  const sim = cluster({ nodes: 3 });
  const client = sim.client("c");
  const defaults = sim.network.options;
  let repair: { readonly from: string; readonly at: number } | undefined;
  sim.observe({
    onSend: (from, _to, message, at) => {
      if (message.kind !== "stream" || message.payload.kind !== "stream-block") return;
      const { rows } = decodeBlock(message.payload.block)!;
      if (rows.some(({ record }) => record.length > 0)) repair = { from, at };
    },
  });
  done(sim, client.put(KEY, "v", { w: "all" }));
  const [, , third] = sim.replicas(ID);
  sim.runFor(8_000);
  // Every message sent now is delivered again five minutes later.
  const lateMs = 300_000;
  sim.network.options = { ...defaults, lateRate: 1, lateMsMin: lateMs, lateMsMax: lateMs + 1 };
  const damagedAt = sim.now;
  sim.node(third!).damage(ID);
  sim.node(third!).crash();
  sim.node(third!).restart();
  assert.ok(sim.runUntil(() => (repair?.at ?? 0) > damagedAt, { within: 10_000 }));
  const { from, at } = repair!;
  sim.runFor(50);
  sim.network.options = defaults;
  done(sim, client.delete(KEY, { w: "all" }));
  assert.ok(collectsAll(sim));
  // The sender is down during the replay, so it cannot end the round.
  sim.runFor(at + lateMs - 60_000 - sim.now);
  sim.node(from).crash({ silent: true });
  sim.runFor(62_000);
  sim.node(from).restart();
  sim.runFor(3_000);
  assert.deepEqual(done(sim, client.get(KEY, { r: "all" })).entry.returned, []);
});

test("tombstones: a node with a new disk coordinates only after it has stored the GC epoch", () => {
  const sim = cluster();
  putAndDelete(sim);
  assert.ok(collectsAll(sim));
  const node = sim.node("n1");
  node.crash();
  node.restart("new-identity");
  node.slowDisk(100);
  const client = sim.client("writer", { node: "n1" });
  const puts = Array.from({ length: 60 }, (_, index) => {
    sim.runFor(10);
    return client.put(`k${index}`, "v").entry;
  });
  sim.runFor(3_000);
  assert.deepEqual(new Set(puts.map(({ status }) => status)), new Set(["ok"]));
});
