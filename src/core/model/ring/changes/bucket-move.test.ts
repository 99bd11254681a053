import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type BucketSettingsChange,
  type Catalogue,
  DECLARED_BUCKETS_MAX,
} from "../../buckets/catalogue.ts";
import { isQueue, QUEUE_INDEXES } from "../../buckets/index-definition.ts";
import { nodeId } from "../../node-id.ts";
import { Layout } from "../layout.ts";
import { balancedPlacement } from "../placement/balanced-placement.ts";
import { planLayout } from "../placement/placement.ts";
import {
  becomesLinearizable,
  bucketsMovingWith,
  shardsGroup,
  withBucketPlaced,
  withMoveCanceled,
  withMoveStarted,
  withMoveSwitched,
} from "./bucket-move.ts";
import { startChange, withBucketSettings } from "./change-steps.ts";

type Changes = Readonly<Record<string, BucketSettingsChange>>;

const FENCES = { logFenceMs: 0 };
const MAIN = { group: "main" };
const SHARDED = { sharded: true };
const UNIQUE = { indexes: { byName: { paths: ["name"], unique: true } } };

function valid(planned: Layout | { readonly problem: string }): Layout {
  assert.ok(!("problem" in planned), "problem" in planned ? planned.problem : "");
  return planned;
}

/** Returns a cluster whose buckets have these settings. */
function placed(buckets: Changes, count = 3): Layout {
  const nodes = Array.from({ length: count }, (_, at) => {
    return { id: nodeId(`n${at}`), address: "", weight: 1, zone: "" };
  });
  const spec = { epoch: 1, clusterId: "c", replicas: 3, partitionCount: 16, nodes };
  return Object.entries(buckets).reduce(
    (layout, [bucket, change]) => valid(withBucketPlaced(layout, bucket, change)),
    valid(planLayout(balancedPlacement, spec)),
  );
}

function changed(first: Layout, changes: Changes): Layout {
  return Object.entries(changes).reduce(
    (layout, [bucket, change]) => valid(withBucketSettings(layout, bucket, change)),
    first,
  );
}

test("rule M10: the switch gives every partition a new epoch, and the bucket records it", () => {
  const moving = changed(placed({}), { a: MAIN });
  const { epoch, epochs, catalogue } = withMoveSwitched(moving, ["a"], FENCES);
  const { movedAt, endedAt, isIsolated } = catalogue.placementOf("a");
  assert.deepEqual(new Set([...epochs, movedAt, endedAt]), new Set([epoch]));
  assert.equal(isIsolated, false);
  assert.equal(withMoveCanceled(moving, "a").catalogue.placementOf("a").endedAt, epoch);
});

test("bucket move: the switch stores the group, and no partition for a Redis database", () => {
  const switched = (layout: Layout, bucket: string, change: BucketSettingsChange): Layout =>
    withMoveSwitched(changed(layout, { [bucket]: change }), [bucket], FENCES);
  const left = switched(placed({}), "db0", { group: false });
  assert.deepEqual(left.catalogue.get("db0"), { group: false });
  assert.equal(
    switched(left, "db0", { group: null }).catalogue.placementOf("db0").partition,
    undefined,
  );
  const { catalogue } = switched(placed({ a: MAIN }), "a", { kind: "dynamo" });
  assert.equal(catalogue.placementOf("a").isIsolated, false);
});

test("bucket move: the switch cancels a move whose settings have become invalid", () => {
  const moving = changed(changed(placed({ a: MAIN }), { a: SHARDED }), { a: UNIQUE });
  const { catalogue } = withMoveSwitched(moving, ["a"], FENCES);
  assert.deepEqual([catalogue.isSharded("a"), catalogue.moves.size], [false, 0]);
});

test("bucket move: only a change to the linearizable kind counts as one", () => {
  const layout = changed(placed({ a: { kind: "dynamo" } }), {
    a: { kind: null },
    b: { kind: "dynamo" },
    c: MAIN,
  });
  assert.deepEqual([...layout.catalogue.moves.values()].map(becomesLinearizable), [
    true,
    false,
    false,
  ]);
});

test("sharding: it covers the unsharded buckets of the group, and those that move into it", () => {
  const first = placed({ a: MAIN, b: MAIN, apart: { ...MAIN, ...SHARDED }, kind: MAIN });
  const changes = { joins: MAIN, other: { group: "other" }, kind: { kind: "dynamo" } } as const;
  const sharding = changed(first, { ...changes, a: SHARDED });
  const { catalogue } = changed(sharding, { apart: { kind: "dynamo" } });
  assert.deepEqual(bucketsMovingWith(catalogue, "a").toSorted(), ["a", "b", "joins", "kind"]);
  assert.equal(shardsGroup(catalogue, "kind"), false);
});

test("sharding: it is refused if any bucket of the group cannot be sharded, and during a layout change", () => {
  const indexed = placed({ a: MAIN, b: { ...MAIN, ...UNIQUE } });
  assert.match(JSON.stringify(withBucketSettings(indexed, "a", SHARDED)), /cannot be unique/);
  const changing = startChange(placed({ a: MAIN }), placed({}, 4));
  assert.match(JSON.stringify(withBucketSettings(changing, "a", SHARDED)), /wait for its end/);
});

test("bucket move: the number of moves has a limit, and a first layout needs valid settings", () => {
  const names = Array.from({ length: DECLARED_BUCKETS_MAX }, (_, at) => `b${at}`);
  const full = changed(
    placed({}),
    Object.fromEntries(names.map((name) => [name, { kind: "dynamo" }])),
  );
  assert.ok("problem" in withBucketSettings(full, "last", MAIN));
  assert.ok("problem" in withBucketPlaced(placed({}), "a", { maxKeys: 0 }));
  assert.equal(placed({ db0: { maxKeys: 1 } }).catalogue.placements.size, 0);
});

test("bucket move: only the move of an empty bucket makes it a queue, with its tenant limit", () => {
  const queueOf = (layout: Layout, ifEmpty: boolean, tenantLimit?: number) => {
    const change = { ...MAIN, indexes: QUEUE_INDEXES, ...(tenantLimit && { tenantLimit }) };
    const wanted = layout.catalogue.with("a", change) as Catalogue;
    const moving = valid(withMoveStarted(layout, "a", wanted, ifEmpty));
    const settings = withMoveSwitched(moving, ["a"], FENCES).catalogue.get("a");
    return [moving.catalogue.moves.get("a")!.queueLimit, isQueue(settings), settings?.tenantLimit];
  };
  assert.deepEqual(queueOf(placed({}), true), [0, true, undefined]);
  assert.deepEqual(queueOf(placed({}), true, 2), [2, true, 2]);
  assert.deepEqual(queueOf(placed({}), false, 2), [undefined, false, undefined]);
  const queue = placed({ a: { indexes: QUEUE_INDEXES, tenantLimit: 3 } });
  assert.deepEqual(queueOf(queue, true, 3), [undefined, true, 3]);
});

test("bucket move: the switch keeps the limit of a bucket that has become a queue meanwhile", () => {
  const layout = placed({});
  const change = { ...MAIN, indexes: QUEUE_INDEXES, tenantLimit: 2 };
  const moving = valid(
    withMoveStarted(layout, "a", layout.catalogue.with("a", change) as Catalogue, true),
  );
  const catalogue = moving.catalogue.with("a", { indexes: QUEUE_INDEXES, tenantLimit: 5 });
  const declared = new Layout({ ...moving.data, catalogue: catalogue as Catalogue });
  assert.equal(withMoveSwitched(declared, ["a"], FENCES).catalogue.get("a")?.tenantLimit, 5);
});
