/**
 * Checker `moved-rows`: the copies of a bucket move are as good as the rows that they replace.
 *
 * It notes the old rows at the step in which the first node adopts a switch. It then judges the
 * disks of the future owners, and again whenever one of them completes a refill in that epoch:
 *
 * - The owners that count for reads and lack a write are a minority. In a Dynamo bucket, or after a
 *   change of kind, there are none.
 * - An owner that counts has each write of which it had a durable copy before it lost its disk.
 * - If each row had only one recipient, an owner with a copy has a tail in its commit log.
 *
 * An owner counts unless it has yet to refill the partition from all others, or its row is damaged.
 * A key is skipped if several faults may have destroyed its rows since the move has started.
 */
import { readLog } from "#src/core/commit-log/log-store.ts";
import { type CausalContext, descends, joinContexts } from "#src/core/model/causality/context.ts";
import { bucketOf, type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { targetOf } from "#src/core/model/ring/changes/bucket-move.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import { DAMAGED, LOG_PARTITION } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { CollectedTombstones } from "./collected-tombstones.ts";
import { losesDurableData } from "./data-loss-tracker.ts";
import { recordOf } from "./stored-records.ts";

export function movedRows(run: RunView): Checker {
  return new MovedRowsChecker(run);
}

/** The first violation causes many more. */
const VIOLATIONS_MAX = 5;

interface MovedKey {
  readonly key: Key;
  readonly partition: number;
  /** The contexts of its old rows at the switch. */
  readonly writes: readonly CausalContext[];
}

class WatchedMove {
  readonly startedAt: number;
  /** The durable copies of each node at its last crash. */
  readonly copiesAtCrash: Map<NodeId, ReadonlyMap<Key, CausalContext>> = new Map();
  /** One entry for each lost disk, which has no key, and for each damaged row. */
  readonly losses: (Key | undefined)[] = [];
  needsAll = false;
  switchedAt: number | undefined = undefined;
  keys: readonly MovedKey[] = [];

  constructor(startedAt: number) {
    this.startedAt = startedAt;
  }
}

class MovedRowsChecker extends BaseChecker {
  readonly id = "moved-rows";
  readonly rule = "after a bucket move, every read quorum has each write of the old rows";
  readonly #collected: CollectedTombstones = this.track(new CollectedTombstones());
  /** The running or last move of each bucket. */
  readonly #moves: Map<string, WatchedMove> = new Map();
  /** The partitions that each node has filled since it has lost its disk. */
  readonly #refilled: Map<NodeId, Set<number>> = new Map();
  #layout: Layout;

  constructor(run: RunView) {
    super(run);
    this.#layout = run.layout;
    this.observe({
      onCrash: (node) => this.#noteCopies(node),
      onRestart: (node, kind) => {
        if (!losesDurableData(kind)) return;
        this.#refilled.set(node, new Set());
        this.#onLoss(undefined);
      },
      onFault: (kind, _node, key) => {
        if (kind === "row-damaged") this.#onLoss(key);
      },
      onEvent: (node, event) => {
        if (event.kind === "layout-adopted") this.#onLayout(run.layoutOf(node));
        if (event.kind === "partition-received") this.#refilled.get(node)?.add(event.partition);
        if (event.kind !== "partitions-refilled" || event.without.length > 0) return;
        for (const partition of event.partitions) this.#refilled.get(node)?.add(partition);
        for (const move of this.#moves.values()) {
          for (const moved of move.keys) {
            if (event.partitions.includes(moved.partition)) this.#check(move, moved);
          }
        }
      },
    });
  }

  #onLoss(key: Key | undefined): void {
    for (const move of this.#moves.values()) move.losses.push(key);
  }

  #keysOf(bucket: string, nodes: readonly NodeId[]): readonly Key[] {
    const keys = nodes.flatMap((node) => this.run.contents(node).map(({ key }) => key));
    return [...new Set(keys)].filter((key) => bucketOf(key) === bucket);
  }

  #noteCopies(node: NodeId): void {
    for (const bucket of this.#layout.catalogue.moves.keys()) {
      const copies = new Map<Key, CausalContext>();
      for (const key of this.#keysOf(bucket, [node])) {
        const copy = recordOf(this.run.durableStoredRow(node, targetOf(this.#layout, key)!, key));
        if (copy !== undefined) copies.set(key, copy.context);
      }
      this.#moves.get(bucket)!.copiesAtCrash.set(node, copies);
    }
  }

  #onLayout(layout: Layout): void {
    const before = this.#layout;
    if (layout.epoch <= before.epoch) return;
    this.#layout = layout;
    for (const [bucket, { startedAt }] of before.catalogue.moves) {
      if (layout.catalogue.movedAt(bucket) > startedAt) this.#onSwitch(bucket, before);
    }
    for (const [bucket, { startedAt }] of layout.catalogue.moves) {
      if (this.#moves.get(bucket)?.startedAt === startedAt) continue;
      this.#moves.set(bucket, new WatchedMove(startedAt));
    }
  }

  #onSwitch(bucket: string, before: Layout): void {
    const [move, layout] = [this.#moves.get(bucket)!, this.#layout];
    const { newKind, ifEmpty } = before.catalogue.moves.get(bucket)!;
    // A declaration moves no value, and may leave out members.
    if (ifEmpty) return;
    move.switchedAt = layout.catalogue.movedAt(bucket);
    move.needsAll = newKind !== undefined || !before.catalogue.rules(bucket).isLinearizable;
    move.keys = this.#keysOf(bucket, this.run.members).map((key) => {
      const present = before.partitioner.of(key);
      const writes = before.owners(present).flatMap((node) => {
        const record = recordOf(this.run.durableStoredRow(node, present, key));
        return record && this.#isCounted(node, present, key) ? [record.context] : [];
      });
      return { key, partition: layout.partitioner.of(key), writes };
    });
    for (const moved of move.keys) {
      this.#check(move, moved);
      if (!move.needsAll && layout.ownersEach > 1) this.#checkTails(moved);
    }
  }

  #isCounted(node: NodeId, partition: number, key: Key): boolean {
    if (this.#refilled.get(node)?.has(partition) === false) return false;
    return this.run.storedRow(node, partition, key) !== DAMAGED;
  }

  #check(move: WatchedMove, { key, partition, writes }: MovedKey): void {
    const layout = this.#layout;
    if (layout.epochOf(partition) !== move.switchedAt) return;
    if (!this.counts(move.losses.filter((each) => (each ?? key) === key).length <= 1)) return;
    const owners = layout.owners(partition);
    const counted = new Map<NodeId, CausalContext>();
    for (const node of owners.filter((each) => this.#isCounted(each, partition, key))) {
      const own = recordOf(this.run.durableStoredRow(node, partition, key));
      if (own !== undefined) counted.set(node, this.#collected.with(key, own.context));
    }
    for (const write of writes) {
      const lacking = [...counted.keys()].filter((node) => !descends(counted.get(node)!, write));
      // A context can have several writes, and each of its owners may lack a different one.
      const quorum = move.needsAll ? 1 : Math.ceil(owners.length / 2);
      const isMissed = subsetsOf(lacking, quorum).some((nodes) => {
        return !descends(nodes.map((node) => counted.get(node)!).reduce(joinContexts), write);
      });
      const forgetful = lacking.find((node) => {
        return descends(move.copiesAtCrash.get(node)?.get(key) ?? [], write);
      });
      if (forgetful !== undefined) {
        this.#report("M12 to M14", key, `${forgetful} counts without a copy that it had stored`);
      } else if (isMissed) {
        this.#report("M1 to M9", key, `${lacking.join(", ")} lack a write of its old rows`);
      }
    }
  }

  #checkTails({ key, partition }: MovedKey): void {
    for (const node of this.#layout.owners(partition)) {
      if (this.run.storedRow(node, partition, key) === undefined) continue;
      const log = readLog(partition, (row) => this.run.durableStoredRow(node, LOG_PARTITION, row));
      if (log.tail !== undefined || log.isDamaged || this.#refilled.has(node)) continue;
      this.#report("M7", key, `${node} has a copy, but no tail in its log`);
    }
  }

  #report(rule: string, key: Key, problem: string): void {
    if (this.violations.length >= VIOLATIONS_MAX) return;
    this.violations.push(`${rule}, ${key} at ${this.run.now} ms: ${problem}`);
  }
}

function subsetsOf<Item>(items: readonly Item[], size: number): readonly (readonly Item[])[] {
  if (size === 0) return [[]];
  return items.flatMap((item, at) => {
    return subsetsOf(items.slice(at + 1), size - 1).map((rest) => [item, ...rest]);
  });
}
