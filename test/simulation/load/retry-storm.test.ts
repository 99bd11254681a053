/** Client retry budgets and throttling when nodes are down or overloaded. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { Simulation } from "#src/sim/index.ts";

const REQUESTS = 2_000;

function triesOf(operations: readonly ClientOperation[]): number {
  return operations.reduce((sum, { entry }) => sum + entry.attempts.length, 0);
}

test("retry storm: retries add at most 10% more requests, plus a burst of 100", () => {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  sim.runFor(100);
  for (const name of sim.nodes) sim.node(name).crash();
  const client = sim.client("c1");
  const reads = Array.from({ length: REQUESTS }, (_, index) => {
    const read = client.get(`k${index}`, { retries: 5 });
    sim.runFor(1);
    return read;
  });
  sim.runFor(5_000);
  const tries = triesOf(reads);
  assert.ok(tries > REQUESTS && tries <= REQUESTS * 1.1 + 100, `${tries}`);
  const { outcome } = reads.at(-1)!;
  assert.ok(outcome?.kind === "failed");
  assert.deepEqual([outcome.code, outcome.throttled], ["UNAVAILABLE", "retry-budget"]);
});

test("retry storm: all requests to a crashed node succeed on retry within the budget", () => {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  sim.runFor(100);
  const client = sim.client("c1");
  sim.node("n1").crash();
  const reads = Array.from({ length: 50 }, (_, index) => {
    return client.get(`k${index}`, { node: "n1", retries: 1 });
  });
  sim.runFor(1_000);
  assert.deepEqual(new Set(reads.map(({ entry }) => entry.status)), new Set(["ok"]));
});

/** Sends bursts of 20 reads to a node that admits two at a time, and counts the outcomes. */
function overload(bypassThrottle: boolean): { readonly refused: number; readonly served: number } {
  const sim = new Simulation({ seed: 1, nodes: 3, config: { inFlightMax: 2 } });
  sim.runFor(100);
  const client = sim.client("c1", { bypassThrottle });
  for (let burst = 0; burst < 200; burst++) {
    for (let index = 0; index < 20; index++) client.get(`k${index}`, { node: "n1", retries: 1 });
    sim.runFor(50);
  }
  sim.runFor(1_000);
  const served = sim.history.filter(({ status }) => status === "ok").length;
  return { refused: sim.eventDetails.get("request-finished/OVERLOADED") ?? 0, served };
}

test("overload: throttling cuts rejections sharply and keeps a comparable share of successes", (t) => {
  const [unthrottled, throttled] = [overload(true), overload(false)];
  t.diagnostic(`rejected ${unthrottled.refused}, with the throttle ${throttled.refused}`);
  t.diagnostic(`served ${unthrottled.served}, with the throttle ${throttled.served}`);
  assert.ok(throttled.refused < unthrottled.refused / 3);
  assert.ok(throttled.served > unthrottled.served / 3);
});

test("overload: a throttled request reports the throttle, and requests succeed after the overload", () => {
  const sim = new Simulation({ seed: 1, nodes: 3, config: { inFlightMax: 1 } });
  sim.runFor(100);
  const client = sim.client("c1");
  const burst = Array.from({ length: 40 }, (_, key) => client.get(`k${key}`, { node: "n1" }));
  sim.runFor(1_000);
  const kept = burst.filter(({ outcome }) => {
    return outcome?.kind === "failed" && outcome.throttled === "throttle";
  });
  assert.ok(kept.length > 0 && kept.length < 40, `${kept.length}`);
  const [first] = kept;
  assert.equal(first!.entry.code, "OVERLOADED");
  sim.runFor(130_000);
  const later = Array.from({ length: 20 }, (_, key) => {
    const read = client.get(`k${key}`, { node: "n1" });
    sim.runFor(20);
    return read;
  });
  assert.deepEqual(new Set(later.map(({ entry }) => entry.status)), new Set(["ok"]));
});
