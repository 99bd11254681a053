import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { balanceOf } from "./placement/balance.ts";
import { stepTowards, targetLayoutOf } from "./placement/desired-layout.ts";
import { Layout, type LayoutNode } from "./layout.ts";
import { nodeId } from "../node-id.ts";
import { movement, planLayout } from "./placement/placement.ts";
import { positionsIn } from "./positions.ts";
import { xorPlacement } from "./placement/token-placement.ts";

const SPEC = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 256 };

function nodeOf(number: number): LayoutNode {
  return { id: nodeId(`n${number}`), address: "", weight: 1, zone: "" };
}

/** Also checks the shares. */
function plan(nodes: readonly LayoutNode[], previous?: Layout): Layout {
  const layout = planLayout(xorPlacement(1), { ...SPEC, nodes, previous });
  assert.ok(layout instanceof Layout);
  const [min, max] = nodes.length === 30 ? [0.93, 1.26] : [0.66, 1.5];
  for (const { share } of balanceOf(layout).perNode.values()) {
    assert.ok(share >= min && share <= max, `a share of ${share} with ${nodes.length} nodes`);
  }
  return layout;
}

test("positions: a join keeps the shares even, and moves data only to the new node", () => {
  let layout = plan([nodeOf(0)]);
  for (let number = 1; number < 70; number++) {
    const next = plan([...layout.nodes, nodeOf(number)], layout);
    const { partitions } = balanceOf(next).perNode.get(nodeOf(number).id)!;
    assert.equal(movement(layout, next).moved, partitions);
    layout = next;
  }
});

test("positions: nodes that join during a change get the same positions as one by one", () => {
  let [changing, settled] = [plan([nodeOf(0)]), plan([nodeOf(0)])];
  for (let number = 1; number < 30; number++) {
    settled = plan([...settled.nodes, nodeOf(number)], settled);
    const target = { ...targetLayoutOf(changing), nodes: settled.nodes, isForced: true };
    changing = stepTowards(changing, target, []) as Layout;
  }
  assert.deepEqual(positionsIn(changing), positionsIn(settled));
});

test("positions: the shares stay even under churn, and a removal moves few of them", () => {
  const random = new Random(1);
  const moved: number[] = [];
  let joined = 0;
  const fresh = (length: number): LayoutNode[] => Array.from({ length }, () => nodeOf(joined++));
  let layout = plan(fresh(30));
  for (let round = 0; round < 20; round++) {
    layout = plan([...layout.nodes.filter(() => random.chance(0.8)), ...fresh(15)], layout);
    while (layout.nodes.length > 30) {
      const next = plan(layout.nodes.toSpliced(random.integer(layout.nodes.length), 1), layout);
      moved.push((movement(layout, next).moved * layout.nodes.length) / (3 * 256));
      layout = next;
    }
  }
  const mean = moved.reduce((sum, shares) => sum + shares) / moved.length;
  assert.ok(mean < 2, `a removal moves ${mean} shares`);
});

test("positions: different weights are rejected, because they would have no effect", () => {
  const nodes = [nodeOf(0), { ...nodeOf(1), weight: 2 }];
  assert.match(JSON.stringify(planLayout(xorPlacement(1), { ...SPEC, nodes })), /same weight/);
});
