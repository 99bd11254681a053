import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout } from "../layout.ts";
import { nodeId } from "../../node-id.ts";
import { stepRisks } from "./step-risks.ts";

/**
 * Parses `a@x b@y c@z: a b c | b c a`: the nodes, then owner lists that repeat over the partitions.
 */
function layoutOf(text: string): Layout {
  const [head = "", table = ""] = text.split(": ");
  const nodes = head.split(" ").map((word) => {
    const [name = "", zone = ""] = word.split("@");
    return { id: nodeId(name), address: "", weight: 1, zone };
  });
  const rows = table.split(" | ").map((row) => {
    return row.split(" ").map((name) => nodes.findIndex(({ id }) => id === name));
  });
  const partitionCount = 16;
  const each = Array.from({ length: partitionCount }, (_, index) => rows[index % rows.length]!);
  const shape = { epoch: 1, clusterId: "test", strategy: "test", replicas: rows[0]!.length };
  return new Layout({
    ...shape,
    partitionCount,
    nodes,
    ownerIndexes: Uint16Array.from(each.flat()),
  });
}

function summarize(from: Layout, to: Layout, ...down: readonly string[]): readonly string[] {
  return stepRisks(from, to, new Set(down.map(nodeId))).map((risk) => {
    const { partitions, withoutQuorum, neededNodes, neededZones, inZoneMax } = risk;
    const needed = `${neededNodes.join(" ")}; ${neededZones.join(" ")}`;
    return `${partitions}, ${withoutQuorum} without; ${needed}; ${inZoneMax}`;
  });
}

test("step risks: three replicas tolerate the loss of any node, or of a zone with one replica", () => {
  const from = layoutOf("a@x b@y c@z d@x: a b c | b c d");
  const to = layoutOf("a@x b@y c@z d@x: a b c | a b d");
  assert.deepEqual(summarize(from, to), [
    "16, 0 without; ; ; 1",
    "8, 0 without; ; x; 2",
    "16, 0 without; ; x; 2",
  ]);
});

test("step risks: the remaining owners are all needed while a dead node is replaced", () => {
  const from = layoutOf("a b c: a b c");
  const to = layoutOf("a b d: a b d");
  assert.deepEqual(summarize(from, to, "c"), [
    "16, 0 without; a b; ; 3",
    "16, 0 without; a b; ; 3",
    "16, 0 without; ; ; 3",
  ]);
  assert.deepEqual(summarize(from, to, "b", "c")[1], "16, 16 without; a d; ; 3");
});

test("step risks: with two replicas both are needed", () => {
  const pair = layoutOf("a@x b@y: a b");
  assert.equal(summarize(pair, pair)[2], "16, 0 without; a b; x y; 1");
  assert.equal(summarize(pair, pair)[1], "0, 0 without; ; ; 0");
});
