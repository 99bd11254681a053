/** The expiry of hints neither loses an acknowledged write nor resurrects a deleted key. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "#src/core/model/node-id.ts";
import { HintDelivery } from "#src/core/dynamo/handoff/delivery.ts";
import { hintDurability } from "../../support/simulator/checks/storage/hint-durability.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";
import { runSeed } from "../../support/simulator/runner/run.ts";
import { drawRun } from "../../support/simulator/runner/swarm.ts";
import { answered, done } from "../../support/scenarios/answered.ts";
import { cluster, ID, KEY } from "../../support/scenarios/gc-cluster.ts";
import { recordSettings } from "../../support/usage.ts";

const EXPIRY_MS = 5_000;
const config = { hintExpiryMs: EXPIRY_MS };

function crash(sim: Simulation, ...nodes: readonly NodeId[]): void {
  for (const node of nodes) sim.node(node).crash();
  sim.runFor(500);
}

function losesAllHints(sim: Simulation): boolean {
  return sim.runUntil(() => sim.hints.length === 0, { within: 30_000 });
}

test("hint expiry: a write that a fallback acknowledged keeps W copies", () => {
  const sim = cluster({ config });
  const [first, second, third] = sim.replicas(ID) as [NodeId, NodeId, NodeId];
  crash(sim, second, third);
  done(sim, sim.client("c").put(KEY, "v", { node: first }));
  sim.runFor(4 * EXPIRY_MS);
  assert.equal(sim.hints.length, 2, "only one replica has the write, so the hints must stay");

  sim.node(second).restart();
  assert.ok(losesAllHints(sim));
  assert.equal(sim.eventCount("hint-expired"), 1);
  for (const node of [first, second]) assert.ok(sim.durableRow(node, ID) instanceof Uint8Array);
  crash(sim, first);
  sim.node(third).restart();
  sim.runFor(500);
  assert.deepEqual(done(sim, sim.client("c").get(KEY, { node: third })).entry.returned, ["v"]);
});

test("hint expiry: an expired delete does not resurrect the key, and is collected later", () => {
  const sim = cluster({ config });
  const [first, , third] = sim.replicas(ID) as [NodeId, NodeId, NodeId];
  done(sim, sim.client("c").put(KEY, "v", { w: "all" }));
  crash(sim, third);
  done(sim, sim.client("c").delete(KEY, { node: first }));
  sim.runFor(EXPIRY_MS / 2);
  assert.equal(sim.hints.length, 1);
  assert.ok(losesAllHints(sim));
  sim.runFor(10_000);
  assert.equal(sim.tombstones.length, 2);

  sim.node(third).restart();
  const isCollected = (): boolean => sim.nodes.every((node) => sim.contents(node).length === 0);
  assert.ok(sim.runUntil(isCollected, { within: 120_000 }));
  assert.equal(sim.eventCount("hint-delivered"), 0);
  assert.deepEqual(done(sim, sim.client("c").get(KEY, { r: "all" })).entry.returned, []);
});

test("hint expiry: a write to all replicas cannot count a hint that may expire", () => {
  const outcomes = [0, EXPIRY_MS].map((hintExpiryMs) => {
    const sim = cluster({ config: recordSettings({ ...config, hintExpiryMs }) });
    const [first, second] = sim.replicas(ID) as [NodeId, NodeId];
    crash(sim, second);
    return answered(sim, sim.client("c").put(KEY, "v", { node: first, w: "all" })).entry;
  });
  assert.deepEqual([outcomes[0]!.status, outcomes[1]!.code], ["ok", "QUORUM_NOT_MET"]);
});

test("hint expiry: a replica that has returned gets hints again", () => {
  const sim = cluster({ config, nodes: 3 });
  const counts = [EXPIRY_MS, 0].map((downMs) => {
    crash(sim, "n3" as NodeId);
    sim.runFor(downMs);
    done(sim, sim.client("c").put(KEY, "v", { node: "n1" }));
    const count = sim.hints.length;
    sim.node("n3").restart();
    sim.runFor(500);
    return count;
  });
  assert.deepEqual(counts, [0, 1]);
});

test("hint expiry: hint-durability finds an expiry that waits for only one of the other replicas", (t) => {
  const undo = patchMethod(
    HintDelivery.prototype,
    "onStored",
    (original) =>
      function (this: HintDelivery, now, stored, skipped) {
        for (const hint of stored) hint.needed = 1;
        original.call(this, now, stored, skipped);
      },
  );
  t.after(undo);
  const sim = cluster({ config, storage: "model" });
  const checker = hintDurability(sim);
  sim.observe(checker.observer!);
  const [first, second, third] = sim.replicas(ID) as [NodeId, NodeId, NodeId];
  crash(sim, third);
  // The second replica rejects every write, after the first has acknowledged it.
  sim.node(second).fillDisk();
  sim.node(second).slow(50);
  done(sim, sim.client("c").put(KEY, "v", { node: first }));
  sim.runFor(2 * EXPIRY_MS);
  assert.match(checker.finish(sim).join(), /removed its hint/);
});

test("hint expiry: all checkers pass under random faults", () => {
  const base = drawRun(1);
  const fast = { ...base.simulation.config, hintExpiryMs: 500, hintDeliveryDelayMs: 50 };
  const crashes = {
    intervalMsMean: 2_000,
    durationMsMax: 3_000,
    silentRate: 0,
    stopRate: 0.3,
    dataLossRate: 0.6,
  };
  const { findings, eventCounts } = runSeed(1, {
    ...base,
    safetyMs: 15_000,
    simulation: { ...base.simulation, config: fast },
    nemesis: { ...base.nemesis, crashes },
  });
  assert.deepEqual(findings, []);
  assert.ok(eventCounts.has("hint-expired"));
});
