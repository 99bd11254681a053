/**
 * Finds out whether a leader's rows have every chosen entry, from the roots that votes carry.
 *
 * If a read quorum has equal roots, a quorum read of any key would add nothing to the local rows.
 * The entries before the inherited ones are in the rows of a majority, and the leader merges all
 * others itself. Its rows lose nothing during a term. It is therefore enough that each voter of a
 * quorum has once had a root that the leader has had too.
 */
import type { IndexReader } from "../storage/engine.ts";
import type { LogEnv } from "./env.ts";
import type { PartitionRoot } from "./messages.ts";
import type { Voters } from "./voters.ts";

export class TermAgreement {
  readonly #env: LogEnv;
  readonly #partition: number;
  readonly #voters: Voters;
  /** A bitmask of the voters whose roots have matched. A new partition epoch ends the term. */
  #matched = 0;
  /** The own root at the last vote. A late vote arrives after the leader has merged its entry. */
  #lastRoot: PartitionRoot = undefined;
  #hasDiffered = false;

  constructor(env: LogEnv, partition: number, voters: Voters) {
    this.#env = env;
    this.#partition = partition;
    this.#voters = voters;
  }

  isReached(): boolean {
    if (this.#voters.nodes.length === 1) return true;
    // Rule L14: Any fewer voters may have missed the same entries as the leader.
    return this.#voters.isQuorum(this.#matched);
  }

  /** Whether different rows prevent the agreement. */
  get needsRepair(): boolean {
    return this.#hasDiffered && !this.isReached();
  }

  onVote(voter: number, theirs: PartitionRoot): void {
    const { rootOf, self } = this.#env;
    if (this.#matched === this.#voters.all) return;
    const own = rootOf(this.#partition);
    if (own === undefined) return;
    this.#matched |= this.#voters.bitOf(self);
    if (isSameRoot(theirs, own) || isSameRoot(theirs, this.#lastRoot)) this.#matched |= voter;
    else this.#hasDiffered ||= theirs !== undefined;
    this.#lastRoot = own;
  }
}

/** The roots of different epochs differ, because a new epoch can change the keys of a partition. */
export function partitionRoot(
  rows: IndexReader,
  partition: number,
  partitionEpoch: number,
): PartitionRoot {
  if (rows.hasDamagedRows(partition) || rows.mayHideRows?.(partition) === true) return undefined;
  const { hi, lo } = rows.tree(partition).root;
  return { high: hi, low: (lo ^ partitionEpoch) >>> 0 };
}

export function isSameRoot(one: PartitionRoot, other: PartitionRoot): boolean {
  return one !== undefined && one.high === other?.high && one.low === other.low;
}
