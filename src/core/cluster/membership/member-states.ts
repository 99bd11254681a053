/**
 * What this node holds of the others, and what changes its mind.
 *
 *     its own probe failed     suspect, in the name of this node
 *     gossip                   believed as it is, if newer
 *     a sync                   believed too, but somebody else's dead is only a suspect here: their
 *                              state may be as old as the partition that has just healed
 *     the member itself        it speaks, so it is alive as it says
 *     time                     a suspicion is over: dead, in the name of this node
 *     somebody held dead       accuses nobody but this node: who hears nobody thinks all are dead,
 *                              and refutes that first if it can
 *
 * What is said of this node itself is answered: an accusation is refuted. A boot of its own id that
 * it does not know is a clone, or makes this node one.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Gossiper } from "./gossiper.ts";
import { type ClusterMember, compareUpdate, updateOf } from "./members.ts";
import type { MembershipEnv } from "./membership-env.ts";
import type { MemberState, GossipUpdate, SenderInfo } from "./messages.ts";
import type { PeerFilter } from "./peer-filter.ts";
import { requiredConfirmations, Suspicion } from "./suspicion.ts";

export type UpdateSource = "self" | "gossip" | "sync";

export class MemberStates {
  readonly #env: MembershipEnv;
  readonly #gossiper: Gossiper;
  readonly #peerFilter: PeerFilter;
  /** A member is alive that was not, or was not known: there is much to tell each other. */
  readonly #onReturned: (now: Instant, id: NodeId) => void;

  constructor(
    env: MembershipEnv,
    gossiper: Gossiper,
    peerFilter: PeerFilter,
    onReturned: (now: Instant, id: NodeId) => void,
  ) {
    this.#env = env;
    this.#gossiper = gossiper;
    this.#peerFilter = peerFilter;
    this.#onReturned = onReturned;
  }

  /** What a member has to say of others; after `hearSpeaker`. */
  applyAll(
    now: Instant,
    from: NodeId,
    updates: readonly GossipUpdate[],
    by: "gossip" | "sync",
  ): void {
    const { members, self } = this.#env;
    const isDead = members.get(from)?.state === "dead";
    for (const update of updates) {
      const isIgnored = isDead && update.state !== "alive" && update.id !== self.id;
      if (!isIgnored) this.apply(now, update, by);
    }
  }

  apply(now: Instant, update: GossipUpdate, by: UpdateSource): void {
    if (update.id === this.#env.self.id) return this.#applyAboutSelf(now, update);
    if (this.#peerFilter.isRemoved(update.id)) return;
    const member = this.#env.members.get(update.id);
    if (member === undefined) return this.#applyUnknownMember(now, update, by);
    if (this.#peerFilter.isCloneOf(member, update)) return;
    const effective = by === "sync" && update.state === "dead" ? asSuspect(update) : update;
    const difference = compareUpdate(effective, member);
    if (difference > 0) return this.#adopt(now, member, effective, by);
    if (difference < 0) return;
    if (updateAddress(this.#env, member, effective.generation, effective.address)) {
      this.#broadcast(now, member, effective.accuser);
    }
    if (member.suspicion?.accuse(effective.accuser) === true) {
      this.#broadcast(now, member, effective.accuser);
    }
  }

  /** Every message is its sender's claim to be alive. */
  applySender(now: Instant, from: NodeId, sender: SenderInfo): void {
    const { generation, boot, incarnation } = sender;
    const known = this.#env.members.get(from);
    if (known?.generation === generation && known.incarnation >= incarnation) return;
    const claim: GossipUpdate = {
      id: from,
      state: "alive",
      generation,
      boot,
      incarnation,
      // Where it is, it says in its greeting, and in what it tells of itself.
      address: "",
      accuser: "",
    };
    this.apply(now, claim, "gossip");
  }

  /** Nobody's silence of the time in which this node was not there counts. */
  restartSuspicions(now: Instant): void {
    for (const { suspicion } of this.#env.members.values()) suspicion?.restart(now);
  }

  #applyAboutSelf(now: Instant, update: GossipUpdate): void {
    const { self, awareness, effects } = this.#env;
    const { generation, boot, incarnation } = self.sender;
    const isOtherBoot = update.generation === generation && update.boot !== boot;
    if (update.generation > generation || isOtherBoot) {
      return this.#peerFilter.onOwnClone(update.generation, generation);
    }
    if (self.hasLeft) return;
    if (update.generation < generation) {
      if (update.state !== "left") this.#gossiper.broadcast(now, self.update);
      return;
    }
    const isAccused = update.state !== "alive" || update.incarnation > incarnation;
    if (!isAccused) return;
    if (update.incarnation >= incarnation) {
      self.refute(update.incarnation);
      awareness.adjust(1);
      effects.emit({ kind: "accusation-refuted", incarnation: self.sender.incarnation });
    }
    // An old accusation was refuted before, but whoever repeats it has not heard of that.
    this.#gossiper.broadcast(now, self.update);
  }

  #applyUnknownMember(now: Instant, update: GossipUpdate, by: UpdateSource): void {
    const { members, config } = this.#env;
    const { id, state, address } = update;
    // Whoever is dead or gone and was not known need not become known. An accusation in a gossip
    // does not say where its victim is.
    if (state === "dead" || state === "left") return;
    if (state === "suspect" && by === "gossip") return;
    if (members.count >= config.membersMax) return this.#peerFilter.onMemberLimit(id);
    this.#adopt(now, members.add(now, { id, address }, false), update, by);
  }

  #adopt(now: Instant, member: ClusterMember, update: GossipUpdate, by: UpdateSource): void {
    const { members, effects } = this.#env;
    const { id, state, generation, boot, incarnation } = update;
    const before = member.generation === 0 && !member.isInLayout ? undefined : member.state;
    const isSame = before === state && member.generation === generation;
    member.generation = generation;
    member.boot = boot;
    member.incarnation = incarnation;
    updateAddress(this.#env, member, generation, update.address);
    member.suspicion?.end();
    member.suspicion = undefined;
    members.setState(now, member, state);
    if (state === "suspect") this.#suspect(now, member, update.accuser);
    this.#broadcast(now, member, update.accuser);
    if (isSame) return;
    effects.emit({
      kind: "member-changed",
      member: id,
      before,
      state,
      generation,
      incarnation,
      by,
    });
    const wasUp = before === "alive" || before === "suspect";
    if (state === "alive" && !wasUp) this.#onReturned(now, id);
  }

  #suspect(now: Instant, member: ClusterMember, accuser: NodeId | ""): void {
    const { config, members, deadlines } = this.#env;
    const { clusterSize } = members;
    // Of a member that was never heard of nobody else says anything.
    const confirmationsNeeded =
      member.generation === 0 ? 0 : requiredConfirmations(config.suspicionMult, clusterSize);
    const onExpired = (at: Instant): void => this.#onSuspicionExpired(at, member);
    member.suspicion = new Suspicion(now, {
      config,
      clusterSize,
      confirmationsNeeded,
      deadlines,
      onExpired,
    });
    member.suspicion.accuse(accuser);
  }

  #onSuspicionExpired(now: Instant, member: ClusterMember): void {
    this.apply(now, { ...updateOf(member), state: "dead" }, "self");
  }

  #broadcast(now: Instant, member: ClusterMember, accuser: NodeId | ""): void {
    if (member.generation === 0) return;
    const update = updateOf(member);
    const address = member.state === "alive" ? update.address : "";
    this.#gossiper.broadcast(now, { ...update, address, accuser });
  }
}

function asSuspect(update: GossipUpdate): GossipUpdate {
  const state: MemberState = "suspect";
  return { ...update, state };
}

/**
 * Where members can be reached, by their own words: in a greeting, or in a rumour of themselves.
 *
 *     boot 4 at db2:7400  ─▶  boot 5 at db7:7400  ─▶  a late rumour: boot 4 at db2:7400
 *                             followed                 ignored
 *
 * An address is one boot's, and stays the same for as long as it runs. So the word of a later boot
 * replaces that of an earlier one, never the other way round; of one boot the first word counts,
 * since another one is a clone's. What was only written down, in the settings, is replaced by any.
 * A member of the ring that has moved is contacted at once.
 */

/** True when it is news: the member is somewhere else than this node believed. */
export function updateAddress(
  { effects }: MembershipEnv,
  member: ClusterMember,
  generation: number,
  address: string,
): boolean {
  const { addressGeneration } = member;
  if (address === "" || generation < addressGeneration) return false;
  if (generation === addressGeneration && generation > 0) return false;
  member.addressGeneration = generation;
  if (member.address === address) return false;
  member.address = address;
  if (member.isInLayout) effects.contact(address, member.id);
  return true;
}
