/**
 * Puts on three nodes with the default settings, while n3 is down and n2 has lost its disk. W nodes
 * are reachable, but no read quorum is, because n2 waits for the rows of n3.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/index.ts";
import { answered, done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

/** The time for which a refill waits for a replica that is down. */
const WAIT_MS = 10_000;

function started(bucket: SimulatedBucket) {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  const client = sim.client("c", { bucket, node: "n1" });
  sim.runFor(1_000);
  done(sim, client.put("k", "first", { w: "all" }));
  for (const node of ["n2", "n3"]) sim.node(node).crash();
  sim.node("n2").restart("lost");
  sim.runFor(200);
  const isRefilling = (): boolean => sim.isRefilling(sim.nodes[1]!, keyIn(bucket, "k"));
  assert.ok(isRefilling());
  return { sim, client, isRefilling };
}

test("refill: a sloppy put succeeds although the refilling replica has a value that it missed", () => {
  const { sim, client, isRefilling } = started("default");
  dropMessages(sim, ({ kind }, to) => to === "n1" && (kind === "write" || kind === "hint"));
  done(sim, client.put("k", "missed", { node: "n2", w: "one" }));
  const { entry } = done(sim, client.put("k", "last"));
  assert.ok(entry.completedAt! - entry.invokedAt < 100);
  assert.ok(isRefilling());
  sim.node("n3").restart();
  sim.runFor(1_000);
  assert.deepEqual(done(sim, client.get("k", { r: "all" })).entry.returned, ["last", "missed"]);
});

for (const end of ["the replica that is down returns", "the refill goes on without it"]) {
  test(`refill: a strict put has an unknown outcome until ${end}`, () => {
    const { sim, client, isRefilling } = started("strict");
    const startedAt = sim.now;
    assert.equal(answered(sim, client.put("k", "unknown")).entry.code, "OUTCOME_UNKNOWN");
    if (end.endsWith("returns")) sim.node("n3").restart();
    assert.ok(sim.runUntil(() => !isRefilling(), { within: 2 * WAIT_MS }));
    done(sim, client.put("k", "last"));
    assert.ok(sim.now - startedAt < (end.endsWith("returns") ? 3_000 : WAIT_MS + 2_000));
    assert.deepEqual(done(sim, client.get("k")).entry.returned, ["last"]);
  });
}
