import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { balanceOf } from "./placement/balance.ts";
import { planChange, stepTowards, targetLayoutOf } from "./placement/desired-layout.ts";
import { Fallbacks } from "./fallbacks.ts";
import { Layout, layoutFrom } from "./layout.ts";
import { memberName, nodeId, nodeName, nodeOf } from "../node-id.ts";
import { nodeLayoutOf, type NodeSpec } from "./node-layout.ts";
import { planLayout } from "./placement/placement.ts";
import { createStrategy } from "./placement/create-strategy.ts";
import { STRATEGIES, type StrategyName } from "./placement/strategies.ts";
import { scaled } from "../../base/sweep-size.fixture.ts";

function node(index: number, processes: number, zone = ""): NodeSpec {
  return { id: nodeId(`n${index}`), address: `db${index}:7400`, weight: 1, zone, processes };
}

function valid(layout: Layout | { readonly problem: string }): Layout {
  assert.ok(layout instanceof Layout, "problem" in layout ? layout.problem : "");
  return layout;
}

function plan(
  nodes: readonly NodeSpec[],
  replicas: number,
  partitionCount = 32,
  strategy: StrategyName = "balanced",
): Layout {
  const spec = { epoch: 1, clusterId: "test", replicas, partitionCount, nodes };
  return valid(planLayout(createStrategy(strategy), spec));
}

function assertDistinctNodes(ids: readonly string[]): void {
  assert.equal(new Set(ids.map(nodeOf)).size, ids.length, ids.join());
}

test("processes: no node is counted twice as a replica, fallback or voter, also during a change", async () => {
  const member = fc.tuple(fc.integer({ min: 1, max: 5 }), fc.constantFrom("", "a", "b"));
  const property = fc.property(
    fc.array(member, { minLength: 2, maxLength: 7 }),
    fc.integer({ min: 1, max: 5 }),
    fc.constantFrom(...STRATEGIES),
    (members, replicas, strategy) => {
      const nodes = members.map(([processes, zone], index) => node(index, processes, zone));
      const single = nodes.map((each) => ({ ...each, processes: 1 }));
      // The last node replaces the first.
      const [layouts, expected] = [nodes, single].map((all) => {
        const first = plan(all.slice(0, -1), replicas, 32, strategy);
        const target = { ...targetLayoutOf(first), nodes: all.slice(1), isForced: true };
        return [first, valid(stepTowards(first, target, [])), valid(planChange(first, target))];
      });
      for (const [step, layout] of layouts!.entries()) {
        assert.equal(nodeLayoutOf(layout).fingerprint(), expected![step]!.fingerprint());
        assertDistinctNodes(layout.voters[0]!);
        for (let partition = 0; partition < layout.partitionCount; partition++) {
          const owners = layout.owners(partition);
          const candidates = [...owners, ...new Fallbacks().of(layout, partition)];
          assertDistinctNodes(candidates);
          assert.equal(candidates.length, layout.processCounts.size);
          assertDistinctNodes([...new Set([...owners, ...layout.nextOwners(partition)])]);
        }
      }
    },
  );
  await fc.assert(property, { numRuns: scaled(60) });
});

test("processes: the partitions of a node are spread evenly over its processes", () => {
  for (const [count, processes, partitions, limit] of [
    [1, 2, 256, 1.01],
    [3, 4, 256, 1.04],
    [3, 16, 256, 1.13],
    [10, 8, 4_096, 1.3],
  ] as const) {
    const nodes = Array.from({ length: count }, (_, index) => node(index, processes));
    const { maxOverMean } = balanceOf(plan(nodes, 3, partitions));
    assert.ok(maxOverMean <= limit, `${count} nodes of ${processes} processes: ${maxOverMean}`);
  }
});

test("processes: a layout with two replicas on one node is invalid", () => {
  const { data } = plan([node(0, 2), node(1, 2)], 2);
  const ownerIndexes = data.ownerIndexes.map((_, entry) => entry % 2);
  assert.match(
    JSON.stringify(layoutFrom({ ...data, ownerIndexes })),
    /another process of its node/,
  );
});

test("processes: a node keeps its number of processes, and is declared lost as a whole", () => {
  const layout = plan([node(0, 2), node(1, 2), node(2, 2), node(3, 1)], 3);
  const target = targetLayoutOf(layout);
  const others = target.nodes.slice(1);
  assert.equal(stepTowards(layout, target, []), layout);
  const resized = stepTowards(layout, { ...target, nodes: [node(0, 3), ...others] }, []);
  assert.match(JSON.stringify(resized), /processes of n0 is fixed at 2/);
  const { change } = valid(stepTowards(layout, { ...target, nodes: others }, [nodeId("n0")]));
  assert.deepEqual(change!.lost, ["n0", "n0~p1"]);
});

test("processes: an id names the node, its membership and the process", () => {
  const id = "db-3~2~p11";
  assert.deepEqual([nodeName(id), nodeOf(id), memberName(id)], ["db-3", "db-3~2", "db-3~p11"]);
});
