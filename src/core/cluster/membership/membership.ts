/**
 * Who is alive, as far as this node can tell: SWIM with the extensions of Lifeguard.
 *
 *     start, receive, advance, leave     ┐                     ┌─▶ send, contact
 *     onLinked, onLost   (hints)         ├─▶ prober, relays, ──┼─▶ note
 *     follow             (a new layout)  ┘   gossiper, …       └─▶ view
 *
 * It is a detector, and detectors are wrong now and then. So nothing but routing follows from a
 * view: liveness is not ownership (law 5). A lost connection is not death either, only a reason to
 * look. Verdicts are made by monotonic time that comes as an argument; the same inputs make the
 * same outputs.
 *
 * A node that was itself away (a stopped process, a paused machine) knows nothing of that time.
 * When its earliest deadline is late by more than two intervals, it drops every probe under way,
 * begins every suspicion again, and exchanges everything before it accuses anybody.
 */
import { unreachable } from "../../base/assert.ts";
import { DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { Awareness } from "./awareness.ts";
import { Gossiper } from "./gossiper.ts";
import { IndirectProbes } from "./indirect-probes.ts";
import { type LocalMemberIdentity, LocalMember } from "./local-member.ts";
import { MemberStates, updateAddress } from "./member-states.ts";
import { type MemberAddress, accusationOf, isUp, Members } from "./members.ts";
import type { MembershipConfig } from "./membership-config.ts";
import type { MembershipEffects, MembershipEnv } from "./membership-env.ts";
import {
  type MemberState,
  type MembershipMessage,
  type GossipUpdate,
  gossip,
  probeAck,
} from "./messages.ts";
import { PeerFilter } from "./peer-filter.ts";
import { Prober } from "./prober.ts";
import { PushPull } from "./push-pull.ts";
import { Rejoin } from "./rejoin.ts";
import { suspicionMsMin } from "./scale.ts";

/** Intervals that a timer may be late before its node distrusts itself. */
const LATE_INTERVALS_MAX = 2;
/** Members who are told of a start, and asked after a stall. */
const INITIAL_SYNCS = 3;

export interface MembershipDeps extends LocalMemberIdentity {
  readonly config: MembershipConfig;
  /** Of this process alone: the number that tells two boots apart is drawn from it. */
  readonly random: Random;
  /** The members of the ring, with or without this node. */
  readonly members: readonly MemberAddress[];
  /** Ids that will never be members again. */
  readonly removed: readonly NodeId[];
  /** Addresses to try where nobody is known. */
  readonly seeds: readonly string[];
  readonly effects: MembershipEffects;
}

/** What this node holds of a member. */
export interface MemberView {
  readonly state: MemberState;
  /** 0: never heard of, and given the benefit of the doubt. */
  readonly generation: number;
  readonly incarnation: number;
  readonly address: string;
  /** When it came into this state. */
  readonly sinceMs: Instant;
}

export class Membership {
  readonly #env: MembershipEnv;
  readonly #gossiper: Gossiper;
  readonly #peerFilter: PeerFilter;
  readonly #memberStates: MemberStates;
  readonly #prober: Prober;
  readonly #indirectProbes: IndirectProbes;
  readonly #pushPull: PushPull;
  readonly #rejoin: Rejoin;
  #startedAt: Instant = 0;

  constructor(deps: MembershipDeps) {
    const { config, random, effects } = deps;
    const awareness = new Awareness(config.awarenessMax, (score) =>
      effects.emit({ kind: "awareness-changed", score }),
    );
    const self = new LocalMember(deps, random.next());
    const deadlines = new DeadlineWheel();
    const env = { config, random, effects, deadlines, self, members: new Members(), awareness };
    const gossiper = new Gossiper(env);
    const peerFilter = new PeerFilter(env, new Set(deps.removed));
    const memberStates = new MemberStates(env, gossiper, peerFilter, (now, id) =>
      this.#pushPull.schedule(now, id),
    );
    this.#env = env;
    this.#gossiper = gossiper;
    this.#peerFilter = peerFilter;
    this.#memberStates = memberStates;
    this.#prober = new Prober(env, gossiper, memberStates);
    this.#indirectProbes = new IndirectProbes(env, gossiper);
    this.#pushPull = new PushPull(env);
    this.#rejoin = new Rejoin(env, deps.seeds, gossiper, peerFilter);
    this.onLayout(0, deps.members, deps.removed);
  }

  start(now: Instant): void {
    const { members, self } = this.#env;
    this.#startedAt = now;
    for (const member of members.values()) member.sinceMs = now;
    this.#gossiper.broadcast(now, self.update);
    this.#prober.start(now);
    this.#pushPull.start(now);
    this.#rejoin.start(now);
    this.#pushPull.syncNow(INITIAL_SYNCS);
  }

  receive(now: Instant, from: NodeId, message: MembershipMessage): void {
    this.#detectStall(now);
    if (message.kind === "member-rejection") return this.#peerFilter.onRejectedBy(from, message);
    const { sender } = message;
    if (!this.#peerFilter.admits(from, sender)) return;
    this.#memberStates.applySender(now, from, sender);
    switch (message.kind) {
      case "probe":
        this.#applyAll(now, from, message.updates);
        return this.#sendAck(from, message.sequence);
      case "probe-ack":
        this.#applyAll(now, from, message.updates);
        this.#prober.onAck(message.sequence);
        return this.#indirectProbes.onAck(from, message.sequence);
      case "indirect-probe":
        this.#applyAll(now, from, message.updates);
        return this.#indirectProbes.onRequest(now, from, message.sequence, message.target);
      case "probe-nack":
        return this.#prober.onNack(from, message.sequence);
      case "gossip":
        return this.#applyAll(now, from, message.updates);
      case "sync":
        this.#memberStates.applyAll(now, from, message.updates, "sync");
        this.#prober.unmute();
        return this.#pushPull.onSync(from, message);
      default:
        return unreachable(message);
    }
  }

  advance(now: Instant): void {
    this.#detectStall(now);
    this.#env.deadlines.advance(now);
  }

  /** When to call `advance` next; early is harmless. */
  get nextDeadline(): Instant | undefined {
    return this.#env.deadlines.earliest;
  }

  /**
   * Says goodbye, to everybody itself: who has heard it asks this node nothing more. It goes on
   * telling its news while it is called, and judges nobody any more.
   */
  leave(now: Instant): void {
    const { self, members, effects } = this.#env;
    self.leave();
    this.#prober.stop();
    this.#pushPull.stop();
    this.#rejoin.stop();
    this.#gossiper.broadcast(now, self.update);
    for (const member of members.values()) {
      if (isUp(member)) effects.send(member.id, gossip(self.sender, [self.update]));
    }
  }

  /** The transport has a connection, and knows by its greeting whose. */
  onConnected(now: Instant, id: NodeId, generation: number): void {
    const { members, self } = this.#env;
    if (id === self.id || self.hasLeft || this.#peerFilter.isRemoved(id)) return;
    const member = members.get(id);
    const isKnown = member !== undefined && isUp(member) && member.generation >= generation;
    if (!isKnown) this.#pushPull.schedule(now, id);
  }

  /** A node said in its greeting where it can be reached. */
  onAddress(id: NodeId, generation: number, address: string): void {
    const member = this.#env.members.get(id);
    if (member !== undefined) updateAddress(this.#env, member, generation, address);
  }

  /** A connection ended, which is not death, but a reason to look. */
  onLost(id: NodeId): void {
    this.#prober.probeSoon(id);
  }

  hasRemoved(id: NodeId): boolean {
    return this.#peerFilter.isRemoved(id);
  }

  /** The layout has these members now, and has removed those for ever. */
  onLayout(now: Instant, ring: readonly MemberAddress[], removed: readonly NodeId[]): void {
    const { members, self, effects } = this.#env;
    this.#peerFilter.removed = new Set(removed);
    for (const id of removed) {
      const member = members.get(id);
      if (member !== undefined) members.remove(member);
      this.#gossiper.drop(id);
    }
    const former = new Set<NodeId>();
    for (const member of members.values()) {
      if (member.isInLayout) former.add(member.id);
      member.isInLayout = false;
    }
    for (const named of ring) {
      if (named.id === self.id || this.#peerFilter.isRemoved(named.id)) continue;
      const known = members.get(named.id);
      const member = known ?? members.add(now, named, true);
      member.isInLayout = true;
      // Where it is was heard before it mattered.
      const shouldContact = known !== undefined && !former.has(named.id) && known.address !== "";
      if (shouldContact) effects.contact(known.address, named.id);
      if (member.addressGeneration === 0 && named.address !== "") member.address = named.address;
    }
  }

  /** Undefined for nobody that was ever heard of. */
  view(id: NodeId): MemberView | undefined {
    const { self, members } = this.#env;
    if (id === self.id) {
      const { state, generation, incarnation, address } = self.update;
      return { state, generation, incarnation, address, sinceMs: this.#startedAt };
    }
    const member = members.get(id);
    if (member === undefined) return undefined;
    const { state, generation, incarnation, address, sinceMs } = member;
    return { state, generation, incarnation, address, sinceMs };
  }

  /** Whether this boot of another node, or a later one, is called dead or gone. */
  isDown(id: NodeId, generation: number): boolean {
    const member = this.#env.members.get(id);
    return member !== undefined && !isUp(member) && generation <= member.generation;
  }

  /** All but this node itself, whatever their state. */
  members(): NodeId[] {
    return Array.from(this.#env.members.values(), ({ id }) => id);
  }

  /** 0 is healthy; see `Awareness`. */
  get awareness(): number {
    return this.#env.awareness.score;
  }

  /** Rumours that are still to be told: none when the cluster is at rest, or a goodbye is out. */
  get pendingUpdates(): number {
    return this.#gossiper.pending;
  }

  #sendAck(to: NodeId, sequence: number): void {
    const { effects, self, members } = this.#env;
    const requester = members.get(to);
    const accusation = requester === undefined ? undefined : accusationOf(requester);
    effects.send(to, probeAck(self.sender, sequence, this.#gossiper.piggyback(accusation)));
  }

  #applyAll(now: Instant, from: NodeId, updates: readonly GossipUpdate[]): void {
    this.#memberStates.applyAll(now, from, updates, "gossip");
  }

  /** Did this node sleep? Looked at before anything else, whoever wakes it. */
  #detectStall(now: Instant): void {
    const { config, deadlines } = this.#env;
    const due = deadlines.earliest;
    if (due === undefined) return;
    const lateMs = now - due;
    if (lateMs > LATE_INTERVALS_MAX * config.probeIntervalMs) this.#onStall(now, lateMs);
  }

  #onStall(now: Instant, lateMs: number): void {
    const { config, deadlines, members, awareness, effects, self } = this.#env;
    effects.emit({ kind: "stall-detected", lateMs });
    if (!self.hasLeft) {
      const { suspicionMult, probeIntervalMs } = config;
      awareness.adjust(1);
      this.#indirectProbes.discard();
      this.#memberStates.restartSuspicions(now);
      const graceMs = suspicionMsMin(suspicionMult, members.clusterSize, probeIntervalMs);
      this.#prober.discard(now, now + graceMs);
      this.#pushPull.syncNow(INITIAL_SYNCS);
    }
    deadlines.advance(now);
  }
}
