/** The configurable intervals of gossip and anti-entropy. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Simulation } from "#src/sim/index.ts";
import { recordSettings } from "../../support/usage.ts";

test("intervals: gossipIntervalMs sets how soon updates are sent", () => {
  const [fast = 0, slow = 0] = [10, 5_000].map((gossipIntervalMs) => {
    const sim = new Simulation({ seed: 1, nodes: 5, config: recordSettings({ gossipIntervalMs }) });
    let count = 0;
    sim.observe({
      onSend: (_from, _to, message) => {
        if (message.kind === "membership" && message.payload.kind === "gossip") count++;
      },
    });
    sim.runFor(200);
    return count;
  });
  assert.ok(fast > 2 * slow, `${fast} and ${slow} messages`);
});

test("intervals: antiEntropyIntervalMs sets how often replicas are compared", () => {
  const [fast = 0, slow = 0] = [2_000, 600_000].map((antiEntropyIntervalMs) => {
    const sim = new Simulation({
      seed: 1,
      nodes: 3,
      config: recordSettings({ antiEntropyIntervalMs }),
    });
    sim.runFor(60_000);
    return sim.eventCount("anti-entropy-finished");
  });
  assert.ok(fast > 2 * slow, `${fast} and ${slow} rounds`);
});
