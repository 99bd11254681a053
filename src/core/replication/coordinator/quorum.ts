/**
 * The arithmetic of a quorum, apart from every message and timer: who of the owners said yes, who
 * said no, and what follows from it. It counts *owners*, never replies: a reply that came twice is
 * one owner (counting replies is the bug that every model of this protocol had first).
 *
 *     needed 2 of 3      yes no  open     yes yes  met     no no  impossible
 *
 * A yes after a no stands: the owner was thought lost and turned out to have done it.
 *
 * For an owner that is out, another node may stand in. It counts for that owner once, whoever else
 * says what; but so many owners proper must be among those who said yes:
 *
 *     needed 2 of 3, 1 proper      yes no(stood in) no         met
 *                                  no(stood in) no(stood in) open      not yet
 *
 * While a partition moves, two sets of owners must each hold what is written. They overlap, and an
 * owner in both counts in both:
 *
 *     a b c ─▶ a b d, needed 2 of each      a c: 2 and 1, not yet      a b: 2 and 2, met
 */
import { assert } from "../../base/assert.ts";
import type { Level } from "../../protocol/requests.ts";

/** A set of owners as bits, and how many of it are needed. */
export interface QuorumSet {
  readonly mask: number;
  readonly needed: number;
  readonly primaries: number;
}

export class QuorumTracker {
  readonly replicaCount: number;
  readonly needed: number;
  /** Of those, owners proper. */
  readonly primaries: number;
  /** Bit i is the i-th owner of the preference list. */
  acked = 0;
  failed = 0;
  /** Owners for whom another node said yes, and for whom one has been asked. */
  hinted = 0;
  awaitingFallback = 0;
  /** Of a partition on the move: the owners proper, and those of the other set. */
  readonly #quorumSets: readonly QuorumSet[] | undefined;

  constructor(
    replicaCount: number,
    needed: number,
    primaries = 1,
    quorumSets?: readonly QuorumSet[],
  ) {
    assert(replicaCount >= 1 && replicaCount <= 31, "{} owners do not fit a tally", replicaCount);
    assert(needed >= 1 && needed <= replicaCount, "needed {} of {} owners", needed, replicaCount);
    assert(primaries <= needed, "{} owners proper of {}", primaries, needed);
    this.replicaCount = replicaCount;
    this.needed = needed;
    this.primaries = primaries;
    this.#quorumSets = quorumSets;
  }

  accept(replica: number): void {
    this.acked |= 1 << replica;
    this.failed &= ~(1 << replica);
  }

  reject(replica: number): void {
    if ((this.acked & (1 << replica)) === 0) this.failed |= 1 << replica;
  }

  /** Somebody was asked in place of this owner. */
  expectFallback(replica: number): void {
    this.awaitingFallback |= 1 << replica;
  }

  acceptFallback(replica: number): void {
    this.awaitingFallback &= ~(1 << replica);
    this.hinted |= 1 << replica;
  }

  /** Nobody stands in for this owner any more. */
  cancelFallback(replica: number): void {
    this.awaitingFallback &= ~(1 << replica);
  }

  /** On the move: of the set that lacks most. */
  get got(): number {
    const counted = this.acked | this.hinted;
    if (this.#quorumSets === undefined) return bitCount(counted);
    const lacking = this.#quorumSets.map(({ mask, needed }) => needed - bitCount(counted & mask));
    return this.needed - Math.max(...lacking);
  }

  get isMet(): boolean {
    if (this.#quorumSets !== undefined) {
      return this.#quorumSets.every((quorumSet) => this.#isSetMet(quorumSet));
    }
    if (this.got < this.needed) return false;
    return this.hinted === 0 || bitCount(this.acked) >= this.primaries;
  }

  get isImpossible(): boolean {
    const lost = this.failed & ~(this.hinted | this.awaitingFallback);
    if (this.#quorumSets !== undefined) {
      return this.#quorumSets.some(({ mask, needed, primaries }) => {
        return bitCount(mask & ~lost) < needed || bitCount(mask & ~this.failed) < primaries;
      });
    }
    if (this.replicaCount - bitCount(lost) < this.needed) return true;
    return this.replicaCount - bitCount(this.failed) < this.primaries;
  }

  /** Every owner has said something, and so has everybody who stands in. */
  get isComplete(): boolean {
    return this.awaitingFallback === 0 && bitCount(this.acked | this.failed) === this.replicaCount;
  }

  /** Somebody was asked to stand in for this owner, and neither of them has said anything. */
  isAwaitingFallback(replica: number): boolean {
    return (this.awaitingFallback & ~this.acked & (1 << replica)) !== 0;
  }

  isPending(replica: number): boolean {
    return ((this.acked | this.failed) & (1 << replica)) === 0;
  }

  #isSetMet({ mask, needed, primaries }: QuorumSet): boolean {
    if (bitCount((this.acked | this.hinted) & mask) < needed) return false;
    return (this.hinted & mask) === 0 || bitCount(this.acked & mask) >= primaries;
  }
}

/** How many owners a level means, or undefined when there are not that many. */
export function levelCount(level: Exclude<Level, "default">, replicas: number): number | undefined {
  if (level === "one") return 1;
  if (level === "quorum") return (replicas >> 1) + 1;
  if (level === "all") return replicas;
  return Number.isInteger(level) && level >= 1 && level <= replicas ? level : undefined;
}

export function bitCount(mask: number): number {
  let count = 0;
  for (let rest = mask; rest !== 0; rest &= rest - 1) count++;
  return count;
}
