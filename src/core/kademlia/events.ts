/**
 * Events emitted by an overlay node. Contacts are not cluster members, so losing one has no effect
 * on partition ownership.
 */
import type { RpcType } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { NodeId } from "../model/ring/node-id.ts";

export type KademliaEvent =
  /** A node responded and was added to the routing table. */
  | { readonly kind: "contact-added"; readonly node: NodeId }
  /** Two consecutive requests to the contact timed out. */
  | { readonly kind: "contact-stale"; readonly node: NodeId }
  | { readonly kind: "rpc-completed"; readonly type: RpcType; readonly elapsedMs: number }
  /** A request to another node timed out, or its address was unreachable. */
  | { readonly kind: "rpc-failed"; readonly type: RpcType }
  /** A read found `count` stale replicas, and sends them the merged record. */
  | { readonly kind: "record-repaired"; readonly keyId: OverlayId; readonly count: number }
  | {
      readonly kind: "lookup-finished";
      readonly target: OverlayId;
      /** Hops from the local routing table to the closest responder. */
      readonly hops: number;
      readonly queries: number;
      readonly timeouts: number;
      readonly elapsedMs: number;
    }
  /** The record was sent to the closest nodes again, and `acks` of them stored it. */
  | { readonly kind: "record-republished"; readonly keyId: OverlayId; readonly acks: number }
  /** `count` records were sent to a new neighbor that is now one of their replicas. */
  | { readonly kind: "records-transferred"; readonly to: NodeId; readonly count: number }
  /** The local copy was removed, because closer nodes store the record or it expired. */
  | {
      readonly kind: "record-dropped";
      readonly keyId: OverlayId;
      readonly reason: "transferred" | "expired";
    }
  | { readonly kind: "record-rejected"; readonly keyId: OverlayId; readonly from: NodeId };
