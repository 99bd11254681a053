/**
 * The `gramme.v1.Admin` service: the status and admin calls that the CLI makes over the native
 * protocol.
 */
import type { JsonObject, MessageInitShape } from "@bufbuild/protobuf";
import { type LayoutView, layoutView } from "../../client/api/layout-view.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeOf } from "../../core/model/node-id.ts";
import { withoutKeys } from "../../core/node/reports/status.ts";
import {
  applyLayout,
  callAdmin,
  controlLayoutChange,
  planLayout,
  startRepair,
} from "../backend/admin-operations.ts";
import type { GatewayBackend, ServedNode } from "../backend/gateway-backend.ts";
import { adminCallerOf, isAdminCall } from "./call-auth.ts";
import type { Admin, GetClusterResponseSchema } from "./generated/gramme/v1/admin_pb.ts";
import { roundToBigInt } from "./replica-service.ts";
import type { Handlers } from "./unary-calls.ts";

export function admin(backend: GatewayBackend): Handlers<typeof Admin> {
  return {
    getHealth: () => {
      const { reasons } = backend.readiness;
      const { id, version, uptimeMs } = backend.node.status();
      const node = nodeOf(id);
      const isReady = reasons.length === 0;
      return { isReady, reasons: [...reasons], node, version, uptimeMs: roundToBigInt(uptimeMs) };
    },
    getStats: async (_request, call) => {
      const status = await backend.monitor.ownStatus();
      const { keys, bytes, hints, openRequests } = status;
      const visible = isAdminCall(call) ? status : withoutKeys(status);
      return {
        keys: roundToBigInt(keys),
        bytes: roundToBigInt(bytes),
        inFlightRequests: openRequests,
        hints: roundToBigInt(hints),
        status: JSON.parse(JSON.stringify(visible)) as JsonObject,
      };
    },
    describeCluster: async () => {
      const view = await backend.monitor.view();
      return {
        ...view.verdict,
        problems: view.problems.map((problem) => ({ ...problem, nodes: [...problem.nodes] })),
        cluster: JSON.parse(JSON.stringify(view)) as JsonObject,
      };
    },
    getCluster: () => toClusterResponse(backend.node),
    planLayout: ({ desired }) => planLayout(backend.node, desired, [], new Map()),
    applyLayout: ({ desired, epoch }, call) =>
      applyLayout(adminCallerOf(backend, call), desired, epoch),
    pauseLayout: (_request, call) => controlLayoutChange(adminCallerOf(backend, call), "pause"),
    resumeLayout: (_request, call) => controlLayoutChange(adminCallerOf(backend, call), "resume"),
    revertLayout: ({ changeId }, call) =>
      controlLayoutChange(adminCallerOf(backend, call), "revert", { changeId }),
    repair: ({ partition }, call) => startRepair(adminCallerOf(backend, call), partition),
    deliverHints: async ({ target }, call) => {
      await callAdmin(adminCallerOf(backend, call), "hints.deliver", {
        target: target || undefined,
      });
      return {};
    },
    dropHints: async ({ target }, call) => {
      await callAdmin(adminCallerOf(backend, call), "hints.drop", { target });
      return {};
    },
  };
}

function toClusterResponse(node: ServedNode): MessageInitShape<typeof GetClusterResponseSchema> {
  const { host } = node;
  const layout = node.layout();
  const view = layoutView(layout);
  const { clusterId, epoch, replicas, partitionCount: partitions, strategy } = view;
  const peers = new Map(node.status().peers.map((peer) => [peer.id, peer]));
  const members = view.nodes.map((member) => {
    const { id, partitions: owned } = member;
    const problem =
      id === nodeOf(host.id) ? "" : (peers.get(id)?.problem ?? "no connection has been made yet");
    return { ...member, owned, isConnected: problem === "", problem };
  });
  return {
    clusterId,
    epoch,
    replicas,
    regionReplicas: view.regionReplicas,
    partitions,
    strategy,
    members,
    ...toLayoutChange(layout, view),
  };
}

function toLayoutChange(layout: Layout, { change }: LayoutView): object {
  if (change === null) return {};
  const id = layout.change!.id;
  const { leaving, replicas, moved, isPaused } = change;
  return { change: { id, leaving: [...leaving], replicas, moved, isPaused } };
}
