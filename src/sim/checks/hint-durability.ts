/**
 * S7: a copy that an acknowledgement may stand on does not go away before there is another.
 *
 * A node that keeps a write for an owner takes it off only when that owner holds it durably. W
 * counts such copies, so one that goes earlier leaves an acknowledged write on fewer nodes than its
 * client was told.
 *
 *     kept for n3: {a, b}  ──taken off──▶  n3 durably holds a and b at that moment
 *
 * When n3 owns the key no more, most of those who do must hold it in its place.
 *
 * Where it holds: unless the owner lost durable rows since the hint was kept, since it may have
 * confirmed before. What was purged counts as held: a hint of a tombstone may be kept just when
 * that goes, and its owner removes what it was brought.
 */
import { descends, EMPTY_CONTEXT } from "../../core/model/causality/context.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { RowWrite } from "../../core/storage/engine.ts";
import { DAMAGED } from "../../core/storage/engine.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";
import { CollectedTombstones } from "./collected-tombstones.ts";
import { type DecodedHint, hintOf, recordOf } from "./stored-records.ts";

export function hintDurability(run: RunView): Checker {
  return new HintDurabilityChecker(run);
}

interface StoredHint {
  readonly hint: DecodedHint;
  /** What owners of the key had lost when this record was first kept. */
  readonly lossCount: number;
}

/** No count of losses. */
const UNKNOWN = -1;

class HintDurabilityChecker extends BaseChecker {
  readonly id = "S7";
  readonly rule = "what is kept for an owner is taken off when that owner holds it durably";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #collected: CollectedTombstones = this.track(new CollectedTombstones());
  readonly #hints: Map<NodeId, Map<Key, StoredHint>> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onHint: (node, write) => this.#onHint(node, write),
      // What was not durable may be back or gone, and what was durable was maybe lost.
      onRestart: (node) => this.#reload(node),
      onFault: (kind, node) => {
        if (kind === "row-damaged") this.#reload(node!);
      },
    });
  }

  #onHint(node: NodeId, { key, row }: RowWrite): void {
    const nodeHints = this.#hints.get(node) ?? new Map<Key, StoredHint>();
    this.#hints.set(node, nodeHints);
    const before = nodeHints.get(key);
    const hint = hintOf(row);
    const lossCount = this.#losses.durableLosses(key);
    for (const target of before?.hint.targets ?? []) {
      if (hint?.targets.has(target) !== true && before!.lossCount === lossCount) {
        this.#check(node, key, target, before!.hint);
      }
    }
    if (hint === undefined) nodeHints.delete(key);
    else {
      nodeHints.set(key, {
        hint,
        lossCount: isSameRecord(before, hint) ? before!.lossCount : lossCount,
      });
    }
  }

  /** Since when the node keeps what it finds is not known: nothing is said of it. */
  #reload(node: NodeId): void {
    const nodeHints = new Map<Key, StoredHint>();
    for (const key of this.run.keys) {
      const row = this.run.durableHint(node, key);
      const hint = row === DAMAGED ? undefined : hintOf(row);
      if (hint !== undefined) nodeHints.set(key, { hint, lossCount: UNKNOWN });
    }
    this.#hints.set(node, nodeHints);
  }

  #check(node: NodeId, key: Key, target: NodeId, { record }: DecodedHint): void {
    this.checked++;
    const holds = (replica: NodeId): boolean => {
      const stored = recordOf(this.run.durableRow(replica, key));
      const known = this.#collected.with(key, stored?.context ?? EMPTY_CONTEXT);
      return descends(known, record.context);
    };
    if (holds(target)) return;
    const { owners } = this.run.holders(key);
    const isOwner = owners.includes(target);
    if (!isOwner && owners.filter(holds).length * 2 > owners.length) return;
    this.violations.push(`${key}: ${node} gave up what it kept for ${target}, which lacks it`);
  }
}

function isSameRecord(before: StoredHint | undefined, { record }: DecodedHint): boolean {
  return before !== undefined && before.hint.record.absorbs(record);
}
