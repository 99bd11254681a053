/** Checks that simulated runs on `cas` buckets are linearizable. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { drawCasRun, withRegisters } from "#src/sim/runner/cas-run.ts";
import { drawElasticRun } from "#src/sim/runner/elastic-run.ts";
import { runSeed } from "#src/sim/runner/run.ts";

const SEEDS = 12;

for (const [name, draw] of [
  ["default faults", drawCasRun],
  ["membership changes", (seed: number) => withRegisters(drawElasticRun(seed))],
] as const) {
  test(`cas buckets stay linearizable under ${name}`, () => {
    let checked = 0;
    for (let seed = 1; seed <= SEEDS; seed++) {
      const result = runSeed(seed, draw(seed));
      assert.deepEqual(result.findings, [], `seed ${seed}`);
      checked += result.checked.get("S10")!;
    }
    assert.ok(checked > 50 * SEEDS, `${checked} operations`);
  });
}
