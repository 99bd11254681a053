/**
 * Finds a cluster time by which a majority has journaled every commit that is chosen now.
 *
 * A base backup may have seen a commit in the rows of its leader. If it lacks that leader's
 * journal, it must not end before the other copies. Those exist once the next entry is chosen.
 */
import type { JournalResult, LogProgress } from "../journal/reads.ts";
import type { NodeId } from "../model/node-id.ts";
import { JournalMerge } from "./journal-merge.ts";

/** The responses of all members to a read with `FROM_NOW`. */
export type MemberResults = ReadonlyMap<NodeId, JournalResult | undefined>;

/** A majority may know only the entry before the last chosen one to be chosen. */
const ENTRIES_NEEDED = 2;

export class SettlingLogs {
  /** The latest progress of each log that is not settled, and the entries that it still needs. */
  #open: Map<number, { sequence: number; left: number }> | undefined = undefined;
  #time = 0;

  /** Returns the time, or undefined if the members must be asked again. */
  update(results: MemberResults): number | undefined {
    this.#time = Math.max(this.#time, latestTimeOf(results));
    // A member that has lost its logs says nothing about the entries that it had accepted.
    const intact = [...results].map(([id, r]) => [id, r?.hasLostLogs ? undefined : r] as const);
    if (!JournalMerge.hasQuorum(new Map(intact))) return undefined;
    const logs = furthestLogs(results);
    this.#open ??= new Map(
      [...logs].map(([partition, { sequence }]) => [partition, { sequence, left: ENTRIES_NEEDED }]),
    );
    for (const [partition, open] of this.#open) {
      const { sequence = 0, isActive = false } = logs.get(partition) ?? {};
      if (sequence > open.sequence) [open.sequence, open.left] = [sequence, open.left - 1];
      if (!isActive || open.left === 0) this.#open.delete(partition);
    }
    return this.#open.size === 0 ? this.#time : undefined;
  }
}

export function latestTimeOf(results: MemberResults): number {
  return Math.max(0, ...[...results.values()].map((each) => each?.time ?? 0));
}

/** Of two members with the same progress, the active one may have accepted a further entry. */
function furthestLogs(results: MemberResults): ReadonlyMap<number, LogProgress> {
  const logs = [...results.values()].flatMap((each) => each?.logs ?? []);
  logs.sort((left, right) => left.sequence - right.sequence || +left.isActive - +right.isActive);
  return new Map(logs.map((log) => [log.partition, log]));
}
