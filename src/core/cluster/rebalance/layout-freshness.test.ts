import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { LayoutFreshness } from "./layout-freshness.ts";
import type { SystemRows } from "./system-rows.ts";

test("layout freshness: on a new disk, only another node confirms the layout, not its own process", () => {
  const nodes = ["a", "b"].map((id) => {
    return { id: nodeId(id), address: "", weight: 1, zone: "", processes: 2 };
  });
  const spec = { epoch: 1, clusterId: "test", replicas: 1, partitionCount: 16, nodes };
  const layout = planLayout(balancedPlacement, spec) as Layout;
  const rows = { getStamped: () => undefined, putStamped: () => {} } as unknown as SystemRows;
  const deps = { systemRows: rows, layout: () => layout, isTrusted: false, onKnown: () => {} };
  const createTimer = () => ({ start: () => {}, update: () => {} });
  const freshness = new LayoutFreshness({ self: nodeId("a"), createTimer, ...deps });
  freshness.onConnected(0, nodeId("a~p1"), 1);
  freshness.advance(1_000);
  assert.equal(freshness.isKnown, false);
  freshness.onConnected(1_000, nodeId("b~p1"), 1);
  assert.equal(freshness.isKnown, true);
});
