/**
 * Checker `hint-durability`: a hint is removed only after its target holds the write durably.
 *
 * Hints count towards W, so removing one early leaves an acknowledged write on fewer nodes than the
 * client was promised.
 *
 *     hint for n3: {a, b}  ──removed──▶  n3 durably holds a and b at that moment
 *
 * If n3 is no longer a replica of the key, a majority of the current replicas must hold the write
 * instead. If hints expire, all other replicas must hold it instead.
 *
 * While a target stays in a hint, the hint must also keep every write that it has had (rule H2).
 *
 * Applies unless the target lost durable rows after the hint was stored, because it may have
 * confirmed the write before the loss. Collected tombstones count as held: a hint for a tombstone
 * can be stored just as the tombstone is collected, and the target then removes the delivered copy.
 */
import { descends, EMPTY_CONTEXT } from "#src/core/model/causality/context.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";
import { CollectedTombstones } from "./collected-tombstones.ts";
import { type DecodedHint, hintOf, recordOf } from "./stored-records.ts";

export function hintDurability(run: RunView): Checker {
  return new HintDurabilityChecker(run);
}

interface StoredHint {
  readonly hint: DecodedHint;
  /** When this record was first stored as a hint, or 0 if that is unknown. */
  readonly storedAt: number;
}

class HintDurabilityChecker extends BaseChecker {
  readonly id = "hint-durability";
  readonly rule = "a hint is removed only after its target holds the write durably";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #collected: CollectedTombstones = this.track(new CollectedTombstones());
  readonly #hints: Map<NodeId, Map<Key, StoredHint>> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onHint: (node, write) => this.#onHint(node, write),
      // A restart may undo writes and removals that were not durable, or lose durable hints.
      onRestart: (node) => this.#reload(node, "durableHint"),
      onFault: (kind, node) => {
        // The durable row may be a damaged hint that a pending write has already replaced.
        if (kind === "row-damaged") this.#reload(node!, "hint");
      },
    });
  }

  #onHint(node: NodeId, { key, row }: RowWrite): void {
    const nodeHints = this.#hints.get(node) ?? new Map<Key, StoredHint>();
    this.#hints.set(node, nodeHints);
    const before = nodeHints.get(key);
    const hint = hintOf(row);
    for (const target of before?.hint.targets ?? []) {
      if (hint?.targets.has(target) === true) {
        if (descends(hint.record.context, before!.hint.record.context)) continue;
        this.violations.push(`${key}: ${node} dropped a write from its hint for ${target}`);
        continue;
      }
      const isDirect =
        this.run.holders(key).owners.includes(target) && this.run.config.hintExpiryMs === 0;
      const losses = this.#losses.durableLossTimes(key, isDirect ? target : undefined);
      if (this.counts(losses.every((at) => at < before!.storedAt))) {
        this.#check(node, key, target, before!.hint);
      }
    }
    if (hint === undefined) nodeHints.delete(key);
    else {
      nodeHints.set(key, {
        hint,
        storedAt: isSameRecord(before, hint) ? before!.storedAt : this.run.now,
      });
    }
  }

  /** Reloads the node's hints from disk. They may be of any age. */
  #reload(node: NodeId, source: "hint" | "durableHint"): void {
    const nodeHints = new Map<Key, StoredHint>();
    for (const key of this.run.keys) {
      const row = this.run[source](node, key);
      const hint = row === DAMAGED ? undefined : hintOf(row);
      if (hint !== undefined) nodeHints.set(key, { hint, storedAt: 0 });
    }
    this.#hints.set(node, nodeHints);
  }

  #check(node: NodeId, key: Key, target: NodeId, { record }: DecodedHint): void {
    const holds = (replica: NodeId): boolean => {
      const stored = recordOf(this.run.durableRow(replica, key));
      const known = this.#collected.with(key, stored?.context ?? EMPTY_CONTEXT);
      return descends(known, record.context);
    };
    if (holds(target)) return;
    const { owners } = this.run.holders(key);
    const isOwner = owners.includes(target);
    if (!isOwner && owners.filter(holds).length * 2 > owners.length) return;
    const others = owners.filter((owner) => owner !== target);
    if (this.run.config.hintExpiryMs > 0 && others.length > 0 && others.every(holds)) return;
    this.violations.push(`${key}: ${node} removed its hint for ${target}, which lacks the write`);
  }
}

function isSameRecord(before: StoredHint | undefined, { record }: DecodedHint): boolean {
  return before !== undefined && before.hint.record.absorbs(record);
}
