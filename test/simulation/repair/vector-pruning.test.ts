/** Tombstone GC prunes the context entries that unclean restarts leave in live rows. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { WARM_UP_MS } from "#src/core/routing/load/slow-nodes.ts";
import { recordOf } from "../../support/simulator/checks/storage/stored-records.ts";
import type { OperationOptions } from "#src/sim/cluster/clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { cluster, ID, KEY } from "../../support/scenarios/gc-cluster.ts";
import { trustOwnClocks } from "../../support/scenarios/own-clocks.ts";

/** Long enough for several GC rounds. */
const ROUNDS_MS = 30_000;

/** Returns the number of context entries on each replica. */
function entryCounts(sim: Simulation): number[] {
  return sim.replicas(ID).map((node) => recordOf(sim.row(node, ID))!.context.length);
}

function isPruned(sim: Simulation): boolean {
  return sim.runUntil(() => entryCounts(sim).every((count) => count === 1), { within: ROUNDS_MS });
}

/** Overwrites the key after each crash of its preferred coordinator, which adds an entry. */
function crashAndPut(sim: Simulation, times: number, options: OperationOptions = {}): void {
  const node = sim.replicas(ID)[0]!;
  for (let i = 0; i < times; i++) {
    sim.node(node).crash();
    sim.node(node).restart();
    sim.runFor(700 + WARM_UP_MS);
    done(sim, sim.client("c").put(KEY, `v${i}`, { node, ...options }));
  }
}

function valuesOf(sim: Simulation): readonly string[] | undefined {
  return done(sim, sim.client("c").get(KEY, { r: "all" })).entry.returned;
}

test("vector pruning: entries wait for a down replica, and then shrink to the live one", () => {
  const sim = cluster();
  done(sim, sim.client("c").put(KEY, "old", { w: "all" }));
  const down = sim.node(sim.replicas(ID)[2]!);
  down.crash();
  crashAndPut(sim, 30);
  sim.runFor(ROUNDS_MS);
  assert.equal(recordOf(sim.row(sim.replicas(ID)[0]!, ID))!.context.length, 31);
  down.restart();
  sim.runFor(1_000);
  assert.ok(isPruned(sim));
  assert.deepEqual(valuesOf(sim), ["v29"]);
});

test("vector pruning: a write that arrives after its entry was pruned is rejected", () => {
  const sim = cluster();
  const defaults = sim.network.options;
  // Every message sent now is delivered again a minute later.
  sim.network.options = { ...defaults, lateRate: 1, lateMsMin: 60_000, lateMsMax: 60_001 };
  done(sim, sim.client("c").put(KEY, "old", { node: sim.replicas(ID)[1]!, w: "all" }));
  sim.network.options = defaults;
  crashAndPut(sim, 4);
  assert.ok(isPruned(sim));
  sim.runFor(60_000);
  assert.deepEqual(valuesOf(sim), ["v3"]);
});

test("vector pruning: a live row that is damaged during the round is repaired, not removed", () => {
  const sim = cluster();
  crashAndPut(sim, 5);
  assert.ok(sim.runUntil(() => sim.eventCount("vector-pruned") > 0, { within: ROUNDS_MS }));
  const victim = sim.replicas(ID)[2]!;
  assert.ok(sim.node(victim).damage(ID));
  sim.runFor(200);
  assert.notEqual(sim.row(victim, ID), undefined);
  sim.client("c").get(KEY, { r: "all" });
  sim.runFor(1_000);
  assert.deepEqual(valuesOf(sim), ["v4"]);
});

test("vector pruning: a key written through each of its replicas starts no GC round", () => {
  const sim = cluster();
  for (const node of sim.replicas(ID)) {
    done(sim, sim.client("c").put(KEY, node, { node, w: "all" }));
  }
  sim.runFor(ROUNDS_MS);
  assert.equal(sim.eventCount("gc-epoch-started"), 0);
});

test("vector pruning: a row with a TTL is not pruned while a replica's clock is past its expiry", (t) => {
  trustOwnClocks(t);
  for (const ahead of [0, 1, 2]) {
    const sim = cluster();
    crashAndPut(sim, 5, { ttlMs: 100_000 });
    assert.deepEqual(sim.prunableRows, []);
    sim.node(sim.replicas(ID)[ahead]!).jumpClock(200_000);
    sim.runFor(ROUNDS_MS);
    assert.deepEqual(entryCounts(sim), [5, 5, 5]);
    assert.ok(sim.converged);
  }
});

test("vector pruning: a replica that misses the last step of a round is repaired soon", () => {
  const sim = cluster();
  crashAndPut(sim, 5);
  const victim = sim.replicas(ID)[2]!;
  const stop = dropMessages(sim, (message, to) => {
    return (
      to === victim && message.kind === "tombstone-gc" && message.payload.kind === "gc-collect"
    );
  });
  assert.ok(sim.runUntil(() => sim.eventCount("vector-pruned") > 0, { within: ROUNDS_MS }));
  const finished = sim.eventCount("gc-round-finished");
  assert.ok(
    sim.runUntil(() => sim.eventCount("gc-round-finished") > finished, { within: 120_000 }),
  );
  stop();
  assert.ok(isPruned(sim));
});

for (const repair of ["another read", "anti-entropy"]) {
  test(`vector pruning: entries that a read repair restores are pruned after ${repair}`, () => {
    const sim = cluster();
    crashAndPut(sim, 5);
    sim.runFor(100);
    const last = sim.replicas(ID)[2]!;
    const stop = dropMessages(sim, (message, to) => {
      return (
        to === last && message.kind === "tombstone-gc" && message.payload.kind === "gc-collect"
      );
    });
    assert.ok(sim.runUntil(() => sim.eventCount("vector-pruned") === 2, { within: ROUNDS_MS }));
    done(sim, sim.client("c").get(KEY, { node: last, r: "all" }));
    stop();
    sim.runFor(500);
    assert.deepEqual(entryCounts(sim), [5, 5, 1]);
    if (repair === "another read") assert.deepEqual(valuesOf(sim), ["v4"]);
    else sim.runUntil(() => sim.isConverged(ID), { within: sim.config.antiEntropyIntervalMs });
    assert.ok(isPruned(sim));
    assert.deepEqual(valuesOf(sim), ["v4"]);
  });
}
