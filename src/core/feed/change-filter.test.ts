import assert from "node:assert/strict";
import { test } from "node:test";
import { ChangeFilter } from "./change-filter.ts";

test("filter: the window moves without writes, and a jump of the clock is one step", () => {
  const filter = new ChangeFilter(0);
  const horizons = [1, 2, 3, 4, 5, 6, 7, 7.5, 3_600, 3_601].map((seconds) => {
    filter.advance(seconds * 1e6);
    return filter.horizon / 1e6;
  });
  assert.deepEqual(horizons, [0, 0, 0, 0, 0, 0, 1, 1, 2, 3]);
});
