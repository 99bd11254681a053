/**
 * Counts the votes of acceptors against one voter set, or two during a reconfiguration.
 *
 *     voters {a b c}              yes a, yes b                  met
 *     voters {a b c} and {c d e}  yes a, yes b, yes c           not yet: of {c d e} only c
 *                                 yes a, yes b, yes c, yes d    met
 *
 * With two sets, a majority of each is required. Acceptors are counted rather than responses, so
 * duplicates have no effect. A yes overrides a no from the same acceptor.
 */
import { assert } from "../../base/assert.ts";
import type { NodeId } from "../../model/ring/node-id.ts";

/** One set of acceptors, or two while the second replaces the first. */
export type VoterSets = readonly (readonly NodeId[])[];

export interface QuorumShortfall {
  readonly needed: number;
  readonly got: number;
}

/** Returns the number of yes votes required from a set. */
export type QuorumSize = (set: readonly NodeId[]) => number;

const MAJORITY: QuorumSize = (set) => (set.length >> 1) + 1;

export class JointQuorum {
  readonly #voters: VoterSets;
  readonly #needed: QuorumSize;
  readonly #votes: Map<NodeId, boolean> = new Map();

  constructor(voters: VoterSets, needed: QuorumSize = MAJORITY) {
    assert(voters.length > 0, "a quorum needs at least one voter set");
    this.#voters = voters;
    this.#needed = needed;
  }

  accept(acceptor: NodeId): void {
    this.#votes.set(acceptor, true);
  }

  reject(acceptor: NodeId): void {
    if (this.#votes.get(acceptor) !== true) this.#votes.set(acceptor, false);
  }

  get isMet(): boolean {
    return this.#voters.every((set) => this.#count(set, true) >= this.#needed(set));
  }

  get isImpossible(): boolean {
    return this.#voters.some((set) => set.length - this.#count(set, false) < this.#needed(set));
  }

  /** Whether every acceptor has voted. */
  get isComplete(): boolean {
    return this.#voters.every((set) => set.every((acceptor) => this.#votes.has(acceptor)));
  }

  /** The counts for the set that is furthest from its quorum. */
  get shortfall(): QuorumShortfall {
    const shortfalls = this.#voters.map((set) => ({
      needed: this.#needed(set),
      got: this.#count(set, true),
    }));
    return shortfalls.reduce((worst, shortfall) =>
      shortfall.needed - shortfall.got > worst.needed - worst.got ? shortfall : worst,
    );
  }

  #count(set: readonly NodeId[], votes: boolean): number {
    let count = 0;
    for (const acceptor of set) if (this.#votes.get(acceptor) === votes) count++;
    return count;
  }
}

/** Returns the union of the sets. */
export function allVoters(voters: VoterSets): readonly NodeId[] {
  return voters.length === 1 ? voters[0]! : [...new Set(voters.flat())];
}
