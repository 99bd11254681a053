/**
 * The interface between the coordinator and the handover, which `replication/handover/` implements.
 *
 * A role is the right to coordinate the keys of one partition. Its linearizable buckets have a role
 * of their own, because a replica that cannot lead the commit log can still coordinate the others.
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/ring/node-id.ts";

export const ROLES_PER_PARTITION = 2;

export function roleOf(partition: number, isLinearizable: boolean): number {
  return partition * ROLES_PER_PARTITION + Number(isLinearizable);
}

/** A request that waits for a role. */
export interface RoleWaiter {
  /** Whether the request needs the grant of this peer. */
  needs(peer: NodeId): boolean;
  /** Whether the peer gets a claim, which tells it of its successor even if no grant is needed. */
  asks(peer: NodeId): boolean;
  onGrant(now: Instant): void;
}

export interface LocalRoles {
  /** Whether every replica that is up has granted the role, or every one in this node's region. */
  holds(role: number, isLocal: boolean): boolean;
  /**
   * Claims the role, and notifies the waiter of each grant until `stopWaiting`. Returns the time
   * since which all peers that it still needs have been silent, or -Infinity if there are none.
   */
  claim(now: Instant, role: number, waiter: RoleWaiter): Instant;
  stopWaiting(role: number, waiter: RoleWaiter): void;
  /** The node to which this one has last granted the role, unless it has coordinated since. */
  coordinatorOf(role: number): NodeId | undefined;
  isGrantedBy(role: number, peer: NodeId): boolean;
  /** Whether the peer has claimed the role, and this node has yet to grant it. */
  isClaimedBy(role: number, peer: NodeId): boolean;
  /** Records that this node goes on as the coordinator, after it has waited for the role. */
  onTakenOver(role: number): void;
  /** Reports a read or a proposal of the peer. A former coordinator is told of its successor. */
  onRequest(role: number, peer: NodeId): void;
  /** Whether the peer had the role before its present holder, which has not used it here yet. */
  isUnusedSince(role: number, peer: NodeId): boolean;
  /** Whether this node, the coordinator at that time, has neither got nor given a grant since. */
  hasNoGrantSince(role: number, at: Instant): boolean;
  /** Discards the grant of a peer that knows of a later coordinator. */
  onDeposed(role: number, peer: NodeId): void;
  /** A number that changes whenever another node may have coordinated. Earlier reads are void. */
  termOf(role: number): number;
  /** Whether this node has just started, and a possible holder of the role has yet to connect. */
  isConnecting(now: Instant, role: number, isLocal: boolean): boolean;
  /** Returns the peer that has just claimed the role from this node. */
  successorOf(now: Instant, role: number): NodeId | undefined;
  /** Whether this node has received a grant of the role within the last request timeout. */
  isNew(now: Instant, role: number): boolean;
}
