/** What operators ask of a node, and order it to do: as the command line does over its own wire. */
import type { JsonObject, MessageInitShape } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { type LayoutView, layoutView } from "../../client/api/layout-view.ts";
import type { Backstage, ServedNode } from "../backend/backstage.ts";
import { applyLayout, planLayout, steerLayout } from "../backend/layout-calls.ts";
import { beginRepair, deliverHints, dropHints } from "../backend/upkeep-calls.ts";
import {
  type Admin,
  type GetClusterResponseSchema,
  Steering,
} from "./generated/gramme/v1/admin_pb.ts";
import { whole } from "./replica-service.ts";

const ORDERS: Readonly<Partial<Record<Steering, "back" | "pause" | "resume">>> = {
  [Steering.BACK]: "back",
  [Steering.PAUSE]: "pause",
  [Steering.RESUME]: "resume",
};

export function admin(backstage: Backstage): ServiceImpl<typeof Admin> {
  return {
    getHealth: () => {
      const { reasons } = backstage.readiness;
      const { id: node, version, uptimeMs } = backstage.node.status();
      const isReady = reasons.length === 0;
      return { isReady, reasons: [...reasons], node, version, uptimeMs: whole(uptimeMs) };
    },
    getStats: () => {
      const status = backstage.node.status();
      const { keys, bytes, openRequests, hints } = status;
      return {
        keys: whole(keys),
        bytes: whole(bytes),
        openRequests,
        hints: whole(hints),
        status: JSON.parse(JSON.stringify(status)) as JsonObject,
      };
    },
    getCluster: () => toldCluster(backstage.node),
    planLayout: ({ goal }) => planLayout(backstage.node, goal),
    applyLayout: ({ goal, epoch }) => applyLayout(backstage.node, goal, epoch),
    steerLayout: ({ steering }) => steerLayout(backstage.node, ORDERS[steering]),
    repair: ({ partition }) => ({ left: beginRepair(backstage.node, partition) }),
    deliverHints: ({ target }) => {
      deliverHints(backstage.node, target);
      return {};
    },
    dropHints: ({ target }) => {
      dropHints(backstage.node, target);
      return {};
    },
  };
}

function toldCluster(node: ServedNode): MessageInitShape<typeof GetClusterResponseSchema> {
  const { host } = node;
  const view = layoutView(node.layout());
  const { clusterId, epoch, replicas, partitionCount: partitions, strategy } = view;
  const peers = new Map(node.status().peers.map((peer) => [peer.id, peer]));
  const members = view.nodes.map(({ id, address, weight, zone, partitions: owned, home }) => {
    const problem = id === host.id ? "" : (peers.get(id)?.problem ?? "it was not met yet");
    return { id, address, weight, zone, owned, home, isConnected: problem === "", problem };
  });
  return { clusterId, epoch, replicas, partitions, strategy, members, ...toldChange(view) };
}

function toldChange({ change }: LayoutView): object {
  if (change === null) return {};
  const { leaving, replicas, moved, isPaused } = change;
  return { change: { leaving: [...leaving], replicas, moved, isPaused } };
}
