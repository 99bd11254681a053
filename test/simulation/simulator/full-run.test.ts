import assert from "node:assert/strict";
import { test } from "node:test";
import {
  drawFullRun,
  FULL_HITS_MIN,
  FULL_SAFETY_MS,
} from "../../support/simulator/runner/full-run.ts";
import { runSeed } from "../../support/simulator/runner/run.ts";
import { minWriteQuorum } from "../../support/simulator/runner/swarm.ts";
import { SweepTotals } from "../../support/simulator/runner/sweep.ts";

test("full run: every seed has five nodes, clock skew, disk swaps and backups", () => {
  for (let seed = 1; seed <= 300; seed++) {
    const { simulation, workload, nemesis, safetyMs } = drawFullRun(seed);
    const writes = minWriteQuorum(workload, simulation.replicas ?? 3);
    assert.equal(simulation.nodes, 5);
    assert.equal(simulation.wall?.offsetMsMax, 600_000);
    assert.ok(safetyMs >= FULL_SAFETY_MS);
    assert.ok(nemesis.diskSwaps !== undefined && nemesis.backups !== undefined);
    assert.ok(nemesis.dataLossNodes >= 1 && nemesis.dataLossNodes < writes, `seed ${seed}`);
  }
});

test("full run: continues until enough faults have taken effect", () => {
  const result = runSeed(3, drawFullRun(3));
  assert.deepEqual(result.findings, []);
  assert.ok(result.hits >= FULL_HITS_MIN, `${result.hits}`);
  assert.ok(result.injections.length >= result.hits);
});

test("full run: the sweep reports a run with too few faults", () => {
  const options = drawFullRun(3);
  const quiet = runSeed(3, { ...options, safetyMs: 100, hitsMin: 1_000 });
  const totals = new SweepTotals();
  totals.add(quiet);
  const { ok, missing, fewestHits } = totals.summary();
  assert.equal(ok, false);
  assert.equal(fewestHits, quiet.hits);
  assert.deepEqual(missing, [`1000 faults in the run of seed 3, which had ${quiet.hits}`]);
});
