/**
 * Applies state changes to this node's view of the other members.
 *
 *     own probe failed      suspect, with this node as the accuser
 *     gossip                applied as is, if it is newer
 *     sync                  also applied, but dead becomes suspect: the sender's state may date
 *                           from a network partition that has just healed
 *     any message           its sender is alive, at the generation and incarnation in the message
 *     suspicion timeout     dead, by this node's verdict
 *     sender marked dead    its accusations are ignored, except against this node: a node that
 *                           receives nothing considers every member dead, so it must refute first
 *     sender in another region   it cannot start a suspicion of a member of this node's region,
 *                           because it accuses all of them whenever the link is cut
 *
 * An accusation against this node is refuted. An unknown boot with this node's ID means that one of
 * the two processes is a clone.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Gossiper } from "./gossiper.ts";
import { type ClusterMember, compareUpdate, updateOf } from "./members.ts";
import type { MembershipEnv } from "./membership-env.ts";
import type { MemberState, GossipUpdate, SenderInfo } from "./messages.ts";
import type { PeerFilter } from "./peer-filter.ts";
import { requiredConfirmations, Suspicion } from "./suspicion.ts";

export type UpdateSource = "self" | "gossip" | "sync";

/** A new boot usually joins within this many probe intervals after its handshake. */
const JOIN_INTERVALS = 5;

export class MemberStates {
  /** The region of each member of the layout. */
  regions: ReadonlyMap<NodeId, string | undefined> = new Map();
  readonly #env: MembershipEnv;
  readonly #gossiper: Gossiper;
  readonly #peerFilter: PeerFilter;
  /** Called when a down or unknown member becomes alive, so that both can exchange full state. */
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

  /** Applies the updates in a message. Call it after `applySender`. */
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
      if (!isIgnored && !this.#isRemoteAccusation(from, update)) this.apply(now, update, by);
    }
  }

  #isRemoteAccusation(from: NodeId, { id, state }: GossipUpdate): boolean {
    if (state !== "suspect" && state !== "dead") return false;
    const { members, self } = this.#env;
    const own = this.regions.get(self.id);
    if (own === undefined || this.regions.get(from) === own) return false;
    return this.regions.get(id) === own && members.get(id)?.state === "alive";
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
    if (updateAddress(now, this.#env, member, effective)) {
      this.#broadcast(now, member, effective.accuser);
    }
    if (member.suspicion?.accuse(now, effective.accuser) === true) {
      this.#broadcast(now, member, effective.accuser);
    }
  }

  /** Treats a message as its sender's claim to be alive. */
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
      // The address comes from the member's handshake and its own gossip updates.
      address: "",
      accuser: "",
    };
    this.apply(now, claim, "gossip");
  }

  /** Restarts all suspicion timers, because the time that this node was stalled must not count. */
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
    // Broadcast even for an old accusation, because its sender has missed the refutation.
    this.#gossiper.broadcast(now, self.update);
  }

  #applyUnknownMember(now: Instant, update: GossipUpdate, by: UpdateSource): void {
    const { members, config } = this.#env;
    const { id, state, address } = update;
    // An unknown member that is dead or has left is not worth adding. A gossiped accusation carries
    // no address for the accused member.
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
    if (member.generation !== generation) member.sinceMs = now;
    member.generation = generation;
    member.boot = boot;
    member.incarnation = incarnation;
    updateAddress(now, this.#env, member, update);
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
    // No other node can confirm a suspicion of a member that has never been seen.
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
    member.suspicion.accuse(now, accuser);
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
 * Records the address that a member announced in a handshake or gossip update. Returns true if the
 * address changed.
 *
 *     generation 4 at db2:7400  ─▶  generation 5 at db7:7400  ─▶  late: generation 4 at db2:7400
 *                                   adopted                       ignored
 *
 * An address is fixed for the duration of a boot. A later generation's address therefore replaces
 * an earlier one's, never the reverse. Within a generation the first address wins, since a
 * different one must come from a clone. Any announced address replaces a configured one. A layout
 * member that has moved is contacted immediately.
 *
 * A handshake can come from a clone that never joins. Its address would keep this node from dialing
 * the original, so the address of a boot that has not joined has precedence only briefly.
 */
export function updateAddress(
  now: Instant,
  { effects, config }: MembershipEnv,
  member: ClusterMember,
  { generation, address }: Pick<GossipUpdate, "generation" | "address">,
): boolean {
  const { addressGeneration, addressAt } = member;
  if (address === "" || generation < member.generation) return false;
  const hasLapsed =
    addressGeneration > member.generation &&
    now >= addressAt + JOIN_INTERVALS * config.probeIntervalMs;
  if (addressGeneration > 0 && generation <= addressGeneration && !hasLapsed) return false;
  member.addressGeneration = generation;
  member.addressAt = now;
  if (member.address === address) return false;
  member.address = address;
  if (member.isInLayout) effects.contact(address, member.id);
  return true;
}
