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
import type { Fact } from "../../core/node/events.ts";
import type { RunView } from "../cluster/checker.ts";
import type { FaultKind } from "../cluster/faults.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import type { Observer } from "../cluster/observer.ts";
import type { RestartKind } from "../storage/identity.ts";

/** What the owners of its key had forgotten when an operation began. */
interface Beginning {
  readonly lostAnywhere: number;
  readonly lost: number;
  readonly forgot: number;
}

export class MemoryLosses {
  /** For a checker that does nothing of its own when a node stops, starts or is harmed. */
  readonly observer: Pick<Observer, "onCrash" | "onRestart" | "onFault" | "onFact">;
  readonly #run: RunView;
  /** By partition. */
  readonly #emptied: Map<number, number> = new Map();
  #emptiedAnywhere = 0;
  #layout: Layout;
  readonly #damaged: Map<Key, number> = new Map();
  /** At nodes that are no owners: what they kept for owners is gone. */
  readonly #damagedElsewhere: Map<Key, number> = new Map();
  readonly #stopped: Map<number, number> = new Map();
  /** Kept as long as the history, which holds the operations themselves. */
  readonly #beginnings: Map<HistoryEntry, Beginning> = new Map();

  constructor(run: RunView) {
    this.#run = run;
    this.#layout = run.layout;
    this.observer = {
      onCrash: (node) => this.onCrash(node),
      onRestart: (node, kind) => void this.onRestart(node, kind),
      onFault: (kind, node, key) => void this.onFault(kind, node, key),
      onFact: (_node, fact) => this.onFact(fact),
    };
  }

  /** How often an owner of the key forgot durable rows so far. */
  lost(key: Key): number {
    return (this.#emptied.get(this.#partitionOf(key)) ?? 0) + (this.#damaged.get(key) ?? 0);
  }

  /** How often an owner of the key forgot anything at all so far. */
  forgot(key: Key): number {
    return this.lost(key) + (this.#stopped.get(this.#partitionOf(key)) ?? 0);
  }

  /** True when an owner of its key forgot durable rows since this operation began. */
  lostSince(entry: HistoryEntry): boolean {
    return this.lost(entry.key) !== this.#beginningOf(entry).lost;
  }

  /** The same of any node: one that owns nothing of the key may have kept it for an owner. */
  lostAnywhereSince(entry: HistoryEntry): boolean {
    return this.#lostAnywhere(entry.key) !== this.#beginningOf(entry).lostAnywhere;
  }

  /** True when an owner of its key forgot anything at all since this operation began. */
  forgotSince(entry: HistoryEntry): boolean {
    return this.forgot(entry.key) !== this.#beginningOf(entry).forgot;
  }

  onInvoke(entry: HistoryEntry): void {
    const { key } = entry;
    const lostAnywhere = this.#lostAnywhere(key);
    this.#beginnings.set(entry, { lostAnywhere, lost: this.lost(key), forgot: this.forgot(key) });
  }

  onCrash(node: NodeId): void {
    this.#countFor(node, this.#stopped);
  }

  onFact(fact: Fact): void {
    if (fact.kind === "layout-adopted") this.#onLayout();
    if (fact.kind !== "partition-filled" || fact.without.length === 0) return;
    const { partition } = fact;
    this.#emptiedAnywhere++;
    this.#emptied.set(partition, (this.#emptied.get(partition) ?? 0) + 1);
  }

  /** True when this restart found less than was durable before the stop. */
  onRestart(node: NodeId, kind: RestartKind): boolean {
    // Also after a stop in order: a disk without room may have kept it from storing the rest.
    if (kind === "kept") this.onCrash(node);
    if (kind === "kept" || kind === "clean") return false;
    this.#emptiedAnywhere++;
    this.#countFor(node, this.#emptied);
    return true;
  }

  /** True when this fault took the durable row of the key away from an owner. */
  onFault(kind: FaultKind, node: NodeId | undefined, key: Key | undefined): boolean {
    if (kind !== "row-damaged" || node === undefined || key === undefined) return false;
    const isOwner = this.#run.holders(key).all.includes(node);
    const counts = isOwner ? this.#damaged : this.#damagedElsewhere;
    counts.set(key, (counts.get(key) ?? 0) + 1);
    return isOwner;
  }

  #lostAnywhere(key: Key): number {
    const damaged = (this.#damaged.get(key) ?? 0) + (this.#damagedElsewhere.get(key) ?? 0);
    return damaged + this.#emptiedAnywhere;
  }

  #onLayout(): void {
    const { layout } = this.#run;
    const before = this.#layout;
    this.#layout = layout;
    if (layout === before) return;
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      const isSame = layout.owners(partition).every((owner) => before.isOwner(owner, partition));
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
  #beginningOf(entry: HistoryEntry): Beginning {
    const beginning = this.#beginnings.get(entry);
    assert(beginning !== undefined, "nobody said when operation {} began", entry.sequence);
    return beginning;
  }
}
