/**
 * The messages that owners exchange about the registers of `cas` buckets, in addition to Paxos.
 *
 *     an owner                              other members
 *        │── enroll-request (voter ID) ───────▶│  they store the ID, and reject a different one for
 *        │◀───────────────── enroll-response ──│  this node unless it declares a loss
 *        │◀────────────────── enroll-solicit ──│  from a node that lost the stored IDs
 *
 *     new owner                             old owners
 *        │── list-registers-request (page 0) ─▶│  served once they have the request's epoch
 *        │◀───────── list-registers-response ──│  keys, page by page
 *
 *     node running a forwarded change       forwarding node
 *        │── pending-check-request ───────────▶│  is it still waiting for this change? If not, the
 *        │◀────────── pending-check-response ──│  change is stale and must not be proposed
 *
 * Enrollment and list requests are repeated until they get a response.
 */
import type { Key } from "../../model/ring/key.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import type { PaxosMessage } from "../paxos/messages.ts";

export interface EnrollRequest {
  readonly kind: "enroll-request";
  /** The sender's 64-bit voter ID, as two u32 halves. */
  readonly high: number;
  readonly low: number;
  /**
   * The layout epoch that was agreed on after the sender last lost its Paxos state, which fences
   * off its earlier votes. It is 0 if the sender knows of no such loss.
   */
  readonly since: number;
}

export interface EnrollResponse {
  readonly kind: "enroll-response";
  readonly high: number;
  readonly low: number;
  /** False if a different voter ID is stored for the requester, which has thus lost its state. */
  readonly isAccepted: boolean;
}

export interface ListRegistersRequest {
  readonly kind: "list-registers-request";
  readonly id: number;
  readonly partition: number;
  /** The partition's epoch. */
  readonly epoch: number;
  readonly page: number;
}

/** The request of a node's own host, which may limit the listing to the keyspaces of a bucket. */
export interface LocalListRegistersRequest extends ListRegistersRequest {
  readonly keyspaces?: readonly string[];
}

export interface ListRegistersResponse {
  readonly kind: "list-registers-response";
  readonly id: number;
  readonly page: number;
  readonly isLast: boolean;
  /** Whether the sender knows that registers are in use in this cluster. */
  readonly isUsed: boolean;
  /** The sender has lost no state as far as its peers know, so it never held an unlisted key. */
  readonly isIntact: boolean;
  /** The partition's floor: the highest ballot of a removed tombstone. */
  readonly floor: Ballot;
  readonly keys: readonly Key[];
}

export interface PendingCheckRequest {
  readonly kind: "pending-check-request";
  /** The request's ID on the forwarding node. */
  readonly request: number;
  /** The operation's ID on the executing node. The response echoes it. */
  readonly id: number;
}

export interface PendingCheckResponse {
  readonly kind: "pending-check-response";
  readonly id: number;
  readonly isPending: boolean;
}

export type CasMessage =
  | PaxosMessage
  | EnrollRequest
  | EnrollResponse
  | { readonly kind: "enroll-solicit" }
  | ListRegistersRequest
  | ListRegistersResponse
  | PendingCheckRequest
  | PendingCheckResponse;

/** Wraps a CAS message for the node-to-node transport. */
export interface CasEnvelope {
  readonly kind: "cas";
  readonly payload: CasMessage;
}

export function casEnvelope(payload: CasMessage): CasEnvelope {
  return { kind: "cas", payload };
}
