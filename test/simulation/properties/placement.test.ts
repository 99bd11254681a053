import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import * as fc from "fast-check";
import { balanceOf } from "#src/core/model/ring/placement/balance.ts";
import { balancedPlacement } from "#src/core/model/ring/placement/balanced-placement.ts";
import { fairShares } from "#src/core/model/ring/placement/fair-shares.ts";
import { Layout, type LayoutNode } from "#src/core/model/ring/layout.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import {
  movement,
  planLayout,
  type PlacementStrategy,
} from "#src/core/model/ring/placement/placement.ts";
import { positionsIn } from "#src/core/model/ring/positions.ts";
import { ringPlacement, xorPlacement } from "#src/core/model/ring/placement/token-placement.ts";
import { checkZones, zonesOf } from "#src/core/model/ring/placement/zones.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const BY_TOKENS: readonly PlacementStrategy[] = [ringPlacement(), xorPlacement()];
const STRATEGIES: readonly PlacementStrategy[] = [balancedPlacement, ...BY_TOKENS];

interface Shape {
  readonly partitionCount: number;
  readonly replicas: number;
}

function node(index: number, weight = 1, zone = ""): LayoutNode {
  return { id: nodeId(`node-${1000 + index}`), address: `host-${index}:7000`, weight, zone };
}

function nodesOf(count: number): LayoutNode[] {
  return Array.from({ length: count }, (_, index) => node(index));
}

function plan(
  strategy: PlacementStrategy,
  shape: Shape,
  nodes: readonly LayoutNode[],
  previous?: Layout,
): Layout {
  const epoch = (previous?.epoch ?? 0) + 1;
  const layout = planLayout(strategy, { ...shape, epoch, clusterId: "test", nodes, previous });
  assert.ok(layout instanceof Layout, "problem" in layout ? layout.problem : "");
  return layout;
}

interface Change {
  readonly layout: Layout;
  readonly joined: Layout;
  readonly left: Layout;
}

/** Plans a cluster, and the same cluster after one node joins and after one node leaves. */
function changes(strategy: PlacementStrategy, count: number, shape: Shape): Change {
  const nodes = nodesOf(count + 1);
  const layout = plan(strategy, shape, nodes.slice(0, count));
  return {
    layout,
    joined: plan(strategy, shape, nodes, layout),
    left: plan(strategy, shape, nodes.slice(1, count), layout),
  };
}

function report(t: TestContext, { layout, joined, left }: Change): void {
  const { strategy, nodes, partitionCount } = layout;
  const { maxOverMean, coordinatorMaxOverMean } = balanceOf(layout);
  const moves = [joined, left].map((to) => {
    const { moved, minimum } = movement(layout, to);
    return `${moved} (minimum ${minimum})`;
  });
  t.diagnostic(
    `${strategy}, ${nodes.length} nodes, ${partitionCount} partitions: replicas ` +
      `max/mean ${maxOverMean.toFixed(3)}, coordinators ` +
      `${coordinatorMaxOverMean.toFixed(3)}; moved on join ${moves[0]}, on leave ` +
      `${moves[1]}`,
  );
}

test("placement, balanced: shares differ by at most one partition and movement is near minimal", (t) => {
  for (const count of [3, 10, 100]) {
    for (const partitionCount of [256, 4096]) {
      const change = changes(balancedPlacement, count, { partitionCount, replicas: 3 });
      report(t, change);
      for (const layout of [change.layout, change.joined, change.left]) assertEvenSplit(layout);
      for (const layout of [change.joined, change.left]) {
        assert.ok(movement(change.layout, layout).ratio <= 1.1);
      }
      // Movement is also low in absolute terms: at most the fair share of the new node.
      const fair = Math.ceil((partitionCount * 3) / (count + 1));
      assert.ok(movement(change.layout, change.joined).moved <= fair);
    }
  }
  const { layout: large } = changes(balancedPlacement, 100, { partitionCount: 4096, replicas: 3 });
  const { maxOverMean, coordinatorMaxOverMean } = balanceOf(large);
  assert.ok(maxOverMean <= 1.02);
  assert.ok(coordinatorMaxOverMean <= 1.02);
});

for (const strategy of BY_TOKENS) {
  const { name } = strategy;

  test(`placement, ${name}: is within 15% of the mean at 100 partitions per node and moves the minimum`, (t) => {
    for (const [count, partitionCount] of [
      [3, 256],
      [3, 1024],
      [10, 1024],
      [100, 16_384],
    ] as const) {
      const change = changes(strategy, count, { partitionCount, replicas: 3 });
      report(t, change);
      const { maxOverMean, coordinatorMaxOverMean } = balanceOf(change.layout);
      assert.ok(maxOverMean <= 1.15, `${maxOverMean}`);
      assert.ok(coordinatorMaxOverMean <= 1.25, `${coordinatorMaxOverMean}`);
      for (const layout of [change.joined, change.left]) {
        assert.equal(movement(change.layout, layout).ratio, 1);
      }
    }
  });

  test(`placement, ${name}: is uneven with too few partitions per node`, (t) => {
    const change = changes(strategy, 100, { partitionCount: 256, replicas: 3 });
    report(t, change);
    const { maxOverMean } = balanceOf(change.layout);
    assert.ok(maxOverMean > 1.5 && maxOverMean < 2.5, `${maxOverMean}`);
  });
}

