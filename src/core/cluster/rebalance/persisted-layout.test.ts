import assert from "node:assert/strict";
import { test } from "node:test";
import type { OnCompleted } from "../../protocol/completions.ts";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { PersistedLayout } from "./persisted-layout.ts";
import { SystemRows } from "./system-rows.ts";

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
