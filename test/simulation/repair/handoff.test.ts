/** Hinted handoff: writes continue while replicas are down, and are delivered when they return. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeConfig } from "#src/core/protocol/config.ts";
import { Simulation } from "#src/sim/index.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { answered } from "../../support/scenarios/answered.ts";
import { recordSettings } from "../../support/usage.ts";

function cluster(nodes: number, config: Partial<NodeConfig> = {}): Simulation {
  const sim = new Simulation({
    seed: 1,
    nodes,
    replicas: 3,
    config: { ...config },
  });
  sim.runFor(200);
  return sim;
}

const KEY = "k";
const ID = keyIn("default", KEY);

test("handoff: quorum writes and reads use fallbacks when two of three replicas are down", () => {
  const sim = cluster(5);
  const [preferred, ...down] = sim.replicas(ID);
  for (const node of down) sim.node(node).crash();
  sim.runFor(500);
  const put = answered(sim, sim.client("c").put(KEY, "v", { node: preferred! }));
  assert.equal(put.entry.status, "ok");
  const { stored, hinted } = put.entry.receipt!;
  assert.equal(stored, 0b001);
  assert.ok(hinted === 0b010 || hinted === 0b100 || hinted === 0b110);
  const get = answered(sim, sim.client("c").get(KEY, { node: preferred! }));
  assert.deepEqual(get.entry.returned, ["v"]);
  for (const node of down) sim.node(node).restart();
  assert.ok(sim.runUntil(() => sim.hints.length === 0, { within: 30_000 }));
  assert.ok(sim.converged);
});

test("handoff: fallbacks without the key count toward a not-found quorum", () => {
  const sim = cluster(5);
  const [preferred, ...down] = sim.replicas(ID);
  for (const node of down) sim.node(node).crash();
  sim.runFor(500);
  const get = answered(sim, sim.client("c").get(KEY, { node: preferred! }));
  assert.deepEqual([get.entry.returned, get.entry.receipt?.hinted], [[], 0b010]);
});

test("handoff: in a three-node cluster, the coordinator stores the hints", () => {
  const sim = cluster(3);
  sim.node("n3").crash();
  sim.runFor(500);
  for (let i = 0; i < 50; i++) {
    const put = answered(
      sim,
      sim.client("c").put(`k${i}`, "v", { node: i % 2 === 0 ? "n1" : "n2" }),
    );
    assert.equal(put.entry.receipt!.hinted, 0);
  }
  assert.equal(sim.hints.length, 50);
  sim.node("n3").restart("new-identity");
  assert.ok(sim.runUntil(() => sim.hints.length === 0, { within: 10_000 }));
  assert.ok(sim.converged);
});

test("handoff: no hints are stored for a node that is only slow", () => {
  const sim = cluster(5);
  sim.node("n3").slow(50);
  for (let i = 0; i < 50; i++) answered(sim, sim.client("c").put(`k${i}`, "v", { node: "n1" }));
  sim.runFor(1_000);
  assert.equal(sim.eventCount("hint-stored"), 0);
  assert.equal(sim.eventCount("fallback-requested"), 0);
});

test("handoff: many writes to one key merge into one hint", () => {
  const sim = cluster(3);
  sim.node("n3").crash();
  sim.runFor(500);
  for (let i = 0; i < 200; i++) answered(sim, sim.client("c").put(KEY, `v${i}`, { node: "n1" }));
  assert.deepEqual(
    sim.hints.map(({ key }) => key),
    [ID],
  );
});

test("handoff: hints survive a restart of their holder and are then delivered", () => {
  const sim = cluster(3);
  sim.node("n3").crash();
  sim.runFor(500);
  for (let i = 0; i < 20; i++) answered(sim, sim.client("c").put(`k${i}`, "v", { node: "n1" }));
  sim.node("n1").stop();
  sim.runFor(100);
  sim.node("n3").restart();
  sim.node("n1").restart();
  assert.ok(sim.runUntil(() => sim.hints.length === 0, { within: 10_000 }));
  assert.ok(sim.converged);
});

test("handoff: a fallback whose responses are lost is replaced by the next", () => {
  const sim = new Simulation({ seed: 1, nodes: 5, replicas: 2 });
  sim.runFor(200);
  const [preferred, down] = sim.replicas(ID);
  sim.node(down!).crash();
  sim.runFor(500);
  const client = sim.client("c");
  assert.equal(answered(sim, client.put(KEY, "v", { node: preferred! })).entry.status, "ok");
  const first = sim.hints[0]!.node;
  const others = sim.nodes.filter((node) => node !== first);
  sim.network.partition([first], others, { direction: "one-way" });
  const put = answered(sim, client.put(KEY, "w", { node: preferred! }));
  assert.equal(put.entry.status, "ok");
  assert.ok(sim.hints.some(({ node }) => node !== first));
});

test("handoff: when disabled, writes store no hints and use no fallbacks", () => {
  const sim = cluster(5, recordSettings({ hintedHandoff: false }));
  const [preferred, ...down] = sim.replicas(ID);
  const outcomes = down.map((node) => {
    sim.node(node).crash();
    sim.runFor(500);
    return answered(sim, sim.client("c").put(KEY, node, { node: preferred! })).entry;
  });
  assert.deepEqual([outcomes[0]!.status, outcomes[1]!.code], ["ok", "QUORUM_NOT_MET"]);
  assert.equal(sim.eventCount("hint-stored") + sim.eventCount("fallback-requested"), 0);
});

// A connection can outlive a cut by several request timeouts. When it is closed, the writes in its
// buffers are lost, and their operations are no longer open to notice.
for (const [operation, cutMs] of [
  ["put", 1_500],
  ["put", 10_000],
  ["delete", 1_500],
] as const) {
  test(`handoff: a replica that never acknowledges a ${operation} gets a hint (cut of ${cutMs} ms)`, () => {
    const sim = new Simulation({ seed: 1, nodes: 3, connections: { timeoutMs: 6_000 } });
    sim.runFor(200);
    const client = sim.client("c", { node: "n1" });
    answered(sim, client.put(KEY, "old", { w: "all" }));
    sim.network.partition(["n3"]);
    const write = operation === "put" ? client.put(KEY, "new", { w: 1 }) : client.delete(KEY);
    assert.equal(answered(sim, write).entry.status, "ok");
    sim.runFor(cutMs);
    assert.deepEqual(sim.hints, [{ node: "n1", key: ID }]);
    sim.network.heal();
    assert.ok(sim.runUntil(() => sim.converged && sim.hints.length === 0, { within: 30_000 }));
  });
}

test("handoff: hints keep their rate on a link that is slower than it has ever been", () => {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  const drainMs = (keys: number, delayMs: number): number => {
    sim.runFor(200);
    sim.node("n3").crash();
    sim.runFor(1_000);
    for (let key = 0; key < keys; key++, sim.runFor(0.5)) {
      sim.client("c").put(`k${key}`, "v", { node: "n1" });
    }
    sim.runFor(1_000);
    assert.equal(sim.hints.length, keys);
    const before = sim.eventCount("hint-delivered");
    const delivers = (count: number): boolean =>
      sim.runUntil(() => sim.eventCount("hint-delivered") >= before + count, { within: 600_000 });
    sim.network.options = { ...sim.network.options, delayMs, inOrder: true };
    sim.node("n3").restart();
    assert.ok(delivers(1));
    const startedAt = sim.now;
    assert.ok(delivers(keys));
    return sim.now - startedAt;
  };
  drainMs(50, 0.25);
  const roundTrips = drainMs(2_000, 75) / 150;
  assert.ok(roundTrips < 5, `${roundTrips} round trips`);
});
