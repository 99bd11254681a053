/**
 * Peers that come and go, as everybody in a node hears of it: a connection begins or ends, and
 * members say what they think of each other.
 */
import type { Instant } from "../base/instant.ts";
import type { MembershipEvent } from "../cluster/membership/events.ts";
import type { Membership } from "../cluster/membership/membership.ts";
import type { Reachability } from "../cluster/membership/reachability.ts";
import type { ClusterLayout } from "../cluster/rebalance/cluster-layout.ts";
import type { Registers } from "../consensus/cas/registers.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { Effects } from "../protocol/effects.ts";
import { type Hello, ping } from "../protocol/messages.ts";
import type { AntiEntropy } from "../replication/anti-entropy/anti-entropy.ts";
import type { Coordinator } from "../replication/coordinator/coordinator.ts";
import type { Handoff } from "../replication/handoff/handoff.ts";
import type { TombstoneGc } from "../replication/tombstone-gc/tombstone-gc.ts";
import type { CoreEvent } from "./events.ts";
import type { Message } from "./messages.ts";

export interface PeerEventListeners {
  readonly effects: Effects<Message, CoreEvent>;
  readonly membership: Membership;
  readonly peers: Reachability;
  readonly coordinator: Coordinator;
  readonly handoff: Handoff;
  readonly antiEntropy: AntiEntropy;
  readonly tombstoneGc: TombstoneGc;
  readonly layouts: ClusterLayout;
  readonly registers: Registers;
}

/** So that it learns what has become of it. */
const ALLOWED_FROM_REMOVED: ReadonlySet<Message["kind"]> = new Set([
  "hello",
  "goodbye",
  "membership",
  "layout-request",
  "layout-response",
] as const);

/** No request has this number. */
const LEAVE_PING_ID = 0;

export class PeerEventDispatcher {
  readonly #listeners: PeerEventListeners;
  /** Who may have asked this node something before it heard that it leaves. */
  readonly #leaveUnacked: Set<NodeId> = new Set();

  constructor(listeners: PeerEventListeners) {
    this.#listeners = listeners;
  }

  /**
   * Nobody has waited for a node that was removed: it may hold rows, and writes for others, from
   * before deletions that everybody else has forgotten since.
   */
  accepts(from: NodeId, { kind }: Message): boolean {
    return !this.#listeners.membership.hasRemoved(from) || ALLOWED_FROM_REMOVED.has(kind);
  }

  /** False when it is an older boot of that peer than is known. */
  onHello(now: Instant, from: NodeId, { generation, layoutEpoch, gcEpoch }: Hello): boolean {
    const { effects, membership, peers, handoff, antiEntropy, tombstoneGc } = this.#listeners;
    const { layouts, registers } = this.#listeners;
    if (!peers.onConnected(from, generation)) return false;
    peers.onConfirmed(from, now);
    effects.emit({ kind: "peer-connected", peer: from, generation });
    membership.onConnected(now, from, generation);
    handoff.onConnected(now, from);
    antiEntropy.onPeerUp(now, from);
    tombstoneGc.onPeerUp(now, gcEpoch);
    layouts.onConnected(now, from, layoutEpoch);
    registers.onPeerConnected(from);
    return true;
  }

  onGoodbye(now: Instant, from: NodeId): void {
    const { effects, membership, peers } = this.#listeners;
    peers.onLost(from);
    effects.emit({ kind: "peer-lost", peer: from });
    membership.onLost(from);
    this.#onLost(now, from);
  }

  /** Whoever is called dead or gone will not answer, whatever its connection says. */
  onMemberEvent(now: Instant, event: MembershipEvent): void {
    const { effects, peers, handoff, antiEntropy } = this.#listeners;
    effects.emit(event);
    if (event.kind !== "member-changed") return;
    const { member, state, before } = event;
    const isGone = state === "dead" || state === "left";
    // It was started again since.
    if (isGone && peers.isConnected(member)) return;
    peers.onMemberState(member, state);
    // Who leaves in order is asked nothing new, and answers what it has until its connection ends.
    if (state === "left" && peers.hasConnection(member)) return undefined;
    if (isGone) return this.#onLost(now, member);
    if (before !== "dead" && before !== "left") return;
    handoff.onConnected(now, member);
    antiEntropy.onPeerUp(now, member);
  }

  /** Peers answer behind whatever they had sent until they heard of it. */
  leave(now: Instant): void {
    const { membership, peers, effects } = this.#listeners;
    membership.leave(now);
    for (const peer of membership.members()) {
      if (!peers.isConnected(peer) || !peers.isResponsive(peer)) continue;
      this.#leaveUnacked.add(peer);
      effects.send(peer, ping(LEAVE_PING_ID));
    }
  }

  onPong(from: NodeId, id: number): void {
    if (id === LEAVE_PING_ID) this.#leaveUnacked.delete(from);
  }

  /** Peers that may still ask something of this node, which leaves. */
  get leaveUnackedCount(): number {
    const { peers } = this.#listeners;
    return [...this.#leaveUnacked].filter((peer) => peers.hasConnection(peer)).length;
  }

  #onLost(now: Instant, peer: NodeId): void {
    const { coordinator, handoff, antiEntropy, layouts, registers } = this.#listeners;
    coordinator.onPeerLost(now, peer);
    layouts.onPeerLost(now, peer);
    registers.onPeerLost(now, peer);
    handoff.onLost(now, peer);
    antiEntropy.onPeerLost(now, peer);
  }
}
