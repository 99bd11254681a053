import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId, type NodeId } from "../node-id.ts";
import { nextVoters } from "./layout-voters.ts";

const [A, B, C, D, E] = ["a", "b", "c", "d", "e"].map(nodeId) as [
  NodeId,
  NodeId,
  NodeId,
  NodeId,
  NodeId,
];

test("voters: a leaving voter is replaced in two steps", () => {
  const both = nextVoters([[A, B, C]], [A, B, D]);
  assert.deepEqual(both, [
    [A, B, C],
    [A, B, D],
  ]);
  assert.deepEqual(nextVoters(both, [A, B, D]), [[A, B, D]]);
  assert.equal(nextVoters([[A, B, D]], [A, B, D]), undefined);
});

test("voters: the set does not shrink because a member is not ready yet", () => {
  assert.equal(nextVoters([[A, B, C]], [A, B, D], [A, B]), undefined);
  assert.deepEqual(nextVoters([[A, B, C]], [A, B], [A, B]), [[A, B, C], [A]]);
  assert.equal(nextVoters([[A]], [B], []), undefined);
});

test("voters: unavailable members fill open positions, but never a majority", () => {
  assert.deepEqual(nextVoters([[A, B, C]], [A, B, D], [A, B], [D])?.[1], [A, B, D]);
  assert.equal(nextVoters([[A, B, C]], [A, B, D, E], [A, B, E], [D])?.[1]?.includes(D), false);
  assert.equal(nextVoters([[A, B, C]], [A, D, E], [A], [D, E]), undefined);
});
