/**
 * Checker `record-growth`: the size of a record is bounded.
 *
 *     siblings   after its own put, a coordinator holds at most `siblingsMax` values
 *     context    one entry each time a node became a replica of the key, plus one for each unclean
 *                restart of such a node, each data loss, and each collection or pruning. After a
 *                bucket move, all replicas are new.
 *
 * A record that grows with every write slows down later writes until the key is unusable. The
 * sibling limit is only guaranteed on the coordinator, right after the put. Other rows may hold
 * more, because concurrent puts from other nodes are never rejected. Checker `lost-writes` verifies
 * that replaced siblings disappear.
 *
 * The sibling limit applies always. The context limit is checked on every member at the end of a
 * run.
 *
 * The holders of a partition are its replicas and, while it moves, the other nodes that must store
 * its writes.
 */
import type { CausalRecord } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { CoreEvent } from "#src/core/node/events.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";
import { recordOf } from "./stored-records.ts";

type DotMinted = Extract<CoreEvent, { readonly kind: "dot-minted" }>;

export function recordGrowth(run: RunView): Checker {
  return new RecordGrowthChecker(run);
}

class RecordGrowthChecker extends BaseChecker {
  readonly id = "record-growth";
  readonly rule =
    "siblings stay within their limit, and contexts grow with restarts, not with writes";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #minting: Map<NodeId, DotMinted> = new Map();
  /** The number of unclean restarts of each node. */
  readonly #restarts: Map<NodeId, number> = new Map();
  readonly #collections: Map<Key, number> = new Map();
  /** For each partition, how many times each node has become one of its holders. */
  readonly #ownershipCounts: readonly Map<NodeId, number>[];
  readonly #beforeMove: Map<Key, number> = new Map();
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
        if (event.kind === "tombstone-collected" || event.kind === "vector-pruned") {
          this.#onCollected(event.key);
        }
      },
      onPersist: (node, writes) => this.#onPersist(node, writes),
      onRestart: (node, kind) => {
        if (kind !== "clean") this.#restarts.set(node, (this.#restarts.get(node) ?? 0) + 1);
      },
      onFault: (kind, node) => {
        // Stop tracking a rejected put. It is in no row, so the next row for this key belongs to
        // another write.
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
    const events = this.#losses.durableLosses(key) + (this.#collections.get(key) ?? 0);
    const bound = events + this.#entriesOfReplicas(run.layout, key);
    if (entries <= bound) return;
    this.violations.push(
      `${key}: the context at ${node} has ${entries} entries, but replicas, restarts, ` +
        `losses and GC explain ${bound}`,
    );
  }

  #entriesOfReplicas({ partitioner }: Layout, key: Key): number {
    let count = this.#beforeMove.get(key) ?? 0;
    for (const [replica, times] of this.#ownershipCounts[partitioner.of(key)]!) {
      count += times + (this.#restarts.get(replica) ?? 0);
    }
    return count;
  }

  /** Counts the nodes that became holders of a partition in the new layout. */
  #onLayout(): void {
    const { layout } = this.run;
    if (layout.epoch === this.#layout.epoch) return;
    for (const key of this.run.keys) {
      if (layout.partitioner.of(key) === this.#layout.partitioner.of(key)) continue;
      this.#beforeMove.set(key, this.#entriesOfReplicas(this.#layout, key));
    }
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
      this.#checkSiblings(node, key, recordOf(row));
    }
  }

  #checkSiblings(node: NodeId, key: Key, record: CausalRecord | undefined): void {
    this.checked++;
    const siblings = record?.dots.length ?? 0;
    const { siblingsMax } = this.run.config;
    if (siblings <= siblingsMax) return;
    this.violations.push(
      `${key}: a put at ${node} resulted in ${siblings} siblings, but the limit is ${siblingsMax}`,
    );
  }
}
