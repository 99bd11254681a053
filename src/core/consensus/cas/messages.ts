/**
 * What owners say to each other about the registers of `cas` buckets, beside the messages of the
 * registers themselves.
 *
 *     an owner                              the others
 *        │── enrol (who it is) ───────────────▶│  write it down: once known, a node is not another
 *        │◀──────────────────────── enrolled ──│  one under its name, unless it says that it was
 *        │◀─────────────────────── enrol-ask ──│  of one that has lost what it wrote down
 *
 *     new owner                             old owners
 *        │── registers-ask (page 0) ──────────▶│  once they go by the epoch of the question
 *        │◀───────────────── registers-told ───│  keys, page by page
 *
 *     who runs a change for another node    that node
 *        │── wanted-ask (the change) ─────────▶│  what it has sent may have come long after it was
 *        │◀────────────────────────── wanted ──│  done elsewhere
 *
 * The first two are repeated until they are answered.
 */
import type { Key } from "../../model/ring/key.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import type { PaxosMessage } from "../paxos/messages.ts";

export interface EnrollRequest {
  readonly kind: "enroll-request";
  /** What the node is known by as one who votes: 64 bits, each half as u32. */
  readonly high: number;
  readonly low: number;
  /** The epoch that began when it last had lost votes; 0 when it knows of no such loss. */
  readonly since: number;
}

export interface EnrollResponse {
  readonly kind: "enroll-response";
  readonly high: number;
  readonly low: number;
  /** False when another identity is known under that name: its votes are lost. */
  readonly isAccepted: boolean;
}

export interface ListRegistersRequest {
  readonly kind: "list-registers-request";
  readonly id: number;
  readonly partition: number;
  /** Of the partition. */
  readonly epoch: number;
  readonly page: number;
}

export interface ListRegistersResponse {
  readonly kind: "list-registers-response";
  readonly id: number;
  readonly page: number;
  readonly isLast: boolean;
  /** It has heard of registers at all. */
  readonly isUsed: boolean;
  /** It has lost no votes, as far as others know: what it does not name, it never held. */
  readonly isIntact: boolean;
  /** Of the partition: up to here removed tombstones are forgotten. */
  readonly floor: Ballot;
  readonly keys: readonly Key[];
}

export interface PendingCheckRequest {
  readonly kind: "pending-check-request";
  /** Of the request at the node that has sent it on. */
  readonly request: number;
  /** Of the operation at the node that was asked: comes back. */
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

/** What owners tell each other about the registers of `cas` buckets. */
export interface CasEnvelope {
  readonly kind: "cas";
  readonly payload: CasMessage;
}

export function casEnvelope(payload: CasMessage): CasEnvelope {
  return { kind: "cas", payload };
}
