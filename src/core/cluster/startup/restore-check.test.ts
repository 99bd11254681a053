import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../../model/node-id.ts";
import type { GcEpochReport, RestoreVerdict } from "./restore-check.ts";
import { reportsByNode, RestoreCheck } from "./restore-check.ts";

/** `s7` is a verified member in GC epoch 7, and `u7` is an unverified one. */
function reportsOf(text: string): readonly GcEpochReport[] {
  return text
    .split(" ")
    .filter((token) => token !== "")
    .map((token) => ({ gcEpoch: Number(token.slice(1)), isVerified: token.startsWith("s") }));
}

const OWN_GC_EPOCH = 5;

const TABLE: readonly (readonly [others: number, answers: string, gives: RestoreVerdict])[] = [
  [0, "", "keep"],
  // One other member is a majority.
  [1, "", "wait"],
  [1, "s5", "keep"],
  [1, "s0", "keep"],
  [1, "s6", "keep"],
  [1, "s7", "discard"],
  [1, "u6", "keep"],
  [1, "u7", "operator"],
  // Two other members: half is not enough.
  [2, "s5", "wait"],
  [2, "s9", "wait"],
  [2, "s5 s6", "keep"],
  [2, "s5 s7", "discard"],
  [2, "s5 u6", "keep"],
  [2, "s5 u7", "operator"],
  [2, "u5 u5", "keep"],
  [2, "u5 u9", "operator"],
  // Four other members: three are enough.
  [4, "s5 s5", "wait"],
  [4, "s5 s5 s5", "keep"],
  [4, "s5 s0 s7", "discard"],
  [4, "s5 s5 u5", "wait"],
  [4, "s5 s5 s5 u7", "discard"],
  [4, "s5 s5 u5 u6", "keep"],
  [4, "s5 s7 u5 u5", "operator"],
  [4, "u5 u5 u5 u5", "keep"],
];

for (const [others, reports, expected] of TABLE) {
  test(`rule G17: ${others} others, GC epoch ${OWN_GC_EPOCH}, reports "${reports}": ${expected}`, () => {
    assert.equal(new RestoreCheck(OWN_GC_EPOCH, others).verdict(reportsOf(reports)), expected);
  });
}

test("restore check: needs a majority of the other members, or none in a cluster of one", () => {
  const needed = [0, 1, 2, 3, 4, 5].map((others) => new RestoreCheck(0, others).needed);
  assert.deepEqual(needed, [0, 1, 2, 2, 3, 3]);
});

test("restore check: the processes of a node count once, and the node's own processes never", () => {
  const members = ["a", "b", "b~p1", "b~p2", "c", "c~p1"].map(nodeId);
  // The reports are those of the first members.
  const verdictOf = (text: string): RestoreVerdict => {
    const responses = new Map(reportsOf(text).map((report, index) => [members[index]!, report]));
    const nodes = reportsByNode(nodeId("a~p1"), { others: members, responses });
    return new RestoreCheck(5, nodes.others.length).verdict([...nodes.responses.values()]);
  };
  assert.equal(verdictOf("s5 s5 s5 s5"), "wait");
  assert.equal(verdictOf("s5 s5 s5 s5 s5"), "wait");
  assert.equal(verdictOf("u5 s5 s5 s5 s5 s5"), "keep");
  assert.equal(verdictOf("u5 s5 s7 s5 s5 s5"), "discard");
  assert.equal(verdictOf("s5 s5 s7 s5 s5 u5"), "operator");
});
