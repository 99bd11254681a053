/**
 * Probes one member per interval, and suspects it if no ack arrives.
 *
 *     ├──── timeout ────┼──────── rest of the interval ────────┤
 *     probe ──▶ target
 *               no ack → indirect-probe ──▶ three helpers       still no ack: suspect
 *     ◀── probe-ack ──────────────── at any time ───────────────▶ alive
 *
 * Members are probed round-robin in an order that is reshuffled for every round. This bounds the
 * time to detect a crash and keeps nodes from probing in lockstep. A probe of a suspect carries the
 * accusation, so that the only node that can refute it learns of it first (Lifeguard's buddy
 * system). The ack to a suspect's own probe carries it too.
 *
 * A failed probe is also evidence against this node. Helpers that cannot reach the target send a
 * nack, so each helper that sends nothing makes a local problem more likely.
 */
import { type DeadlineTarget, Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Gossiper } from "./gossiper.ts";
import { type ClusterMember, accusationOf, isUp } from "./members.ts";
import { type ProbeAck, probe, indirectProbeRequest } from "./messages.ts";
import type { MemberStates } from "./member-states.ts";
import type { MembershipEnv } from "./membership-env.ts";

/** The maximum number of members queued by `probeSoon`. */
const URGENT_MAX = 16;

interface PendingProbe {
  readonly sequence: number;
  readonly member: ClusterMember;
  /**
   * The member's state when the probe was sent. The verdict applies to that state, so it cannot
   * override a later refutation.
   */
  readonly generation: number;
  readonly boot: number;
  readonly incarnation: number;
  readonly endsAt: Instant;
  /** The direct probe timeout has passed, and any indirect probes have been requested. */
  isPastTimeout: boolean;
  isAcked: boolean;
  helpers: number;
  /** Helpers that have not sent a nack. */
  readonly pendingHelpers: Set<NodeId>;
}

export class Prober implements DeadlineTarget {
  readonly #env: MembershipEnv;
  readonly #gossiper: Gossiper;
  readonly #memberStates: MemberStates;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #urgent: Set<NodeId> = new Set();
  /** The latest probe of each member. Its round trip bounds the age of the ack's clock reading. */
  readonly #sent: Map<NodeId, { readonly sequence: number; readonly at: Instant }> = new Map();
  #round: ClusterMember[] = [];
  #roundIndex = 0;
  #open: PendingProbe | undefined = undefined;
  /** Until this time the node has missed too much to accuse any member. */
  #mutedUntil: Instant = Number.NEGATIVE_INFINITY;

  constructor(env: MembershipEnv, gossiper: Gossiper, memberStates: MemberStates) {
    this.#env = env;
    this.#gossiper = gossiper;
    this.#memberStates = memberStates;
  }

