import assert from "node:assert/strict";
import { test } from "node:test";
import { RateMeter } from "../../base/rate-meter.ts";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import { stepTowards, targetLayoutOf } from "../../model/ring/placement/desired-layout.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { assessCluster } from "./cluster-health.ts";
import { HEALTHY } from "../condition.ts";
import { ClusterSizes } from "./copy-progress.ts";

const nodes = ["a", "b"].map((id) => ({ id: nodeId(id), address: "", weight: 1, zone: "" }));
const SPEC = { epoch: 1, clusterId: "test", replicas: 2, partitionCount: 16, nodes };
const alone = planLayout(balancedPlacement, { ...SPEC, nodes: nodes.slice(0, 1) }) as Layout;
const joining = stepTowards(alone, { ...targetLayoutOf(alone), nodes }, []) as Layout;

/** All keys are in partition 3, and have 100 bytes each. */
function sizesOf(layout: Layout, onA: number, onB: number, rate: number): ClusterSizes {
  const reports = Object.entries({ a: onA, b: onB }).map(([id, keys]) => {
    return [id, { sizes: [[3, keys, 100 * keys]], incomingBytesPerSecond: rate }] as const;
  });
  return new ClusterSizes(layout, new Map(reports));
}

test("copy progress: one large partition advances by its bytes, in a change and in a refill", () => {
  const expected = {
    copied: { keys: 250, bytes: 25_000 },
    total: { keys: 1_000, bytes: 100_000 },
    etaMs: 75_000,
  };
  assert.deepEqual(sizesOf(joining, 1_000, 250, 1_000).changeProgress(), expected);
  const both = sizesOf(planLayout(balancedPlacement, SPEC) as Layout, 1_000, 250, 1_000);
  assert.deepEqual(both.refillProgress(["b"], new Set([3])), expected);
});

test("copy progress: while only new writes arrive, the ETA rises and then disappears", () => {
  const meter = new RateMeter(5_000);
  meter.add(0, 1_000);
  const etas = [1_000, 2_000, 10_000].map((now) => {
    return sizesOf(joining, 10 + now, now, meter.perSecond(now)).changeProgress().etaMs;
  });
  assert.deepEqual(etas, [1_000, 2_000, null]);
});

test("copy progress: the share of a problem counts keys", () => {
  const layout = planLayout(balancedPlacement, SPEC) as Layout;
  const { partitions } = sizesOf(layout, 1_000, 0, 0);
  const shareOf = (partition: number): number => {
    const refilling = { ...HEALTHY, id: "b", refilling: [partition] };
    const conditions = [{ ...HEALTHY, id: "a" }, refilling];
    return assessCluster(layout, conditions, partitions).problems[0]!.share;
  };
  assert.ok(shareOf(3) > 0.99 && shareOf(4) > 0 && shareOf(4) < 0.001);
});
