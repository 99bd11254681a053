/** Anti-entropy makes replicas converge without reads or hints. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CoreEvent } from "#src/core/node/events.ts";
import { Simulation } from "#src/sim/index.ts";

type Finished = Extract<CoreEvent, { readonly kind: "anti-entropy-finished" }>;

/** Hints are disabled, so only anti-entropy can deliver missed writes. */
function cluster(): { readonly sim: Simulation; readonly finished: Finished[] } {
  const config = { hintBytesMax: 0, hintBytesPerTargetMax: 0 };
  const sim = new Simulation({ seed: 1, nodes: 3, config });
  const finished: Finished[] = [];
  sim.observe({
    onEvent: (_node, event) => {
      if (event.kind === "anti-entropy-finished") finished.push(event);
    },
  });
  sim.runFor(200);
  return { sim, finished };
}

function putAll(sim: Simulation, count: number, value: string): void {
  const client = sim.client("c");
  const puts = Array.from({ length: count }, (_, i) => {
    return client.put(`k${i}`, value, { node: i % 2 === 0 ? "n1" : "n2" });
  });
  assert.ok(sim.runUntil(() => puts.every(({ isDone }) => isDone), { within: 10_000 }));
  assert.ok(puts.every(({ entry }) => entry.status === "ok"));
}

function moved(finished: readonly Finished[]): number {
  return finished.reduce((sum, { keysMoved }) => sum + keysMoved, 0);
}

test("anti-entropy: transfers exactly the keys that a node missed", () => {
  const { sim, finished } = cluster();
  putAll(sim, 60, "before");
  sim.runFor(60_000);
  assert.ok(sim.converged);
  assert.equal(moved(finished), 0);
  sim.node("n3").crash();
  sim.runFor(1_000);
  putAll(sim, 20, "while it was away");
  sim.node("n3").restart();
  assert.ok(sim.runUntil(() => sim.converged, { within: 120_000 }));
  sim.runFor(120_000);
  assert.equal(moved(finished), 20);
});

test("anti-entropy: refills a node that lost its disk", () => {
  const { sim } = cluster();
  putAll(sim, 60, "v");
  sim.node("n3").crash();
  sim.node("n3").restart("new-identity");
  assert.ok(sim.runUntil(() => sim.converged, { within: 120_000 }));
});

test("anti-entropy: a node that missed a delete does not resurrect the value", () => {
  const { sim } = cluster();
  putAll(sim, 20, "v");
  sim.runFor(5_000);
  sim.node("n3").crash();
  sim.runFor(1_000);
  const client = sim.client("c");
  for (let i = 0; i < 20; i++) client.delete(`k${i}`, { node: "n1" });
  sim.runFor(2_000);
  sim.node("n3").restart();
  assert.ok(sim.runUntil(() => sim.converged, { within: 120_000 }));
  for (let i = 0; i < 20; i++) {
    const read = client.get(`k${i}`, { node: "n3", r: "one" });
    sim.runFor(100);
    assert.deepEqual(read.entry.returned, []);
  }
});

test("anti-entropy: repairs a corrupted row that is never read", () => {
  const { sim } = cluster();
  putAll(sim, 20, "v");
  sim.runFor(5_000);
  sim.node("n3").crash();
  assert.ok(sim.node("n3").damage(sim.keys[0]!));
  sim.node("n3").restart();
  assert.ok(sim.runUntil(() => sim.converged, { within: 120_000 }));
});
