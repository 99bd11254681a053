/**
 * Peers that come and go, as everybody in a node hears of it: a connection begins or ends, and
 * members say what they think of each other.
 */
import type { Instant } from "../base/instant.ts";
import type { MembershipFact } from "../cluster/membership/events.ts";
import type { Membership } from "../cluster/membership/membership.ts";
import type { Reach } from "../cluster/membership/reach.ts";
import type { ClusterLayout } from "../cluster/rebalance/cluster-layout.ts";
import type { Registers } from "../consensus/cas/registers.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { Effects } from "../protocol/effects.ts";
import { type Hello, ping } from "../protocol/messages.ts";
import type { Repair } from "../replication/anti-entropy/repair.ts";
import type { Coordinator } from "../replication/coordinator/coordinator.ts";
import type { Handoff } from "../replication/handoff/handoff.ts";
import type { Purge } from "../replication/tombstone-gc/purge.ts";
import type { Fact } from "./events.ts";
import type { Message } from "./messages.ts";

export interface Hearers {
  readonly effects: Effects<Message, Fact>;
  readonly membership: Membership;
  readonly peers: Reach;
  readonly coordinator: Coordinator;
  readonly handoff: Handoff;
  readonly repair: Repair;
  readonly purge: Purge;
  readonly layouts: ClusterLayout;
  readonly registers: Registers;
}

/** So that it learns what has become of it. */
const HEARD_OF_REMOVED: ReadonlySet<Message["kind"]> = new Set([
  "hello",
  "goodbye",
  "member-talk",
  "layout-ask",
  "layout-told",
] as const);

/** No request has this number. */
const FAREWELL = 0;

export class Comings {
  readonly #hearers: Hearers;
  /** Who may have asked this node something before it heard that it leaves. */
  readonly #unaware: Set<NodeId> = new Set();

  constructor(hearers: Hearers) {
    this.#hearers = hearers;
  }

  /**
   * Nobody has waited for a node that was removed: it may hold rows, and writes for others, from
   * before deletions that everybody else has forgotten since.
   */
  mayBeHeard(from: NodeId, { kind }: Message): boolean {
    return !this.#hearers.membership.hasRemoved(from) || HEARD_OF_REMOVED.has(kind);
  }

  /** False when it is an older boot of that peer than is known. */
  onHello(now: Instant, from: NodeId, { generation, layoutEpoch, era }: Hello): boolean {
    const { effects, membership, peers, handoff, repair, purge } = this.#hearers;
    const { layouts, registers } = this.#hearers;
    if (!peers.onLinked(from, generation)) return false;
    peers.onThere(from, now);
    effects.note({ kind: "peer-linked", peer: from, generation });
    membership.onLinked(now, from, generation);
    handoff.onLinked(now, from);
    repair.onPeerUp(now, from);
    purge.onPeerUp(now, era);
    layouts.onLinked(now, from, layoutEpoch);
    registers.onPeerLinked(from);
    return true;
  }

  onGoodbye(now: Instant, from: NodeId): void {
    const { effects, membership, peers } = this.#hearers;
    peers.onLost(from);
    effects.note({ kind: "peer-lost", peer: from });
    membership.onLost(from);
    this.#onLost(now, from);
  }

  /** Whoever is called dead or gone will not answer, whatever its connection says. */
  onMemberFact(now: Instant, fact: MembershipFact): void {
    const { effects, peers, handoff, repair } = this.#hearers;
    effects.note(fact);
    if (fact.kind !== "member-changed") return;
    const { member, state, before } = fact;
    const isOver = state === "dead" || state === "left";
    // It was started again since.
    if (isOver && peers.isLinked(member)) return;
    peers.onTold(member, state);
    // Who leaves in order is asked nothing new, and answers what it has until its connection ends.
    if (state === "left" && peers.hasConnection(member)) return undefined;
    if (isOver) return this.#onLost(now, member);
    if (before !== "dead" && before !== "left") return;
    handoff.onLinked(now, member);
    repair.onPeerUp(now, member);
  }

  /** Peers answer behind whatever they had sent until they heard of it. */
  leave(now: Instant): void {
    const { membership, peers, effects } = this.#hearers;
    membership.leave(now);
    for (const peer of membership.members()) {
      if (!peers.isLinked(peer) || !peers.isHeard(peer)) continue;
      this.#unaware.add(peer);
      effects.send(peer, ping(FAREWELL));
    }
  }

  onPong(from: NodeId, id: number): void {
    if (id === FAREWELL) this.#unaware.delete(from);
  }

  /** Peers that may still ask something of this node, which leaves. */
  get unawareCount(): number {
    const { peers } = this.#hearers;
    return [...this.#unaware].filter((peer) => peers.hasConnection(peer)).length;
  }

  #onLost(now: Instant, peer: NodeId): void {
    const { coordinator, handoff, repair, layouts, registers } = this.#hearers;
    coordinator.onPeerLost(now, peer);
    layouts.onPeerLost(now, peer);
    registers.onPeerLost(now, peer);
    handoff.onLost(now, peer);
    repair.onPeerLost(now, peer);
  }
}
