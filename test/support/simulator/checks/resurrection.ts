/**
 * Checker `resurrection`: deleted and replaced values are not resurrected.
 *
 *     on a node      a record's context only grows until it is pruned, and a dot that it covers but
 *                    no longer holds never comes back
 *     after GC       a value whose tombstone was collected, or whose context entry was pruned, on
 *                    any node is never live again
 *     for readers    a value that a read showed as replaced or deleted is not returned by a later
 *                    comparable read (`read-history.ts`) and is not in the final state
 *
 * The node rule applies between crashes, which may undo writes that were not durable, and between
 * data losses. The reader rule applies while no replica of the key has crashed or lost data since
 * the first read started. It skips values with a TTL, which expire at different times on different
 * nodes (see checker `expiry`), and those whose newer sibling had expired by the end of the first
 * read (see `inherited-expiries.ts`).
 */
import { compareActors } from "#src/core/model/causality/actor.ts";
import { type CausalContext, contains, descends } from "#src/core/model/causality/context.ts";
import { EXPIRING, type Dot, CausalRecord } from "#src/core/model/causality/record.ts";
import { bucketOf, type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { DataLossTracker } from "./storage/data-loss-tracker.ts";
import { CollectedTombstones } from "./storage/collected-tombstones.ts";
import { type ObservedRead, ReadHistory } from "./read-history.ts";
import { InheritedExpiries } from "./storage/inherited-expiries.ts";
import { observeSentRows } from "./storage/sent-rows.ts";
import {
  deltaOf,
  isSuperseded,
  mergedRecord,
  recordOf,
  valueOf,
} from "./storage/stored-records.ts";

export function resurrection(run: RunView): Checker {
  return new ResurrectionChecker(run);
}

class ResurrectionChecker extends BaseChecker {
  readonly id = "resurrection";
  readonly rule = "a value that was observed as replaced or deleted never reappears";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #inherited: InheritedExpiries = this.track(new InheritedExpiries(this.run));
  readonly #known: Map<NodeId, Map<Key, CausalRecord>> = new Map();
  /**
   * The dots of each value, oldest first. A put that commits twice gives its value a second one.
   */
  readonly #dots: Map<string, Dot[]> = new Map();
  readonly #epochs: Map<NodeId, number> = new Map();
  readonly #puts: Map<string, HistoryEntry> = new Map();
  readonly #seen: ReadHistory = new ReadHistory(this.run, this.#losses);
  /** The latest wall time of any node at the end of each read. */
  readonly #readAtMs: WeakMap<HistoryEntry, number> = new WeakMap();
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
      ...observeSentRows(({ delta }) => this.#onSent(delta)),
      onEvent: (node, event) => {
        if (event.kind === "vector-pruned") this.#onPruned(node, event.key, event.context);
        if (event.kind === "layout-adopted") this.#onLayout(node, event.epoch);
      },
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
        const seen = earlier.find((each) => this.#sawRemoved(each, dot, value));
        if (seen === undefined) continue;
        this.violations.push(
          `${key}: ${value} is stored at the end, though get ${seen.read.sequence} ` +
            "showed it as removed",
        );
      }
    }
  }

  /**
   * The switch of a bucket move gives a member other rows, which count as writes. A removed node
   * serves none of its rows, and tombstone GC has not waited for it: guarantees.md says that a
   * tombstone is removed "after every member has confirmed the delete".
   */
  #onLayout(node: NodeId, epoch: number): void {
    const { run } = this;
    const before = this.#epochs.get(node) ?? 0;
    this.#epochs.set(node, epoch);
    if (run.layout.removed.includes(node)) return;
    for (const key of run.keys) {
      const movedAt = run.layout.catalogue.movedAt(bucketOf(key));
      if (movedAt <= before || movedAt > epoch) continue;
      const [partition, row] = [run.layout.partitioner.of(key), run.row(node, key)];
      if (typeof row === "object") this.#onPersist(node, [{ partition, key, row }]);
      else this.#rowsOf(node).delete(key);
    }
  }

  #onSent(delta: Uint8Array): void {
    const dot = deltaOf(delta).dots[0];
    if (dot === undefined) return;
    const known = this.#dots.get(valueOf(dot)) ?? [];
    // A hint may carry an earlier dot at any time.
    const isKnown = known.some((each) => each.n === dot.n && compareActors(each, dot) === 0);
    if (!isKnown) this.#dots.set(valueOf(dot), [...known, dot]);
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
        this.violations.push(
          `${key}: ${valueOf(dot)} was removed at ${node} and is live there again`,
        );
      }
      if (descends(after.context, before.context)) continue;
      this.violations.push(
        `${key}: ${node} stored a record whose context does not cover the previous one`,
      );
    }
  }

  /** The node's next row for the key may lack these entries, provided that none has a live dot. */
  #onPruned(node: NodeId, key: Key, pruned: CausalContext): void {
    const before = this.#rowsOf(node).get(key);
    if (before === undefined) return;
    const context = before.context.filter((entry) => !descends(pruned, [entry]));
    this.#rowsOf(node).set(key, new CausalRecord(context, before.dots));
  }

  /** A node may remove a row only if it is a tombstone or the node no longer holds the key. */
  #onRemoved(node: NodeId, key: Key, before: CausalRecord | undefined): void {
    this.#rowsOf(node).delete(key);
    if (before === undefined || before.isTombstone) return;
    if (!this.run.holders(key).all.includes(node)) return;
    this.violations.push(`${key}: ${node} removed a live row`);
  }

  #checkCollected(node: NodeId, key: Key, after: CausalRecord): void {
    const collected = this.#collected.of(key);
    if (collected.length === 0) return;
    this.checked++;
    for (const dot of after.dots) {
      if (!contains(collected, dot, dot.n)) continue;
      this.violations.push(
        `${key}: ${valueOf(dot)} is live at ${node} after its tombstone was collected`,
      );
    }
  }

  #onRead(read: HistoryEntry): void {
    if (read.status !== "ok") return;
    if (this.#losses.anyLossSince(read)) {
      this.skipped++;
      return;
    }
    this.#readAtMs.set(read, this.#inherited.wallMs);
    for (const seen of this.#seen.add(read)) {
      this.checked++;
      this.#compare(seen, read);
    }
  }

  #compare(seen: ObservedRead, read: HistoryEntry): void {
    for (const value of read.returned ?? []) {
      const dot = this.#dots.get(value)?.at(-1);
      if (dot === undefined || !this.#sawRemoved(seen, dot, value)) continue;
      const put = this.#puts.get(value)!;
      if (put.ttlMs > 0) continue;
      this.violations.push(
        `${read.key}: get ${read.sequence} returned ${value}, which the earlier get ` +
          `${seen.read.sequence} showed as removed on ${seen.holders[0]} replicas`,
      );
    }
  }

  #sawRemoved({ context, read }: ObservedRead, dot: Dot, value: string): boolean {
    if (!contains(context, dot, dot.n) || read.returned!.includes(value)) return false;
    return !this.#inherited.mayHaveExpired(read.key, dot, this.#readAtMs.get(read));
  }

  #rowsOf(node: NodeId): Map<Key, CausalRecord> {
    let rows = this.#known.get(node);
    if (rows === undefined) {
      rows = new Map();
      this.#known.set(node, rows);
    }
    return rows;
  }

  /** Reloads the records that survived a stop of the node. */
  #reload(node: NodeId): void {
    const rows = this.#rowsOf(node);
    rows.clear();
    for (const { key, row } of this.run.contents(node)) {
      // Around a bucket move, the contents include misplaced rows.
      const { move, endedAt } = this.run.layout.catalogue.placementOf(bucketOf(key));
      if (move === undefined && endedAt === 0) rows.set(key, recordOf(row)!);
    }
  }
}
