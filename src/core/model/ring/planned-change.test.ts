import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "./balanced-placement.ts";
import { beginChange, settle, withStages } from "./change-steps.ts";
import { MOVED, type Stage } from "./change.ts";
import { Layout, type LayoutNode } from "./layout.ts";
import { nodeId } from "./node-id.ts";
import { planLayout } from "./placement.ts";
import { goalOf, isReached, type LayoutGoal, planChange } from "./planned-change.ts";
import { checkZones } from "./zones.ts";

const named = (...names: readonly string[]): readonly LayoutNode[] =>
  names.map((name) => ({ id: nodeId(name), address: `${name}:7400`, weight: 1, zone: "" }));

function clusterOf(...names: readonly string[]): Layout {
  const head = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 16 };
  const layout = planLayout(balancedPlacement, { ...head, nodes: named(...names) });
  assert.ok(layout instanceof Layout);
  return layout;
}

function planned(from: Layout, ...names: readonly string[]): Layout {
  const layout = planChange(from, { ...goalOf(from), nodes: named(...names) });
  assert.ok(layout instanceof Layout, JSON.stringify(layout));
  return layout;
}

function settled(from: Layout, ...names: readonly string[]): Layout {
  let layout = beginChange(from, planned(from, ...names));
  for (;;) {
    const steps = new Map<number, Stage>();
    for (const [partition, stage] of layout.change!.stages.entries()) {
      if (stage !== MOVED) steps.set(partition, (stage + 1) as Stage);
    }
    if (steps.size === 0) return settle(layout);
    layout = withStages(layout, steps);
  }
}

function problemOf(answer: Layout | { readonly problem: string }): string {
  return "problem" in answer ? answer.problem : "";
}

test("planned change: a wish is for all of the cluster, and is reached when it is on its way", () => {
  const before = clusterOf("n1", "n2", "n3");
  const goal = { ...goalOf(before), nodes: named("n1", "n2", "n3", "n4") };
  assert.ok(isReached(before, goalOf(before)));
  assert.ok(!isReached(before, goal));
  const onItsWay = beginChange(before, planned(before, "n1", "n2", "n3", "n4"));
  assert.ok(isReached(onItsWay, goal));
  assert.ok(isReached(settled(before, "n1", "n2", "n3", "n4"), goal));
  const elsewhere = goal.nodes.map((node) => ({ ...node, address: "" }));
  assert.ok(isReached(onItsWay, { ...goal, nodes: elsewhere }), "nodes move by themselves");
  assert.ok(!isReached(onItsWay, { ...goal, virtualNodes: 16 }));
  const heavier = goal.nodes.map((node) => ({ ...node, weight: 2 }));
  assert.ok(!isReached(onItsWay, { ...goal, nodes: heavier }));
});

test("planned change: how many virtual nodes there are is kept, and a wish that nobody repeats", () => {
  const before = clusterOf("n1", "n2", "n3");
  const few = { ...goalOf(before), strategy: "ring", virtualNodes: 16 } as const;
  const ring = planChange(before, few) as Layout;
  assert.equal(ring.strategy, "ring-16");
  assert.ok(isReached(ring, few));
  const usual = { ...few, virtualNodes: undefined };
  assert.ok(!isReached(ring, usual));
  assert.ok(isReached(planChange(before, { ...few, virtualNodes: 256 }) as Layout, usual));
  const more = named("n1", "n2", "n3", "n4");
  const next = planChange(ring, { ...goalOf(ring), nodes: more }) as Layout;
  const fresh = planChange(before, { ...few, nodes: more }) as Layout;
  assert.deepEqual([next.strategy, next.ownerIndexes], ["ring-16", fresh.ownerIndexes]);
});

test("planned change: what cannot be is refused by name", () => {
  const before = clusterOf("n1", "n2", "n3", "n4");
  const fewer = { ...goalOf(before), nodes: named("n1", "n2") };
  assert.match(problemOf(planChange(before, fewer)), /^2 nodes cannot be 3 owners/);
  assert.equal(problemOf(planChange(before, { ...fewer, replicas: 2 })), "");
  const forced = planChange(before, { ...fewer, isForced: true });
  assert.ok(forced instanceof Layout);
  assert.deepEqual([forced.replicas, forced.ownersEach], [3, 2]);
  assert.match(
    problemOf(planChange(before, { ...fewer, nodes: [], isForced: true })),
    /1 to 1024 nodes, got 0/,
  );
  const changing = beginChange(before, planned(before, "n1", "n2", "n3"));
  assert.match(problemOf(planChange(changing, goalOf(before))), /under way, at epoch 2/);
  const after = settled(before, "n1", "n2", "n3");
  assert.match(problemOf(planChange(after, goalOf(before))), /^n4 was removed/);
  const tokens = { ...goalOf(before), virtualNodes: 16 };
  assert.match(problemOf(planChange(before, tokens)), /no effect with strategy balanced/);
  const twice = { ...goalOf(before), nodes: named("n1", "n2", "n2", "n3") };
  assert.match(problemOf(planChange(before, twice)), /ascend by id/);
});

test("planned change: no zone gets more than its share of the owners, unless that is forced", () => {
  const before = clusterOf("n1", "n2", "n3", "n4", "n5");
  const inZones = (zones: string): LayoutGoal => {
    const nodes = before.nodes.map((node, index) => ({ ...node, zone: zones[index]! }));
    return { ...goalOf(before), replicas: 4, nodes };
  };
  assert.equal(problemOf(planChange(before, inZones("aabbb"))), "");
  const crowded = inZones("aaaab");
  assert.match(
    problemOf(planChange(before, crowded)),
    /^3 of the 4 owners of a key would be in zone a, and of 2 zones none should have more than 2/,
  );
  const forced = planChange(before, { ...crowded, isForced: true });
  assert.ok(forced instanceof Layout);
  assert.equal(checkZones(forced), undefined, "as few as there can be");
  assert.equal(problemOf(planChange(before, { ...crowded, replicas: 3 })), "");
});

test("planned change: sixteen owners are not all replaced at once", () => {
  const ids = Array.from({ length: 32 }, (_, index) => `n${index + 10}`);
  const head = { epoch: 1, clusterId: "test", replicas: 16, partitionCount: 16 };
  const before = planLayout(balancedPlacement, { ...head, nodes: named(...ids.slice(0, 16)) });
  assert.ok(before instanceof Layout);
  const others = { ...goalOf(before), nodes: named(...ids.slice(16)) };
  assert.match(
    problemOf(planChange(before, others)),
    /32 nodes would hold partition 0, and 31 can/,
  );
  const fewer = { ...others, nodes: named(...ids.slice(15, 31)) };
  assert.ok(planChange(before, fewer) instanceof Layout);
});
