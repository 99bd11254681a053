/** Checks that simulated runs on linearizable buckets are strictly serializable. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { drawElasticRun } from "../../support/simulator/runner/elastic-run.ts";
import { withLinearizable, withNarrowWindows } from "../../support/simulator/runner/command-run.ts";
import { withRegions } from "../../support/simulator/runner/region-run.ts";
import { runSeed } from "../../support/simulator/runner/run.ts";
import { drawRun } from "../../support/simulator/runner/swarm.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const SEEDS = scaled(8);

for (const [name, draw] of [
  ["default faults", (seed: number) => withLinearizable(drawRun(seed))],
  ["membership changes", (seed: number) => withLinearizable(drawElasticRun(seed))],
  ["the loss of a region", (seed: number) => withRegions(withLinearizable(drawRun(seed)))],
] as const) {
  test(`linearizable buckets stay strictly serializable under ${name}`, () => {
    let checked = 0;
    for (let seed = 1; seed <= SEEDS; seed++) {
      const result = runSeed(seed, withNarrowWindows(draw(seed)));
      assert.deepEqual(result.findings, [], `seed ${seed}`);
      checked += result.checked.get("serializability")!;
    }
    assert.ok(checked > 50 * SEEDS, `${checked} commands`);
  });
}