  start(now: Instant): void {
    const { config, random, deadlines } = this.#env;
    deadlines.set(this.#deadline, now + random.fraction() * config.probeIntervalMs);
  }

  /** Moves a member to the front of the probe order, because it may have failed. */
  probeSoon(id: NodeId): void {
    if (this.#urgent.size < URGENT_MAX) this.#urgent.add(id);
  }

  /** Discards the pending probe, and ignores the failure of any probe before `mutedUntil`. */
  discard(now: Instant, mutedUntil: Instant): void {
    this.#open = undefined;
    this.#mutedUntil = mutedUntil;
    this.#env.deadlines.set(this.#deadline, now + this.#env.config.probeTimeoutMs);
  }

  /** Allows accusations again, after a sync has brought this node up to date. */
  unmute(): void {
    this.#mutedUntil = Number.NEGATIVE_INFINITY;
  }

  stop(): void {
    this.#open = undefined;
    this.#env.deadlines.cancel(this.#deadline);
  }

  /** Sends an extra probe, whose failure accuses nobody. */
  probeClock(now: Instant, member: ClusterMember): void {
    if (this.#deadline.isSet) this.#send(now, member, this.#env.random.next());
  }

  onAck(now: Instant, from: NodeId, { sequence, clock }: ProbeAck): void {
    const sent = this.#sent.get(from);
    if (sent?.sequence === sequence) {
      this.#sent.delete(from);
      this.#env.clocks.onProbed(now, from, clock, sent.at);
    }
    const open = this.#open;
    if (open === undefined || open.sequence !== sequence || open.isAcked) return;
    open.isAcked = true;
    this.#env.awareness.adjust(-1);
  }

  onNack(from: NodeId, sequence: number): void {
    if (this.#open?.sequence === sequence) this.#open.pendingHelpers.delete(from);
  }

  /** Whether the timer fired late. If so, the ack may be waiting unread in a socket. */
  isLate(now: Instant, dueAt: Instant): boolean {
    return now - dueAt > this.#env.config.probeTimeoutMs;
  }

  onDeadline(now: Instant): void {
    const open = this.#open;
    if (open !== undefined && !open.isPastTimeout) {
      open.isPastTimeout = true;
      this.#env.deadlines.set(this.#deadline, open.endsAt);
      if (!open.isAcked) this.#sendIndirectProbes(open);
      return;
    }
    if (open !== undefined && !open.isAcked) this.#onProbeFailed(now, open);
    this.#startProbe(now);
  }

  #startProbe(now: Instant): void {
    const { config, random, deadlines, awareness } = this.#env;
    const endsAt = now + awareness.scaled(config.probeIntervalMs);
    const member = this.#nextMember();
    if (member === undefined) {
      this.#open = undefined;
      deadlines.set(this.#deadline, endsAt);
      return;
    }
    const { generation, boot, incarnation } = member;
    this.#open = {
      sequence: random.next(),
      member,
      generation,
      boot,
      incarnation,
      endsAt,
      isPastTimeout: false,
      isAcked: false,
      helpers: 0,
      pendingHelpers: new Set(),
    };
    deadlines.set(this.#deadline, now + awareness.scaled(config.probeTimeoutMs));
    this.#send(now, member, this.#open.sequence);
  }

  #send(now: Instant, member: ClusterMember, sequence: number): void {
    const { effects, self } = this.#env;
    this.#sent.set(member.id, { sequence, at: now });
    const updates = this.#gossiper.piggyback(accusationOf(member));
    effects.send(member.id, probe(self.sender, sequence, updates));
  }

  #sendIndirectProbes(open: PendingProbe): void {
    const { member, sequence, pendingHelpers } = open;
    const { config, random, members, effects, self } = this.#env;
    const mayHelp = (other: ClusterMember): boolean => other.state === "alive" && other !== member;
    for (const { id } of members.pick(random, config.indirectProbes, mayHelp)) {
      open.helpers++;
      pendingHelpers.add(id);
      const updates = this.#gossiper.piggyback(undefined);
      effects.send(id, indirectProbeRequest(self.sender, sequence, member.id, updates));
    }
  }

  #onProbeFailed(now: Instant, open: PendingProbe): void {
    const { self, awareness } = this.#env;
    if (this.isLate(now, open.endsAt) || now < this.#mutedUntil) return;
    awareness.adjust(open.helpers === 0 ? 1 : open.pendingHelpers.size);
    const { member, generation, boot, incarnation } = open;
    const { id } = member;
    const state = "suspect" as const;
    const verdict = { id, state, generation, boot, incarnation, address: "", accuser: self.id };
    this.#memberStates.apply(now, verdict, "self");
  }

  #nextMember(): ClusterMember | undefined {
    const { members, random } = this.#env;
    for (const id of this.#urgent) {
      this.#urgent.delete(id);
      const member = members.get(id);
      if (member !== undefined && isUp(member)) return member;
    }
    for (let round = 0; round < 2; round++) {
      while (this.#roundIndex < this.#round.length) {
        const member = this.#round[this.#roundIndex++]!;
        if (members.get(member.id) === member && isUp(member)) return member;
      }
      this.#round = [...members.values()].filter(isUp);
      this.#roundIndex = 0;
      random.shuffle(this.#round);
    }
    return undefined;
  }
}
