import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../core/base/utf8.ts";
import { balancedPlacement } from "../../core/model/ring/placement/balanced-placement.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
import { HEALTHY, type NodeCondition, type Shortage } from "../../core/node/condition.ts";
import { HealthMonitor } from "./health-monitor.ts";

function layoutOf(...names: readonly string[]): Layout {
  const nodes = names.map((name) => ({ id: nodeId(name), address: "", weight: 1, zone: "" }));
  const head = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 16, nodes };
  return planLayout(balancedPlacement, head) as Layout;
}

/** Returns the monitor of n0. */
function monitorOf(layout: () => Layout, full: Shortage | null = null): HealthMonitor {
  return new HealthMonitor({
    self: nodeId("n0"),
    layout,
    condition: () => ({ ...HEALTHY, id: "n0", full }),
    shortage: () => full,
    isConnected: () => true,
    send: () => {},
    emit: () => {},
  });
}

function tell(monitor: HealthMonitor, id: string, fields: Partial<NodeCondition>): void {
  const json = utf8Encode(JSON.stringify({ ...HEALTHY, id, ...fields }));
  monitor.receive(nodeId(id), { kind: "condition", id: 0, isRequest: false, json });
}

test("health monitor: assesses the cluster again only if a condition has changed", () => {
  const layout = layoutOf("n0", "n1");
  const monitor = monitorOf(() => layout);
  tell(monitor, "n1", {});
  const first = monitor.assess();
  tell(monitor, "n1", {});
  assert.equal(monitor.assess(), first);
  tell(monitor, "n1", { isDiskSlow: true });
  assert.equal(monitor.assess().verdict.level, "degraded");
});

test("health monitor: selects the partitions in which a peer has a damaged row", () => {
  const monitor = monitorOf(() => layoutOf("n0", "n1"));
  tell(monitor, "n1", { damaged: [[2, 7, true]] });
  assert.deepEqual(monitor.withDamageOnPeers([1, 2]), [2]);
  tell(monitor, "n1", {});
  assert.deepEqual(monitor.withDamageOnPeers([1, 2]), []);
});

test("health monitor: forgets a full node once it has been removed", (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  let layout = layoutOf("n0", "n1");
  const monitor = monitorOf(() => layout);
  monitor.start();
  tell(monitor, "n1", { full: "disk" });
  t.mock.timers.tick(1_000);
  assert.equal(monitor.fullPeers.size, 1);
  layout = layoutOf("n0");
  t.mock.timers.tick(1_000);
  assert.equal(monitor.fullPeers.size, 0);
  monitor.stop();
});

test("health monitor: a full node is not ready only while another node can take its requests", () => {
  const layout = layoutOf("n0", "n1", "n2");
  const monitor = monitorOf(() => layout, "disk");
  tell(monitor, "n1", { full: "memory" });
  for (const unusable of [{ full: "disk" }, { state: "stopping" }, { waitsFor: ["n1"] }] as const) {
    tell(monitor, "n2", {});
    assert.deepEqual(monitor.shortageReasons(), ["the disk is full"]);
    tell(monitor, "n2", unusable);
    assert.deepEqual(monitor.shortageReasons(), []);
  }
});
