import assert from "node:assert/strict";
import { test } from "node:test";
import {
  conflictsOf,
  drawKinds,
  drawRunOf,
  RUN_KIND_NAMES,
} from "../../support/simulator/runner/run-kinds.ts";

test("run kinds: mixed runs draw every pair of kinds that can be combined, and no other", () => {
  const drawn = Array.from({ length: 1_000 }, (_, seed) => drawKinds(seed));
  for (const one of RUN_KIND_NAMES) {
    for (const other of RUN_KIND_NAMES) {
      const isDrawn = drawn.some((kinds) => kinds.includes(one) && kinds.includes(other));
      assert.equal(isDrawn, !conflictsOf(one).includes(other), `${one} with ${other}`);
    }
  }
});

test("run kinds: at least half of the mixed runs use the defaults, on three or five nodes", () => {
  const runs = Array.from({ length: 1_000 }, (_, seed) => drawRunOf(seed, drawKinds(seed)));
  const sizes = runs.flatMap(({ simulation: { config, replicas, members, nodes }, workload }) => {
    const hasLevels = [...workload.r, ...workload.w].some((level) => level !== "default");
    const isChanged =
      hasLevels || replicas !== 3 || (config?.r ?? config?.w ?? config?.sloppyQuorums);
    return isChanged ? [] : [members ?? nodes];
  });
  const [three, five] = [3, 5].map((size) => sizes.filter((each) => each === size).length);
  assert.ok(three! >= 150 && five! >= 150 && three! + five! >= 500, `${three} and ${five} runs`);
});
