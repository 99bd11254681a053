/**
 * Checker `ack-durability`: a write is durable on W nodes when it is acknowledged.
 *
 * When a client receives the acknowledgement of a put or delete, at least W distinct nodes must
 * hold it durably, so that it would survive if all of them crashed at that moment. W comes from the
 * client's request, never from the number that the node reports. A fallback that stores a hint
 * counts in place of an unreachable replica, but each node counts once and at least `pw` must be
 * primary replicas. A receipt must not name a replica that lacks the write, or claim a hint that no
 * fallback stores.
 *
 * With a regional level, this applies within each of its regions.
 *
 * A node holds the write if its record covers the context of the response: the dot of the put and
 * everything that the put or delete replaced. A delete that found nothing has nothing to hold.
 *
 * Applies if no replica of the key lost durable rows during the operation or, when fallbacks were
 * used, no node at all. A node may correctly confirm a write and lose its disk before the
 * coordinator responds.
 *
 * `coOwners` is the second replica set of a partition while it moves, and is empty otherwise.
 */
import type { CausalContext } from "#src/core/model/causality/context.ts";
import { descends } from "#src/core/model/causality/context.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "../base-checker.ts";
import { writeQuorumsOf } from "../traffic/quorum-sizes.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";
import { CollectedTombstones } from "./collected-tombstones.ts";
import { hintOf, recordOf } from "./stored-records.ts";

export function ackDurability(run: RunView): Checker {
  return new AckDurabilityChecker(run);
}

class AckDurabilityChecker extends BaseChecker {
  readonly id = "ack-durability";
  readonly rule = "W distinct nodes hold a write durably when it is acknowledged";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #collected: CollectedTombstones = this.track(new CollectedTombstones());

  constructor(run: RunView) {
    super(run);
    this.observe({
      onReply: (entry) => {
        if (entry.operation === "get" || entry.status !== "ok") return;
        const isSloppy = (entry.receipt?.hinted ?? 0) !== 0;
        const isLost = isSloppy
          ? this.#losses.durableLossAnywhereSince(entry)
          : this.#losses.durableLossSince(entry);
        if (isLost) this.skipped++;
        else this.#check(entry);
      },
    });
  }

  #check(entry: HistoryEntry): void {
    const { key, context, receipt } = entry;
    const label = `${key}: ${entry.operation} ${entry.sequence}`;
    if (context === undefined || receipt === undefined) {
      this.violations.push(`${label} was acknowledged without a context or a receipt`);
      return;
    }
    if (context.length === 0) return;
    this.checked++;
    const { layout } = this.run;
    if (receipt.epoch !== layout.epochOf(layout.partitioner.of(key))) {
      // The key has moved since, along with all acknowledged writes, so check its current replicas.
      const owners = this.run.replicas(key);
      const fallbacks = [...this.#fallbacksOf(owners, key, context).keys()];
      return this.#checkReplicaSet(entry, label, owners, fallbacks, fallbacks);
    }
    const { owners, coOwners, all } = this.run.holders(key);
    for (const [index, node] of all.entries()) {
      if ((receipt.stored & (1 << index)) === 0 || this.#holds(node, key, context)) continue;
      this.violations.push(`${label}: its receipt names ${node}, which does not hold it`);
    }
    // If the hint was already delivered, the replica itself holds the write.
    const missing = all.filter((replica, index) => {
      return (receipt.hinted & (1 << index)) !== 0 && !this.#holds(replica, key, context);
    });
    const fallbacks = new Map(missing.length === 0 ? [] : this.#fallbacksOf(all, key, context));
    for (const replica of missing) {
      if ([...fallbacks.values()].some((names) => names.has(replica))) continue;
      this.violations.push(
        `${label}: its receipt claims a hint for ${replica}, but no fallback stores one`,
      );
    }
    // While the key moves, the old and the new replica set must each reach the quorum.
    for (const replicaSet of coOwners.length === 0 ? [owners] : [owners, coOwners]) {
      this.#checkReplicaSet(entry, label, replicaSet, missing, [...fallbacks.keys()]);
    }
  }

  #checkReplicaSet(
    entry: HistoryEntry,
    label: string,
    owners: readonly NodeId[],
    replaced: readonly NodeId[],
    fallbacks: readonly NodeId[],
  ): void {
    const holding = owners.filter((replica) => this.#holds(replica, entry.key, entry.context!));
    for (const { region, needed, primaries } of writeQuorumsOf(this.run, entry)) {
      const count = (nodes: readonly NodeId[]): number =>
        nodes.filter((node) => region === undefined || this.run.regionOf(node) === region).length;
      const where = region === undefined ? "" : ` in ${region}`;
      const holders = count(holding);
      const nodes = holders + Math.min(count(replaced), count(fallbacks));
      if (nodes < needed) {
        this.violations.push(`${label} needed ${needed} nodes${where}, but only ${nodes} hold it`);
      } else if (holders < primaries) {
        this.violations.push(
          `${label} needed ${primaries} primary replicas${where}, but only ${holders} hold it`,
        );
      }
    }
  }

  #holds(replica: NodeId, key: Key, context: CausalContext): boolean {
    const record = recordOf(this.run.durableRow(replica, key));
    return record !== undefined && descends(this.#collected.with(key, record.context), context);
  }

  /** Returns the hint targets of each non-replica whose durable hint covers `context`. */
  #fallbacksOf(
    owners: readonly NodeId[],
    key: Key,
    context: CausalContext,
  ): ReadonlyMap<NodeId, ReadonlySet<NodeId>> {
    const found = new Map<NodeId, ReadonlySet<NodeId>>();
    for (const node of this.run.nodes) {
      const hint = owners.includes(node) ? undefined : hintOf(this.run.durableHint(node, key));
      if (hint !== undefined && descends(hint.record.context, context)) {
        found.set(node, hint.targets);
      }
    }
    return found;
  }
}
