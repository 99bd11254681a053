import assert from "node:assert/strict";
import { test } from "node:test";
import type { Membership } from "../cluster/membership/membership.ts";
import { Reachability } from "../cluster/membership/reachability.ts";
import type { Key } from "../model/keys/key.ts";
import { keyOf } from "../model/keys/key.ts";
import { Layout } from "../model/ring/layout.ts";
import { type NodeId, nodeId } from "../model/node-id.ts";
import { Fallbacks } from "../model/ring/fallbacks.ts";
import type { CoordinatorEnv } from "./env.ts";
import type { AdmittedRequest } from "./operation.ts";
import { FallbackSelector } from "./fallback-selector.ts";

const KEY: Key = keyOf("b", "k");
const OWNERS = ["a", "b", "c"];
const PARTITIONS = 16;
const OTHERS = ["p", "q", "r", "s"];

interface Faults {
  readonly degraded?: readonly NodeId[];
  readonly suspects?: readonly NodeId[];
  /** A node that is a replica for the request, but no longer in the layout's list of owners. */
  readonly formerReplica?: NodeId;
  readonly zones?: Readonly<Record<string, string>>;
}

class Fixture {
  readonly reach: Reachability;
  /** The fallback order that all nodes share. */
  readonly order: readonly NodeId[];
  readonly fallbackSelector: FallbackSelector;

  constructor({ degraded = [], suspects = [], zones = {}, formerReplica }: Faults = {}) {
    const ids = [...OWNERS, ...OTHERS].map(nodeId);
    const layout = new Layout({
      epoch: 1,
      clusterId: "t",
      strategy: "by-hand",
      replicas: 3,
      partitionCount: PARTITIONS,
      nodes: ids.map((id) => ({ id, address: `${id}:1`, weight: 1, zone: zones[id] ?? "" })),
      ownerIndexes: Uint16Array.from(Array.from({ length: PARTITIONS }, () => [0, 1, 2]).flat()),
    });
    const membership = { isDown: () => false };
    this.reach = new Reachability(membership as unknown as Membership, (id) =>
      degraded.includes(id),
    );
    for (const id of ids) this.reach.onConnected(id, 1);
    for (const id of suspects) this.reach.onMemberState(id, "suspect");
    const fallbacks = new Fallbacks();
    this.order = fallbacks.of(layout, 0);
    const effects = { emit: () => {} };
    const env = { fallbacks, liveness: this.reach, layout: () => layout, effects };
    const writeReplicas = layout.owners(0).concat(formerReplica ?? []);
    const admitted = { rowId: { partition: 0, key: KEY }, writeReplicas };
    this.fallbackSelector = new FallbackSelector(
      env as unknown as CoordinatorEnv,
      admitted as unknown as AdmittedRequest,
    );
  }

  /** All fallbacks, in the order in which a write selects them. */
  get chosen(): readonly NodeId[] {
    return this.order.map(() => this.fallbackSelector.next(2)!);
  }
}

const [FIRST, SECOND, THIRD, FOURTH] = new Fixture().order as [NodeId, NodeId, NodeId, NodeId];

test("fallbacks: a write prefers healthy nodes, then degraded, then unresponsive or suspected", () => {
  const fixture = new Fixture({ degraded: [FIRST], suspects: [SECOND] });
  fixture.reach.onUnresponsive(THIRD);
  assert.deepEqual(fixture.chosen, [FOURTH, FIRST, SECOND, THIRD]);
});

test("fallbacks: among degraded nodes, one in a zone without a replica comes first", () => {
  const zones = { a: "1", b: "2", c: "3", p: "4", q: "1", r: "2", s: "3" };
  const fixture = new Fixture({ zones, degraded: OTHERS.map(nodeId) });
  assert.equal(fixture.order[0], "p");
  // This makes its cost 0.05 ms higher than that of the others.
  fixture.reach.onResponse(nodeId("p"), 0.3);
  assert.equal(fixture.chosen[0], "p");
});

test("fallbacks: a read follows the shared order, regardless of node health", () => {
  const { order, reach, fallbackSelector } = new Fixture({ degraded: [FIRST], suspects: [SECOND] });
  reach.onUnresponsive(THIRD);
  assert.deepEqual(
    order.map(() => fallbackSelector.nextInOrder(2)),
    order,
  );
});

test("rule D15: no node is chosen twice, and none that is a replica for the request", () => {
  const { chosen } = new Fixture({ formerReplica: SECOND });
  assert.deepEqual(chosen, [FIRST, THIRD, FOURTH, undefined]);
});

test("fallbacks: a late acknowledgment still counts for its replica, once", () => {
  const { fallbackSelector } = new Fixture();
  const [first, second] = [fallbackSelector.next(2)!, fallbackSelector.next(2)!];
  assert.ok(fallbackSelector.isAwaited(first) && fallbackSelector.isAwaited(second));
  assert.equal(fallbackSelector.onLost(second), 2);
  assert.ok(fallbackSelector.isAnyAwaited(2));
  assert.equal(fallbackSelector.onAck(first), 2);
  assert.ok(!fallbackSelector.isAwaited(first) && !fallbackSelector.isAnyAwaited(2));
});
