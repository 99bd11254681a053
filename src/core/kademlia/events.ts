/**
 * What a node observed of its overlay. Contacts are acquaintances, not members: that one is lost
 * says nothing about who owns what.
 */
import type { OverlayId } from "./overlay-id.ts";
import type { NodeId } from "../model/ring/node-id.ts";

export type KademliaEvent =
  /** Somebody answered, and is known from now on. */
  | { readonly kind: "contact-added"; readonly node: NodeId }
  /** Two questions in a row went unanswered. */
  | { readonly kind: "contact-stale"; readonly node: NodeId }
  | {
      readonly kind: "lookup-finished";
      readonly target: OverlayId;
      /** From contacts of this node to the closest that answered. */
      readonly hops: number;
      readonly queries: number;
      readonly timeouts: number;
      readonly elapsedMs: number;
    }
  /** The closest nodes to a place were given the record again; `held` of them said so. */
  | { readonly kind: "record-republished"; readonly keyId: OverlayId; readonly acks: number }
  /** So many records were sent to a new neighbour, to whom they belong as well. */
  | { readonly kind: "records-transferred"; readonly to: NodeId; readonly count: number }
  /** Others hold it who are closer, or its time is over. */
  | {
      readonly kind: "record-dropped";
      readonly keyId: OverlayId;
      readonly reason: "transferred" | "expired";
    }
  | { readonly kind: "record-rejected"; readonly keyId: OverlayId; readonly from: NodeId };
