import assert from "node:assert/strict";
import { test } from "node:test";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { DUE_SECOND_MAX, NO_SUMMARY, summaryOf, willBeDue } from "./row-index.ts";
import { rowDueAt } from "./due-row.fixture.ts";

test("row summary: a row is due in the first whole second in which it is collectable", () => {
  const dueSeconds = [0, 7, 7.5, 2 ** 33].map((second) => summaryOf(0, rowDueAt(second)).dueSecond);
  assert.deepEqual(dueSeconds, [0, 7, 8, DUE_SECOND_MAX]);
  assert.ok(!willBeDue(summaryOf(0, rowDueAt(Infinity))));
  assert.equal(summaryOf(PARTITION_COUNT_MAX, rowDueAt(0)), NO_SUMMARY);
});
