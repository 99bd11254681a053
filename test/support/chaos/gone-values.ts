/**
 * Checker `resurrection` (no resurrection), using the history, the GC log and the final rows.
 *
 *     put v ──▶ context C       every context that includes C has seen v
 *     get 1 ──▶ context ⊇ C, without v          v was removed
 *     get 2 ──▶ v                               a later overlapping read: v was resurrected
 *
 * `ReadHistory` decides which reads are comparable.
 *
 * The context of the first read is extended by the entries that GC has removed. A value that those
 * entries cover must be absent from every later read and at the end, even after a kill.
 *
 * Two reads are compared only if no replica of the key was killed between the first read and the
 * end of the second, because a read may return data that is not durable yet.
 */
import {
  type CausalContext,
  contains,
  descends,
  joinContexts,
} from "#src/core/model/causality/context.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../simulator/checks/base-checker.ts";
import { DataLossTracker } from "../simulator/checks/storage/data-loss-tracker.ts";
import { type ObservedRead, ReadHistory } from "../simulator/checks/read-history.ts";
import { mergedRecord, valueOf } from "../simulator/checks/storage/stored-records.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { EventLog } from "./event-log.ts";

export function goneValues(run: RunView, eventLog: EventLog): Checker {
  return new GoneValues(run, eventLog);
}

class GoneValues extends BaseChecker {
  readonly id = "resurrection";
  readonly rule = "a value that a read saw removed is never read again and is absent at the end";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #puts: Map<string, HistoryEntry> = new Map();
  readonly #seen: ReadHistory = new ReadHistory(this.run, this.#losses);
  readonly #eventLog: EventLog;

  constructor(run: RunView, eventLog: EventLog) {
    super(run);
    this.#eventLog = eventLog;
    for (const entry of run.history) {
      if (entry.value !== undefined) this.#puts.set(entry.value, entry);
    }
    this.observe({
      onReply: (entry) => {
        if (entry.operation === "get") this.#onRead(entry);
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    for (const key of run.keys) {
      const earlier = this.#seen.sinceLastLoss(key);
      const removed = this.#eventLog.removedBefore(key, Infinity);
      for (const dot of mergedRecord(run, key).dots) {
        const value = valueOf(dot);
        if (contains(removed, dot, dot.n)) {
          this.violations.push(
            `${key}: ${value.trim()} is present at the end, although GC removed its context`,
          );
        }
        const seen = earlier.find(({ read, context }) => {
          return contains(context, dot, dot.n) && !shows(read, value);
        });
        if (seen === undefined) continue;
        this.violations.push(
          `${key}: ${value.trim()} is present at the end, although ` +
            `${nameOf(seen.read)} saw it removed`,
        );
      }
    }
  }

  #onRead(read: HistoryEntry): void {
    const removed = this.#eventLog.removedBefore(read.key, read.invokedAt);
    for (const value of this.#returnedWithin(read, removed)) {
      this.violations.push(
        `${read.key}: ${nameOf(read)} returned ${value.trim()} after GC removed its context`,
      );
    }
    for (const seen of this.#seen.add(read)) {
      this.checked++;
      this.#compare(seen, read, removed);
    }
  }

  /** Returns the values in the read's response that `context` is certain to cover. */
  #returnedWithin(read: HistoryEntry, context: CausalContext): readonly string[] {
    return (read.returned ?? []).filter((value) => {
      const put = this.#puts.get(value);
      if (put?.status !== "ok" || put.context === undefined) return false;
      return descends(context, put.context);
    });
  }

  #compare(seen: ObservedRead, read: HistoryEntry, removed: CausalContext): void {
    for (const value of this.#returnedWithin(read, joinContexts(seen.context, removed))) {
      if (shows(seen.read, value)) continue;
      this.violations.push(
        `${read.key}: ${nameOf(read)} returned ${value.trim()}, which the earlier ` +
          `${nameOf(seen.read)} saw removed on ${seen.holders[0]} replicas`,
      );
    }
  }
}

function shows(read: HistoryEntry, value: string): boolean {
  return (read.returned ?? []).includes(value);
}

function nameOf({ sequence, client }: HistoryEntry): string {
  return `get ${sequence} of ${client}`;
}
