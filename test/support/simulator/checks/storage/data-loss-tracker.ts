/**
 * Counts data loss per key. Most invariants only apply while there is none.
 *
 *     durable loss    a node lost durable rows: all of them if its disk was replaced, or the row of
 *                     one key if it was damaged
 *     volatile loss   a node stopped and lost, at most, rows that were visible but not yet durable
 *     any loss        either of the two
 *
 * Quorum invariants rely on the overlap between the W replicas that hold a write and the R that are
 * read. That fails once a replica loses the write. The tracker therefore records the counts when an
 * operation starts, and a checker applies its rule only if they are unchanged when it ends. Losses
 * of other keys do not exempt an operation from the rule.
 *
 * A loss counts against the nodes that held the key at that moment. A partition transfer that
 * completes without an unavailable replica counts as a durable loss of that replica's data. A
 * change of replicas counts as a volatile loss, because an unacknowledged write may disappear even
 * though it was read.
 */
import { assert } from "#src/core/base/assert.ts";
import { headerKeyOf, type Key } from "#src/core/model/keys/key.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { CoreEvent } from "#src/core/node/events.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { FaultKind } from "#src/sim/cluster/faults.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";
import type { RestartKind } from "#src/sim/storage/model-identity.ts";

/** The loss counts of an operation's key when the operation started. */
interface LossCounts {
  readonly durableLossesAnywhere: number;
  readonly durableLosses: number;
  readonly anyLosses: number;
}

/** A loss of all rows of a node, of one of its rows, or of a partition on its way to new owners. */
interface Loss {
  readonly at: number;
  readonly layout: Layout;
  readonly isDurable: boolean;
  readonly node?: NodeId;
  readonly key?: Key;
  readonly partition?: number;
}

/** Returns true if a restart of this kind finds less data than was durable before the stop. */
export function losesDurableData(kind: RestartKind): boolean {
  return kind !== "unclean" && kind !== "clean";
}

export class DataLossTracker {
  readonly observer: Observer;
  readonly #run: RunView;
  /** Durable losses of a whole partition. Damaged rows are counted by key instead. */
  readonly #durableLossesByPartition: Map<number, number> = new Map();
  #durableLossTotal = 0;
  readonly #timeline: Loss[] = [];
  #layout: Layout;
  readonly #replicaDamageByKey: Map<Key, number> = new Map();
  /** Damaged rows on non-replicas, which lose their hints for the key. */
  readonly #nonReplicaDamageByKey: Map<Key, number> = new Map();
  readonly #volatileLossesByPartition: Map<number, number> = new Map();
  /** Entries are never removed, because the history retains the operations anyway. */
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

