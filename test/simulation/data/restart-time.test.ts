/**
 * A restart does not advance cluster time. A restore would otherwise translate a moment before the
 * restart to a cluster time after later writes.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { US_PER_MS } from "#src/core/journal/cluster-clock.ts";
import { ALL_BUCKETS } from "#src/core/journal/reads.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { Scenario } from "../../support/scenarios/scenario.ts";

const QUERY = { journal: ALL_BUCKETS, author: "", after: 1, bytesMax: 0, prefix: "" } as const;
const READER = { leaseMs: 600_000, consumer: "", consumerTime: 0 };

function read(sim: Simulation, id: string) {
  return sim.node(id).readJournal({ ...QUERY, ...READER });
}

/** Reads as a backup does. Returns the highest lead of cluster time over the clocks. */
function readFor(sim: Simulation, ms: number): number {
  let leadMs = -Infinity;
  for (const until = sim.now + ms; sim.now < until; sim.runFor(50)) {
    for (const id of sim.members.filter((each) => sim.isUp(each))) {
      leadMs = Math.max(leadMs, read(sim, id)!.time / US_PER_MS - sim.wallMs(id));
    }
  }
  return leadMs;
}

function startWithBackup(nodes: number): Simulation {
  const { sim } = new Scenario({ nodes, replicas: nodes });
  readFor(sim, 3_000);
  return sim;
}

for (const nodes of [1, 3]) {
  for (const end of ["crash", "stop"] as const) {
    test(`cluster time: stays with the clocks after a ${end}, on ${nodes} nodes`, () => {
      const sim = startWithBackup(nodes);
      for (const downMs of [0, 400, 1_500]) {
        sim.node("n1")[end]();
        readFor(sim, downMs);
        sim.node("n1").restart();
        const leadMs = readFor(sim, 3_000);
        assert.ok(sim.node("n1").isUp && leadMs < 2, `cluster time leads by ${leadMs} ms`);
      }
    });
  }
}

for (const [end, waitMsMax] of [
  ["crash", 2_100],
  ["stop", 100],
] as const) {
  test(`cluster time: a clock that goes back during a ${end} breaks no promise of a read`, () => {
    const sim = startWithBackup(1);
    const node = sim.node("n1");
    const { upTo } = read(sim, "n1")!;
    node[end]();
    node.jumpClock(-60_000);
    node.restart();
    assert.ok(sim.runUntil(() => node.isUp, { within: waitMsMax }));
    assert.ok(read(sim, "n1")!.time > upTo);
  });
}

test("cluster time: a node does not wait after a crash if nobody has read its journals", () => {
  const sim = startWithBackup(3);
  sim.runFor(2_000);
  sim.node("n1").crash();
  sim.node("n1").restart();
  assert.ok(sim.runUntil(() => sim.node("n1").isUp, { within: 100 }));
});
