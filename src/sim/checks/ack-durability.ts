/**
 * S6: an acknowledgement is true when it is given.
 *
 * When a client hears that its write is stored or its deletion done, at least W distinct owners of
 * the key hold it durably: were all of them to crash at that very moment, their disks would still
 * have it. W is what the client asked for, never what the product says it needed. For an owner that
 * cannot be reached a node that owns nothing of the key counts, if it keeps the write for that one;
 * but each node counts once, and at least `pw` are owners. A receipt never names an owner that does
 * not hold the write, nor says that somebody stands in for one when nobody does.
 *
 * "Holds it" means that the owner's record knows everything in the context of the answer: the dot
 * of the put, and what put or deletion replaced. A deletion that found nothing has nothing to hold.
 *
 * Where it holds: when no owner of the key lost durable rows while the operation ran, and nobody at
 * all when others stood in. Who confirms and then loses its disk leaves the coordinator with a true
 * word about the past.
 */
import type { CausalContext } from "../../core/model/causality/context.ts";
import { descends } from "../../core/model/causality/context.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { primariesRequired, writeQuorumOf } from "./quorum-sizes.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";
import { CollectedTombstones } from "./collected-tombstones.ts";
import { hintOf, recordOf } from "./stored-records.ts";

export function ackDurability(run: RunView): Checker {
  return new AckDurabilityChecker(run);
}

class AckDurabilityChecker extends BaseChecker {
  readonly id = "S6";
  readonly rule = "at the acknowledgement of a write, W distinct nodes hold it durably";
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
        if (!isLost) this.#check(entry);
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
      // The key has moved since, with all that was acknowledged: those who own it now have it.
      const owners = this.run.replicas(key);
      const { length } = this.#fallbacksOf(owners, key, context);
      return this.#checkReplicaSet(entry, label, owners, length);
    }
    const { owners, coOwners, all } = this.run.holders(key);
    for (const [index, node] of all.entries()) {
      if ((receipt.stored & (1 << index)) === 0 || this.#holds(node, key, context)) continue;
      this.violations.push(`${label}: its receipt names ${node}, which does not hold it`);
    }
    // A hint that was delivered already is held by its owner.
    const missing = all.filter((replica, index) => {
      return (receipt.hinted & (1 << index)) !== 0 && !this.#holds(replica, key, context);
    });
    const fallbacks = missing.length === 0 ? [] : this.#fallbacksOf(all, key, context);
    for (const replica of missing) {
      if (fallbacks.some((names) => names.has(replica))) continue;
      this.violations.push(`${label}: nobody stands in for ${replica}, as its receipt says`);
    }
    // While the key moves, its old owners and its new ones must each hold it.
    for (const replicaSet of coOwners.length === 0 ? [owners] : [owners, coOwners]) {
      this.#checkReplicaSet(entry, label, replicaSet, Math.min(missing.length, fallbacks.length));
    }
  }

  #checkReplicaSet(
    entry: HistoryEntry,
    label: string,
    owners: readonly NodeId[],
    fallbacks: number,
  ): void {
    const holders = owners.filter((replica) =>
      this.#holds(replica, entry.key, entry.context!),
    ).length;
    const needed = writeQuorumOf(this.run, entry);
    const primaries = Math.min(primariesRequired(this.run, entry), needed);
    if (holders < primaries) {
      this.violations.push(`${label} was acknowledged for ${primaries} owners, ${holders} hold it`);
    }
    const nodes = holders + fallbacks;
    if (nodes >= needed) return;
    this.violations.push(`${label} was acknowledged for ${needed} nodes, and ${nodes} hold it`);
  }

  #holds(replica: NodeId, key: Key, context: CausalContext): boolean {
    const record = recordOf(this.run.durableRow(replica, key));
    return record !== undefined && descends(this.#collected.with(key, record.context), context);
  }

  /** Of each node that is no owner and keeps at least this of the key: for whom. */
  #fallbacksOf(
    owners: readonly NodeId[],
    key: Key,
    context: CausalContext,
  ): readonly ReadonlySet<NodeId>[] {
    const found: ReadonlySet<NodeId>[] = [];
    for (const node of this.run.nodes) {
      const hint = owners.includes(node) ? undefined : hintOf(this.run.durableHint(node, key));
      if (hint !== undefined && descends(hint.record.context, context)) found.push(hint.targets);
    }
    return found;
  }
}
