/**
 * B1: a record stays small.
 *
 *     siblings   after its own put a coordinator holds at most `siblingsMax` values
 *     context    one entry for each node that has owned it, one more each time that one came back
 *                to it, began again after a stop that was not clean, or forgot, be it that a
 *                tombstone was purged
 *
 * A record that grows with every write makes every later write slower, until the key is unusable.
 * The bound on siblings is checked where it is promised: at the coordinator, right after the put.
 * Elsewhere a row may hold more, since what others put concurrently is never refused; that none of
 * them outlives its replacement is S1.
 *
 * Where it holds: siblings, always. Context, at the end, at every node.
 */
import type { Key } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { RowWrite } from "../../core/storage/engine.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";
import { recordOf } from "./stored-records.ts";

type DotMinted = Extract<CoreEvent, { readonly kind: "dot-minted" }>;

export function recordGrowth(run: RunView): Checker {
  return new RecordGrowthChecker(run);
}

class RecordGrowthChecker extends BaseChecker {
  readonly id = "B1";
  readonly rule =
    "siblings stay under their limit, and a context grows with stops, not with writes";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #minting: Map<NodeId, DotMinted> = new Map();
  /** Boots after stops that were not clean. */
  readonly #restarts: Map<NodeId, number> = new Map();
  readonly #collections: Map<Key, number> = new Map();
  /** By partition: who has held it, and how often it came to that. */
  readonly #ownershipCounts: readonly Map<NodeId, number>[];
  #layout: Layout;

  constructor(run: RunView) {
    super(run);
    const { layout } = run;
    this.#layout = layout;
    this.#ownershipCounts = Array.from({ length: layout.partitionCount }, (_, partition) => {
      return new Map(layout.owners(partition).map((replica) => [replica, 1]));
    });
    this.observe({
      onEvent: (node, event) => {
        if (event.kind === "layout-adopted") this.#onLayout();
        if (event.kind === "dot-minted") this.#minting.set(node, event);
        if (event.kind === "tombstone-collected") this.#onCollected(event.key);
      },
      onPersist: (node, writes) => this.#onPersist(node, writes),
      onRestart: (node, kind) => {
        if (kind !== "clean") this.#restarts.set(node, (this.#restarts.get(node) ?? 0) + 1);
      },
      onFault: (kind, node) => {
        // What the disk refused is in no row: the next one of this key is another write.
        if (kind === "write-rejected") this.#minting.delete(node!);
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    for (const node of run.members) {
      for (const { key, row } of run.contents(node)) this.#checkContext(run, node, key, row);
    }
  }

  #checkContext(run: RunView, node: NodeId, key: Key, row: Uint8Array): void {
    this.checked++;
    const entries = recordOf(row)?.context.length ?? 0;
    let bound = this.#losses.durableLosses(key) + (this.#collections.get(key) ?? 0);
    const partition = run.layout.partitioner.of(key);
    for (const [replica, times] of this.#ownershipCounts[partition]!) {
      bound += times + (this.#restarts.get(replica) ?? 0);
    }
    if (entries <= bound) return;
    this.violations.push(
      `${key}: the context at ${node} has ${entries} entries,` +
        ` owners, stops, losses and purges explain ${bound}`,
    );
  }

  /** Who holds a partition now and did not before. */
  #onLayout(): void {
    const { layout } = this.run;
    if (layout.epoch === this.#layout.epoch) return;
    for (const [partition, ownershipCounts] of this.#ownershipCounts.entries()) {
      for (const node of layout.holders(partition).all) {
        if (this.#layout.isHolder(node, partition)) continue;
        ownershipCounts.set(node, (ownershipCounts.get(node) ?? 0) + 1);
      }
    }
    this.#layout = layout;
  }

  #onCollected(key: Key): void {
    this.#collections.set(key, (this.#collections.get(key) ?? 0) + 1);
  }

  #onPersist(node: NodeId, writes: readonly RowWrite[]): void {
    const minted = this.#minting.get(node);
    if (minted === undefined) return;
    for (const { key, row } of writes) {
      if (key !== minted.key) continue;
      this.#minting.delete(node);
      this.checked++;
      const siblings = recordOf(row)?.dots.length ?? 0;
      const { siblingsMax } = this.run.config;
      if (siblings <= siblingsMax) continue;
      this.violations.push(
        `${key}: ${node} put a value beside others, ${siblings} in all,` +
          ` the limit is ${siblingsMax}`,
      );
    }
  }
}
