/**
 * Tracks recent reads of each key and finds the earlier reads that a new one must agree with.
 *
 * Two reads are comparable if their replicas must overlap: the replicas that held exactly the first
 * result (`stored` in its receipt) plus the R of the second read exceed N. Without that overlap,
 * the second read may return an older value, because read repair does not block.
 *
 * Reads are not comparable if a replica lost any rows in between, because the first may have
 * returned data that was not durable yet. Reads in different layout epochs are not comparable
 * either: new replicas have all acknowledged writes, but not necessarily every value that was read.
 */
import type { CausalContext } from "#src/core/model/causality/context.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import {
  hintedCount,
  overlap,
  type ReplicaCounts,
  replicasRead,
  replicasStored,
} from "./traffic/quorum-sizes.ts";
import type { DataLossTracker } from "./storage/data-loss-tracker.ts";

/** The number of reads retained per key. The latest ones impose the strongest constraints. */
const READS_MAX = 8;

/** The result of a read and the key's loss count at that time. */
export interface ObservedRead {
  readonly read: HistoryEntry;
  readonly context: CausalContext;
  readonly holders: ReplicaCounts;
  readonly anyLosses: number;
}

export class ReadHistory {
  readonly #run: RunView;
  readonly #losses: DataLossTracker;
  readonly #readsByKey: Map<Key, ObservedRead[]> = new Map();

  constructor(run: RunView, losses: DataLossTracker) {
    this.#run = run;
    this.#losses = losses;
  }

  /** Records a completed read and returns the earlier reads that are comparable with it. */
  add(read: HistoryEntry): readonly ObservedRead[] {
    const { key, context, status } = read;
    if (status !== "ok" || context === undefined || this.#losses.anyLossSince(read)) return [];
    const queried = replicasRead(this.#run, read, hintedCount(read));
    const comparable = this.sinceLastLoss(key).filter((seen) => {
      const isSameEpoch = seen.read.receipt?.epoch === read.receipt?.epoch;
      const isBefore = seen.read.completedAt! < read.invokedAt;
      return isSameEpoch && isBefore && overlap(this.#run, key, seen.holders, queried);
    });
    const all = this.#readsByKey.get(key) ?? [];
    this.#readsByKey.set(key, all);
    all.push({
      read,
      context,
      holders: replicasStored(this.#run, read),
      anyLosses: this.#losses.anyLosses(key),
    });
    if (all.length > READS_MAX) all.shift();
    return comparable;
  }

  /** Returns the reads of the key since a replica last lost any rows. */
  sinceLastLoss(key: Key): readonly ObservedRead[] {
    const anyLosses = this.#losses.anyLosses(key);
    return (this.#readsByKey.get(key) ?? []).filter((seen) => seen.anyLosses === anyLosses);
  }
}
