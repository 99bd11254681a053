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
import type { NodeId } from "../../model/node-id.ts";

/** One set of acceptors, or two while the second replaces the first. */
export type VoterSets = readonly (readonly NodeId[])[];

export interface QuorumShortfall {
  readonly needed: number;
  readonly got: number;
}

/** Each set has this many bits in a mask of votes. */
const SET_SIZE_MAX = 16;

export class JointQuorum {
  readonly #voters: VoterSets;
  /** One bit for each position in each set. */
  #yes = 0;
  #no = 0;

  constructor(voters: VoterSets) {
    assert(voters.length === 1 || voters.length === 2, "a quorum needs one or two voter sets");
    for (const set of voters) assert(set.length <= SET_SIZE_MAX, "too many voters: {}", set.length);
    this.#voters = voters;
  }

  accept(acceptor: NodeId): void {
    this.#yes |= this.#bitsOf(acceptor);
  }

  reject(acceptor: NodeId): void {
    this.#no |= this.#bitsOf(acceptor);
  }

  get isMet(): boolean {
    // Rule P5: only a majority of each set intersects every quorum of the epochs before and after.
    return this.#voters.every((set, index) => countIn(this.#yes, index) >= majorityOf(set));
  }

  get isImpossible(): boolean {
    const no = this.#no & ~this.#yes;
    return this.#voters.some((set, index) => set.length - countIn(no, index) < majorityOf(set));
  }

  /** Whether every acceptor has voted. */
  get isComplete(): boolean {
    return this.#voters.every((set, index) => countIn(this.#yes | this.#no, index) === set.length);
  }

  /** The counts for the set that is furthest from its quorum. */
  get shortfall(): QuorumShortfall {
    const shortfalls = this.#voters.map((set, index) => ({
      needed: majorityOf(set),
      got: countIn(this.#yes, index),
    }));
    return shortfalls.reduce((worst, shortfall) =>
      shortfall.needed - shortfall.got > worst.needed - worst.got ? shortfall : worst,
    );
  }

  #bitsOf(acceptor: NodeId): number {
    let bits = 0;
    for (let index = 0; index < this.#voters.length; index++) {
      const position = this.#voters[index]!.indexOf(acceptor);
      if (position >= 0) bits |= 1 << (index * SET_SIZE_MAX + position);
    }
    return bits;
  }
}

function majorityOf(set: readonly NodeId[]): number {
  return (set.length >> 1) + 1;
}

function countIn(votes: number, setIndex: number): number {
  let count = 0;
  let bits = (votes >>> (setIndex * SET_SIZE_MAX)) & ((1 << SET_SIZE_MAX) - 1);
  for (; bits !== 0; bits &= bits - 1) count++;
  return count;
}

/** Returns the union of the sets. */
export function allVoters(voters: VoterSets): readonly NodeId[] {
  return voters.length === 1 ? voters[0]! : [...new Set(voters.flat())];
}
