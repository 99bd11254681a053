/**
 * The failure detector: SWIM with the Lifeguard extensions. See docs/internals/membership.md.
 *
 *     start, receive, leave, deadlines   ┐                         ┌─▶ send, contact
 *     onConnected, onLost  (transport)   ├─▶ Prober, Gossiper,   ──┼─▶ emit
 *     onLayout             (new layout)  ┘   IndirectProbes, …     └─▶ view
 *
 * A failure detector is sometimes wrong, so its view affects only routing (liveness is not
 * ownership). A lost connection does not mark a member dead either; it only moves its probe
 * forward. Monotonic time is passed in as an argument, and the same inputs produce the same
 * outputs.
 *
 * A node that was stalled (a stopped process or a paused machine) has no information about that
 * period. When the earliest deadline is more than two probe intervals late, it discards all pending
 * probes, restarts every suspicion, and exchanges full state before it accuses any member.
 */
import { unreachable } from "../../base/assert.ts";
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Hello, Located } from "../../protocol/messages.ts";
import type { Subsystem, MessageHandlers } from "../../protocol/subsystem.ts";
import { Awareness } from "./awareness.ts";
import { Gossiper } from "./gossiper.ts";
import { IndirectProbes } from "./indirect-probes.ts";
import { type LocalMemberIdentity, LocalMember } from "./local-member.ts";
import { MemberStates, updateAddress } from "./member-states.ts";
import { type MemberAddress, accusationOf, isUp, Members } from "./members.ts";
import type { MembershipConfig } from "./membership-config.ts";
import type { MembershipEffects, MembershipEnv, ProbedClocks } from "./membership-env.ts";
import {
  type MemberState,
  type MembershipMessage,
  type GossipUpdate,
  gossip,
  probeAck,
  type MembershipEnvelope,
} from "./messages.ts";
import { PeerFilter } from "./peer-filter.ts";
import { Prober } from "./prober.ts";
import { PushPull } from "./push-pull.ts";
import { Rejoin } from "./rejoin.ts";
import { suspicionMsMin } from "./scale.ts";

/** A timer that is more than this many probe intervals late indicates a local stall. */
const LATE_INTERVALS_MAX = 2;
/** The number of members to exchange full state with at startup and after a stall. */
const INITIAL_SYNCS = 3;

export interface MembershipDeps extends LocalMemberIdentity {
  readonly config: MembershipConfig;
  /** Must be unique to this process, because the boot ID that exposes clones is drawn from it. */
  readonly random: Random;
  /** The members of the layout. The list may include this node. */
  readonly members: readonly MemberAddress[];
  /** IDs that were permanently removed from the cluster. */
  readonly removed: readonly NodeId[];
  /** Addresses to contact in order to find members. */
  readonly seeds: readonly string[];
  readonly effects: MembershipEffects;
  readonly deadlines: DeadlineWheel;
  readonly clocks: ProbedClocks;
}

/** The current members of a layout, and the IDs that it has permanently removed. */
interface LayoutMembers {
  readonly nodes: readonly MemberAddress[];
  readonly removed: readonly NodeId[];
}

/** This node's view of a member. */
export interface MemberView {
  readonly state: MemberState;
  /** 0 for a member that has never been seen, which is initially assumed to be alive. */
  readonly generation: number;
  readonly incarnation: number;
  readonly address: string;
  /** Since when this boot of the member has been in this state. */
  readonly sinceMs: Instant;
}

export class Membership implements Subsystem {
  readonly handlers: MessageHandlers<MembershipEnvelope | Located> = {
    membership: (now, from, { payload }) => this.receive(now, from, payload),
    located: (now, from, { generation, address }) => this.onAddress(now, from, generation, address),
  };
  readonly #env: MembershipEnv;
  readonly #gossiper: Gossiper;
  readonly #peerFilter: PeerFilter;
  readonly #memberStates: MemberStates;
  readonly #prober: Prober;
  readonly #indirectProbes: IndirectProbes;
  readonly #pushPull: PushPull;
  readonly #rejoin: Rejoin;
  #startedAt: Instant = 0;
  /** The time of the start or of the last stall. Earlier delays are not reported as a stall. */
  #runningSince: Instant = Number.POSITIVE_INFINITY;

  constructor(deps: MembershipDeps) {
    const { config, random, effects, deadlines, clocks } = deps;
    const awareness = new Awareness(config.awarenessMax);
    const self = new LocalMember(deps, random.next());
    const members = new Members();
    const env = { config, random, effects, deadlines, clocks, self, members, awareness };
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
    this.onLayout(0, { nodes: deps.members, removed: deps.removed });
  }

  start(now: Instant): void {
    const { members, self } = this.#env;
    this.#startedAt = now;
    this.#runningSince = now;
    for (const member of members.values()) member.sinceMs = now;
    this.#gossiper.broadcast(now, self.update);
    this.#prober.start(now);
    this.#pushPull.start(now);
    this.#rejoin.start(now);
    this.#pushPull.syncNow(INITIAL_SYNCS);
  }

