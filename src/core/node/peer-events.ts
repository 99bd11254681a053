/**
 * Forwards changes in peer state to the node's subsystems. A change is either a connection that
 * opens or closes, or a verdict of the failure detector.
 */
import type { Instant } from "../base/instant.ts";
import type { MembershipEvent } from "../cluster/membership/events.ts";
import type { Membership } from "../cluster/membership/membership.ts";
import type { Reachability } from "../cluster/membership/reachability.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Effects } from "../protocol/effects.ts";
import { type Hello, ping, pong, type Goodbye, type PingMessage } from "../protocol/messages.ts";
import type { Subsystem, MessageHandlers } from "../protocol/subsystem.ts";
import type { CoreEvent } from "./events.ts";
import type { Message } from "./messages.ts";

export interface PeerEventDeps {
  readonly effects: Effects<Message, CoreEvent>;
  readonly membership: Membership;
  readonly peers: Reachability;
  readonly subsystems: readonly Subsystem[];
}

/**
 * A removed node may still learn of its removal, and finish the requests of its clients. It may
 * also respond to a request that was forwarded to it earlier, whose outcome would be unknown
 * otherwise. Such a response only goes to the client, so it cannot resurrect a key.
 */
const ALLOWED_FROM_REMOVED: ReadonlySet<Message["kind"]> = new Set([
  "hello",
  "goodbye",
  "membership",
  "layout-request",
  "layout-response",
  "forward-request",
  "forward-response",
  "ping",
  "pong",
] as const);

/** The ID of the pings sent on shutdown. No request uses it. */
const LEAVE_PING_ID = 0;

export class PeerEventDispatcher {
  readonly handlers: MessageHandlers<Goodbye | PingMessage> = {
    goodbye: (now, from) => this.onGoodbye(now, from),
    ping: (_now, from, { id }) => this.onPing(from, id),
  };
  readonly #deps: PeerEventDeps;
  /** Peers that may have sent requests before they learned that this node is shutting down. */
  readonly #leaveUnacked: Set<NodeId> = new Set();
  #isShuttingDown = false;

  constructor(deps: PeerEventDeps) {
    this.#deps = deps;
  }

  /**
   * Whether to process a message. Data from a removed node is dropped, because tombstone GC no
   * longer waits for that node and its rows or hints could resurrect deleted keys.
   */
  accepts(from: NodeId, { kind }: Message): boolean {
    return !this.#deps.membership.hasRemoved(from) || ALLOWED_FROM_REMOVED.has(kind);
  }

  /**
   * Handles a new connection. Returns false if it comes from an older boot of the peer than one
   * already seen.
   */
  onHello(now: Instant, from: NodeId, hello: Hello): boolean {
    const { effects, peers, subsystems } = this.#deps;
    const { generation } = hello;
    if (!peers.onConnected(from, generation)) return false;
    peers.onConfirmed(from, now);
    effects.emit({ kind: "peer-connected", peer: from, generation });
    for (const subsystem of subsystems) subsystem.onConnected?.(now, from, hello);
    this.#onUp(now, from);
    return true;
  }

  onGoodbye(now: Instant, from: NodeId): void {
    const { effects, membership, peers } = this.#deps;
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
    const { effects, peers } = this.#deps;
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
    if (before === "dead" || before === "left") this.#onUp(now, member);
  }

  /**
   * Announces the shutdown and pings each peer. A peer's pong arrives after every request that the
   * peer sent before it saw the announcement.
   */
  leave(now: Instant): void {
    const { membership, peers, effects } = this.#deps;
    this.#isShuttingDown = true;
    // A removed node is no member, but it still forwards the requests of its clients.
    const all = new Set([...membership.members(), ...peers.connectedIds()]);
    membership.leave(now, all);
    for (const peer of all) {
      if (!peers.isConnected(peer) || !peers.isResponsive(peer)) continue;
      this.#leaveUnacked.add(peer);
      effects.send(peer, ping(LEAVE_PING_ID));
    }
  }

  /**
   * A peer forwards a request when it gets the pong. That request would arrive after the peer has
   * acknowledged the shutdown, so this node could exit without a response.
   */
  onPing(from: NodeId, id: number): void {
    if (!this.#isShuttingDown || id === LEAVE_PING_ID) this.#deps.effects.send(from, pong(id));
  }

  onPong(from: NodeId, id: number): void {
    if (id === LEAVE_PING_ID) this.#leaveUnacked.delete(from);
  }

  /** The number of connected peers that have not yet acknowledged this node's shutdown. */
  get leaveUnackedCount(): number {
    const { peers } = this.#deps;
    return [...this.#leaveUnacked].filter((peer) => peers.hasConnection(peer)).length;
  }

  #onUp(now: Instant, peer: NodeId): void {
    for (const subsystem of this.#deps.subsystems) subsystem.onPeerUp?.(now, peer);
  }

  #onLost(now: Instant, peer: NodeId): void {
    for (const subsystem of this.#deps.subsystems) subsystem.onPeerLost?.(now, peer);
  }
}
