/**
 * The table of all members known to this node, excluding itself.
 *
 * Members of the layout are never dropped, even when dead: an isolated group that forgot the rest
 * of its cluster would never try to reach it again. Other members are learned through gossip.
 *
 * Updates about a member are totally ordered, and the highest wins regardless of arrival order:
 *
 *     generation, incarnation, then alive < suspect < dead < left
 *
 *     alive 3.0  <  suspect 3.0  <  dead 3.0  <  alive 3.1 (refuted)  <  alive 4.0 (restarted)
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { NodeId } from "../../model/node-id.ts";
import { type MemberState, type GossipUpdate, MEMBER_STATES } from "./messages.ts";
import type { Suspicion } from "./suspicion.ts";

/** A member's ID and address, as given by the layout or the configuration. */
export interface MemberAddress {
  readonly id: NodeId;
  readonly address: string;
  readonly region?: string | undefined;
}

export interface ClusterMember {
  readonly id: NodeId;
  /** Empty if unknown. Announced addresses are applied only through `updateAddress`. */
  address: string;
  /** The generation that announced the address, or 0 for a configured address. */
  addressGeneration: number;
  /** When the address was announced. */
  addressAt: Instant;
  /** A member that has never been seen starts as alive. */
  state: MemberState;
  /** 0 if the member has never been seen. */
  generation: number;
  boot: number;
  incarnation: number;
  /** Since when this boot of the member has been in this state. */
  sinceMs: Instant;
  isInLayout: boolean;
  suspicion: Suspicion | undefined;
}

export class Members {
  readonly #byId: Map<NodeId, ClusterMember> = new Map();
  /** The same members in arbitrary order. `pick` shuffles this array. */
  readonly #pool: ClusterMember[] = [];
  #leftCount = 0;

  /** The size that timeouts scale with: this node plus all members that have not left. */
  get clusterSize(): number {
    return 1 + this.#pool.length - this.#leftCount;
  }

  get count(): number {
    return this.#pool.length;
  }

  get(id: NodeId): ClusterMember | undefined {
    return this.#byId.get(id);
  }

  values(): IterableIterator<ClusterMember> {
    return this.#byId.values();
  }

  add(now: Instant, { id, address }: MemberAddress, isInLayout: boolean): ClusterMember {
    assert(!this.#byId.has(id), "{} is already a member", id);
    const member: ClusterMember = {
      id,
      address,
      addressGeneration: 0,
      addressAt: now,
      state: "alive",
      generation: 0,
      boot: 0,
      incarnation: 0,
      sinceMs: now,
      isInLayout,
      suspicion: undefined,
    };
    this.#byId.set(id, member);
    this.#pool.push(member);
    return member;
  }

  remove(member: ClusterMember): void {
    member.suspicion?.end();
    member.suspicion = undefined;
    if (member.state === "left") this.#leftCount--;
    this.#byId.delete(member.id);
    this.#pool.splice(this.#pool.indexOf(member), 1);
  }

  setState(now: Instant, member: ClusterMember, state: MemberState): void {
    if (member.state === state) return;
    if (member.state === "left") this.#leftCount--;
    if (state === "left") this.#leftCount++;
    member.state = state;
    member.sinceMs = now;
  }

  /** Picks up to `count` distinct matching members uniformly at random. */
  pick(
    random: Random,
    count: number,
    matches: (member: ClusterMember) => boolean,
  ): ClusterMember[] {
    const pool = this.#pool;
    const picked: ClusterMember[] = [];
    for (let at = 0; at < pool.length && picked.length < count; at++) {
      const drawn = at + random.integer(pool.length - at);
      const member = pool[drawn]!;
      pool[drawn] = pool[at]!;
      pool[at] = member;
      if (matches(member)) picked.push(member);
    }
    return picked;
  }
}

export function isUp(member: ClusterMember): boolean {
  return member.state === "alive" || member.state === "suspect";
}

/**
 * Returns a negative number if the update is older than the known state, 0 if it is the same, and a
 * positive number if it is newer.
 */
export function compareUpdate(update: GossipUpdate, member: ClusterMember): number {
  if (update.generation !== member.generation) return update.generation - member.generation;
  if (update.incarnation !== member.incarnation) return update.incarnation - member.incarnation;
  return MEMBER_STATES.indexOf(update.state) - MEMBER_STATES.indexOf(member.state);
}

/** Returns the gossip update for a member. An address from an earlier generation is omitted. */
export function updateOf(member: ClusterMember): GossipUpdate {
  const { id, state, generation, boot, incarnation } = member;
  const address = member.addressGeneration === generation ? member.address : "";
  return { id, state, generation, boot, incarnation, address, accuser: "" };
}

/**
 * Returns the update that marks a member suspect or dead, if any. Messages to that member carry it
 * first.
 */
export function accusationOf(member: ClusterMember): GossipUpdate | undefined {
  const isAccused = member.state === "suspect" || member.state === "dead";
  return isAccused && member.generation > 0 ? updateOf(member) : undefined;
}
