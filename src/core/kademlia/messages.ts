/**
 * The four requests of Kademlia, and their replies.
 *
 *     ping                    pong       liveness check
 *     find-node (target)      nodes      the closest known contacts
 *     find-value (target)     nodes      the same, plus the record if the node has it
 *     store (target, record)  stored     keep the record until it expires
 *
 * Delivery is best effort: lost, duplicated and delayed messages affect only latency. The size of a
 * reply is bounded regardless of the request.
 */
import type { NodeId } from "../model/node-id.ts";
import type { OverlayId } from "./overlay-id.ts";

/** Limit on the contacts in one reply. */
export const CONTACTS_MAX = 32;
/** Limit on the size of a record's value. */
export const RECORD_BYTES_MAX: number = 8 * 1024;

export interface Contact {
  /** It changes when the node gets another position. */
  readonly id: OverlayId;
  readonly node: NodeId;
  /** Empty for a client, which sends requests but receives none. */
  readonly address: string;
}

export interface OverlayRecord {
  /** The overlay does not interpret the value. */
  readonly value: string;
  /** The remaining TTL. It is relative, so nodes do not need synchronized clocks. */
  readonly remainingMs: number;
}

export interface FindRequest {
  readonly kind: "find-node" | "find-value";
  readonly target: OverlayId;
}

export type KademliaRequest =
  | { readonly kind: "ping" }
  | FindRequest
  | { readonly kind: "store"; readonly target: OverlayId; readonly record: OverlayRecord };

export type KademliaReply =
  | { readonly kind: "pong" }
  | {
      readonly kind: "nodes";
      readonly contacts: readonly Contact[];
      readonly record?: OverlayRecord | undefined;
    }
  /** `isStored` is false if the node has reached its limit of records. */
  | { readonly kind: "stored"; readonly isStored: boolean };

export type RpcType = KademliaRequest["kind"];

export const PING: KademliaRequest = { kind: "ping" };
