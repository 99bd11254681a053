import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../model/keys/key.ts";
import { NO_SUMMARY } from "../row-index.ts";
import { keysInRange } from "./corrupt-region.ts";
import { KeyIndex } from "./key-index.ts";
import { Segment } from "./segment.ts";
import { Segments } from "./segments.ts";

test("keysInRange: returns the keys in the range, except one rewritten between slices", () => {
  const segments = new Segments();
  segments.add(new Segment(1, 1));
  segments.add(new Segment(2, 100_000));
  const index = new KeyIndex({ high: 1, low: 2 }, segments);
  for (let i = 0; i < 20_000; i++) {
    index.set(i % 3, keyOf("b", `${i}`), 1, 100 * i, 100, NO_SUMMARY);
  }
  const search = keysInRange(index, 1, 1000, 2000);
  assert.equal(search.next().done, false);
  index.set(0, keyOf("b", "12"), 2, 30, 100, NO_SUMMARY);
  let step = search.next();
  while (step.done !== true) step = search.next();
  const found = step.value.map(({ key }) => key).toSorted();
  const expected = [10, 11, 13, 14, 15, 16, 17, 18, 19].map((i) => keyOf("b", `${i}`));
  assert.deepEqual(found, expected.toSorted());
});
