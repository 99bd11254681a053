/**
 * Finds out quickly that the peer to which requests were forwarded has gone silent, as after a
 * power cut. A wrong verdict costs just a failover, because a write that cannot be resent waits
 * longer (`forward.ts`).
 *
 *     no response for a tick ──▶ ping at every tick ──no pong within the limit──▶ silent
 *                                                      responsive ◀──a new pong────┘
 *
 * A slow request does not make its peer silent, because the peer still answers pings. If the pings
 * wait in a long queue, its other responses count instead, such as its votes in the commit logs.
 * The silence is counted in ticks, so a pause of this node counts as one. Verdicts that follow each
 * other closely double the limit, so that an overloaded cluster does not keep changing its leaders.
 *
 * A large write extends the limit. Its message takes one long turn on a busy machine, and another
 * coordinator would only start the same work again.
 */
import { Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import { ping } from "../protocol/messages.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";

const TICK_MS = { waiting: 20, silent: 100 };
/** The limit beyond two round trips, which is lower if another node has left the peer already. */
const LIMIT_MS = { first: 80, confirming: 40 };
/** The round trip to another region until it has been measured, and the most that counts. */
const ROUND_TRIP_MS_MAX = 400;
const BACKOFF = { factorMax: 8, resetMs: 1_500 };
const LARGE_WRITE_MS_MAX = 1_000;
const OPEN_PINGS_MAX = 64;

export interface SilenceWaiter {
  /** Whether the request comes from a node that has skipped the peer. */
  readonly isRelayed: boolean;
  /** The time that the peer may need for large writes of the request's partition. */
  largeWriteMs(now: Instant): number;
  onSilent(now: Instant): void;
}

export interface SilenceEnv extends CoordinatorEnv {
  /** Starts the comparison of a peer with the others (`load/slow-nodes.ts`). */
  onSlowPong(now: Instant, peer: NodeId, roundTripMs: number): void;
}

interface WatchedPeer {
  readonly deadline: Deadline;
  readonly waiters: Set<SilenceWaiter>;
  /** The times at which the unanswered pings were sent, by their IDs. */
  readonly pings: Map<number, Instant>;
  roundTripMs: number;
  /** The ticks since the last response. */
  ticks: number;
  /** Whether the peer has sent a pong since it was last found silent. */
  isBack: boolean;
}

export class SilentPeers {
  readonly #env: SilenceEnv;
  readonly #peers: Map<NodeId, WatchedPeer> = new Map();
  #factor = 1;
  #verdictAt: Instant = -Infinity;

  constructor(env: SilenceEnv) {
    this.#env = env;
  }

  watch(now: Instant, node: NodeId, waiter: SilenceWaiter): void {
    const peer = this.#peers.get(node) ?? this.#add(node);
    peer.waiters.add(waiter);
    if (peer.deadline.isSet) return;
    peer.ticks = 1;
    this.#env.deadlines.set(peer.deadline, now + TICK_MS.waiting);
  }

  unwatch(node: NodeId, waiter: SilenceWaiter): void {
    this.#peers.get(node)?.waiters.delete(waiter);
  }

  /** Only a pong ends a silence, so the pings to a silent peer must go on. */
  onResponse(node: NodeId): void {
    const peer = this.#peers.get(node);
    if (peer !== undefined && !this.#env.liveness.isSilent(node)) peer.ticks = 0;
  }

  /** The new connection may replace one whose messages are lost. */
  onConnected(now: Instant, node: NodeId): void {
    const peer = this.#peers.get(node);
    if (peer === undefined) return;
    peer.ticks = 0;
    this.#env.liveness.setSilent(node, false);
    notify(now, peer);
  }

  /** Returns false if the ping was not one of this detector. */
  onPong(now: Instant, node: NodeId, id: number): boolean {
    const { liveness } = this.#env;
    const peer = this.#peers.get(node);
    const sentAt = peer?.pings.get(id);
    if (peer === undefined || sentAt === undefined) return false;
    peer.pings.delete(id);
    if (now - sentAt > LIMIT_MS.first) this.#env.onSlowPong(now, node, now - sentAt);
    peer.ticks = 0;
    if (!peer.isBack) {
      // The peer must first handle the messages that have waited for it. A new ping follows those.
      peer.isBack = true;
      peer.pings.clear();
      this.#ping(now, node, peer);
      return true;
    }
    peer.roundTripMs = Math.min(now - sentAt, ROUND_TRIP_MS_MAX);
    liveness.setSilent(node, false);
    liveness.onLateResponse(node);
    return true;
  }

  #add(node: NodeId): WatchedPeer {
    const layout = this.#env.layout();
    const isNear = layout.regionOf(node) === layout.regionOf(this.#env.self);
    const peer: WatchedPeer = {
      deadline: new Deadline({ onDeadline: (now) => this.#onTick(now, node, peer) }),
      waiters: new Set(),
      pings: new Map(),
      roundTripMs: isNear ? 0 : ROUND_TRIP_MS_MAX,
      ticks: 0,
      isBack: true,
    };
    this.#peers.set(node, peer);
    return peer;
  }

  #onTick(now: Instant, node: NodeId, peer: WatchedPeer): void {
    const { liveness, deadlines } = this.#env;
    if (!liveness.isConnected(node)) return liveness.setSilent(node, false);
    const wasSilent = liveness.isSilent(node);
    if (!wasSilent && peer.waiters.size === 0) return;
    deadlines.set(peer.deadline, now + (wasSilent ? TICK_MS.silent : TICK_MS.waiting));
    if (peer.ticks++ === 0) return;
    this.#ping(now, node, peer);
    if (!wasSilent) {
      if (now > this.#verdictAt + BACKOFF.resetMs) this.#factor = 1;
      if ((peer.ticks - 2) * TICK_MS.waiting < this.#limitMs(now, peer)) return;
      this.#factor = Math.min(2 * this.#factor, BACKOFF.factorMax);
      this.#verdictAt = now;
      peer.isBack = false;
      liveness.setSilent(node, true);
    }
    notify(now, peer);
  }

  #limitMs(now: Instant, { waiters, roundTripMs }: WatchedPeer): number {
    let [limitMs, writeMs] = [LIMIT_MS.first, 0];
    for (const waiter of waiters) {
      if (waiter.isRelayed) limitMs = LIMIT_MS.confirming;
      writeMs = Math.max(writeMs, waiter.largeWriteMs(now));
    }
    return this.#factor * limitMs + 2 * roundTripMs + Math.min(writeMs, LARGE_WRITE_MS_MAX);
  }

  #ping(now: Instant, node: NodeId, { pings }: WatchedPeer): void {
    const id = this.#env.nextId();
    if (pings.set(id, now).size > OPEN_PINGS_MAX) pings.delete(pings.keys().next().value!);
    this.#env.effects.send(node, ping(id));
  }
}

function notify(now: Instant, { waiters }: WatchedPeer): void {
  for (const waiter of Array.from(waiters)) if (waiters.has(waiter)) waiter.onSilent(now);
}
