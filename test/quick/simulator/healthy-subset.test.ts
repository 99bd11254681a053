import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { HealthySubset } from "../../support/simulator/runner/healthy-subset.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import type { WorkloadKey } from "../../support/simulator/runner/key-groups.ts";

const TARGET: WorkloadKey = { key: "k", bucket: "default", id: keyIn("default", "k") };
const STRICT: WorkloadKey = { key: "k", bucket: "strict", id: keyIn("strict", "k") };

function cluster(replicas: number): Simulation {
  const sim = new Simulation({ seed: 1, nodes: 5, replicas });
  sim.runFor(200);
  return sim;
}

test("healthy subset: reads and writes are feasible with enough replicas", () => {
  const sim = cluster(5);
  const subset = new HealthySubset(sim, new Random(1), 2);
  subset.isolate();
  assert.equal(subset.members.length, 3);
  assert.equal(subset.goalFor(TARGET, true), "read-write");
  assert.equal(subset.goalFor(TARGET, false), "read");
  subset.heal();
  assert.ok(sim.runUntil(() => sim.areAllUp, { within: 1_000 }));
});

test("healthy subset: explains why an operation is infeasible", () => {
  const sim = cluster(2);
  const seen = new Set<string>();
  for (let seed = 1; seed <= 50; seed++) {
    const subset = new HealthySubset(sim, new Random(seed), 2);
    const left = sim
      .replicas(TARGET.id)
      .filter((replica) => subset.members.includes(replica)).length;
    const goal = subset.goalFor(TARGET, true);
    seen.add(`${left} ${goal}`);
    if (left === 0) assert.match(subset.infeasibleReason(TARGET, "write")!, /^0 of /);
    if (left < 2) {
      assert.equal(subset.infeasibleReason(TARGET, "read"), `${left} of 2 copies are left`);
    }
  }
  assert.deepEqual([...seen].toSorted(), ["0 undefined", "1 write", "2 read-write"]);
});

test("healthy subset: never probes a siblings bucket with a blind write", () => {
  const sim = cluster(2);
  for (let seed = 1; seed <= 50; seed++) {
    const subset = new HealthySubset(sim, new Random(seed), 2);
    const goal = subset.goalFor({ ...TARGET, bucket: "siblings" }, true);
    assert.notEqual(goal, "write");
  }
});

test("healthy subset: with strict quorums, fallbacks make no write feasible", () => {
  const sim = cluster(2);
  for (let seed = 1; seed <= 50; seed++) {
    assert.notEqual(new HealthySubset(sim, new Random(seed), 2).goalFor(STRICT, true), "write");
  }
});
