/**
 * S3: what is gone stays gone.
 *
 *     at one node    a record only grows: a dot that it knows and no longer holds never comes back,
 *                    and what it knows it goes on knowing
 *     purged         a value whose tombstone was removed anywhere is live nowhere, for ever
 *     to readers     a value that a read saw replaced or deleted is not returned by a later,
 *                    comparable read (`seen-reads.ts`), and is not there at the end
 *
 * Where it holds: at a node, between its crashes, since a crash may undo what was not durable yet,
 * and between its memory losses. To readers, while no owner of the key crashed or forgot from the
 * beginning of the first read on, in modes that return every live value, and for values whose put
 * may not have been carried out twice, nor be over for one node and not for another. (Whether a put
 * may be carried out twice is S20's matter, and who sees its end S21's.)
 */
import { contains, descends } from "../../core/model/causality/context.ts";
import { EXPIRING, type Dot, type CausalRecord } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { RowWrite } from "../../core/storage/engine.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import { type HistoryEntry, executionsMax } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";
import { CollectedTombstones } from "./collected-tombstones.ts";
import { type ObservedRead, ReadHistory } from "./read-history.ts";
import { deltaOf, isSuperseded, mergedRecord, recordOf, valueOf } from "./stored-records.ts";

export function resurrection(run: RunView): Checker {
  return new ResurrectionChecker(run);
}

class ResurrectionChecker extends BaseChecker {
  readonly id = "S3";
  readonly rule = "a value that was seen replaced or deleted is never seen again";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #known: Map<NodeId, Map<Key, CausalRecord>> = new Map();
  readonly #dots: Map<string, Dot> = new Map();
  readonly #puts: Map<string, HistoryEntry> = new Map();
  readonly #seen: ReadHistory = new ReadHistory(this.run, this.#losses);
  readonly #collected: CollectedTombstones = this.track(new CollectedTombstones());

  constructor(run: RunView) {
    super(run);
    this.observe({
      onInvoke: (entry) => {
        if (entry.value !== undefined) this.#puts.set(entry.value, entry);
      },
      onReply: (entry) => {
        if (entry.operation === "get") this.#onRead(entry);
      },
      onSend: (_from, _to, message) => this.#onSend(message),
      onPersist: (node, writes) => this.#onPersist(node, writes),
      onCrash: (node) => this.#reload(node),
      onRestart: (node) => this.#reload(node),
      onFault: (kind, node, key) => {
        if (kind !== "row-damaged" || node === undefined || key === undefined) return;
        if (run.holders(key).all.includes(node)) this.#rowsOf(node).delete(key);
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    for (const key of run.keys) {
      const earlier = this.#seen.sinceLastLoss(key);
      for (const dot of mergedRecord(run, key).dots) {
        const value = valueOf(dot);
        if (dot.kind === EXPIRING) continue;
        const seen = earlier.find((each) => sawRemoved(each, dot, value));
        if (seen === undefined) continue;
        this.violations.push(
          `${key}: ${value} is stored at the end, though get ${seen.read.sequence} saw it gone`,
        );
      }
    }
  }

  #onSend(message: Message): void {
    if (message.kind !== "write" && message.kind !== "hint") return;
    const dot = deltaOf(message.delta).dots[0];
    if (dot !== undefined) this.#dots.set(valueOf(dot), dot);
  }

  #onPersist(node: NodeId, writes: readonly RowWrite[]): void {
    const rows = this.#rowsOf(node);
    for (const { key, row } of writes) {
      const before = rows.get(key);
      if (row === undefined) {
        this.#onRemoved(node, key, before);
        continue;
      }
      const after = recordOf(row)!;
      this.#checkCollected(node, key, after);
      rows.set(key, after);
      if (before === undefined) continue;
      this.checked++;
      for (const dot of after.dots) {
        if (!isSuperseded(before, dot)) continue;
        this.violations.push(`${key}: ${valueOf(dot)} was gone at ${node} and is live there again`);
      }
      if (descends(after.context, before.context)) continue;
      this.violations.push(`${key}: ${node} stored a record that knows less than the one before`);
    }
  }

  /**
   * Nothing but a tombstone is removed, and what it knew of is gone for ever, everywhere; but for
   * rows that are not this node's any more.
   */
  #onRemoved(node: NodeId, key: Key, before: CausalRecord | undefined): void {
    this.#rowsOf(node).delete(key);
    if (before === undefined || before.isTombstone) return;
    if (!this.run.holders(key).all.includes(node)) return;
    this.violations.push(`${key}: ${node} removed a row that is live`);
  }

  #checkCollected(node: NodeId, key: Key, after: CausalRecord): void {
    const collected = this.#collected.of(key);
    if (collected.length === 0) return;
    this.checked++;
    for (const dot of after.dots) {
      if (!contains(collected, dot, dot.n)) continue;
      this.violations.push(`${key}: ${valueOf(dot)} was purged, and is live at ${node}`);
    }
  }

  #onRead(read: HistoryEntry): void {
    const returnsAllSiblings = read.mode === "overwrite" || read.mode === "siblings";
    if (!returnsAllSiblings) return;
    for (const seen of this.#seen.add(read)) {
      this.checked++;
      this.#compare(seen, read);
    }
  }

  #compare(seen: ObservedRead, read: HistoryEntry): void {
    for (const value of read.returned ?? []) {
      const dot = this.#dots.get(value);
      if (dot === undefined || !sawRemoved(seen, dot, value)) continue;
      const put = this.#puts.get(value)!;
      if (executionsMax(put) > 1 || put.ttlMs > 0) continue;
      this.violations.push(
        `${read.key}: get ${read.sequence} returned ${value}, which get ${seen.read.sequence}` +
          ` before it had seen gone at ${seen.replicaCount} owners`,
      );
    }
  }

  #rowsOf(node: NodeId): Map<Key, CausalRecord> {
    let rows = this.#known.get(node);
    if (rows === undefined) {
      rows = new Map();
      this.#known.set(node, rows);
    }
    return rows;
  }

  /** What a node knows after it stopped. */
  #reload(node: NodeId): void {
    const rows = this.#rowsOf(node);
    rows.clear();
    for (const { key, row } of this.run.contents(node)) rows.set(key, recordOf(row)!);
  }
}

function sawRemoved(seen: ObservedRead, dot: Dot, value: string): boolean {
  return contains(seen.context, dot, dot.n) && !seen.read.returned!.includes(value);
}
