import assert from "node:assert/strict";
import { test } from "node:test";
import { conflictsOf, drawKinds, RUN_KIND_NAMES } from "./run-kinds.ts";

test("run kinds: mixed runs draw every pair of kinds that can be combined, and no other", () => {
  const drawn = Array.from({ length: 1_000 }, (_, seed) => drawKinds(seed));
  for (const one of RUN_KIND_NAMES) {
    for (const other of RUN_KIND_NAMES) {
      const isDrawn = drawn.some((kinds) => kinds.includes(one) && kinds.includes(other));
      assert.equal(isDrawn, !conflictsOf(one).includes(other), `${one} with ${other}`);
    }
  }
});
