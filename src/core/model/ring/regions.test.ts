import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { readLayout, writeLayout } from "../../protocol/layout-codec.ts";
import { balanceOf } from "./placement/balance.ts";
import { balancedPlacement } from "./placement/balanced-placement.ts";
import { revertChange, startChange } from "./changes/change-steps.ts";
import {
  planChange,
  stepTowards,
  type TargetLayout,
  targetLayoutOf,
} from "./placement/desired-layout.ts";
import { type Layout, layoutFrom } from "./layout.ts";
import type { NodeId } from "../node-id.ts";
import type { NodeSpec } from "./node-layout.ts";
import { planLayout } from "./placement/placement.ts";
import type { RegionReplicas } from "./regions.ts";

function nodesIn(region: string, count: number, more: Partial<NodeSpec> = {}): NodeSpec[] {
  return Array.from({ length: count }, (_, index) => {
    return { id: `${region}${index}` as NodeId, address: "", weight: 1, zone: "", region, ...more };
  });
}

function valid(layout: Layout | { readonly problem: string }): Layout {
  if ("problem" in layout) assert.fail(layout.problem);
  return layout;
}

function create(nodes: readonly NodeSpec[], regionReplicas?: RegionReplicas): Layout {
  const spec = { epoch: 1, clusterId: "c", replicas: 3, partitionCount: 256 };
  return valid(planLayout(balancedPlacement, { ...spec, nodes, regionReplicas }));
}

function plan(from: Layout, edits: Partial<TargetLayout>): Layout | { readonly problem: string } {
  return planChange(from, { ...targetLayoutOf(from), ...edits });
}

function problemOf(result: Layout | { readonly problem: string }): string {
  return "problem" in result ? result.problem : "";
}

function ownersIn(layout: Layout, region: string): NodeId[][] {
  return Array.from({ length: layout.partitionCount }, (_, partition) => {
    return layout.owners(partition).filter((id) => layout.regionOf(id) === region);
  });
}

test("each region gets its own replicas, and both kinds of first replica are spread evenly", () => {
  const layout = create([...nodesIn("eu", 5), ...nodesIn("us", 3), ...nodesIn("ap", 2)], { ap: 1 });
  for (const [region, replicas, size] of [
    ["eu", 3, 5],
    ["us", 3, 3],
    ["ap", 1, 2],
  ] as const) {
    const lists = ownersIn(layout, region);
    assert.ok(lists.every(({ length }) => length === replicas));
    for (const { id } of nodesIn(region, size)) {
      const first = lists.filter((owners) => owners[0] === id).length;
      assert.ok(Math.abs(first - 256 / size) < 1.5, `${id} is first ${first} times`);
      const { coordinated } = balanceOf(layout).perNode.get(id)!;
      assert.ok(Math.abs(coordinated - 25.6) < 1.5, `${id} coordinates ${coordinated}`);
    }
  }
});

test("adding, growing or removing a region moves nothing in the others", () => {
  const eu = nodesIn("eu", 5, { processes: 2 });
  const plain = create(nodesIn("eu", 5, { processes: 2, region: undefined }));
  let layout = plain;
  for (const count of [0, 3, 4, 0]) {
    layout = valid(plan(layout, { nodes: [...eu, ...nodesIn("us", count)] }));
    assert.deepEqual(ownersIn(layout, "eu"), ownersIn(plain, ""));
  }
});

test("a plan rejects mixed nodes, a mistyped region and a member that changes its region", () => {
  const nodes = [...nodesIn("eu", 4), ...nodesIn("us", 3)];
  const layout = create(nodes);
  const adding = (more: NodeSpec[]) => problemOf(plan(layout, { nodes: [...nodes, ...more] }));
  assert.match(adding(nodesIn("x", 1, { region: undefined })), /x0 has no region/);
  assert.match(adding(nodesIn("ue", 1)), /in region ue, 1 node cannot hold 3 replicas/);
  assert.match(problemOf(plan(layout, { regionReplicas: { ue: 2 } })), /region ue has .* no nodes/);
  const moved = nodes.with(0, { ...nodes[0]!, region: "us" });
  assert.match(problemOf(plan(layout, { nodes: moved })), /region of eu0 is fixed at eu/);
  const plain = create(nodes.map((node) => ({ ...node, region: undefined })));
  assert.match(problemOf(plan(plain, { nodes })), /current members must all stay, in one region/);
  const many = ["a", "b", "c", "d"].flatMap((region) => nodesIn(region, 3));
  assert.match(adding(many), /at most 16 replicas in all regions together, got 18/);
});

test("a table with too few owners in one region is invalid", () => {
  const layout = create([...nodesIn("eu", 4), ...nodesIn("us", 3)]);
  const ownerIndexes = layout.ownerIndexes.slice();
  ownerIndexes.set([0, 1, 2, 3, 4, 5]);
  assert.match(problemOf(layoutFrom({ ...layout.data, ownerIndexes })), /3 owners in region us/);
});

test("regions survive the encoding and are part of the fingerprint", () => {
  const eu = nodesIn("eu", 3);
  const first = create(eu, { eu: 2 });
  const nodes = [...eu, ...nodesIn("us", 2)];
  const changing = startChange(first, valid(plan(first, { nodes, regionReplicas: { us: 2 } })));
  const others = [create(eu), create(eu, { eu: 3 }), create(nodesIn("eu", 3, { region: "x" }))];
  const layouts = [first, changing, valid(revertChange(changing)), ...others];
  for (const layout of layouts) {
    const writer = new ByteWriter();
    writeLayout(writer, layout);
    assert.deepEqual(readLayout(new ByteReader(writer.finish()))?.data, layout.data);
  }
  assert.equal(new Set(layouts.map((layout) => layout.fingerprint())).size, layouts.length);
});

test("a whole region can be declared lost while another change is in progress", () => {
  const [eu, us] = [nodesIn("eu", 4), nodesIn("us", 3)];
  const stable = create([...eu.slice(0, 3), ...us]);
  const from = startChange(stable, valid(plan(stable, { nodes: [...eu, ...us] })));
  const lose = (lost: readonly NodeSpec[]): Layout | { readonly problem: string } => {
    const nodes = [...eu, ...us].filter((node) => !lost.includes(node));
    const ids = lost.map(({ id }) => id);
    return stepTowards(from, { ...targetLayoutOf(from), nodes }, ids);
  };
  assert.match(problemOf(lose(eu.slice(0, 3))), /cannot hold/);
  const next = valid(lose(eu));
  assert.equal(next.epoch, from.epoch + 1);
  assert.deepEqual(next.owners(0).toSorted(), ["us0", "us1", "us2"]);
});
