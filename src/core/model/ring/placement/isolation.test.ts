import assert from "node:assert/strict";
import { test } from "node:test";
import type { BucketSettingsChange } from "../../buckets/catalogue.ts";
import { keyOf } from "../../keys/key.ts";
import { nodeId } from "../../node-id.ts";
import { withBucketPlaced, withMoveSwitched } from "../changes/bucket-move.ts";
import { withBucketSettings } from "../changes/change-steps.ts";
import { Layout } from "../layout.ts";
import { createStrategy } from "./create-strategy.ts";
import { planChange, targetLayoutOf, withIsolation } from "./desired-layout.ts";
import { planLayout } from "./placement.ts";

function valid(planned: Layout | { readonly problem: string }): Layout {
  assert.ok(!("problem" in planned), "problem" in planned ? planned.problem : "");
  return planned;
}

/** Each place is a region and a zone, such as `eu a`. Bucket `b` is in group `main`. */
function clusterOf(places: readonly string[], strategy: "balanced" | "ring" = "balanced"): Layout {
  const nodes = places.map((place, at) => {
    const [zone = "", region] = place.split(" ").reverse();
    return { id: nodeId(`n${at}`), address: "", weight: 1, zone, ...(region && { region }) };
  });
  const spec = { epoch: 1, clusterId: "c", replicas: 3, partitionCount: 64, nodes };
  const layout = valid(planLayout(createStrategy(strategy, undefined), spec));
  return valid(withBucketPlaced(layout, "b", { group: "main" }));
}

function partitionsOf(layout: Layout, id: string): readonly number[] {
  return [...layout.epochs.keys()].filter((each) => layout.nextOwners(each).includes(nodeId(id)));
}

const ZONES = "abcabc".split("");

for (const [name, layout] of [
  ["the balanced placement", clusterOf(Array<string>(7).fill(""))],
  ["the ring placement", clusterOf(Array<string>(7).fill(""), "ring")],
  ["zones", clusterOf(ZONES)],
  [
    "regions",
    clusterOf(["eu", "us"].flatMap((region) => ZONES.map((zone) => `${region} ${zone}`))),
  ],
] as const) {
  test(`isolation: the owners of the group keep only its partition, with ${name}`, () => {
    const partition = layout.partitioner.of(keyOf("b", "k"));
    const isolated = valid(withIsolation(layout, "main", true));
    for (const id of layout.owners(partition)) {
      assert.deepEqual(partitionsOf(isolated, id), [partition]);
    }
    const ended = valid(withIsolation(isolated, "main", false));
    for (const id of layout.owners(partition)) assert.ok(partitionsOf(ended, id).length > 10);
    assert.equal(withIsolation(ended, "main", false), ended);
  });
}

test("isolation: the other nodes must hold all replicas, in all zones", () => {
  for (const zones of [Array<string>(5).fill(""), "abcaab".split("")]) {
    assert.match(JSON.stringify(withIsolation(clusterOf(zones), "main", true)), /add nodes/);
  }
});

test("isolation: a later change keeps it, and replaces an owner within its zone", () => {
  const isolated = valid(withIsolation(clusterOf([...ZONES, "a", "b", "c"]), "main", true));
  const partition = isolated.partitioner.of(keyOf("b", "k"));
  const [leaving, ...staying] = isolated.owners(partition);
  const target = targetLayoutOf(isolated);
  const nodes = target.nodes.filter(({ id }) => id !== leaving);
  const next = valid(planChange(isolated, { ...target, nodes }));
  for (const id of staying) assert.deepEqual(partitionsOf(next, id), [partition]);
  assert.equal(new Set(next.owners(partition).map((id) => next.node(id)!.zone)).size, 3);
});

test("isolation: it outlasts the sharding of its group, but follows no bucket into another", () => {
  const isolated = valid(withIsolation(clusterOf(ZONES), "main", true));
  const staying = new Layout({ ...clusterOf(ZONES).data, catalogue: isolated.catalogue });
  const isIsolatedAfter = (change: BucketSettingsChange): boolean => {
    const moving = valid(withBucketSettings(staying, "b", change));
    return withMoveSwitched(moving, ["b"], { logFenceMs: 0 }).catalogue.placementOf("b").isIsolated;
  };
  assert.deepEqual([{ sharded: true }, { group: false } as const].map(isIsolatedAfter), [
    true,
    false,
  ]);
});
