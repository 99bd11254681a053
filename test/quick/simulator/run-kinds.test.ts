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
  const defaults = runs.filter(({ simulation: { config, replicas }, workload }) => {
    const hasLevels = [...workload.r, ...workload.w].some((level) => level !== "default");
    return !hasLevels && replicas === 3 && (config?.r ?? config?.w) === undefined;
  });
  assert.ok(defaults.length >= 500, `${defaults.length} runs`);
  for (const size of [3, 5]) {
    for (const bucket of ["default", "linearizable"] as const) {
      const { length } = defaults.filter(({ simulation: { members, nodes }, workload }) => {
        return (members ?? nodes) === size && workload.buckets.includes(bucket);
      });
      assert.ok(
        length >= (bucket === "default" ? 100 : 50),
        `${length} runs of the bucket ${bucket} on ${size} nodes`,
      );
    }
  }
});
