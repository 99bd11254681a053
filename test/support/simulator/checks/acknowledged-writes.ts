/**
 * Tracks the acknowledged writes of each key that no loss of data can have erased, and finds those
 * whose replicas a read must overlap (R + W > N).
 */
import type { CausalContext } from "#src/core/model/causality/context.ts";
import { EMPTY_CONTEXT, joinContexts } from "#src/core/model/causality/context.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { DataLossTracker } from "./storage/data-loss-tracker.ts";
import {
  overlap,
  type ReplicaCounts,
  replicasRead,
  replicasWritten,
} from "./traffic/quorum-sizes.ts";
import type { RefillTracker } from "./storage/refill-tracker.ts";

/** Writes with the same number of holders, and the join of their contexts. */
interface WriteGroup {
  readonly holders: ReplicaCounts;
  readonly writes: HistoryEntry[];
  context: CausalContext;
}

/** The writes of a key since the last loss. */
interface Acknowledged {
  readonly lost: number;
  /** All losses so far, including the refilled ones. */
  durableLosses: number;
  groups: WriteGroup[];
}

export class AcknowledgedWrites {
  readonly #run: RunView;
  readonly #losses: DataLossTracker;
  readonly #refills: RefillTracker;
  readonly #byKey: Map<Key, Acknowledged> = new Map();

  constructor(run: RunView, losses: DataLossTracker, refills: RefillTracker) {
    this.#run = run;
    this.#losses = losses;
    this.#refills = refills;
  }

  add(write: HistoryEntry): void {
    const { groups } = this.#acknowledgedOf(write.key);
    const holders = replicasWritten(this.#run, write);
    let group = groups.find((each) => each.holders.join() === holders.join());
    if (group === undefined) groups.push((group = { holders, writes: [], context: EMPTY_CONTEXT }));
    group.writes.push(write);
    group.context = joinContexts(group.context, write.context!);
  }

  /** Returns the context that a get must cover if it starts now. */
  contextFor(read: HistoryEntry): CausalContext {
    const groups = this.#overlapping(read, read.key);
    return groups.reduce((joined, { context }) => joinContexts(joined, context), EMPTY_CONTEXT);
  }

  /** Returns the writes of a key that a read must reflect if it starts now. */
  writesFor(read: HistoryEntry, key: Key): readonly HistoryEntry[] {
    return this.#overlapping(read, key).flatMap(({ writes }) => writes);
  }

  /** Counts the losses of a key. A read during which it changes may miss what it had to cover. */
  lossCount(key: Key): number {
    return this.#losses.durableLosses(key) + this.#refills.unrecoverableLosses(key);
  }

  #overlapping(read: HistoryEntry, key: Key): readonly WriteGroup[] {
    const queried = replicasRead(this.#run, read);
    const { groups } = this.#acknowledgedOf(key);
    return groups.filter(({ holders }) => overlap(this.#run, key, holders, queried));
  }

  #acknowledgedOf(key: Key): Acknowledged {
    const lost = this.#refills.unrecoverableLosses(key);
    const durableLosses = this.#losses.durableLosses(key);
    let acknowledged = this.#byKey.get(key);
    if (acknowledged?.lost !== lost) {
      acknowledged = { lost, durableLosses, groups: [] };
      this.#byKey.set(key, acknowledged);
    }
    // A write with a single copy may have been on the lost disk.
    if (acknowledged.durableLosses !== durableLosses) {
      acknowledged.groups = acknowledged.groups.filter(({ holders }) => holders[0]! > 1);
    }
    acknowledged.durableLosses = durableLosses;
    return acknowledged;
  }
}
