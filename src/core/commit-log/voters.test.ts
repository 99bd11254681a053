import assert from "node:assert/strict";
import { test } from "node:test";
import { holdersOf, TRANSFERRING, WAITING } from "../model/ring/changes/layout-change.ts";
import type { Layout } from "../model/ring/layout.ts";
import { nodeId } from "../model/node-id.ts";
import { Voters } from "./voters.ts";

/** Each letter is a node. */
function votersOf(owners: string, coOwners = "", hasShrunk = false): Voters {
  const [from, to] = [owners, coOwners].map((letters) => letters.split("").map(nodeId));
  const holders = holdersOf(from!, to!, coOwners === "" ? WAITING : TRANSFERRING);
  const layout = { holders: () => holders, epochOf: () => 1, hasShrunk: () => hasShrunk };
  return new Voters(layout as unknown as Layout, 0);
}

/** Returns the quorums from which no voter can be left out. */
function smallestQuorums(voters: Voters): string {
  const { nodes } = voters;
  const quorums: string[] = [];
  for (let mask = 0; mask < 1 << nodes.length; mask++) {
    const members = nodes.filter((node) => (mask & voters.bitOf(node)) !== 0);
    const isSmallest = members.every((node) => !voters.isQuorum(mask & ~voters.bitOf(node)));
    if (voters.isQuorum(mask) && isSmallest) quorums.push(members.join(""));
  }
  return quorums.toSorted().join(" ");
}

test("voters: a quorum is more than half of the owners", () => {
  assert.deepEqual(
    ["a", "ab", "abc", "abcd"].map((owners) => smallestQuorums(votersOf(owners))),
    ["a", "ab", "ab ac bc", "abc abd acd bcd"],
  );
});

test("voters: while a partition moves, a quorum is also more than half of the co-owners", () => {
  assert.equal(smallestQuorums(votersOf("abc", "abd")), "ab acd bcd");
  assert.equal(smallestQuorums(votersOf("abc", "abcd")), "abc abd acd bcd");
  assert.equal(smallestQuorums(votersOf("abc", "d")), "abd acd bcd");
  assert.equal(smallestQuorums(votersOf("a", "bc")), "abc");
});

test("voters: after most owners were declared lost, a quorum has all survivors", () => {
  assert.equal(smallestQuorums(votersOf("abc", "", true)), "abc");
  assert.equal(votersOf("abc", "abd", true).ownersNeeded, 3);
});

test("voters: a node that is not a holder has no bit", () => {
  assert.equal(votersOf("abc", "abd").bitOf(nodeId("e")), 0);
});