test("placement, xor: the owners are the nodes with the nearest tokens", () => {
  const layout = plan(xorPlacement(1), { partitionCount: 16, replicas: 3 }, nodesOf(9));
  for (let partition = 0; partition < 16; partition++) {
    const place = partition * 2 ** 28;
    const distances = layout.nodes.map(({ id }) => {
      return {
        id,
        distance: (positionsIn(layout).get(id)! ^ place) >>> 0,
      };
    });
    distances.sort((one, other) => one.distance - other.distance);
    const nearest = distances.slice(0, 3).map(({ id }) => id);
    assert.deepEqual(layout.owners(partition), nearest);
  }
});

test("placement, balanced: spreads the load of a failed node evenly over the others", (t) => {
  const layout = plan(balancedPlacement, { partitionCount: 256, replicas: 3 }, nodesOf(10));
  const together = new Map<string, number>();
  for (let partition = 0; partition < 256; partition++) {
    for (const one of layout.owners(partition)) {
      for (const other of layout.owners(partition)) {
        if (one !== other) together.set(one + other, (together.get(one + other) ?? 0) + 1);
      }
    }
  }
  const mean = (256 * 3 * 2) / (10 * 9);
  const worst = Math.max(...together.values()) / mean;
  t.diagnostic(`partitions shared by a pair of nodes: max/mean ${worst.toFixed(3)}`);
  assert.equal(together.size, 90);
  assert.ok(worst < 1.2);
});

test("placement: weights are respected", (t) => {
  const nodes = Array.from({ length: 10 }, (_, index) => node(index, 1 + (index % 3)));
  for (const [strategy, limit] of [
    [balancedPlacement, 1.02],
    [ringPlacement(), 1.3],
    [xorPlacement(), 1.3],
  ] as const) {
    const layout = plan(strategy, { partitionCount: 4096, replicas: 3 }, nodes);
    const { maxOverMean } = balanceOf(layout);
    t.diagnostic(`${strategy.name}, weights 1 to 3: max/mean ${maxOverMean.toFixed(3)}`);
    assert.ok(maxOverMean <= limit, `${strategy.name} ${maxOverMean}`);
  }
});

test("placement: handles fewer nodes than replicas, including a single node", () => {
  for (const strategy of STRATEGIES) {
    const pair = plan(strategy, { partitionCount: 16, replicas: 3 }, nodesOf(2));
    assert.equal(pair.ownersEach, 2);
    for (let partition = 0; partition < 16; partition++) {
      assert.equal(new Set(pair.owners(partition)).size, 2);
    }
    const three = plan(strategy, { partitionCount: 16, replicas: 3 }, nodesOf(3), pair);
    assert.deepEqual(movement(pair, three), { moved: 16, minimum: 16, ratio: 1 });
    const alone = plan(strategy, { partitionCount: 16, replicas: 3 }, nodesOf(1), three);
    assert.deepEqual(movement(three, alone), { moved: 0, minimum: 0, ratio: 1 });
  }
});

test("placement: is deterministic and independent of node order", () => {
  const nodes = nodesOf(7).map((one, index) => ({ ...one, zone: `z${index % 3}` }));
  const shape = { partitionCount: 256, replicas: 3 };
  // These values change with a strategy or the fingerprint, but not with the engine or machine.
  const golden = {
    balanced: "7d2757e21a72bfda",
    ring: "39745a584e43855f",
    xor: "4286592d0d19df4e",
  };
  for (const strategy of STRATEGIES) {
    const print = plan(strategy, shape, nodes).fingerprint();
    assert.equal(plan(strategy, shape, nodes.toReversed()).fingerprint(), print);
    assert.equal(print, golden[strategy.name as keyof typeof golden]);
  }
});

test("placement: rejects an invalid spec and reports the limit and the actual value", () => {
  const header = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 256 };
  const previous = plan(balancedPlacement, header, nodesOf(3));
  const rejections = [
    [{ ...header, nodes: [] }, /1 to 1024 nodes, got 0/],
    [{ ...header, nodes: nodesOf(1025) }, /got 1025/],
    [{ ...header, nodes: [node(1), node(1)] }, /sorted by id/],
    [{ ...header, nodes: nodesOf(3), replicas: 0 }, /1 to 16, got 0/],
    [{ ...header, nodes: nodesOf(3), partitionCount: 512, previous }, /fixed at 256, got 512/],
  ] as const;
  for (const strategy of STRATEGIES) {
    for (const [spec, problem] of rejections) {
      const outcome = planLayout(strategy, spec);
      assert.match("problem" in outcome ? outcome.problem : "", problem);
    }
  }
});

