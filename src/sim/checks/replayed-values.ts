/**
 * S20: a value that was replaced does not come back, under whatever dot.
 *
 *     put P of v ──▶ in doubt
 *                       read: v, context ──▶ D: put or delete with it ──▶ acknowledged
 *     put P of v again ────────────────────────────────────────────────▶ v is a new dot: it is back
 *
 * The other rules know a value by its dot, and the second v has one that nobody has replaced. Here
 * it is known by itself: values are unique, and one put, however often it is tried, is one value.
 * D has replaced v when the context of its answer covers a context that came with v, to a reader or
 * to P itself. A read that begins after the end of D does not return v then, nor is v there at the
 * end.
 *
 * Where it holds: when the owners that hold D and those that the read asks are together more than
 * there are, and no owner of the key lost durable rows between the beginning of D and the end of
 * the read. A blind put that overwrites is let off when more than one try of it may have been
 * carried out: it replaces whatever there is, and so was the last to replace v.
 */
import type { Instant } from "../../core/base/instant.ts";
import { type CausalContext, descends } from "../../core/model/causality/context.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import { type HistoryEntry, executionsMax } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { hintedCount, minReplicasWritten, readQuorumOf } from "./quorum-sizes.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";
import { mergedRecord, valueOf } from "./stored-records.ts";

/** Contexts that a value came with: any of them will do, and the first are covered first. */
const CONTEXTS_MAX = 4;

/** A write has replaced the value at so many owners. */
interface Replacement {
  readonly by: number;
  readonly at: Instant;
  readonly replicaCount: number;
  readonly lossCount: number;
}

interface TrackedValue {
  readonly put: HistoryEntry;
  readonly contexts: CausalContext[];
  /** Each at more owners than the one before. */
  replaced: Replacement[];
}

export function replayedValues(run: RunView): Checker {
  return new ReplayedValuesChecker(run);
}

class ReplayedValuesChecker extends BaseChecker {
  readonly id = "S20";
  readonly rule = "a value that an acknowledged write replaced does not come back under a new dot";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #values: Map<Key, Map<string, TrackedValue>> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onInvoke: (entry) => this.#onInvoke(entry),
      onReply: (entry) => this.#onReply(entry),
    });
  }

  protected override checkFinalState(run: RunView): void {
    for (const key of run.keys) {
      const lossCount = this.#losses.durableLosses(key);
      for (const dot of mergedRecord(run, key).dots) {
        const name = valueOf(dot);
        const value = this.#values.get(key)?.get(name);
        if (value === undefined || mayReappear(value.put)) continue;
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
    if (value !== undefined) {
      this.#valuesOf(key).set(value, { put: entry, contexts: [], replaced: [] });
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
        addContext(value, context);
      }
      return;
    }
    if (entry.value !== undefined) addContext(values.get(entry.value)!, context);
    if (isLossFree) this.#replace(entry, context, lossCount);
  }

  #check(read: HistoryEntry, name: string, value: TrackedValue, lossCount: number): void {
    const overlapMin = this.run.replicas(read.key).length + 1 - readQuorumOf(this.run, read);
    const replaced = value.replaced.find((each) => {
      return (
        each.lossCount === lossCount && each.replicaCount >= overlapMin && each.at < read.invokedAt
      );
    });
    if (replaced === undefined || mayReappear(value.put)) return;
    this.violations.push(
      `${read.key}: get ${read.sequence} returned ${name}, which write ${replaced.by}` +
        ` had replaced at ${replaced.replicaCount} owners`,
    );
  }

  /** What an acknowledged write covers, it has replaced, but for its own value. */
  #replace(write: HistoryEntry, context: CausalContext, lossCount: number): void {
    const replicaCount = minReplicasWritten(this.run, write);
    for (const value of this.#valuesOf(write.key).values()) {
      if (value.put === write || value.contexts.length === 0) continue;
      const latest = value.replaced.at(-1);
      const isKnown = latest !== undefined && latest.lossCount === lossCount;
      if (isKnown && latest.replicaCount >= replicaCount) continue;
      if (!value.contexts.some((valueContext) => descends(context, valueContext))) continue;
      this.checked++;
      if (!isKnown) value.replaced = [];
      value.replaced.push({ by: write.sequence, at: write.completedAt!, replicaCount, lossCount });
    }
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

function addContext({ contexts }: TrackedValue, context: CausalContext): void {
  if (contexts.length < CONTEXTS_MAX) contexts.push(context);
}

/** Whoever replaces whatever there is may do so twice; who says what it replaces may not. */
function mayReappear(put: HistoryEntry): boolean {
  const overwrites = put.mode === "overwrite" || put.mode === "lww";
  return overwrites && put.inputContext === undefined && executionsMax(put) > 1;
}
