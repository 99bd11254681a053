/**
 * Events emitted by the failure detector. They reflect only this node's view and never change the
 * ownership of a key (liveness is not ownership).
 *
 * Most events report a change in a member's state. Events about rejected or cloned nodes are
 * alarms, because two processes with one identity would issue the same dots. Alarms are
 * rate-limited regardless of how many messages the offending node sends.
 */
import type { MemberState, MemberRejectionReason } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";

export type MembershipEvent =
  | {
      readonly kind: "member-changed";
      readonly member: NodeId;
      /** Undefined for a previously unknown member. */
      readonly before: MemberState | undefined;
      readonly state: MemberState;
      readonly generation: number;
      readonly incarnation: number;
      /** The source: this node's own verdict, gossip (also from the member), or a sync. */
      readonly by: "self" | "gossip" | "sync";
    }
  /** A member that is not in the layout was down for `forgetAfterMs` and has been dropped. */
  | { readonly kind: "member-reaped"; readonly member: NodeId }
  /** The member table is full. */
  | { readonly kind: "member-ignored"; readonly member: NodeId; readonly membersMax: number }
  /** This node refuted an accusation against itself. */
  | { readonly kind: "accusation-refuted"; readonly incarnation: number }
  /** A local timer fired `lateMs` late. The node accuses no member until it has caught up. */
  | { readonly kind: "stall-detected"; readonly lateMs: number }
  /** This node rejected a message and sent the reason to its sender. */
  | {
      readonly kind: "member-rejected";
      readonly from: NodeId;
      readonly reason: MemberRejectionReason;
    }
  /** A peer rejected a membership message from this node. */
  | { readonly kind: "rejected-by"; readonly peer: NodeId; readonly reason: MemberRejectionReason }
  /**
   * Two processes run with the same ID and generation, or a later generation of this node's own ID
   * is running. A node stops when it learns of a later generation of itself.
   */
  | {
      readonly kind: "clone-detected";
      readonly member: NodeId;
      readonly generation: number;
      /** The previously known generation. */
      readonly known: number;
    };
