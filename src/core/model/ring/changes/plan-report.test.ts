import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout, type LayoutNode } from "../layout.ts";
import { nodeId } from "../../node-id.ts";
import { planReport } from "./plan-report.ts";
import { targetLayoutOf, planChange } from "../placement/desired-layout.ts";

const PARTITIONS = 16;

/** Parses space-separated nodes of the form `name` or `name@zone`. */
function nodesOf(text: string): readonly LayoutNode[] {
  return text.split(" ").map((word) => {
    const [name = "", zone = ""] = word.split("@");
    return { id: nodeId(name), address: `${name}:1`, weight: 1, zone };
  });
}

function layoutOf(text: string, previous?: Layout, replicas = 3): Layout {
  const nodes = nodesOf(text);
  const alone = new Layout({
    epoch: 1,
    clusterId: "test",
    strategy: "balanced",
    replicas: 1,
    partitionCount: PARTITIONS,
    nodes: nodes.slice(0, 1),
    ownerIndexes: new Uint16Array(PARTITIONS),
  });
  const from = previous ?? alone;
  const layout = planChange(from, { ...targetLayoutOf(from), nodes, replicas });
  assert.ok(layout instanceof Layout, JSON.stringify(layout));
  return layout;
}

const SIZES = Array.from({ length: PARTITIONS }, () => ({ keys: 10, bytes: 1_000 }));

test("plan report: a fourth node gains its share from the other nodes", () => {
  const from = layoutOf("a b c");
  const to = layoutOf("a b c d", from);
  const report = planReport(from, to, SIZES);
  const joiningNode = report.nodes.find(({ id }) => id === nodeId("d"))!;
  assert.deepEqual(joiningNode, {
    id: nodeId("d"),
    before: 0,
    after: 12,
    gained: 12,
    lost: 0,
    incomingBytes: 12_000,
  });
  assert.equal(report.moved, 12);
  assert.equal(report.movedMin, 12);
  assert.deepEqual([report.movedKeys, report.movedBytes], [120, 12_000]);
  assert.equal(report.maxOverMeanAfter, 1);
  const given = report.nodes.reduce((sum, { lost }) => sum + lost, 0);
  assert.equal(given, 12);
  assert.deepEqual(report.risks, []);
});

test("plan report: warns about reduced fault tolerance", () => {
  const from = layoutOf("a b c d");
  const risks = (to: Layout): string => planReport(from, to, SIZES).risks.join("; ");
  assert.match(risks(layoutOf("a b c", from)), /every node owns every key/);
  assert.match(risks(layoutOf("a b", from, 2)), /two replicas.*2 replicas instead of 3/);
  assert.match(risks(layoutOf("a", from, 1)), /one replica/);
  assert.match(
    risks(layoutOf("a@x b@x c@y d@y", from)),
    /up to 2 of the 3 replicas of a key are in one zone/,
  );
  assert.equal(risks(layoutOf("a@x b@y c@z d@x", from)), "");
  assert.equal(planReport(from, layoutOf("a b", from, 2), SIZES).downMaxAfter, 0);
});
