import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "./balanced-placement.ts";
import { startChange, completeChange, withStages } from "../changes/change-steps.ts";
import { MOVED, type MoveStage } from "../changes/layout-change.ts";
import { Layout, type LayoutNode } from "../layout.ts";
import { nodeId } from "../../node-id.ts";
import { planLayout } from "./placement.ts";
import { targetLayoutOf, matchesTarget, type TargetLayout, planChange } from "./desired-layout.ts";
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
  const layout = planChange(from, { ...targetLayoutOf(from), nodes: named(...names) });
  assert.ok(layout instanceof Layout, JSON.stringify(layout));
  return layout;
}

function settled(from: Layout, ...names: readonly string[]): Layout {
  let layout = startChange(from, planned(from, ...names));
  for (;;) {
    const steps = new Map<number, MoveStage>();
    for (const [partition, stage] of layout.change!.stages.entries()) {
      if (stage !== MOVED) steps.set(partition, (stage + 1) as MoveStage);
    }
    if (steps.size === 0) return completeChange(layout);
    layout = withStages(layout, steps);
  }
}

function problemOf(result: Layout | { readonly problem: string }): string {
  return "problem" in result ? result.problem : "";
}

test("planChange: a target matches while its change is in progress and after it completes", () => {
  const before = clusterOf("n1", "n2", "n3");
  const target = { ...targetLayoutOf(before), nodes: named("n1", "n2", "n3", "n4") };
  assert.ok(matchesTarget(before, targetLayoutOf(before)));
  assert.ok(!matchesTarget(before, target));
  const changingLayout = startChange(before, planned(before, "n1", "n2", "n3", "n4"));
  assert.ok(matchesTarget(changingLayout, target));
  assert.ok(matchesTarget(settled(before, "n1", "n2", "n3", "n4"), target));
  const elsewhere = target.nodes.map((node) => ({ ...node, address: "" }));
  assert.ok(
    matchesTarget(changingLayout, { ...target, nodes: elsewhere }),
    "addresses are ignored",
  );
  assert.ok(!matchesTarget(changingLayout, { ...target, virtualNodes: 16 }));
  const heavier = target.nodes.map((node) => ({ ...node, weight: 2 }));
  assert.ok(!matchesTarget(changingLayout, { ...target, nodes: heavier }));
});

test("planChange: later changes keep the number of virtual nodes", () => {
  const before = clusterOf("n1", "n2", "n3");
  const few = { ...targetLayoutOf(before), strategy: "ring", virtualNodes: 16 } as const;
  const ring = planChange(before, few) as Layout;
  assert.equal(ring.strategy, "ring-16");
  assert.ok(matchesTarget(ring, few));
  const usual = { ...few, virtualNodes: undefined };
  assert.ok(!matchesTarget(ring, usual));
  assert.ok(matchesTarget(planChange(before, { ...few, virtualNodes: 256 }) as Layout, usual));
  const more = named("n1", "n2", "n3", "n4");
  const next = planChange(ring, { ...targetLayoutOf(ring), nodes: more }) as Layout;
  const fresh = planChange(before, { ...few, nodes: more }) as Layout;
  assert.deepEqual([next.strategy, next.ownerIndexes], ["ring-16", fresh.ownerIndexes]);
});

test("planChange: rejects an invalid target with the reason", () => {
  const before = clusterOf("n1", "n2", "n3", "n4");
  const fewer = { ...targetLayoutOf(before), nodes: named("n1", "n2") };
  assert.match(problemOf(planChange(before, fewer)), /^2 nodes cannot hold 3 replicas/);
  assert.equal(problemOf(planChange(before, { ...fewer, replicas: 2 })), "");
  const forced = planChange(before, { ...fewer, isForced: true });
  assert.ok(forced instanceof Layout);
  assert.deepEqual([forced.replicas, forced.ownersEach], [3, 2]);
  assert.match(
    problemOf(planChange(before, { ...fewer, nodes: [], isForced: true })),
    /1 to 1024 nodes, got 0/,
  );
  const changing = startChange(before, planned(before, "n1", "n2", "n3"));
  assert.equal(problemOf(planChange(changing, targetLayoutOf(before))), "");
  const after = settled(before, "n1", "n2", "n3");
  assert.match(problemOf(planChange(after, targetLayoutOf(before))), /^n4 was removed/);
  const tokens = { ...targetLayoutOf(before), virtualNodes: 16 };
  assert.match(problemOf(planChange(before, tokens)), /no effect with strategy balanced/);
  const twice = { ...targetLayoutOf(before), nodes: named("n1", "n2", "n2", "n3") };
  assert.match(problemOf(planChange(before, twice)), /sorted by id/);
});

test("planChange: rejects too many replicas in one zone unless forced", () => {
  const before = clusterOf("n1", "n2", "n3", "n4", "n5");
  const inZones = (zones: string): TargetLayout => {
    const nodes = before.nodes.map((node, index) => ({ ...node, zone: zones[index]! }));
    return { ...targetLayoutOf(before), replicas: 4, nodes };
  };
  assert.equal(problemOf(planChange(before, inZones("aabbb"))), "");
  const crowded = inZones("aaaab");
  assert.match(
    problemOf(planChange(before, crowded)),
    /^3 of the 4 replicas of a key would be in zone a, but with 2 zones the limit is 2 per zone/,
  );
  const forced = planChange(before, { ...crowded, isForced: true });
  assert.ok(forced instanceof Layout);
  assert.equal(
    checkZones(forced),
    undefined,
    "a forced layout still follows the relaxed zone limit",
  );
  assert.equal(problemOf(planChange(before, { ...crowded, replicas: 3 })), "");
});

test("planChange: rejects replacing all 16 owners of a partition at once", () => {
  const ids = Array.from({ length: 32 }, (_, index) => `n${index + 10}`);
  const head = { epoch: 1, clusterId: "test", replicas: 16, partitionCount: 16 };
  const before = planLayout(balancedPlacement, { ...head, nodes: named(...ids.slice(0, 16)) });
  assert.ok(before instanceof Layout);
  const others = { ...targetLayoutOf(before), nodes: named(...ids.slice(16)) };
  assert.match(
    problemOf(planChange(before, others)),
    /32 nodes would hold partition 0, but the limit is 31/,
  );
  const fewer = { ...others, nodes: named(...ids.slice(15, 31)) };
  assert.ok(planChange(before, fewer) instanceof Layout);
});
