import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../../model/ring/placement/balanced-placement.ts";
import { type Key, keyOf } from "../../../model/keys/key.ts";
import { Layout } from "../../../model/ring/layout.ts";
import { nodeId } from "../../../model/node-id.ts";
import { planLayout } from "../../../model/ring/placement/placement.ts";
import { DEFAULT_LAYOUT_CONFIG } from "../layout-config.ts";
import { PartitionCleanup, type PartitionCleanupDeps } from "./partition-cleanup.ts";

const A = nodeId("a");
const PARTITIONS = 16;
const ROWS_EACH = 40;

function layoutOf(epoch: number, owner: string): Layout {
  const node = { id: nodeId(owner), address: "", weight: 1, zone: "" };
  const plan = { epoch, clusterId: "test", replicas: 1, partitionCount: PARTITIONS };
  const layout = planLayout(balancedPlacement, { ...plan, nodes: [node] });
  assert.ok(layout instanceof Layout);
  return layout;
}

function createCleanup(layout: Layout): { cleanup: PartitionCleanup; erased: () => number } {
  const rows = Array.from({ length: PARTITIONS }, () => {
    return new Set(Array.from({ length: ROWS_EACH }, (_, index) => keyOf("b", `k${index}`)));
  });
  let erased = 0;
  const deps = {
    self: A,
    config: { ...DEFAULT_LAYOUT_CONFIG, cleanupDelayMsMax: 0 },
    rows: {
      scan: (partition: number, _from: unknown, limit: number) => {
        const entries = [...rows[partition]!]
          .slice(0, limit)
          .map((key) => ({ key, row: new Uint8Array(1) }));
        return { entries, next: rows[partition]!.size > limit ? 1 : undefined };
      },
      erase: (partition: number, key: Key) => void (erased += rows[partition]!.delete(key) ? 1 : 0),
    },
    systemRows: {
      putVital: (_name: string, _row: unknown, done: (...all: unknown[]) => void) =>
        done(0, "durable"),
    },
    effects: { emit: () => {} },
    send: () => {},
    isUp: () => true,
    downtime: { isLongDown: () => false },
    createTimer: () => ({ start: () => {}, update: () => {} }),
    hasSent: () => true,
    job: { readyAt: 0, charge: () => {} },
  } as unknown as PartitionCleanupDeps;
  return { cleanup: new PartitionCleanup(deps, layout), erased: () => erased };
}

test("partition cleanup: erases a few rows at a time, regardless of the number of partitions", () => {
  const [before, after] = [layoutOf(1, "a"), layoutOf(2, "b")];
  const { cleanup, erased } = createCleanup(before);
  cleanup.onLayout(0, before, after);
  assert.equal(cleanup.pendingCount, PARTITIONS);
  cleanup.start(0);
  cleanup.advance(0);
  for (const partition of cleanup.partitions) {
    assert.equal(cleanup.isAllVerified, false);
    cleanup.onAck(0, nodeId("b"), {
      kind: "stale-rows-ack",
      partition,
      epoch: after.epochOf(partition),
    });
  }
  assert.equal(cleanup.isAllVerified, true);
  let mostAtOnce = 0;
  for (let now = 0; now < 1_000; now++) {
    const erasedBefore = erased();
    cleanup.advance(now);
    mostAtOnce = Math.max(mostAtOnce, erased() - erasedBefore);
  }
  assert.equal(erased(), PARTITIONS * ROWS_EACH);
  assert.ok(mostAtOnce < ROWS_EACH, `${mostAtOnce} rows erased at once`);
  assert.deepEqual(cleanup.partitions, []);
});

test("partition cleanup: keeps a transferred partition until its owners acknowledge it", () => {
  const [before, after] = [layoutOf(1, "a"), layoutOf(3, "b")];
  const holders = (): unknown => ({ coOwners: ["b"] });
  const moving = {
    partitionCount: PARTITIONS,
    isHolder: () => true,
    holders,
    epochOf: () => 2,
  } as unknown as Layout;
  const { cleanup, erased } = createCleanup(before);
  cleanup.onLayout(0, before, moving);
  cleanup.onLayout(0, moving, after);
  for (let now = 0; now < 100; now++) cleanup.advance(now);
  assert.equal(erased(), 0);
  cleanup.onAck(0, nodeId("b"), {
    kind: "stale-rows-ack",
    partition: 0,
    epoch: after.epochOf(0),
  });
  for (let now = 100; now < 200; now++) cleanup.advance(now);
  assert.equal(erased(), ROWS_EACH);
});
