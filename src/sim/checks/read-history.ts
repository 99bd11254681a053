/**
 * What reads have shown of each key, and which later ones must agree with them.
 *
 * Two reads are comparable when their owners must overlap: `held` of the first receipt counts the
 * owners that held exactly what was returned, and with those that the second had to ask they are
 * more than there are. Without that overlap an older value may rightly be seen again (no blocking
 * repair). Nor does the first bind the second when an owner forgot anything in between: it may have
 * returned what was not durable yet. And reads by different steps of a layout ask others, who have
 * what was acknowledged, but maybe not all that was seen.
 */
import type { CausalContext } from "../../core/model/causality/context.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { storedCount, hintedCount, readQuorumOf } from "./quorum-sizes.ts";
import type { DataLossTracker } from "./data-loss-tracker.ts";

/** Earlier reads that a later one is compared with, per key: the latest say the most. */
const READS_MAX = 8;

/** What a read showed, and what its owners had forgotten by then. */
export interface ObservedRead {
  readonly read: HistoryEntry;
  readonly context: CausalContext;
  readonly replicaCount: number;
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

  /** Remembers a read that has ended, and answers the earlier ones that it is comparable with. */
  add(read: HistoryEntry): readonly ObservedRead[] {
    const { key, context, status } = read;
    if (status !== "ok" || context === undefined || this.#losses.anyLossSince(read)) return [];
    const queried = readQuorumOf(this.#run, read) - hintedCount(read);
    const replicas = this.#run.replicas(key).length;
    const comparable = this.sinceLastLoss(key).filter((seen) => {
      const isSameEpoch = seen.read.receipt?.epoch === read.receipt?.epoch;
      const isBefore = seen.read.completedAt! < read.invokedAt;
      return isSameEpoch && isBefore && seen.replicaCount + queried > replicas;
    });
    const all = this.#readsByKey.get(key) ?? [];
    this.#readsByKey.set(key, all);
    all.push({
      read,
      context,
      replicaCount: storedCount(this.#run, read),
      anyLosses: this.#losses.anyLosses(key),
    });
    if (all.length > READS_MAX) all.shift();
    return comparable;
  }

  /** Those of a key since which no owner forgot anything. */
  sinceLastLoss(key: Key): readonly ObservedRead[] {
    const anyLosses = this.#losses.anyLosses(key);
    return (this.#readsByKey.get(key) ?? []).filter((seen) => seen.anyLosses === anyLosses);
  }
}