  receive(now: Instant, from: NodeId, message: MembershipMessage): void {
    this.detectStall(now);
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
        this.#prober.onAck(now, from, message);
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

  /** Detects a local stall. Call this before the wheel advances, so that no late timer accuses. */
  detectStall(now: Instant): void {
    const { config, deadlines } = this.#env;
    const lateMs = Math.min(deadlines.lateMs(now), now - this.#runningSince);
    if (lateMs > LATE_INTERVALS_MAX * config.probeIntervalMs) this.#onStall(now, lateMs);
  }

  /**
   * Announces directly to the peers that this node is leaving, so that they stop sending it
   * requests. A member that is marked as down may have just reconnected. The node keeps gossiping,
   * but no longer probes.
   */
  leave(now: Instant, peers: Iterable<NodeId>): void {
    const { self, effects } = this.#env;
    self.leave();
    this.#prober.stop();
    this.#pushPull.stop();
    this.#rejoin.stop();
    this.#gossiper.broadcast(now, self.update);
    for (const id of peers) effects.send(id, gossip(self.sender, [self.update]));
  }

  onConnected(now: Instant, id: NodeId, { generation }: Pick<Hello, "generation">): void {
    const { members, self, effects } = this.#env;
    if (id === self.id || this.#peerFilter.isRemoved(id)) return;
    if (self.hasLeft) return effects.send(id, gossip(self.sender, [self.update]));
    const member = members.get(id);
    const isKnown = member !== undefined && isUp(member) && member.generation >= generation;
    if (!isKnown) this.#pushPull.schedule(now, id);
  }

  /** Called with the address that a node announced in its handshake. */
  onAddress(now: Instant, id: NodeId, generation: number, address: string): void {
    const member = this.#env.members.get(id);
    if (member !== undefined) updateAddress(now, this.#env, member, { generation, address });
  }

  /** Called when a connection closes. The member is probed soon, but is not marked dead. */
  onLost(id: NodeId): void {
    this.#prober.probeSoon(id);
  }

  /** Measures a member's wall clock now, and not only in its turn. */
  probeClock(now: Instant, id: NodeId): void {
    const member = this.#env.members.get(id);
    if (member !== undefined) this.#prober.probeClock(now, member);
  }

  hasRemoved(id: NodeId): boolean {
    return this.#peerFilter.isRemoved(id);
  }

  onLayout(now: Instant, { nodes, removed }: LayoutMembers): void {
    const { members, self, effects } = this.#env;
    this.#peerFilter.removed = new Set(removed);
    this.#memberStates.regions = new Map(nodes.map(({ id, region }) => [id, region]));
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
    for (const named of nodes) {
      if (named.id === self.id || this.#peerFilter.isRemoved(named.id)) continue;
      const known = members.get(named.id);
      const member = known ?? members.add(now, named, true);
      member.isInLayout = true;
      // The address was learned before the member joined the layout, so connect to it now.
      const shouldContact = known !== undefined && !former.has(named.id) && known.address !== "";
      if (shouldContact) effects.contact(known.address, named.id);
      if (member.addressGeneration === 0 && named.address !== "") member.address = named.address;
    }
  }

  /** Returns undefined for an unknown ID. */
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

  get generation(): number {
    return this.#env.self.update.generation;
  }

  raiseGeneration(now: Instant, generation: number): void {
    const { self } = this.#env;
    self.raiseGeneration(generation);
    this.#gossiper.broadcast(now, self.update);
  }

  /** Whether this generation of another node, or a later one, is marked dead or left. */
  isDown(id: NodeId, generation: number): boolean {
    const member = this.#env.members.get(id);
    return member !== undefined && !isUp(member) && generation <= member.generation;
  }

  /** All known members except this node, in any state. */
  members(): NodeId[] {
    return Array.from(this.#env.members.values(), ({ id }) => id);
  }

  /** The local health score, where 0 is healthy. See `Awareness`. */
  get awareness(): number {
    return this.#env.awareness.score;
  }

  /** The number of queued updates. It is 0 in a stable cluster and once a leave has been spread. */
  get pendingUpdates(): number {
    return this.#gossiper.pending;
  }

  #sendAck(to: NodeId, sequence: number): void {
    const { effects, self, members, clocks } = this.#env;
    const requester = members.get(to);
    const accusation = requester === undefined ? undefined : accusationOf(requester);
    const updates = this.#gossiper.piggyback(accusation);
    effects.send(to, probeAck(self.sender, sequence, clocks.reading(), updates));
  }

  #applyAll(now: Instant, from: NodeId, updates: readonly GossipUpdate[]): void {
    this.#memberStates.applyAll(now, from, updates, "gossip");
  }

  #onStall(now: Instant, lateMs: number): void {
    const { config, members, awareness, effects, self } = this.#env;
    this.#runningSince = now;
    effects.emit({ kind: "stall-detected", lateMs });
    if (self.hasLeft) return;
    const { suspicionMult, probeIntervalMs } = config;
    awareness.adjust(1);
    this.#indirectProbes.discard();
    this.#memberStates.restartSuspicions(now);
    const graceMs = suspicionMsMin(suspicionMult, members.clusterSize, probeIntervalMs);
    this.#prober.discard(now, now + graceMs);
    this.#pushPull.syncNow(INITIAL_SYNCS);
  }
}
