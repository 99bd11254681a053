import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../model/keys/key.ts";
import { nodeId } from "../../model/node-id.ts";
import { withBucketPlaced, withMoveSwitched } from "../../model/ring/changes/bucket-move.ts";
import { withBucketSettings } from "../../model/ring/changes/change-steps.ts";
import { Layout } from "../../model/ring/layout.ts";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { HEALTHY } from "../condition.ts";
import { assessCluster } from "./cluster-health.ts";
import { type MemberSpace, planSharding, type ShardingPlan } from "./sharding-plan.ts";

const ROOM = 1_000_000;

function layoutOf(count: number): Layout {
  const nodes = Array.from({ length: count }, (_, at) => {
    return { id: nodeId(`n${at}`), address: "", weight: 1, zone: "" };
  });
  const spec = { epoch: 1, clusterId: "c", replicas: 3, partitionCount: 256, nodes };
  const layout = planLayout(balancedPlacement, spec) as Layout;
  return withBucketPlaced(layout, "b", { group: "main" }) as Layout;
}

/** The group has all rows of the cluster, which take this share of a node's memory or disk. */
function plan(count: number, share: number, resource: "memory" | "disk"): ShardingPlan {
  const layout = layoutOf(count);
  const partition = layout.partitioner.of(keyOf("b", "k"));
  const size = { keys: 1, bytes: share * ROOM };
  const members = layout.nodes.map(({ id }) => {
    const bytes = layout.isOwner(id, partition) ? size.bytes : 0;
    const memory = { rowBytes: resource === "memory" ? bytes : 0, rowBytesMax: ROOM };
    const diskFreeBytes = resource === "disk" ? ROOM - bytes : Infinity;
    const grouped = [{ bucket: "b", bytes }];
    const space = { keys: 1, bytes, memory, diskFreeBytes, grouped, lastTransfer: null };
    return [id, space as unknown as MemberSpace] as const;
  });
  const partitions = Array.from(layout.epochs, (_, at) =>
    at === partition ? size : { keys: 0, bytes: 0 },
  );
  return planSharding({ layout, members: new Map(members), partitions }, "main");
}

for (const resource of ["memory", "disk"] as const) {
  test(`sharding plan: the advised nodes suffice for a group that fills the ${resource}`, () => {
    const { nodesNeeded, needsIsolation } = plan(3, 0.3, resource);
    assert.deepEqual([nodesNeeded, needsIsolation], [0, false]);
    for (const share of [0.6, 0.8, 0.9, 1]) {
      const advised = plan(3, share, resource).nodesNeeded;
      assert.ok(advised >= 3 && advised <= 5, `${advised} nodes for a share of ${share}`);
      assert.equal(plan(3 + advised, share, resource).nodesNeeded, 0);
    }
    assert.ok(plan(5, 1, resource).nodesNeeded > 0);
    assert.equal(plan(10, 1, resource).needsIsolation, true);
  });
}

test("sharding plan: the status reports an isolation that has outlasted its group", () => {
  const { data, catalogue } = layoutOf(6);
  const isolated = new Layout({
    ...data,
    catalogue: catalogue.withPlacement("b", { isIsolated: true }),
  });
  const moving = withBucketSettings(isolated, "b", { sharded: true }) as Layout;
  const problemsOf = (layout: Layout): readonly string[] => {
    const conditions = layout.nodes.map(({ id }) => ({ ...HEALTHY, id }));
    return assessCluster(layout, conditions).problems.map(({ nextStep }) => nextStep);
  };
  assert.deepEqual(problemsOf(moving), []);
  assert.deepEqual(problemsOf(withMoveSwitched(moving, ["b"], { logFenceMs: 0 })), [
    "Run gramme group shard main again.",
  ]);
});
