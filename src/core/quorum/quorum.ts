/**
 * Quorum arithmetic, independent of messages and timers: which replicas succeeded, which failed,
 * and whether the quorum is met. It counts replicas and never responses, so a duplicate response
 * counts once. (Every early model of this protocol had the bug of counting responses.)
 *
 *     2 of 3 needed      ack fail: open      ack ack: met      fail fail: impossible
 *
 * An acknowledgment overrides an earlier failure: the replica seemed lost, but did the work.
 *
 * A fallback may take the place of an unavailable replica. Each replica counts at most once,
 * directly or through a fallback, and at least `primaries` acknowledgments must be direct:
 *
 *     2 of 3 needed, 1 primary      ack  fallback  fail            met
 *                                   fallback  fallback  pending    not yet
 *
 * While a partition moves, two replica sets must each reach the write quorum. A replica that
 * belongs to both counts in both:
 *
 *     a b c ─▶ a b d, 2 of each needed      a c: 2 and 1, not yet      a b: 2 and 2, met
 *
 * A local level has one set, the replicas of its region. `each-quorum` has one set per region.
 */
import { bitCount } from "../base/bit-count.ts";
import { assert } from "../base/assert.ts";

/** A set of replicas as a bitmask, with the quorum that it must reach. */
export interface QuorumSet {
  readonly mask: number;
  readonly needed: number;
  readonly primaries: number;
}

export class QuorumTracker {
  readonly replicaCount: number;
  readonly needed: number;
  /** How many of the `needed` responses must come from primary replicas. */
  readonly primaries: number;
  /** Bit i stands for replica i of the preference list. */
  acked = 0;
  failed = 0;
  /**
   * The replicas whose fallback succeeded. `awaitingFallback` holds those with a pending fallback.
   */
  hinted = 0;
  awaitingFallback = 0;
  /** The sets that must each reach their quorum, unless all replicas count alike. */
  readonly #quorumSets: readonly QuorumSet[] | undefined;

  constructor(
    replicaCount: number,
    needed: number,
    primaries = 1,
    quorumSets?: readonly QuorumSet[],
  ) {
    assert(
      replicaCount >= 1 && replicaCount <= 31,
      "a quorum tracker supports 1 to 31 replicas, got {}",
      replicaCount,
    );
    assert(
      needed >= 1 && needed <= replicaCount,
      "invalid quorum: {} of {} replicas",
      needed,
      replicaCount,
    );
    assert(primaries <= needed, "invalid quorum: {} primaries of {} needed", primaries, needed);
    this.replicaCount = replicaCount;
    this.needed = needed;
    this.primaries = primaries;
    this.#quorumSets = quorumSets;
  }

  accept(replica: number): void {
    assert(replica >= 0 && replica < this.replicaCount, "a quorum has no replica {}", replica);
    this.acked |= 1 << replica;
    this.failed &= ~(1 << replica);
  }

  reject(replica: number): void {
    if ((this.acked & (1 << replica)) === 0) this.failed |= 1 << replica;
  }

  /** Records that a fallback request was sent for this replica. */
  expectFallback(replica: number): void {
    this.awaitingFallback |= 1 << replica;
  }

  acceptFallback(replica: number): void {
    this.awaitingFallback &= ~(1 << replica);
    this.hinted |= 1 << replica;
  }

  /** Records that no fallback request is pending for this replica. */
  cancelFallback(replica: number): void {
    this.awaitingFallback &= ~(1 << replica);
  }

  /** A bitmask of the replicas that count toward the quorum. */
  get counted(): number {
    return this.#quorumSets?.reduce((all, { mask }) => all | mask, 0) ?? -1;
  }

  /**
   * Returns a bitmask of the replicas in the sets that lack responses even if the `expected`
   * replicas, and the fallbacks of those in `expectedFallbacks`, succeed.
   */
  lacking(expected: number, expectedFallbacks = 0): number {
    if (this.#quorumSets === undefined) {
      return this.got + bitCount(expected) + bitCount(expectedFallbacks) < this.needed ? -1 : 0;
    }
    const hoped = this.acked | this.hinted | expected | expectedFallbacks;
    return this.#quorumSets.reduce((all, { mask, needed }) => {
      return bitCount(hoped & mask) < needed ? all | mask : all;
    }, 0);
  }

  /** The responses that count. Of several sets, the one with the largest shortfall decides. */
  get got(): number {
    if (this.#quorumSets === undefined) return this.#countIn(-1, this.needed - this.primaries);
    const lacking = this.#quorumSets.map(({ mask, needed, primaries }) => {
      return needed - this.#countIn(mask, needed - primaries);
    });
    // Rule D16: A read may use the replicas of any one set.
    return this.needed - Math.max(...lacking);
  }

  get isMet(): boolean {
    return this.got >= this.needed;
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

  /** Whether every replica has succeeded or failed, and no fallback is pending. */
  get isComplete(): boolean {
    return this.awaitingFallback === 0 && bitCount(this.acked | this.failed) === this.replicaCount;
  }

  /**
   * Whether a fallback is pending for this replica, and the replica has not acknowledged either.
   */
  isAwaitingFallback(replica: number): boolean {
    return (this.awaitingFallback & ~this.acked & (1 << replica)) !== 0;
  }

  isHinted(replica: number): boolean {
    return (this.hinted & (1 << replica)) !== 0;
  }

  isPending(replica: number): boolean {
    return ((this.acked | this.failed) & (1 << replica)) === 0;
  }

  /** Explains why a read cannot reach its quorum. */
  formatImpossibleRead(): string {
    const { available, total } = this.#leastAvailable();
    const where = total < this.replicaCount ? " in a required region" : "";
    return `only ${available} of ${total} replicas${where} are available`;
  }

  /**
   * The numbers to report for a failed read. If too few replicas are available, the read fails
   * without waiting for them, so `got` is their number rather than the responses so far.
   */
  get readFailureCounts(): { readonly needed: number; readonly got: number } {
    const { needed, available } = this.#leastAvailable();
    return available < needed ? { needed, got: available } : { needed: this.needed, got: this.got };
  }

  /** Returns the counts of the set that has the fewest replicas to spare. */
  #leastAvailable(): { needed: number; available: number; total: number } {
    const lost = this.failed & ~(this.hinted | this.awaitingFallback);
    const whole = { mask: ~(-1 << this.replicaCount), needed: this.needed };
    return (this.#quorumSets ?? [whole])
      .map(({ mask, needed }) => {
        return { needed, available: bitCount(mask & ~lost), total: bitCount(mask) };
      })
      .reduce((one, other) => {
        return other.available - other.needed < one.available - one.needed ? other : one;
      });
  }

  #countIn(mask: number, fallbacksMax: number): number {
    const direct = bitCount(this.acked & mask);
    if (this.hinted === 0) return direct;
    // Rule D13: A replica and its fallback are one copy once the hint is delivered.
    return direct + Math.min(fallbacksMax, bitCount(this.hinted & ~this.acked & mask));
  }
}
