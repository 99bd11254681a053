/** A blocked client must be woken by the replica that will run its next attempt. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Reachability } from "#src/core/cluster/membership/reachability.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Simulation } from "#src/sim/index.ts";
import { done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

const KEY = keyIn("default", "k");

for (const place of ["that replica", "a node without the key"]) {
  test(`key watch: a watch on ${place} passes over a degraded replica, as requests do`, (t) => {
    const sim = new Simulation({ seed: 1, nodes: 4 });
    sim.runFor(3_000);
    const degraded = sim.replicas(KEY)[0]!;
    const outsider = sim.members.find((id) => !sim.replicas(KEY).includes(id))!;
    const node = place === "that replica" ? degraded : outsider;
    sim.node(node).watchKey(KEY, "watch");
    t.mock.method(Reachability.prototype, "isDegraded", (id: string) => id === degraded);
    sim.runFor(2_000);
    const before = sim.eventCount("watched-key-changed");
    dropMessages(sim, ({ kind }, to) => to === degraded && kind.startsWith("write"));
    done(sim, sim.client("c").add("k", 1, { node }));
    sim.runFor(50);
    assert.equal(sim.row(degraded, KEY), undefined);
    assert.equal(sim.eventCount("watched-key-changed"), before + 1);
  });
}
