/** Stalls or slows any number of disks, and compares the verdict with real requests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { IS_FULL_SWEEP } from "#src/core/base/sweep-size.fixture.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import {
  checkVerdict,
  VERDICT_TIMINGS,
  verdictCluster,
  type VerdictFault,
} from "../../support/simulator/runner/verdict-check.ts";

for (const [first, fault] of (["hang-disk", "stall-disk", "slow-disk"] as const).entries()) {
  for (const nodes of [3, 5]) {
    test(`verdict: predicts the requests after ${fault} on any number of ${nodes} nodes`, () => {
      const findings: string[] = [];
      for (let count = 1; count <= nodes; count++) {
        const faults = Array.from({ length: count }, (): VerdictFault => fault);
        for (const [seed, timing] of VERDICT_TIMINGS.entries()) {
          // A short sweep has one timing for each number of disks.
          if (!IS_FULL_SWEEP && seed !== (first + count + 1) % VERDICT_TIMINGS.length) continue;
          const sim = new Simulation(verdictCluster(seed, nodes));
          sim.runFor(1_000);
          findings.push(...checkVerdict(sim, new Random(seed), faults, { timing }).slice(0, 2));
        }
      }
      assert.deepEqual(findings, []);
    });
  }
}
