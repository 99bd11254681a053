/** The lag and the repair of collections when replicas in another region miss writes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf } from "#src/core/model/keys/key.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Simulation, type SimulationOptions } from "#src/sim/index.ts";
import { done } from "../../support/scenarios/answered.ts";
import {
  type Fields,
  mutation,
  puts,
  QUERY,
  summaryIn,
} from "../../support/scenarios/large-collection.ts";

const EU = ["n1", "n2", "n3"];
const US = ["n4", "n5", "n6"];
const LOCAL = { r: "local-quorum", w: "local-quorum" } as const;

function started(config: SimulationOptions["config"] & object): Simulation {
  const regions = ["eu", "eu", "eu", "us", "us", "us"];
  const sim = new Simulation({ seed: 1, nodes: 6, regions, regionDelayMs: 40, config });
  assert.ok(sim.runUntil(() => sim.now > 3_000 && lagMs(sim) === 0, { within: 30_000 }));
  return sim;
}

function lagMs(sim: Simulation): number {
  return sim.node("n1").regionLag[0]!.lagMs;
}

for (const [cause, config, restarts] of [
  ["its hints expire", { hintExpiryMs: 5_000 }, false],
  ["the node restarts without hints", { hintedHandoff: false }, true],
] as const) {
  test(`region lag: it is zero only once the region has a write after ${cause}`, () => {
    const sim = started(config);
    for (const node of restarts ? US : US.slice(1)) sim.node(node).crash();
    const client = sim.client("c", { ...LOCAL, node: "n1" });
    for (let index = 0; index < 20; index++) done(sim, client.put(`k${index}`, "v"));
    sim.runFor(8_000);
    if (restarts) {
      sim.node("n1").crash();
      sim.node("n1").restart();
    }
    for (const node of US) if (!sim.node(node).isUp) sim.node(node).restart();
    sim.runFor(10);
    assert.ok(sim.runUntil(() => lagMs(sim) === 0, { within: 60_000 }));
    const complete = sim.nodes.filter((node) => sim.contents(node).length === 20);
    assert.ok(complete.filter((node) => US.includes(node)).length >= 2, complete.join());
  });
}

test("regions: a replica with a damaged chunk counts only after a sync with all others", () => {
  const sim = started({ hintedHandoff: false });
  const key = keyIn("default", "map");
  const [first, second, third] = sim.replicas(key).filter((node) => EU.includes(node));
  const send = (fields: Fields): string | number => {
    const operation = sim.client("c").send(clientRequest({ ...fields, ...LOCAL, key }), first!);
    sim.runUntil(() => operation.isDone, { within: 5_000 });
    const outcome = operation.outcome!;
    sim.runFor(500);
    return fields === QUERY && outcome.kind === "reply" ? summaryIn(outcome).size : outcome.kind;
  };
  const put = (from: number, length: number): unknown => send(mutation(puts(from, from + length)));
  const size = (): string | number => send(QUERY);
  put(0, 1_000);
  // Only the first two replicas store the last field.
  sim.network.partition([first!, second!]);
  sim.runFor(3_000);
  put(1_000, 1);
  sim.node(second!).crash();
  sim.node(first!).crash();
  sim.network.heal();
  sim.network.partition(EU);
  sim.node(third!).pause();
  sim.node(first!).restart();
  for (const { key: row } of sim.contents(first!)) {
    if (kindOf(row) === "chunk") sim.node(first!).damage(row);
  }
  assert.equal(size(), "failed");
  sim.node(third!).resume();
  sim.runFor(300);
  assert.deepEqual([size(), size()], ["failed", "failed"]);
  sim.node(second!).restart();
  sim.network.heal();
  sim.runFor(5_000);
  assert.equal(size(), 1_001);
  sim.node(second!).crash();
  assert.equal(size(), 1_001);
});
