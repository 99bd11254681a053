import assert from "node:assert/strict";
import { test } from "node:test";
import type { OnCompleted } from "../../protocol/completions.ts";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import { withVoters } from "../../model/ring/changes/change-steps.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { PersistedLayout } from "./persisted-layout.ts";
import { SystemRows } from "./system-rows.ts";
import type { RowStore } from "./row-store.ts";

function planned(epoch: number, partitionCount: number): Layout {
  const layout = planLayout(balancedPlacement, {
    epoch,
    clusterId: "test",
    replicas: 1,
    partitionCount,
    nodes: [{ id: nodeId("a"), address: "", weight: 1, zone: "" }],
  });
  assert.ok(layout instanceof Layout);
  return layout;
}

test("persisted layout: adopts a later layout once durable, but never another partition count", () => {
  const writes: OnCompleted[] = [];
  const systemRows = new SystemRows(
    { get: () => undefined, persist: (_, done) => void writes.push(done) },
    { high: 0, low: 1 },
  );
  const persisted = new PersistedLayout(planned(1, 16), systemRows, () => {});
  persisted.offer(planned(3, 32));
  persisted.offer(planned(2, 16));
  assert.equal(persisted.current.epoch, 1);
  for (const done of writes) done(0, "durable");
  assert.equal(persisted.current.epoch, 2);
});

test("persisted layout: a restored disk has no vote and has seen no election", () => {
  const rows = new Map<string, Uint8Array | undefined>();
  const writes: OnCompleted[] = [];
  const store: Pick<RowStore, "get" | "persist"> = {
    get: (_, key) => rows.get(key),
    persist: ({ key, row }, done) => {
      rows.set(key, row);
      writes.push(done);
    },
  };
  const systemRows = new SystemRows(store, { high: -1, low: 1 });
  const firstElectionOf = (boot: SystemRows, received: Layout): number => {
    const persisted = new PersistedLayout(planned(1, 16), boot, () => {});
    persisted.offer(received);
    for (const done of writes.splice(0)) done(0, "durable");
    return persisted.firstElection;
  };
  const elected = (epoch: number): Layout => withVoters(planned(epoch - 1, 16), [[nodeId("a")]]);
  assert.deepEqual(
    [firstElectionOf(systemRows, elected(2)), firstElectionOf(systemRows, elected(3))],
    [2, 2],
  );
  systemRows.putStamped("vote", Uint8Array.of(7), () => {});
  const restored = new SystemRows(store, { high: -1, low: 2 });
  assert.deepEqual(
    [systemRows.getStamped("vote"), restored.getStamped("vote")],
    [Uint8Array.of(7), undefined],
  );
  assert.equal(firstElectionOf(restored, elected(9)), 9);
});
