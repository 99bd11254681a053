/**
 * Checker `refills`: a partition counts as refilled only once the node has the others' writes.
 *
 * When a node starts with a lost or restored disk, the checker notes what the other replicas have
 * durably. At the step in which the node completes a partition, it must have all of that durably
 * too, except from the replicas that it reports as skipped (rules A15 and A16).
 *
 * Applies to a key unless its partition has got a new epoch since that start, or one of its
 * replicas has lost durable rows again. Collected tombstones count as held.
 */
import { type CausalContext, descends } from "#src/core/model/causality/context.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { CollectedTombstones } from "./collected-tombstones.ts";
import { DataLossTracker, losesDurableData } from "./data-loss-tracker.ts";
import { recordOf } from "./stored-records.ts";

export function refills(run: RunView): Checker {
  return new RefillChecker(run);
}

/** The durable row of another replica at the start of a refill. */
interface SourceRow {
  readonly key: Key;
  readonly source: NodeId;
  readonly context: CausalContext;
  readonly epoch: number;
  readonly losses: number;
}

class RefillChecker extends BaseChecker {
  readonly id = "refills";
  readonly rule = "a refilled partition has every write of the replicas that were not skipped";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #collected: CollectedTombstones = this.track(new CollectedTombstones());
  /** The rows that each node has yet to refill, by partition. */
  readonly #expected: Map<NodeId, Map<number, SourceRow[]>> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onRestart: (node, kind) => {
        if (losesDurableData(kind)) this.#onDiskLost(node);
      },
      onEvent: (node, event) => {
        if (event.kind !== "partitions-refilled") return;
        for (const partition of event.partitions) this.#onRefilled(node, partition, event.without);
      },
    });
  }

  #onDiskLost(node: NodeId): void {
    const { layout } = this.run;
    const expected = new Map<number, SourceRow[]>();
    this.#expected.set(node, expected);
    for (const key of this.run.keys) {
      const partition = layout.partitioner.of(key);
      if (!layout.isOwner(node, partition)) continue;
      const rows = expected.get(partition) ?? [];
      expected.set(partition, rows);
      const [epoch, losses] = [layout.epochOf(partition), this.#losses.durableLosses(key)];
      for (const source of layout.owners(partition)) {
        // The durable row may be an earlier version of one that the source can no longer read.
        if (source === node || this.run.row(source, key) === DAMAGED) continue;
        const record = recordOf(this.run.durableRow(source, key));
        if (record === undefined) continue;
        rows.push({ key, source, context: record.context, epoch, losses });
      }
    }
  }

  #onRefilled(node: NodeId, partition: number, without: readonly NodeId[]): void {
    const rows = this.#expected.get(node)?.get(partition) ?? [];
    this.#expected.get(node)?.delete(partition);
    const epochs = [this.run.layout, this.run.layoutOf(node)].map((each) =>
      each.epochOf(partition),
    );
    for (const { key, source, context, epoch, losses } of rows) {
      if (without.includes(source)) continue;
      const isSameEpoch = epochs.every((each) => each === epoch);
      if (!this.counts(isSameEpoch && losses === this.#losses.durableLosses(key))) continue;
      const own = recordOf(this.run.durableRow(node, key));
      if (own === undefined || descends(this.#collected.with(key, own.context), context)) continue;
      this.violations.push(`${key}: ${node} ended its refill without a write that ${source} has`);
    }
  }
}