test("placement: keeps owners distinct and respects zones through any sequence of changes", async () => {
  const member = fc.record({
    weight: fc.oneof(fc.constant(1), fc.integer({ min: 1, max: 8 }), fc.constant(1000)),
    zone: fc.constantFrom("a", "b", "c"),
    present: fc.array(fc.boolean(), { minLength: 4, maxLength: 4 }),
  });
  const members = fc.array(member, { minLength: 1, maxLength: 14 });
  const replicas = fc.array(fc.integer({ min: 1, max: 5 }), { minLength: 4, maxLength: 4 });
  await fc.assert(
    fc.property(
      members,
      replicas,
      fc.constantFrom(...STRATEGIES),
      (candidates, replicasThen, strategy) => {
        let layout: Layout | undefined;
        for (let step = 0; step < 4; step++) {
          const nodes = candidates.flatMap(({ weight, zone, present }, index) =>
            present[step] === true ? [node(index, weight, zone)] : [],
          );
          if (nodes.length === 0) continue;
          const shape = { partitionCount: 64, replicas: replicasThen[step]! };
          const next = plan(strategy, shape, nodes, layout);
          assert.equal(checkZones(next), undefined);
          if (strategy === balancedPlacement) {
            assertSharesReached(next, layout);
            assertCoordinatorsFollowShares(next);
          }
          layout = next;
        }
      },
    ),
    { numRuns: scaled(300) },
  );
});

/** When moves were chosen one at a time, the last removals here moved 10% more than the minimum. */
const COMPLEX_HISTORY = [
  { join: true, pick: 0 },
  { join: false, pick: 46 },
  { join: true, pick: 0 },
  { join: false, pick: 63 },
  { join: false, pick: 39 },
  { join: true, pick: 0 },
  { join: false, pick: 6 },
  { join: false, pick: 0 },
];

test("placement, balanced: stays even and moves little over many changes without zones", async () => {
  const step = fc.record({ join: fc.boolean(), pick: fc.nat(100) });
  await fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 12 }), (steps) => {
      const shape = { partitionCount: 128, replicas: 3 };
      let nodes = nodesOf(5);
      let next = 5;
      let layout = plan(balancedPlacement, shape, nodes);
      for (const { join, pick } of steps) {
        if (join) nodes = [...nodes, node(next++)];
        else if (nodes.length > 3) nodes = nodes.toSpliced(pick % nodes.length, 1);
        const after = plan(balancedPlacement, shape, nodes, layout);
        assertEvenSplit(after);
        const { moved, minimum } = movement(layout, after);
        assert.ok(moved <= minimum * 1.1 + 1, `moved ${moved}, minimum ${minimum}`);
        layout = after;
      }
    }),
    { numRuns: scaled(150), examples: [[COMPLEX_HISTORY]] },
  );
});

/**
 * Asserts that the nodes' owned and coordinated partition counts each differ by at most one. It
 * assumes equal weights and no zones.
 */
function assertEvenSplit(layout: Layout): void {
  const loads = [...balanceOf(layout).perNode.values()];
  for (const count of [
    loads.map(({ partitions }) => partitions),
    loads.map(({ coordinated }) => coordinated),
  ]) {
    assert.ok(Math.max(...count) - Math.min(...count) <= 1, count.join());
  }
}

/**
 * Asserts that every node owns exactly its `fairShares` count, regardless of the previous layout.
 */
function assertSharesReached(layout: Layout, previous: Layout | undefined): void {
  const { nodes, partitionCount, ownersEach } = layout;
  const before = previous === undefined ? undefined : balanceOf(previous).perNode;
  const owned = Uint32Array.from(nodes, ({ id }) => before?.get(id)?.partitions ?? 0);
  const zones = zonesOf(nodes, layout.replicas);
  const shares = fairShares({ nodes, partitionCount, ownersEach, zones, owned });
  const counts = [...balanceOf(layout).perNode.values()].map(({ partitions }) => partitions);
  assert.deepEqual(counts, [...shares]);
}

/** Asserts that each node coordinates 1/N of the partitions that it owns, rounded up or down. */
function assertCoordinatorsFollowShares(layout: Layout): void {
  for (const { partitions, coordinated } of balanceOf(layout).perNode.values()) {
    assert.ok(coordinated >= Math.floor(partitions / layout.ownersEach));
    assert.ok(coordinated <= Math.ceil(partitions / layout.ownersEach));
  }
}
