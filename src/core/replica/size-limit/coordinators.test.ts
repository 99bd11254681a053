import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { Coordinators } from "./coordinators.ts";
import type { SizeLimitDeps } from "./deps.ts";
import type { UsageReport } from "./messages.ts";

test("size limit coordinators: only connections to other nodes count for isolation", () => {
  const nodes = ["a", "b", "c"].map((id) => {
    return { id: nodeId(id), address: "", weight: 1, zone: "", processes: 2 };
  });
  const spec = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 16, nodes };
  const layout = planLayout(balancedPlacement, spec) as Layout;
  const isBehindAfter = (peer: string, up: readonly string[]): boolean => {
    const deps: Partial<SizeLimitDeps> = {
      self: nodeId("a"),
      layout: () => layout,
      isUp: (id) => id === peer || up.includes(id),
      hasHintsFor: () => false,
      hasRows: () => true,
    };
    const coordinators = new Coordinators(deps as SizeLimitDeps);
    coordinators.onConnected(0, nodeId(peer));
    coordinators.onReport(0, nodeId(peer), { hasHints: false, isBehind: false } as UsageReport);
    return coordinators.isBehind(nodeId("a"));
  };
  assert.equal(isBehindAfter("b", ["a~p1"]), true);
  assert.equal(isBehindAfter("b", ["a~p1", "c"]), false);
  assert.equal(isBehindAfter("a~p1", []), false);
});
