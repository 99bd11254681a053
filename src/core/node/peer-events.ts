/**
 * Forwards changes in peer state to the node's subsystems. A change is either a connection that
 * opens or closes, or a verdict of the failure detector.
 */
import type { Instant } from "../base/instant.ts";
import type { MembershipEvent } from "../cluster/membership/events.ts";
import type { Membership } from "../cluster/membership/membership.ts";
import type { Reachability } from "../cluster/membership/reachability.ts";
import type { ClusterLayout } from "../cluster/rebalance/cluster-layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { Effects } from "../protocol/effects.ts";
import { type Hello, ping } from "../protocol/messages.ts";
import type { AntiEntropy } from "../replication/anti-entropy/anti-entropy.ts";
import type { Collections } from "../replication/collections/collections.ts";
import type { Coordinator } from "../replication/coordinator/coordinator.ts";
import type { Handoff } from "../replication/handoff/handoff.ts";
import type { KeyWatches } from "../replication/key-watch/key-watches.ts";
import type { SizeLimits } from "../replication/size-limit/size-limits.ts";
import type { TombstoneGc } from "../replication/tombstone-gc/tombstone-gc.ts";
import type { CoreEvent } from "./events.ts";
import type { Message } from "./messages.ts";
import type { CommitLogs } from "../consensus/commit-log/commit-logs.ts";

export interface PeerEventListeners {
  readonly effects: Effects<Message, CoreEvent>;
  readonly membership: Membership;
  readonly peers: Reachability;
  readonly coordinator: Coordinator;
  readonly collections: Collections;
  readonly handoff: Handoff;
  readonly antiEntropy: AntiEntropy;
  readonly tombstoneGc: TombstoneGc;
  readonly sizeLimits: SizeLimits;
  readonly layouts: ClusterLayout;
  readonly logs: CommitLogs;
  readonly keyWatches: KeyWatches;
}

/** A removed node may still exchange these messages, so that it can learn of its removal. */
const ALLOWED_FROM_REMOVED: ReadonlySet<Message["kind"]> = new Set([
  "hello",
  "goodbye",
  "membership",
  "layout-request",
  "layout-response",
] as const);

/** The ID of the pings sent on shutdown. No request uses it. */
const LEAVE_PING_ID = 0;

export class PeerEventDispatcher {
  readonly #listeners: PeerEventListeners;
  /** Peers that may have sent requests before they learned that this node is shutting down. */
  readonly #leaveUnacked: Set<NodeId> = new Set();

  constructor(listeners: PeerEventListeners) {
    this.#listeners = listeners;
  }

  /**
   * Whether to process a message. Data from a removed node is dropped, because tombstone GC no
   * longer waits for that node and its rows or hints could resurrect deleted keys.
   */
  accepts(from: NodeId, { kind }: Message): boolean {
    return !this.#listeners.membership.hasRemoved(from) || ALLOWED_FROM_REMOVED.has(kind);
  }

  /**
   * Handles a new connection. Returns false if it comes from an older boot of the peer than one
   * already seen.
   */
  onHello(now: Instant, from: NodeId, { generation, layoutEpoch, gcEpoch }: Hello): boolean {
    const { effects, membership, peers, handoff, antiEntropy, tombstoneGc } = this.#listeners;
    const { layouts, sizeLimits } = this.#listeners;
    if (!peers.onConnected(from, generation)) return false;
    peers.onConfirmed(from, now);
    effects.emit({ kind: "peer-connected", peer: from, generation });
    membership.onConnected(now, from, generation);
    handoff.onConnected(now, from);
    antiEntropy.onPeerUp(now, from);
    tombstoneGc.onPeerUp(now, gcEpoch);
    layouts.onConnected(now, from, layoutEpoch);
    this.#listeners.logs.onPeerLost(from);
    this.#listeners.logs.recovery.schedule(now);
    sizeLimits.onConnected(now, from);
    this.#listeners.keyWatches.reroute(now);
    return true;
  }

  onGoodbye(now: Instant, from: NodeId): void {
    const { effects, membership, peers } = this.#listeners;
    peers.onLost(from);
    effects.emit({ kind: "peer-lost", peer: from });
    membership.onLost(from);
    this.#onLost(now, from);
  }

  /**
   * Treats a member that is declared dead or left as disconnected, even if its socket is still
   * open.
   */
  onMemberEvent(now: Instant, event: MembershipEvent): void {
    const { effects, peers, handoff, antiEntropy, sizeLimits } = this.#listeners;
    effects.emit(event);
    if (event.kind !== "member-changed") return;
    const { member, state, before } = event;
    const isGone = state === "dead" || state === "left";
    // The member has restarted since this verdict.
    if (isGone && peers.isConnected(member)) return;
    peers.onMemberState(member, state);
    // A member that shuts down gracefully gets no new requests, but it answers pending ones until
    // it disconnects.
    if (state === "left" && peers.hasConnection(member)) return undefined;
    if (isGone) return this.#onLost(now, member);
    if (before !== "dead" && before !== "left") return;
    handoff.onConnected(now, member);
    antiEntropy.onPeerUp(now, member);
    sizeLimits.onConnected(now, member);
  }

  /**
   * Announces the shutdown and pings each peer. A peer's pong arrives after every request that the
   * peer sent before it saw the announcement.
   */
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

  /** The number of connected peers that have not yet acknowledged this node's shutdown. */
  get leaveUnackedCount(): number {
    const { peers } = this.#listeners;
    return [...this.#leaveUnacked].filter((peer) => peers.hasConnection(peer)).length;
  }

  #onLost(now: Instant, peer: NodeId): void {
    const { coordinator, handoff, antiEntropy, layouts } = this.#listeners;
    this.#listeners.logs.onPeerLost(peer);
    coordinator.onPeerLost(now, peer);
    this.#listeners.collections.onPeerLost(now, peer);
    layouts.onPeerLost(now, peer);
    handoff.onLost(now, peer);
    antiEntropy.onPeerLost(now, peer);
    this.#listeners.keyWatches.reroute(now);
  }
}
