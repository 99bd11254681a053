/** Tombstone GC keeps up with large backlogs, and does so in a fixed number of GC epochs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TombstoneGcConfig } from "#src/core/repair/tombstone-gc/config.ts";
import type { TombstoneGcReport } from "#src/core/repair/tombstone-gc/tombstone-gc.ts";
import { keyIn, type OperationOptions } from "#src/sim/cluster/clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { cluster, FAST_GC, ID, KEY } from "../../support/scenarios/gc-cluster.ts";

const KEYS = 600;

/** Returns three nodes with rounds of eight keys, so that `KEYS` is a large backlog. */
function smallRounds(config: Partial<TombstoneGcConfig> = {}): Simulation {
  return cluster({ nodes: 3, tombstoneGc: { ...FAST_GC, keysMax: 8, ...config } });
}

function putAll(sim: Simulation, prefix: string, count: number, options?: OperationOptions): void {
  for (let i = 0; i < count; i++) done(sim, sim.client("c").put(`${prefix}${i}`, "v", options));
}

function rowCount(sim: Simulation): number {
  return sim.nodes.flatMap((node) => sim.contents(node)).length;
}

function runUntilRows(sim: Simulation, rows: number, withinMs: number): void {
  for (let ms = 0; ms < withinMs && rowCount(sim) !== rows; ms += 250) sim.runFor(250);
  assert.equal(rowCount(sim), rows);
}

function epochCount(sim: Simulation): number {
  return sim.eventCount("gc-epoch-started") / sim.nodes.length;
}

test("gc backlog: tombstones that waited for a member are collected in a few epochs", () => {
  const sim = smallRounds({ gcEpochMs: 5_000 });
  putAll(sim, "k", KEYS);
  const [up, , down] = sim.nodes;
  sim.node(down!).stop();
  sim.runFor(1_000);
  for (let i = 0; i < KEYS; i++) done(sim, sim.client("c").delete(`k${i}`, { node: up! }));
  sim.runFor(5_000);
  assert.equal(sim.eventCount("gc-round-finished"), 0);
  sim.node(down!).restart();
  runUntilRows(sim, 0, 30_000);
  assert.ok(epochCount(sim) <= 4, `${epochCount(sim)} epochs`);
});

test("gc backlog: expired values wait for GC epochs only once", () => {
  const sim = smallRounds({ gcEpochMs: 5_000 });
  putAll(sim, "k", KEYS, { ttlMs: 1_000 });
  runUntilRows(sim, 0, 16_000);
  assert.ok(epochCount(sim) <= 3, `${epochCount(sim)} epochs`);
});

test("gc backlog: a backlog larger than the index and the watch limit is collected", () => {
  const sim = smallRounds({ trackedMax: 32, watchedBytesMax: 30_000 });
  putAll(sim, "k", KEYS, { ttlMs: 10_000 });
  runUntilRows(sim, 0, 60_000);
});

test("gc backlog: long TTLs that fill the index do not delay short ones, and cause no work", () => {
  const sim = smallRounds({ trackedMax: 32 });
  putAll(sim, "long", 200, { ttlMs: 86_400_000 });
  sim.runFor(10_000);
  assert.equal(sim.eventCount("gc-round-finished"), 0);
  putAll(sim, "short", 20, { ttlMs: 1_000 });
  runUntilRows(sim, 3 * 200, 10_000);
});

test("gc backlog: keys that are rewritten constantly do not hold up the others", () => {
  const sim = smallRounds();
  putAll(sim, "k", 100, { ttlMs: 1_000 });
  for (let i = 0; i < 50; i++) {
    putAll(sim, "hot", 10);
    for (let key = 0; key < 10; key++) done(sim, sim.client("c").delete(`hot${key}`));
    sim.runFor(200);
  }
  assert.ok(rowCount(sim) <= 3 * 10);
  runUntilRows(sim, 0, 20_000);
});

test("gc backlog: an anti-entropy round outlives several GC epochs", () => {
  const sim = smallRounds({ intervalMs: 100, gcEpochMs: 200 });
  putAll(sim, "k", 5, { w: "all" });
  const [up, , damaged] = sim.nodes;
  const results: string[] = [];
  sim.observe({
    onEvent: (_node, event) => {
      if (event.kind === "anti-entropy-finished") results.push(event.result);
    },
  });
  sim.node(damaged!).damage(keyIn("default", "k0"));
  sim.node(damaged!).crash();
  sim.node(damaged!).restart();
  const isDamaged = (): boolean => sim.node(damaged!).isDamaged(keyIn("default", "k0"));
  assert.ok(isDamaged());
  for (let i = 0; i < 600 && isDamaged(); i++) {
    done(sim, sim.client("c").put(`brief${i}`, "v", { ttlMs: 1, node: up! }));
    sim.runFor(100);
  }
  assert.ok(!isDamaged(), "no request reads the key, so only a round can start its repair");
  assert.ok(!results.includes("late"));
});

test("gc backlog: the status shows the backlog, the reason for waiting and the rate", () => {
  const sim = cluster();
  const [leader, , down] = sim.replicas(ID);
  const report = (): TombstoneGcReport => sim.node(leader!).tombstoneGc!;
  done(sim, sim.client("c").put(KEY, "v", { w: "all", ttlMs: 2_000 }));
  assert.deepEqual([report().state, report().tombstones], ["idle", 0]);
  sim.node(down!).stop();
  sim.runFor(20_000);
  assert.deepEqual([report().state, report().waitingFor], ["waiting-for-members", [down]]);
  assert.ok(report().lagMs > 10_000);
  // The member lacks the tombstone until it is repaired.
  const heal = dropMessages(sim, ({ kind }) => kind === "anti-entropy");
  sim.node(down!).restart();
  for (const state of ["blocked", "waiting-for-epochs", "idle"]) {
    assert.ok(
      sim.runUntil(() => report().state === state, { within: 30_000 }),
      state,
    );
    assert.equal(report().blocked, state === "blocked" ? 1 : 0);
    heal();
  }
  assert.deepEqual([report().collected, report().collectedPerSecond, report().lagMs], [1, 1, 0]);
});
