/**
 * Nodes die, or the target is amended, at every step of a layout change. The cluster must become
 * healthy by itself or by the command that its status advises, and keep every key that has a copy.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { assessCluster } from "#src/core/node/reports/cluster-health.ts";
import { HEALTHY } from "#src/core/node/condition.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Simulation } from "#src/sim/index.ts";
import { done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

const BUCKETS = ["strict", "linearizable"] as const;
const KEYS = BUCKETS.flatMap((bucket) =>
  Array.from({ length: 16 }, (_, at) => ({ bucket, key: `k${at}` })),
);
/** The members are n1 to n6 at first. */
const CHANGES = {
  "a repair": { dead: ["n5"], target: ["n1", "n2", "n3", "n4", "n6"] },
  "a join": { dead: [], target: ["n1", "n2", "n3", "n4", "n5", "n6", "n7"] },
  "a replacement": { dead: [], target: ["n3", "n4", "n5", "n6", "n7", "n8"] },
} as const;
type Change = (typeof CHANGES)[keyof typeof CHANGES];

for (const [name, change] of Object.entries(CHANGES)) {
  test(`amendments: the advice of the status works after deaths at each step of ${name}`, () => {
    atEachStep(change, (sim, random) => {
      for (let left = random.between(1, 3 - change.dead.length); left > 0; left--) {
        sim.node(random.pick(running(sim))).crash();
      }
    });
  });

  test(`amendments: the target can change at each step of ${name}`, () => {
    atEachStep(change, (sim, random) => {
      const live = sim.nodes.filter((id) => sim.isUp(id));
      const omitted = [random.pick(live), random.pick(live), random.pick(live)];
      const target = live.filter((id) => !omitted.includes(id));
      const { id } = sim.layout.change!;
      while (sim.layout.change?.id === id) {
        sim.changeMembers(target, random.pick(running(sim)), () => {});
        sim.runFor(30);
      }
    });
  });
}

for (const [name, members, wiped] of [
  ["the only voter", 2, []],
  ["one voter, and of the disk of another", 3, ["n2"]],
] as const) {
  test(`amendments: the advice of the status works after the loss of ${name}`, () => {
    const sim = new Simulation({ seed: 1, nodes: members });
    sim.runFor(2_000);
    sim.changeBucket("other", { ttlMs: 1_000 }, "n1");
    const writer = sim.client("writer", { node: "n1" });
    for (const { bucket, key } of KEYS) done(sim, writer.put(key, key, { bucket }));
    sim.runFor(2_000);
    for (const id of ["n1", ...wiped]) sim.node(id).crash();
    for (const id of wiped) sim.node(id).restart("new-identity");
    heal(sim, name);
    const reader = sim.client("reader", { node: "n2" });
    for (const { bucket, key } of KEYS) {
      assert.deepEqual(done(sim, reader.get(key, { bucket })).entry.returned, [key]);
    }
  });
}

test("amendments: a forced election builds on a layout that only one survivor has", () => {
  const sim = new Simulation({ seed: 1, nodes: 7 });
  sim.runFor(3_000);
  const deliver = dropMessages(sim, ({ kind }, to) => kind === "layout-response" && to === "n6");
  sim.changeBucket("other", { ttlMs: 1_000 }, "n1");
  sim.runFor(500);
  for (const id of sim.layout.voters[0]!) sim.node(id).crash();
  sim.runFor(100);
  deliver();
  for (let left = 3; left > 0 && sim.layout.removed.length === 0; left--) {
    sim.abandonMembers(["n6", "n7"], "n6", () => {});
    sim.runFor(30_000);
  }
  assert.deepEqual(sim.members, ["n6", "n7"]);
  assert.equal(sim.layout.catalogue.get("other")?.ttlMs, 1_000);
});

function atEachStep(change: Change, disturb: (sim: Simulation, random: Random) => void): void {
  for (let step = 1; ; step++) {
    const seed = step;
    const sim = new Simulation({ seed, nodes: 8, members: 6, rebalance: { transfersMax: 4 } });
    sim.runFor(2_000);
    const writer = sim.client("writer", { node: "n1" });
    for (const { bucket, key } of KEYS) done(sim, writer.put(key, key, { bucket }));
    sim.runFor(2_000);
    for (const id of change.dead) sim.node(id).crash();
    const epoch = sim.layout.epoch + step;
    sim.changeMembers(change.target, "n1", () => {});
    sim.runUntil(() => sim.layout.epoch >= epoch, { within: 40_000 });
    assert.ok(step > 4 || sim.layout.change !== undefined);
    if (sim.layout.change === undefined) break;
    disturb(sim, new Random(seed));
    const kept = KEYS.filter(({ bucket, key }) => {
      return sim.replicas(keyIn(bucket, key)).some((id) => sim.isUp(id));
    });
    heal(sim, `seed ${seed}`);
    const reader = sim.client("reader", { node: sim.members[0]! });
    for (const { bucket, key } of kept) {
      const read = reader.get(key, { bucket });
      done(sim, read);
      assert.deepEqual(read.entry.returned, [key], `seed ${seed}`);
    }
    for (const { bucket, key } of KEYS) done(sim, reader.put(key, "new", { bucket }));
  }
}

function running(sim: Simulation): readonly NodeId[] {
  return sim.members.filter((id) => sim.isUp(id));
}

/** Runs at most one command, and repeats it only if it has lost the vote. */
function heal(sim: Simulation, name: string): void {
  const assess = () =>
    assessCluster(
      sim.layout,
      running(sim).map((id) => ({ ...HEALTHY, ...sim.node(id).condition! })),
    );
  sim.runFor(12_000);
  const { change, text } = assess().removal ?? {};
  const id = sim.layout.epoch;
  const isApplied = (): boolean => (sim.layout.change?.id ?? 0) > id;
  for (let left = 10; change !== undefined && left > 0 && !isApplied(); left--) {
    sim.applyTarget(change.target, change.lost, running(sim)[0]!);
    sim.runUntil(isApplied, { within: 1_000 });
  }
  const isHealthy = (): boolean => sim.isRebalanced && assess().verdict.level === "healthy";
  for (let left = 60; left > 0 && !isHealthy(); left--) sim.runFor(1_000);
  const problems = assess().problems.map(({ message }) => message);
  assert.ok(isHealthy(), `${name}: ${text} ${problems.join(" ")} ${sim.layoutBlockers}`);
}
