/**
 * The holders of a partition in one epoch, and their quorums. While the partition moves, a quorum
 * is a majority of both the old and the new owners. In a bitmask, bit i stands for holder i.
 */
import { assert } from "../base/assert.ts";
import { bitCount } from "../base/bit-count.ts";
import type { Instant } from "../base/instant.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";

export class Voters {
  readonly epoch: number;
  /** The owners, followed by the other holders. */
  readonly nodes: readonly NodeId[];
  /** The bitmask of all holders. */
  readonly all: number;
  /** The number of owners in a quorum. After most were declared lost, it is all survivors. */
  readonly ownersNeeded: number;
  readonly #owners: number;
  readonly #coOwners: number;

  constructor(layout: Layout, partition: number) {
    const { owners, coOwners, all } = layout.holders(partition);
    assert(all.length <= 32, "the holders of partition {} do not fit into a bitmask", partition);
    this.epoch = layout.epochOf(partition);
    this.nodes = all;
    this.all = this.maskOf(() => true);
    // Rule L32: A majority of the survivors could miss the one that has a chosen entry.
    this.ownersNeeded = layout.hasShrunk(partition) ? owners.length : (owners.length >> 1) + 1;
    this.#owners = this.maskOf((node) => owners.includes(node));
    this.#coOwners = this.maskOf((node) => coOwners.includes(node));
  }

  /** Returns 0 for a node that is not a holder. */
  bitOf(node: NodeId): number {
    const at = this.nodes.indexOf(node);
    return at < 0 ? 0 : 1 << at;
  }

  maskOf(isIncluded: (node: NodeId) => boolean): number {
    let mask = 0;
    for (const [at, node] of this.nodes.entries()) if (isIncluded(node)) mask |= 1 << at;
    return mask;
  }

  hasOwnerQuorum(mask: number): boolean {
    return bitCount(mask & this.#owners) >= this.ownersNeeded;
  }

  isQuorum(mask: number): boolean {
    if (!this.hasOwnerQuorum(mask)) return false;
    // Rule L32: In the epoch before or after this one, the co-owners alone form the quorums.
    return this.#coOwners === 0 || 2 * bitCount(mask & this.#coOwners) > bitCount(this.#coOwners);
  }
}

/**
 * Chooses the voters that confirm a read. Asking only a bare quorum halves the messages of a read.
 * All logs of a node prefer the same peers, so that their requests share envelopes.
 *
 * The choice only affects speed, because a term asks the other voters if a response is late.
 */
export class PromptPeers {
  /** The last time at which each peer was late. */
  readonly #lateAt: Map<NodeId, Instant> = new Map();
  /** The results of `quorumOf` since then. */
  #quorums: WeakMap<Voters, number> = new WeakMap();

  /** Returns a quorum that has the voter `self`, and those peers that were late the longest ago. */
  quorumOf(voters: Voters, self: number): number {
    let mask = this.#quorums.get(voters);
    if (mask !== undefined) return mask;
    const lateAt = (node: NodeId): number => this.#lateAt.get(node) ?? -1;
    mask = self;
    for (const node of voters.nodes.toSorted().sort((one, other) => lateAt(one) - lateAt(other))) {
      if (!voters.isQuorum(mask)) mask |= voters.bitOf(node);
    }
    this.#quorums.set(voters, mask);
    return mask;
  }

  onLate(now: Instant, peer: NodeId): void {
    this.#lateAt.set(peer, now);
    this.#quorums = new WeakMap();
  }
}

/** The resends that a peer gets in each period although it has answered no later request. */
export const BLIND_RESENDS = { count: 4, periodMs: 100 } as const;

interface PeerResends {
  /** The peer has answered a request that was first sent at this time. */
  answeredUpTo: Instant;
  periodEndsAt: Instant;
  blindLeft: number;
}

/**
 * Limits the prepares and entries that all logs of a node send to a peer again.
 *
 * A peer handles its requests in order. If it has answered a later request, an unanswered one was
 * probably lost, and may be resent. Otherwise the request may only be waiting in the peer's queue.
 * If every log then resent its request, a slow peer would get more work than it can ever do. Only a
 * few logs may therefore do so, and their progress lets the others follow after a real loss.
 */
export class ResendLimit {
  readonly #peers: Map<NodeId, PeerResends> = new Map();

  onAnswered(node: NodeId, firstSentAt: Instant): void {
    const peer = this.#peer(node);
    peer.answeredUpTo = Math.max(peer.answeredUpTo, firstSentAt);
  }

  /** Returns whether the request may be sent again now, and counts it if so. */
  take(now: Instant, node: NodeId, firstSentAt: Instant): boolean {
    const peer = this.#peer(node);
    if (peer.answeredUpTo > firstSentAt) return true;
    if (now >= peer.periodEndsAt) {
      peer.periodEndsAt = now + BLIND_RESENDS.periodMs;
      peer.blindLeft = BLIND_RESENDS.count;
    }
    return peer.blindLeft-- > 0;
  }

  #peer(node: NodeId): PeerResends {
    let peer = this.#peers.get(node);
    if (peer === undefined) {
      peer = { answeredUpTo: -Infinity, periodEndsAt: -Infinity, blindLeft: 0 };
      this.#peers.set(node, peer);
    }
    return peer;
  }
}
