/**
 * Who forgot what it had promised to remember, and when: the condition under which most rules hold.
 *
 *     lost      a node forgot durable rows: all of them when its disk was replaced, and the row of
 *               one key when that was damaged
 *     stopped   a node forgot, at most, rows that were visible and not durable yet
 *
 * A quorum rule says "of any w owners that hold it and any r that are asked, one is both". It says
 * nothing once an owner that held it does so no longer, so the counts are remembered when an
 * operation begins, and a checker applies its rule only if they are the same when it ends. What
 * happened to other keys excuses nothing.
 *
 * What counts is who held a key at that moment. An owner that was away while others took its place
 * has lost what it had: they were filled without it. And where others are read from now on, what
 * was never acknowledged may be seen no more, though it was read.
 */
import { assert } from "../../core/base/assert.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { RunView } from "../cluster/checker.ts";
import type { FaultKind } from "../cluster/faults.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import type { Observer } from "../cluster/observer.ts";
import type { RestartKind } from "../storage/model-identity.ts";

/** What the owners of its key had forgotten when an operation began. */
interface LossCounts {
  readonly durableLossesAnywhere: number;
  readonly durableLosses: number;
  readonly anyLosses: number;
}

/** Returns true if a restart of this kind finds less data than was durable before the stop. */
export function losesDurableData(kind: RestartKind): boolean {
  return kind !== "unclean" && kind !== "clean";
}

export class DataLossTracker {
  readonly observer: Observer;
  readonly #run: RunView;
  /** By partition. */
  readonly #wipes: Map<number, number> = new Map();
  #wipesAnywhere = 0;
  #layout: Layout;
  readonly #damaged: Map<Key, number> = new Map();
  /** At nodes that are no owners: what they kept for owners is gone. */
  readonly #damagedElsewhere: Map<Key, number> = new Map();
  readonly #stopped: Map<number, number> = new Map();
  /** Kept as long as the history, which holds the operations themselves. */
  readonly #countsAtInvoke: Map<HistoryEntry, LossCounts> = new Map();

  constructor(run: RunView) {
    this.#run = run;
    this.#layout = run.layout;
    this.observer = {
      onInvoke: (entry) => this.#onInvoke(entry),
      onCrash: (node) => this.#onCrash(node),
      onRestart: (node, kind) => this.#onRestart(node, kind),
      onFault: (kind, node, key) => this.#onFault(kind, node, key),
      onEvent: (_node, event) => this.#onEvent(event),
    };
  }

  /** How often an owner of the key forgot durable rows so far. */
  durableLosses(key: Key): number {
    return (this.#wipes.get(this.#partitionOf(key)) ?? 0) + (this.#damaged.get(key) ?? 0);
  }

  /** How often an owner of the key forgot anything at all so far. */
  anyLosses(key: Key): number {
    return this.durableLosses(key) + (this.#stopped.get(this.#partitionOf(key)) ?? 0);
  }

  /** True when an owner of its key forgot durable rows since this operation began. */
  durableLossSince(entry: HistoryEntry): boolean {
    return this.durableLosses(entry.key) !== this.#countsAtInvokeOf(entry).durableLosses;
  }

  /** The same of any node: one that owns nothing of the key may have kept it for an owner. */
  durableLossAnywhereSince(entry: HistoryEntry): boolean {
    return (
      this.#durableLossesAnywhere(entry.key) !== this.#countsAtInvokeOf(entry).durableLossesAnywhere
    );
  }

  /** True when an owner of its key forgot anything at all since this operation began. */
  anyLossSince(entry: HistoryEntry): boolean {
    return this.anyLosses(entry.key) !== this.#countsAtInvokeOf(entry).anyLosses;
  }

  #onInvoke(entry: HistoryEntry): void {
    const { key } = entry;
    const durableLossesAnywhere = this.#durableLossesAnywhere(key);
    this.#countsAtInvoke.set(entry, {
      durableLossesAnywhere,
      durableLosses: this.durableLosses(key),
      anyLosses: this.anyLosses(key),
    });
  }

  #onCrash(node: NodeId): void {
    this.#countFor(node, this.#stopped);
  }

  #onEvent(event: CoreEvent): void {
    if (event.kind === "layout-adopted") this.#onLayout();
    if (event.kind !== "partition-received" || event.without.length === 0) return;
    const { partition } = event;
    this.#wipesAnywhere++;
    this.#wipes.set(partition, (this.#wipes.get(partition) ?? 0) + 1);
  }

  #onRestart(node: NodeId, kind: RestartKind): void {
    // Also after a stop in order: a disk without room may have kept it from storing the rest.
    if (kind === "unclean") this.#onCrash(node);
    if (!losesDurableData(kind)) return;
    this.#wipesAnywhere++;
    this.#countFor(node, this.#wipes);
  }

  #onFault(kind: FaultKind, node: NodeId | undefined, key: Key | undefined): void {
    if (kind !== "row-damaged" || node === undefined || key === undefined) return;
    const isOwner = this.#run.holders(key).all.includes(node);
    const counts = isOwner ? this.#damaged : this.#damagedElsewhere;
    counts.set(key, (counts.get(key) ?? 0) + 1);
  }

  #durableLossesAnywhere(key: Key): number {
    const damaged = (this.#damaged.get(key) ?? 0) + (this.#damagedElsewhere.get(key) ?? 0);
    return damaged + this.#wipesAnywhere;
  }

  #onLayout(): void {
    const { layout } = this.#run;
    const before = this.#layout;
    this.#layout = layout;
    if (layout === before) return;
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      const isSame = layout
        .owners(partition)
        .every((replica) => before.isOwner(replica, partition));
      if (!isSame) this.#stopped.set(partition, (this.#stopped.get(partition) ?? 0) + 1);
    }
  }

  /** Something has happened to all that this node holds now. */
  #countFor(node: NodeId, counts: Map<number, number>): void {
    const { layout } = this.#run;
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (!layout.isHolder(node, partition)) continue;
      counts.set(partition, (counts.get(partition) ?? 0) + 1);
    }
  }

  #partitionOf(key: Key): number {
    return this.#run.layout.partitioner.of(key);
  }

  /** A checker that did not say when operations begin would find an excuse for each of them. */
  #countsAtInvokeOf(entry: HistoryEntry): LossCounts {
    const atInvoke = this.#countsAtInvoke.get(entry);
    assert(atInvoke !== undefined, "nobody said when operation {} began", entry.sequence);
    return atInvoke;
  }
}
