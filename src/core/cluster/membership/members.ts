/**
 * The members that this node knows of, beside itself.
 *
 * Members of the ring come from the layout and are never forgotten, dead or alive: an island that
 * forgot the rest of its cluster would never look for it again. Others come from what was heard.
 *
 * What is said of a member has a place in one order, and the highest wins, whoever hears it in
 * whatever sequence:
 *
 *     generation, incarnation, then alive < suspect < dead < left
 *
 *     alive 3.0  <  suspect 3.0  <  dead 3.0  <  alive 3.1 (refuted)  <  alive 4.0 (booted again)
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type MemberState, type GossipUpdate, MEMBER_STATES } from "./messages.ts";
import type { Suspicion } from "./suspicion.ts";

/** A member as somebody else may name it. */
export interface MemberAddress {
  readonly id: NodeId;
  readonly address: string;
}

export interface ClusterMember {
  readonly id: NodeId;
  /** Empty when nobody has said it. Changed by `locate` alone. */
  address: string;
  /** The boot that said it; 0 for one that was only written down. */
  addressGeneration: number;
  /** Of a member that was never heard of, the benefit of the doubt. */
  state: MemberState;
  /** 0: never heard of. */
  generation: number;
  boot: number;
  incarnation: number;
  /** When it came into this state. */
  sinceMs: Instant;
  isInLayout: boolean;
  suspicion: Suspicion | undefined;
}

export class Members {
  readonly #byId: Map<NodeId, ClusterMember> = new Map();
  /** The same members in no order: picking shuffles it. */
  readonly #pool: ClusterMember[] = [];
  #leftCount = 0;

  /** This node and all others but those who left: the size of the cluster as timeouts see it. */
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
    assert(!this.#byId.has(id), "{} is a member already", id);
    const member: ClusterMember = {
      id,
      address,
      addressGeneration: 0,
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

  /** Up to `count` different members that are wanted, every choice equally likely. */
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

/** Negative when the rumour is older than what is known, 0 when it is the same, else positive. */
export function compareUpdate(update: GossipUpdate, member: ClusterMember): number {
  if (update.generation !== member.generation) return update.generation - member.generation;
  if (update.incarnation !== member.incarnation) return update.incarnation - member.incarnation;
  return MEMBER_STATES.indexOf(update.state) - MEMBER_STATES.indexOf(member.state);
}

/** What this node would tell of a member. Where an earlier boot of it was is no news. */
export function updateOf(member: ClusterMember): GossipUpdate {
  const { id, state, generation, boot, incarnation } = member;
  const address = member.addressGeneration === generation ? member.address : "";
  return { id, state, generation, boot, incarnation, address, accuser: "" };
}

/** What is held against a member, to be told to itself first; nothing when nothing is. */
export function accusationOf(member: ClusterMember): GossipUpdate | undefined {
  const isAccused = member.state === "suspect" || member.state === "dead";
  return isAccused && member.generation > 0 ? updateOf(member) : undefined;
}
