import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout } from "../../../model/ring/layout.ts";
import { type NodeId, nodeId } from "../../../model/node-id.ts";
import { balancedPlacement } from "../../../model/ring/placement/balanced-placement.ts";
import { planLayout } from "../../../model/ring/placement/placement.ts";
import { DEFAULT_LAYOUT_CONFIG } from "../layout-config.ts";
import { TransferReceiver, type TransferReceiverDeps } from "./transfer-receiver.ts";

test("transfer receiver: an offer of a removed node does not block the offers of members", () => {
  const [self, member, removed] = [nodeId("a"), nodeId("b"), nodeId("c")];
  const nodes = [self, member].map((id) => ({ id, address: "", weight: 1, zone: "" }));
  const plan = { epoch: 2, clusterId: "test", replicas: 1, partitionCount: 16, nodes };
  const layout = planLayout(balancedPlacement, plan);
  assert.ok(layout instanceof Layout);
  const asked: NodeId[] = [];
  const deps = {
    self,
    config: { ...DEFAULT_LAYOUT_CONFIG, transfersMax: 1 },
    send: (to: NodeId) => void asked.push(to),
    isUp: () => true,
    downtime: { isLongDown: () => false },
    createTimer: () => ({ start: () => {}, update: () => {} }),
  } as unknown as TransferReceiverDeps;
  const receiver = new TransferReceiver(deps, layout, 0);
  receiver.pullStaleRows(0, removed, 0, () => {});
  receiver.pullStaleRows(0, member, 1, () => {});
  assert.deepEqual(asked, [member]);
});
