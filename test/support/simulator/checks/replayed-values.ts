/**
 * Checker `replayed-values`: a replaced value does not come back, even with a new dot.
 *
 *     put P of v ──▶ outcome unknown
 *                       read: v, context ──▶ D: put or delete with it ──▶ acknowledged
 *     retry of P ──────────────────────────────────────────────────────▶ v is back with a new dot
 *
 * Other checkers identify a value by its dot, and no write has replaced the second dot of v. This
 * checker identifies it by its bytes: values are unique, and all attempts of a put write the same
 * value. D has replaced v if the context of its response covers a context that was returned with v,
 * to a reader or to P itself. After D completes, neither a new read nor the final state may contain
 * v.
 *
 * A put that has met a conflict may write its value once more before it responds, so only the
 * context of its own response counts for it.
 *
 * Applies if the replicas that hold D must overlap those of the read, and no replica of the key
 * lost durable rows between the start of D and the end of the read.
 */
import type { Instant } from "#src/core/base/instant.ts";
import { type CausalContext, descends } from "#src/core/model/causality/context.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { ConflictedPuts } from "./conflicted-puts.ts";
import {
  hintedCount,
  overlap,
  type ReplicaCounts,
  replicasRead,
  replicasWritten,
} from "./traffic/quorum-sizes.ts";
import { DataLossTracker } from "./storage/data-loss-tracker.ts";
import { mergedRecord, valueOf } from "./storage/stored-records.ts";

/**
 * The number of contexts retained per value. Any one suffices, and the earliest are covered first.
 */
const CONTEXTS_MAX = 4;

/** Records that write `by` replaced the value on `holders`. */
interface Replacement {
  readonly by: number;
  readonly at: Instant;
  readonly holders: ReplicaCounts;
  readonly lossCount: number;
}

interface TrackedValue {
  readonly put: HistoryEntry;
  readonly contexts: CausalContext[];
  /** Each one has more holders than the earlier ones, in total or in some region. */
  replaced: Replacement[];
}

export function replayedValues(run: RunView): Checker {
  return new ReplayedValuesChecker(run);
}

class ReplayedValuesChecker extends BaseChecker {
  readonly id = "replayed-values";
  readonly rule = "a value that an acknowledged write replaced does not come back with a new dot";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #conflicted: ConflictedPuts = this.track(new ConflictedPuts(this.run));
  readonly #values: Map<Key, Map<string, TrackedValue>> = new Map();
  readonly #unacknowledged: Map<string, TrackedValue> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onInvoke: (entry) => this.#onInvoke(entry),
      onReply: (entry) => this.#onReply(entry),
      onSend: (_from, _to, { kind }) => {
        if (kind === "conflict-ack") this.#forgetConflicted();
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    for (const key of run.keys) {
      const lossCount = this.#losses.durableLosses(key);
      for (const dot of mergedRecord(run, key).dots) {
        const name = valueOf(dot);
        const value = this.#values.get(key)?.get(name);
        if (value === undefined) continue;
        const replaced = value.replaced.find((each) => each.lossCount === lossCount);
        if (replaced === undefined) continue;
        this.violations.push(
          `${key}: ${name} is stored at the end, though write ${replaced.by} had replaced it`,
        );
      }
    }
  }

  #onInvoke(entry: HistoryEntry): void {
    const { key, value } = entry;
    if (value === undefined) return;
    const tracked = { put: entry, contexts: [], replaced: [] };
    this.#valuesOf(key).set(value, tracked);
    this.#unacknowledged.set(value, tracked);
  }

  #forgetConflicted(): void {
    for (const [name, value] of this.#unacknowledged) {
      if (this.#conflicted.has(name)) Object.assign(value, { contexts: [], replaced: [] });
    }
  }

  #onReply(entry: HistoryEntry): void {
    const { key, status, context } = entry;
    if (status !== "ok" || context === undefined) return;
    const lossCount = this.#losses.durableLosses(key);
    const isLossFree = !this.#losses.durableLossSince(entry);
    const values = this.#valuesOf(key);
    if (entry.operation === "get") {
      for (const name of entry.returned ?? []) {
        const value = values.get(name);
        if (value === undefined) continue;
        if (isLossFree && hintedCount(entry) === 0) this.#check(entry, name, value, lossCount);
        if (!this.#conflicted.has(name)) this.#addContext(value, context);
      }
      return;
    }
    if (entry.value !== undefined) {
      this.#unacknowledged.delete(entry.value);
      this.#addContext(values.get(entry.value)!, context);
    }
    if (isLossFree) this.#replace(entry, context, lossCount);
    else this.skipped++;
  }

  #check(read: HistoryEntry, name: string, value: TrackedValue, lossCount: number): void {
    const queried = replicasRead(this.run, read);
    const replaced = value.replaced.find((each) => {
      return (
        each.lossCount === lossCount &&
        overlap(this.run, read.key, each.holders, queried) &&
        each.at < read.invokedAt
      );
    });
    if (replaced === undefined) return;
    this.violations.push(
      `${read.key}: get ${read.sequence} returned ${name}, which write ${replaced.by} ` +
        `had replaced on ${replaced.holders[0]} replicas`,
    );
  }

  /** Marks every value that an acknowledged write covers as replaced, except its own. */
  #replace(write: HistoryEntry, context: CausalContext, lossCount: number): void {
    const holders = replicasWritten(this.run, write);
    for (const value of this.#valuesOf(write.key).values()) {
      if (value.put === write || value.contexts.length === 0) continue;
      const latest = value.replaced.at(-1);
      const isKnown = latest !== undefined && latest.lossCount === lossCount;
      const isImplied = value.replaced.some((earlier) => {
        return earlier.holders.every((count, at) => count >= holders[at]!);
      });
      if (isKnown && isImplied) continue;
      if (!value.contexts.some((valueContext) => descends(context, valueContext))) continue;
      this.checked++;
      if (!isKnown) value.replaced = [];
      value.replaced.push({ by: write.sequence, at: write.completedAt!, holders, lossCount });
    }
  }

  #addContext({ contexts }: TrackedValue, context: CausalContext): void {
    if (contexts.length < CONTEXTS_MAX) contexts.push(context);
  }

  #valuesOf(key: Key): Map<string, TrackedValue> {
    let values = this.#values.get(key);
    if (values === undefined) {
      values = new Map();
      this.#values.set(key, values);
    }
    return values;
  }
}
