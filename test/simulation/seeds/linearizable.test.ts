/** Checks that simulated runs on linearizable buckets are strictly serializable. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { onSpreadKeys } from "../../support/simulator/bugs/cross-partition-history-bugs.ts";
import { COMMIT_FAULTS } from "../../support/simulator/runner/narrow-windows.ts";
import { drawElasticRun } from "../../support/simulator/runner/elastic-run.ts";
import {
  withLinearizable,
  withNarrowWindows,
  withSpreadKeys,
} from "../../support/simulator/runner/command-run.ts";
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
      const result = runSeed(seed, withSpreadKeys(withNarrowWindows(draw(seed))));
      assert.deepEqual(result.findings, [], `seed ${seed}`);
      checked += result.checked.get("serializability")!;
    }
    assert.ok(checked > 50 * SEEDS, `${checked} commands`);
  });
}

test("transactions across partitions commit and stay serializable while their leaders fail", () => {
  const windows = { intervalMsMean: 150, durationMsMax: 100, kinds: COMMIT_FAULTS };
  for (let seed = 1; seed <= scaled(20); seed++) {
    const options = onSpreadKeys(drawRun(seed), { nemesis: { windows } });
    const { findings, dividedCommits, faults } = runSeed(seed, options);
    assert.deepEqual(findings, [], `seed ${seed}`);
    assert.ok(dividedCommits > 0 && COMMIT_FAULTS.some((kind) => faults.has(kind)), `seed ${seed}`);
  }
});
