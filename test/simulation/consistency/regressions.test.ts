/** Scenarios that reproduce known failures of other data stores. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ALL_CHECKERS } from "../../support/simulator/checks/all.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { Scenario } from "../../support/scenarios/scenario.ts";

const NO_HINTS = { hintBytesMax: 0, hintBytesPerTargetMax: 0 };
const KEYS = 60;
/** Longer than any request timeout. */
const ANSWERED_MS = 5_000;

/** A simulation observed by all checkers, which report at the end. */
class CheckedSimulation {
  readonly sim: Simulation;
  readonly #checkers;

  constructor(options: Partial<SimulationOptions> = {}) {
    this.sim = new Simulation({ seed: 41, nodes: 5, replicas: 3, ...options });
    this.#checkers = ALL_CHECKERS.map((factory) => factory(this.sim));
    for (const { observer } of this.#checkers) if (observer) this.sim.observe(observer);
  }

  /** Puts all keys concurrently, rotating through the nodes. Values must be unique within a run. */
  putAll(value: string, count = KEYS): readonly ClientOperation[] {
    const { sim } = this;
    const puts = Array.from({ length: count }, (_, i) => {
      const node = sim.nodes[i % sim.nodes.length]!;
      return sim.client("c").put(`k${i}`, `${value}, ${i}`, { node });
    });
    assert.ok(sim.runUntil(() => puts.every(({ isDone }) => isDone), { within: ANSWERED_MS }));
    return puts;
  }

  finish(): void {
    const { sim } = this;
    assert.ok(sim.runUntil(() => sim.converged && sim.hints.length === 0, { within: 300_000 }));
    sim.runFor(2_000);
    for (const checker of this.#checkers) {
      assert.deepEqual(checker.finish(sim), [], checker.id);
    }
  }
}

function areOk(operations: readonly ClientOperation[]): boolean {
  return operations.every(({ entry }) => entry.status === "ok");
}

test("regression: read repair propagates the tombstone, not the deleted row (Scylla 3557)", () => {
  const scenario = new Scenario({ config: NO_HINTS });
  scenario.put("n1", "old", { w: "all" });
  scenario.connectOnly("n1", "n2");
  scenario.delete("n1");
  // n3 still has the row, and coordinates a read with each of the other replicas.
  scenario.connectOnly("n2", "n3");
  assert.deepEqual(scenario.get("n3", { r: 2 }).entry.returned, []);
  scenario.connectOnly("n1", "n3");
  assert.deepEqual(scenario.get("n3", { r: 2 }).entry.returned, []);
  scenario.connectAll();
  assert.deepEqual(scenario.finish(), []);
});

test("regression: a failed write that is in the log is reported as unknown and may appear (Scylla 6082)", () => {
  const { sim } = new CheckedSimulation({ nodes: 3, storage: "log" });
  sim.runFor(200);
  sim.network.partition(["n2", "n3"], ["n1"], { direction: "one-way" });
  const alone = sim.client("c").put("k", "maybe", { node: "n1", timeoutMs: 300 });
  sim.runFor(50);
  sim.node("n1").crash();
  sim.runFor(1_000);
  // The write was neither acknowledged nor rejected.
  assert.equal(alone.entry.status, "info");
  sim.network.heal();
  sim.node("n1").restart();
  sim.runFor(1_000);
  const read = sim.client("c").get("k", { r: "all" });
  sim.runFor(1_000);
  assert.deepEqual(read.entry.returned, ["maybe"]);
  // Once it has been read, the value stays.
  const again = sim.client("c").get("k", { node: "n3" });
  sim.runFor(1_000);
  assert.deepEqual(again.entry.returned, ["maybe"]);
});

test("regression: cluster-wide overload causes no hint storm (Scylla 8885)", () => {
  const checked = new CheckedSimulation({
    config: { hintBytesPerTargetMax: 4_096, hintBytesMax: 8_192 },
  });
  const { sim } = checked;
  sim.runFor(200);
  // Every disk is slower than the fallback delay.
  for (const node of sim.nodes) sim.node(node).slowDisk(600);
  const writes = 10 * KEYS;
  for (let round = 0; round < 10; round++) checked.putAll(`round ${round}`);
  const kept = sim.eventCount("hint-stored");
  assert.ok(kept > 0, "no hint was stored, so the test proves nothing");
  // Hints never cause further hints: there is at most one per replica per write.
  assert.ok(sim.eventCount("fallback-requested") <= 3 * writes);
  // The coordinator stores the hint itself if a fallback does not respond.
  assert.ok(kept <= sim.eventCount("fallback-requested") + 3 * writes, `${kept} hints`);
  assert.ok(sim.hints.length <= sim.nodes.length * KEYS);
  for (const node of sim.nodes) sim.node(node).resetDiskSpeed();
  assert.ok(sim.runUntil(() => sim.hints.length === 0, { within: 60_000 }));
  assert.ok(sim.eventCount("hint-delivered") <= 2 * kept, "each hint is delivered about once");
  const quiet = sim.eventCount("hint-stored");
  sim.runFor(30_000);
  assert.equal(
    sim.eventCount("hint-stored"),
    quiet,
    "no more hints are created after the overload",
  );
  checked.finish();
});

test("regression: requests complete during one-way cuts, and the cluster recovers (TigerBeetle)", () => {
  const checked = new CheckedSimulation({ nodes: 3 });
  const { sim } = checked;
  sim.runFor(200);
  // n1 ─▶ n2 ─▶ n3 ─▶ n1 are cut: each node receives from one peer and can send only to the other.
  for (const [from, to] of [
    ["n1", "n2"],
    ["n2", "n3"],
    ["n3", "n1"],
  ] as const) {
    sim.network.partition([from], [to], { direction: "one-way" });
  }
  const puts = checked.putAll("cut");
  assert.ok(puts.every(({ entry }) => entry.status !== "ok"));
  // Traffic over the next minute stays at the idle level, without a retry storm.
  const before = sim.events;
  sim.runFor(60_000);
  const events = sim.events - before;
  assert.ok(events < 60 * 1_000, `${events} events in a minute`);
  sim.network.heal();
  sim.runFor(ANSWERED_MS);
  assert.ok(areOk(checked.putAll("healed")));
  checked.finish();
});

test("regression: a node that can receive but not send does not block the others", () => {
  const checked = new CheckedSimulation();
  const { sim } = checked;
  sim.runFor(200);
  sim.network.partition(["n5"], undefined, { direction: "one-way" });
  sim.runFor(30_000);
  const through = sim.nodes.slice(0, 4);
  const puts = through.flatMap((node) =>
    Array.from({ length: 20 }, (_, i) =>
      sim.client("c").put(`${node} ${i}`, `${node} ${i}`, { node }),
    ),
  );
  sim.runFor(ANSWERED_MS);
  assert.ok(areOk(puts));
  sim.network.heal();
  checked.finish();
});

test("regression: a cluster partitioned for its first 30 s reunites", () => {
  const checked = new CheckedSimulation({ nodes: 6 });
  const { sim } = checked;
  const partition = sim.network.partition(["n1", "n3", "n5"]);
  sim.runFor(30_000);
  partition.heal();
  sim.runFor(6_000);
  for (const node of sim.nodes) {
    const put = sim.client("c").put(`k ${node}`, node, { node, w: "all" });
    sim.runFor(1_000);
    assert.equal(put.entry.status, "ok", `through ${node}`);
  }
  checked.finish();
});

test("regression: a sync that fails once stops the node, and no data is lost", () => {
  const checked = new CheckedSimulation({ nodes: 3, storage: "log" });
  const { sim } = checked;
  sim.runFor(200);
  assert.ok(areOk(checked.putAll("before")));
  for (const [round, node] of sim.nodes.entries()) {
    sim.node(node).injectCorruption("sync-failed");
    const puts = checked.putAll(`round ${round}`);
    assert.equal(
      sim.faultCount("fail-stop"),
      round + 1,
      `${node} kept running after a failed sync`,
    );
    assert.ok(puts.some(({ entry }) => entry.status === "ok"));
    sim.runFor(ANSWERED_MS);
    assert.ok(sim.areAllUp);
  }
  checked.finish();
});

test("regression: corruption in the middle of a log is repaired, and later records are not lost", () => {
  const checked = new CheckedSimulation({ nodes: 3, storage: "log" });
  const { sim } = checked;
  sim.runFor(200);
  for (let round = 0; round < 6; round++) checked.putAll(`round ${round}`);
  sim.runFor(1_000);
  sim.node("n2").crash();
  let corrupted = 0;
  for (let i = 0; i < 3; i++) if (sim.node("n2").injectCorruption("sector-rotted")) corrupted++;
  assert.ok(corrupted > 0);
  sim.node("n2").restart();
  sim.runFor(1_000);
  assert.ok(sim.areAllUp, "the node starts despite unreadable records");
  for (let i = 0; i < KEYS; i++) {
    const read = sim.client("c").get(`k${i}`, { node: "n2" });
    assert.ok(sim.runUntil(() => read.isDone, { within: ANSWERED_MS }));
    assert.deepEqual(read.entry.returned, [`round 5, ${i}`], `k${i}`);
  }
  checked.finish();
});

test("regression: a node started from a copied directory loses no write (clone)", () => {
  const checked = new CheckedSimulation({ nodes: 3, storage: "log" });
  const { sim } = checked;
  sim.runFor(200);
  checked.putAll("before the copy");
  sim.node("n1").backUp();
  checked.putAll("after the copy");
  sim.node("n1").crash();
  sim.node("n1").restart("copied");
  sim.runFor(1_000);
  assert.equal(sim.eventDetails.get("boot/copied"), 1);
  const client = sim.client("c");
  const puts = Array.from({ length: KEYS }, (_, i) => {
    return client.put(`k${i}`, `by the copy, ${i}`, { node: "n1" });
  });
  sim.runFor(ANSWERED_MS);
  assert.ok(areOk(puts));
  checked.finish();
  for (let i = 0; i < KEYS; i++) {
    assert.ok(sim.isConverged(keyIn("default", `k${i}`)));
    const read = client.get(`k${i}`, { r: "all" });
    sim.runFor(100);
    assert.ok(
      read.entry.returned?.includes(`by the copy, ${i}`),
      `k${i}: ${read.entry.returned?.join()}`,
    );
  }
});
