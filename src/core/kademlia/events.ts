/**
 * What a node observed of its overlay. Contacts are acquaintances, not members: that one is lost
 * says nothing about who owns what.
 */
import type { OverlayId } from "./overlay-id.ts";
import type { NodeId } from "../model/ring/node-id.ts";

export type KademliaFact =
  /** Somebody answered, and is known from now on. */
  | { readonly kind: "contact-met"; readonly node: NodeId }
  /** Two questions in a row went unanswered. */
  | { readonly kind: "contact-silent"; readonly node: NodeId }
  | {
      readonly kind: "look-up-finished";
      readonly target: OverlayId;
      /** From contacts of this node to the closest that answered. */
      readonly hops: number;
      readonly asked: number;
      readonly silent: number;
      readonly elapsedMs: number;
    }
  /** The closest nodes to a place were given the record again; `held` of them said so. */
  | { readonly kind: "record-republished"; readonly place: OverlayId; readonly held: number }
  /** So many records were sent to a new neighbour, to whom they belong as well. */
  | { readonly kind: "records-handed-over"; readonly to: NodeId; readonly count: number }
  /** Others hold it who are closer, or its time is over. */
  | {
      readonly kind: "record-dropped";
      readonly place: OverlayId;
      readonly reason: "handed-on" | "expired";
    }
  | { readonly kind: "record-refused"; readonly place: OverlayId; readonly from: NodeId };
