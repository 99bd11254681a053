import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import { balancedPlacement } from "../../core/model/ring/placement/balanced-placement.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
import { HEALTHY, type NodeCondition } from "../../core/node/condition.ts";
import { HealthMonitor, type HealthMonitorDeps } from "./health-monitor.ts";

function layoutOf(...names: readonly string[]): Layout {
  const nodes = names.map((name) => ({ id: nodeId(name), address: "", weight: 1, zone: "" }));
  const head = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 16, nodes };
  return planLayout(balancedPlacement, head) as Layout;
}

/** Returns the monitor of n0. */
function monitorOf(
  layout: () => Layout,
  own: Partial<NodeCondition> = {},
  deps: Partial<HealthMonitorDeps> = {},
): HealthMonitor {
  return new HealthMonitor({
    self: nodeId("n0"),
    layout,
    condition: () => ({ ...HEALTHY, id: "n0", ...own }),
    storage: () => ({ ...HEALTHY, ...own }),
    probeDisk: async () => {},
    isConnected: () => true,
    send: () => {},
    emit: () => {},
    ...deps,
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

test("health monitor: lists the damaged rows of its peers", () => {
  const monitor = monitorOf(() => layoutOf("n0", "n1"));
  const damaged = [[2, 7, 7, "linearizable"]] as const;
  tell(monitor, "n1", { damaged });
  assert.deepEqual(monitor.damagedOnPeers, damaged);
  tell(monitor, "n1", {});
  assert.deepEqual(monitor.damagedOnPeers, []);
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
  const monitor = monitorOf(() => layout, { full: "disk" });
  tell(monitor, "n1", { full: "memory" });
  for (const unusable of [
    { full: "disk" },
    { stalledWriteMs: 500 },
    { state: "stopping" },
    { waitsFor: ["n1"] },
  ] as const) {
    tell(monitor, "n2", {});
    assert.deepEqual(monitor.storageReasons(), ["the disk is full"]);
    tell(monitor, "n2", unusable);
    assert.deepEqual(monitor.storageReasons(), []);
  }
});

test("health monitor: a node with a stalled disk is not ready, unless all disks are stalled", () => {
  const monitor = monitorOf(() => layoutOf("n0", "n1"), { stalledWriteMs: 500 });
  tell(monitor, "n1", {});
  assert.deepEqual(monitor.storageReasons(), ["the disk is stalled"]);
  tell(monitor, "n1", { stalledWriteMs: 500 });
  assert.deepEqual(monitor.storageReasons(), []);
});

test("health monitor: responds to a poll with the result of a new probe", async () => {
  const own = { stalledWriteMs: 0 };
  const responses: number[] = [];
  const monitor = monitorOf(() => layoutOf("n0", "n1"), own, {
    probeDisk: async () => {
      await Promise.resolve();
      own.stalledWriteMs = 500;
    },
    send: (_to, { id, json }) => {
      if (id === 7) responses.push((JSON.parse(utf8Decode(json)!) as NodeCondition).stalledWriteMs);
    },
  });
  const json = utf8Encode(JSON.stringify({ ...HEALTHY, id: "n1" }));
  monitor.receive(nodeId("n1"), { kind: "condition", id: 7, isRequest: true, json });
  await new Promise(setImmediate);
  assert.deepEqual(responses, [500]);
});

test("health monitor: sends its request counts only while the requests of a member fail", () => {
  const own = { recentWrites: { succeeded: 100, failed: 1, overdue: 0 } };
  let sent = 0;
  const monitor = monitorOf(() => layoutOf("n0", "n1"), own, { send: () => sent++ });
  tell(monitor, "n1", {});
  monitor.assess();
  own.recentWrites = { ...own.recentWrites, succeeded: 200 };
  monitor.assess();
  assert.equal(sent, 1);
  tell(monitor, "n1", { recentWrites: { succeeded: 0, failed: 50, overdue: 0 } });
  assert.deepEqual([monitor.assess().verdict.level, sent], ["healthy", 2]);
  tell(monitor, "n1", { recentWrites: { succeeded: 0, failed: 500, overdue: 0 } });
  assert.equal(monitor.assess().verdict.level, "unavailable");
});
