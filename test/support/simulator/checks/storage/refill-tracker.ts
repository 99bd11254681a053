/**
 * Counts the losses that a refill cannot make up for. A lost disk is not one of them, unless:
 *
 *     another replica of the partition has lost its disk too, and is not refilled yet
 *     the refill skips a replica that is down
 *     the partition's replicas change during the refill
 *
 * A damaged row counts, and so does a layout change that skips an old owner.
 */
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { CoreEvent } from "#src/core/node/events.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";
import { losesDurableData } from "./data-loss-tracker.ts";

export class RefillTracker {
  readonly observer: Observer;
  readonly #run: RunView;
  /** The replicas that have lost a partition and have not refilled it. */
  readonly #incomplete: Map<number, Set<NodeId>> = new Map();
  /** By partition, or by key for damaged rows. */
  readonly #losses: Map<number | Key, number> = new Map();

  constructor(run: RunView) {
    this.#run = run;
    this.observer = {
      onRestart: (node, kind) => {
        if (losesDurableData(kind)) this.#onDiskLost(node);
      },
      onFault: (kind, node, key) => {
        if (kind !== "row-damaged" || node === undefined || key === undefined) return;
        if (run.holders(key).all.includes(node)) this.#count(key);
      },
      onEvent: (node, event) => this.#onEvent(node, event),
    };
  }

  unrecoverableLosses(key: Key): number {
    const partition = this.#run.layout.partitioner.of(key);
    return (this.#losses.get(partition) ?? 0) + (this.#losses.get(key) ?? 0);
  }

  #onDiskLost(node: NodeId): void {
    const { layout } = this.#run;
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (!layout.isHolder(node, partition)) continue;
      const nodes = (this.#incomplete.get(partition) ?? new Set()).add(node);
      this.#incomplete.set(partition, nodes);
      if (nodes.size > 1 || this.#isMoving(partition)) this.#count(partition);
    }
  }

  #onEvent(node: NodeId, event: CoreEvent): void {
    if (event.kind === "partitions-refilled") {
      for (const partition of event.partitions) {
        const wasIncomplete = this.#incomplete.get(partition)?.delete(node) === true;
        if (wasIncomplete && event.without.length > 0) this.#count(partition);
      }
    } else if (event.kind === "partition-received" && event.without.length > 0) {
      this.#count(event.partition);
    } else if (event.kind === "layout-adopted") {
      for (const [partition, nodes] of this.#incomplete) {
        for (const each of nodes) {
          if (this.#isMoving(partition)) this.#count(partition);
          if (!this.#run.layout.isHolder(each, partition)) nodes.delete(each);
        }
      }
    }
  }

  #isMoving(partition: number): boolean {
    return this.#run.layout.holders(partition).coOwners.length > 0;
  }

  #count(scope: number | Key): void {
    this.#losses.set(scope, (this.#losses.get(scope) ?? 0) + 1);
  }
}
