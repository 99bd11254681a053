import assert from "node:assert/strict";
import { test } from "node:test";
import { withPause } from "../../core/model/ring/changes/change-steps.ts";
import {
  planChange,
  stepTowards,
  targetLayoutOf,
} from "../../core/model/ring/placement/desired-layout.ts";
import { Layout, type LayoutNode } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
import { createStrategy } from "../../core/model/ring/placement/create-strategy.ts";
import { planScaleDown } from "./scale-down.ts";

const THREE = ["db-0", "db-1", "db-2"];
const FIVE = [...THREE, "db-3~2", "db-4"];
const allUp = (): boolean => true;

function nodesOf(ids: readonly string[]): LayoutNode[] {
  return ids.map((id) => ({ id: nodeId(id), address: "", weight: 1, zone: "" }));
}

function layoutOf(ids: readonly string[]): Layout {
  const head = { epoch: 1, clusterId: "shop", replicas: 3, partitionCount: 16 };
  const layout = planLayout(createStrategy("balanced", undefined), {
    ...head,
    nodes: nodesOf(ids),
  });
  assert.ok(layout instanceof Layout);
  return layout;
}

function changing(from: readonly string[], to: readonly string[]): Layout {
  const layout = layoutOf(from);
  const next = stepTowards(layout, { ...targetLayoutOf(layout), nodes: nodesOf(to) }, []);
  assert.ok(next instanceof Layout);
  return next;
}

test("scale-down: one change removes all surplus pods, and declares none of them lost", () => {
  const layout = layoutOf([...FIVE, "db-x-7", "other-9"]);
  const { next } = planScaleDown(layout, "db", 3, (id) => THREE.includes(id));
  assert.deepEqual(next?.change?.leaving, ["db-3~2", "db-4"]);
  assert.deepEqual(next.change.lost, []);
});

test("scale-down: a count below the number of replicas removes no member", () => {
  for (const count of [0, 1, 2]) {
    const { next, surplus, message } = planScaleDown(layoutOf(FIVE), "db", count, allUp);
    assert.deepEqual([next, surplus], [undefined, undefined]);
    assert.match(message, /no member is removed/);
  }
});

test("scale-down: a removal continues if the count rises again", () => {
  assert.equal(planScaleDown(changing(FIVE, THREE), "db", 5, allUp).next, undefined);
});

test("scale-down: a surplus pod leaves the target of a change in progress, once", () => {
  for (const [layout, leaving] of [
    [changing(THREE, [...THREE, "db-3"]), ["db-3"]],
    [changing(FIVE, FIVE.slice(0, 4)), ["db-3~2", "db-4"]],
  ] as const) {
    assert.equal(planScaleDown(layout, "db", 4, allUp).next, undefined);
    const { next } = planScaleDown(withPause(layout, true), "db", 3, allUp);
    assert.deepEqual([next?.change?.leaving, next?.change?.isPaused], [leaving, true]);
    assert.equal(planScaleDown(next!, "db", 3, allUp).next, undefined);
  }
});

test("scale-down: a removed name gets a new id, and no name has two members", () => {
  const removed = ["db-3", "db-3~2"].map(nodeId);
  const layout = new Layout({ ...layoutOf(THREE).data, removed });
  assert.deepEqual(
    ["db-2", "db-3", "db-4"].map((name) => layout.idForName(name)),
    ["db-2", "db-3~3", "db-4"],
  );
  const add = (id: string): unknown =>
    planChange(layout, { ...targetLayoutOf(layout), nodes: nodesOf([...THREE, id]) });
  assert.ok(add("db-3~3") instanceof Layout);
  for (const id of ["db-3~2", "db-3~4", "db-2~2"]) assert.ok(!(add(id) instanceof Layout), id);
});

test("scale-down: a StatefulSet keeps the number of replicas of its own region", () => {
  const nodes = nodesOf([...THREE, "us-0", "us-1", "us-2"]).map((node) => {
    return { ...node, region: node.id.slice(0, 2) };
  });
  const head = { epoch: 1, clusterId: "shop", replicas: 3, partitionCount: 16, nodes };
  const strategy = createStrategy("balanced", undefined);
  const layout = planLayout(strategy, { ...head, regionReplicas: { us: 2 } }) as Layout;
  assert.equal(planScaleDown(layout, "db", 2, allUp).next, undefined);
  assert.deepEqual(planScaleDown(layout, "us", 2, allUp).next?.change?.leaving, ["us-2"]);
});
