import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "./placement/balanced-placement.ts";
import { startChange, withBucketSettings } from "./changes/change-steps.ts";
import { removalOf } from "../buckets/catalogue.ts";
import { chunkKeyOf, keyOf } from "../keys/key.ts";
import type { Layout } from "./layout.ts";
import { nodeId } from "../node-id.ts";
import { planLayout } from "./placement/placement.ts";
import { tupleKeyOf } from "../keys/tuple.ts";
import { withMoveSwitched } from "./changes/bucket-move.ts";
import { declaredGrouped } from "./groups.ts";

const GROUPED = { group: "main" };

function valid(planned: Layout | { readonly problem: string }): Layout {
  assert.ok(!("problem" in planned), "problem" in planned ? planned.problem : "");
  return planned;
}

function plan(count: number, previous?: Layout): Layout {
  const nodes = Array.from({ length: count }, (_, at) => {
    return { id: nodeId(`n${at}`), address: "", weight: 100, zone: "" };
  });
  const spec = { epoch: 1, clusterId: "c", replicas: 3, partitionCount: 256, nodes, previous };
  return valid(planLayout(balancedPlacement, spec));
}

function declare(layout: Layout, count: number): Layout {
  for (let at = 0; at < count; at++) {
    layout = valid(withBucketSettings(layout, `b${at}`, { group: `b${at}` }));
  }
  for (const bucket of layout.catalogue.moves.keys()) {
    layout = withMoveSwitched(layout, [bucket], { logFenceMs: 0 });
  }
  return layout;
}

/** Returns the difference between the nodes with the most and the fewest grouped buckets. */
function spreadOf(layout: Layout, declared: Layout, owners: number): number {
  const all = declaredGrouped(declared).flatMap(({ partition }) => {
    return layout.owners(partition).slice(0, owners);
  });
  const counts = layout.nodes.map(({ id }) => all.filter((owner) => owner === id).length);
  return Math.max(...counts) - Math.min(...counts);
}

test("groups: keys of every kind have one partition, and other buckets are unaffected", () => {
  const before = plan(5);
  const { partitioner } = declare(before, 1);
  for (const bucket of ["b0", "db0", "db15", "b1", "db16", "db01"]) {
    const keys = Array.from({ length: 50 }, (_, at) => keyOf(bucket, `k${at}`));
    keys.push(tupleKeyOf(bucket, ["ada", 1]), chunkKeyOf(keys[0]!, "c"));
    const partitions = keys.map((key) => partitioner.of(key));
    if (["b0", "db0", "db15"].includes(bucket)) assert.equal(new Set(partitions).size, 1);
    else {
      assert.deepEqual(
        partitions,
        keys.map((key) => before.partitioner.of(key)),
      );
    }
  }
  assert.ok("problem" in withBucketSettings(before, "db0", { group: "g" }));
  assert.ok("problem" in withBucketSettings(before, "b", { group: "db0" }));
});

test("groups: a move survives other settings, and the current placement cancels it", () => {
  const open = plan(3);
  const moving = valid(withBucketSettings(open, "b", GROUPED));
  assert.ok(moving.catalogue.isSharded("b"));
  assert.equal(withBucketSettings(moving, "b", GROUPED), moving);
  assert.equal(valid(withBucketSettings(moving, "b", { ttlMs: 1 })).catalogue.moves.size, 1);
  assert.equal(valid(withBucketSettings(moving, "b", { group: null })).catalogue.moves.size, 0);
});

test("groups: during a layout change, only an empty linearizable bucket can move", () => {
  const changing = startChange(plan(3), plan(4, plan(3)));
  assert.ok(valid(withBucketSettings(changing, "b", GROUPED)).catalogue.moves.get("b")!.ifEmpty);
  assert.ok("problem" in withBucketSettings(changing, "default", GROUPED));
});

test("kinds: the settings of the new kind apply with the switch, and no others", () => {
  const siblings = { kind: "dynamo", conflicts: "siblings", w: 1 } as const;
  const moving = valid(withBucketSettings(plan(3), "b", { ...siblings, ttlMs: 1 }));
  assert.equal(moving.catalogue.get("b"), undefined);
  assert.equal(valid(withBucketSettings(moving, "b", { kind: null })).catalogue.moves.size, 0);
  assert.equal(withBucketSettings(moving, "b", GROUPED), moving, "another move waits");
  assert.equal(withBucketSettings(moving, "b", removalOf("b", {})), moving);
  const switched = withMoveSwitched(moving, ["b"], { logFenceMs: 0 });
  assert.deepEqual(switched.catalogue.get("b"), siblings);
  const refused = withBucketSettings(switched, "b", { kind: "linearizable" });
  assert.match("problem" in refused ? refused.problem : "", /only a Dynamo .* conflicts, w,/);
  const removed = valid(withBucketSettings(switched, "b", removalOf("b", siblings)));
  assert.deepEqual(removed.catalogue.get("b"), siblings);
});

test("kinds: a declaration replaces no stated setting, and cancels no move", () => {
  const dynamo = { kind: "dynamo" } as const;
  const stated = valid(withBucketSettings(plan(3), "b", { kind: "linearizable" }));
  assert.ok("problem" in withBucketSettings(stated, "b", dynamo, true));
  const declaring = valid(withBucketSettings(plan(3), "b", dynamo, true));
  assert.equal(withBucketSettings(declaring, "b", { kind: "linearizable" }, true), declaring);
  const explicit = valid(withBucketSettings(declaring, "b", dynamo));
  assert.equal(explicit.catalogue.moves.get("b")!.ifEmpty, false);
  assert.equal(withBucketSettings(explicit, "b", dynamo, true), explicit);
});

test("groups: a declaration without a group does not cancel a move into one", () => {
  const first = valid(withBucketSettings(declare(plan(5), 2), "b0", { group: "shop" }));
  const moving = valid(withBucketSettings(first, "b1", { group: "shop" }));
  assert.ok(moving.catalogue.moves.has("b1") && moving.catalogue.satisfies("b1", { ttlMs: null }));
  assert.equal(withBucketSettings(moving, "b1", { ttlMs: null }), moving);
});

test("groups: buckets that move into a new group at once get the same partition", () => {
  const { catalogue } = ["a", "b", "c"].reduce((layout, bucket) => {
    return valid(withBucketSettings(layout, bucket, { group: "shop" }));
  }, plan(5));
  assert.equal(new Set([...catalogue.moves.values()].map(({ partition }) => partition)).size, 1);
});

test("groups: buckets are spread when they are declared, and when nodes join or leave", () => {
  for (const [from, to] of [
    [3, 6],
    [4, 5],
    [8, 12],
    [6, 3],
  ] as const) {
    const declared = declare(plan(from), 24);
    assert.ok(spreadOf(declared, declared, 1) <= 1 && spreadOf(declared, declared, 3) <= 2);
    const next = plan(to, declared);
    assert.ok(spreadOf(next, declared, 1) <= 2, `the coordinators of ${to} nodes`);
    assert.ok(spreadOf(next, declared, 3) <= 2, `the replicas of ${to} nodes`);
  }
});
