import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "../model/node-id.ts";
import { countMissingNodes, incompleteBuckets } from "./incomplete-buckets.ts";

function count(until: number, ...periods: readonly (readonly [string, number, number])[]): number {
  const missing = periods.map(([member, from, to]) => ({ member: member as NodeId, from, to }));
  return countMissingNodes(missing, until);
}

test("incomplete buckets: only nodes that are missing at the same time count together", () => {
  assert.equal(count(9), 0);
  assert.equal(count(9, ["b", 3, 5], ["a", 1, 3]), 1);
  assert.equal(count(9, ["a", 1, 4], ["b", 3, 5], ["c", 6, 7]), 2);
  assert.equal(count(9, ["a", 1, 4], ["a", 2, 6]), 1);
  assert.equal(count(9, ["a", 1, 4], ["a", 2, 6], ["b", 5, 6]), 2);
  assert.equal(count(9, ["a", 1, 4], ["b", 2, 2]), 1);
});

test("incomplete buckets: a period that begins after the moment does not count", () => {
  assert.equal(count(3, ["a", 1, 4], ["b", 3, 5]), 1);
  assert.equal(count(4, ["a", 1, 4], ["b", 3, 5]), 2);
});

test("incomplete buckets: a bucket is named once, if its copies can all be missing", () => {
  const quorums = [["a", 1] as const, ["b", 2] as const, ["a", 2] as const];
  const names = [0, 1, 2].map((missingNodes) => incompleteBuckets(quorums, missingNodes));
  assert.deepEqual(names, [[], ["a"], ["a", "b"]]);
});