  /** Returns how many times a replica of the key has lost durable rows. */
  durableLosses(key: Key): number {
    return (
      (this.#durableLossesByPartition.get(this.#partitionOf(key)) ?? 0) +
      (this.#replicaDamageByKey.get(key) ?? 0)
    );
  }

  /** Returns how many times a replica of the key has lost any rows, durable or not. */
  anyLosses(key: Key): number {
    return (
      this.durableLosses(key) + (this.#volatileLossesByPartition.get(this.#partitionOf(key)) ?? 0)
    );
  }

  /** Returns true if a replica of the key lost durable rows since the operation started. */
  durableLossSince(entry: HistoryEntry): boolean {
    return this.durableLosses(entry.key) !== this.#countsAtInvokeOf(entry).durableLosses;
  }

  /** Like `durableLossSince`, but for any node, since a non-replica may have stored a hint. */
  durableLossAnywhereSince(entry: HistoryEntry): boolean {
    return (
      this.#durableLossesAnywhere(entry.key) !== this.#countsAtInvokeOf(entry).durableLossesAnywhere
    );
  }

  /** Returns true if a replica of the key lost any rows since the operation started. */
  anyLossSince(entry: HistoryEntry): boolean {
    return this.anyLosses(entry.key) !== this.#countsAtInvokeOf(entry).anyLosses;
  }

  /** Returns when this or any replica lost durable rows of the key, including its chunks. */
  durableLossTimes(key: Key, replica?: NodeId): readonly number[] {
    return this.#timesOf(key, ({ isDurable, node, layout }) => {
      if (replica !== undefined) return isDurable && (node ?? replica) === replica;
      return isDurable && (node === undefined || layout.isHolder(node, this.#partitionOf(key)));
    });
  }

  /** Returns when a replica may have lost rows of the key, durable or not. */
  lossTimes(key: Key): readonly number[] {
    return this.#timesOf(key, ({ node, layout }) => {
      return node === undefined || layout.isHolder(node, this.#partitionOf(key));
    });
  }

  /** Returns when any node may have lost rows or hints of the key, durable or not. */
  lossTimesAnywhere(key: Key): readonly number[] {
    return this.#timesOf(key, () => true);
  }

  /** Like `lossTimesAnywhere`, for one node. */
  lossTimesOf(node: NodeId, key: Key): readonly number[] {
    return this.#timesOf(key, (loss) => (loss.node ?? node) === node);
  }

  #timesOf(key: Key, isSelected: (loss: Loss) => boolean): readonly number[] {
    const partition = this.#partitionOf(key);
    return this.#timeline
      .filter((loss) => (loss.key ?? key) === key && (loss.partition ?? partition) === partition)
      .filter(isSelected)
      .map(({ at }) => at);
  }

  #record(loss: Omit<Loss, "at" | "layout">): void {
    this.#timeline.push({ ...loss, at: this.#run.now, layout: this.#run.layout });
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
    this.#record({ node, isDurable: false });
    this.#countFor(node, this.#volatileLossesByPartition);
  }

  #onEvent(event: CoreEvent): void {
    if (event.kind === "layout-adopted") this.#onLayout();
    if (event.kind !== "partition-received" || event.without.length === 0) return;
    const { partition } = event;
    this.#record({ partition, isDurable: true });
    this.#durableLossTotal++;
    this.#durableLossesByPartition.set(
      partition,
      (this.#durableLossesByPartition.get(partition) ?? 0) + 1,
    );
  }

  #onRestart(node: NodeId, kind: RestartKind): void {
    // A graceful stop can also be unclean, if a full disk rejected some of its writes.
    if (kind === "unclean") this.#onCrash(node);
    if (!losesDurableData(kind)) return;
    this.#durableLossTotal++;
    this.#record({ node, isDurable: true });
    this.#countFor(node, this.#durableLossesByPartition);
  }

  #onFault(kind: FaultKind, node: NodeId | undefined, key: Key | undefined): void {
    if (kind !== "row-damaged" || node === undefined || key === undefined) return;
    this.#record({ node, key: headerKeyOf(key), isDurable: true });
    const isReplica = this.#run.holders(key).all.includes(node);
    const counts = isReplica ? this.#replicaDamageByKey : this.#nonReplicaDamageByKey;
    counts.set(key, (counts.get(key) ?? 0) + 1);
  }

  #durableLossesAnywhere(key: Key): number {
    const damaged =
      (this.#replicaDamageByKey.get(key) ?? 0) + (this.#nonReplicaDamageByKey.get(key) ?? 0);
    return damaged + this.#durableLossTotal;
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
      if (isSame) continue;
      this.#record({ partition, isDurable: false });
      const losses = this.#volatileLossesByPartition;
      losses.set(partition, (losses.get(partition) ?? 0) + 1);
    }
  }

  /** Increments `counts` for every partition that the node currently holds. */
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

  /** Asserts, because a checker that did not register this tracker would skip every operation. */
  #countsAtInvokeOf(entry: HistoryEntry): LossCounts {
    const atInvoke = this.#countsAtInvoke.get(entry);
    assert(atInvoke !== undefined, "the start of operation {} was not recorded", entry.sequence);
    return atInvoke;
  }
}
