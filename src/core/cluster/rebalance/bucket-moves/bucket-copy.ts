/**
 * Sends this member's rows of a moving bucket to the owners of their future partitions.
 *
 *     a walk of the bucket ──┐
 *     each later write ──────┴─▶ one push per recipient ──all rows are durable──▶ done
 *
 * Nothing is persisted: after a restart, the member sends its rows again.
 */
import { assert } from "../../../base/assert.ts";
import { SLICE_ROWS } from "../../../base/background-scheduler.ts";
import type { Instant } from "../../../base/instant.ts";
import { targetOf } from "../../../model/ring/changes/bucket-move.ts";
import type { BucketMove } from "../../../model/buckets/catalogue.ts";
import { type Key, kindOf } from "../../../model/keys/key.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import type { NodeId } from "../../../model/node-id.ts";
import { DAMAGED } from "../../../storage/engine.ts";
import { isDeadRow, recordBytesOf, wrapRecord } from "../../../storage/row.ts";
import type { BlockRow } from "../../../stream/block.ts";
import type { Push, PushJob } from "../../../stream/push.ts";
import type { Pushes } from "../../../stream/pushes.ts";
import { BucketWalk, type WalkedRow } from "./bucket-walk.ts";
import type { RebalanceDeps } from "../rebalance-deps.ts";

export interface BucketCopyDeps extends Pick<RebalanceDeps, "self" | "rows"> {
  readonly layout: () => Layout;
  readonly wallMs: () => number;
  readonly pushes: Pushes;
  readonly job: PushJob;
  /** Called when `dueAt` may have become earlier. */
  readonly onRowsSent: (now: Instant) => void;
}

/** The walk pauses while an owner has this many unsent keys. */
const WALK_AHEAD_KEYS = 1_024;
/** The bucket is closed only once the remaining keys of each owner take a few blocks. */
const REMAINING_AT_CLOSE_MAX = 1_024;
/** The walk keeps an unsent row up to this size, which saves a second read from the disk. */
const KEPT_ROW_BYTES_MAX = 4_096;
const UNSENT_MAX = 262_144;
const UNCHARGED: PushJob = { readyAt: 0, charge: () => {} };

/** Whether each present owner of a row sends it to only one future owner. */
function sendsInPairs({ catalogue, change, ownersEach }: Layout, bucket: string): boolean {
  const { ifEmpty, newKind } = catalogue.placementOf(bucket).move!;
  if (ifEmpty || change !== undefined || ownersEach === 1) return false;
  // Rule M3: A write to a Dynamo bucket may be on one owner, and a read of one may ask any owner.
  return newKind === undefined && catalogue.rules(bucket).isLinearizable;
}

/** An owner of both partitions is paired with itself, and the others in the order of their IDs. */
function partnerOf(self: NodeId, present: readonly NodeId[], future: readonly NodeId[]): NodeId {
  assert(present.length === future.length, "two partitions have different numbers of owners");
  if (future.includes(self)) return self;
  const leaving = present.filter((id) => !future.includes(id)).sort();
  // Rule M4: If two owners had one partner, a write of a majority could reach only a minority.
  return future.filter((id) => !present.includes(id)).sort()[leaving.indexOf(self)]!;
}

export class BucketCopy {
  /** A new copy replaces this one after a step of a layout change, so this stays valid. */
  readonly isInPairs: boolean;
  /** When the walk last advanced. */
  progressAt: Instant;
  readonly #deps: BucketCopyDeps;
  readonly #move: BucketMove;
  readonly #walk: BucketWalk;
  readonly #pushes: Map<NodeId, Push<Key>> = new Map();
  /** The repair of such a row is a write, which makes it unsent again. */
  readonly #damaged: Set<Key> = new Set();
  /** In a move that needs an empty bucket, the keys that were live when they were last sent. */
  readonly #live: Set<Key> = new Set();
  /** The unsent rows as the walk has read them. */
  readonly #kept: Map<Key, Uint8Array> = new Map();
  #walkAt: Instant = 0;
  #hasOverflowed = false;

  constructor(now: Instant, deps: BucketCopyDeps, bucket: string) {
    const layout = deps.layout();
    this.progressAt = now;
    this.#deps = deps;
    this.isInPairs = sendsInPairs(layout, bucket);
    this.#move = layout.catalogue.placementOf(bucket).move!;
    this.#walk = new BucketWalk(deps.rows, bucket, layout.partitionCount, (partition) =>
      layout.isHolder(deps.self, partition),
    );
  }

  get share(): number {
    return this.#walk.share;
  }

  get hasDamagedRows(): boolean {
    return this.#damaged.size > 0;
  }

  /** This is false unless the move needs an empty bucket. */
  get hasLiveKeys(): boolean {
    return this.#live.size > 0;
  }

  get isNearlyDone(): boolean {
    if (this.#hasOverflowed || this.hasDamagedRows || this.hasLiveKeys) return false;
    const remainingMax = this.#move.ifEmpty ? 0 : REMAINING_AT_CLOSE_MAX;
    return this.#walk.isDone && this.#largest("size") <= remainingMax;
  }

  get isDone(): boolean {
    return this.isNearlyDone && this.#largest("size") === 0;
  }

  /** The time at which `advance` must be called. */
  get dueAt(): Instant {
    if (this.#hasOverflowed || this.#walk.isDone) return Infinity;
    return this.#largest("unsentCount") < WALK_AHEAD_KEYS ? this.#walkAt : Infinity;
  }

  add(now: Instant, { partition, key, row }: WalkedRow): void {
    const layout = this.#deps.layout();
    const target = targetOf(layout, key);
    if (layout.partitioner.of(key) !== partition || target === undefined) return;
    this.#damaged.delete(key);
    const recipients = this.#recipientsOf(key, partition, target);
    const isKept = row !== undefined && row.length <= KEPT_ROW_BYTES_MAX && recipients.length > 0;
    // Rule M1: A write makes the row that the walk has read outdated.
    this.#kept.delete(key);
    if (isKept) this.#kept.set(key, wrapRecord(0, recordBytesOf(row)));
    for (const owner of recipients) {
      const push = this.#pushTo(now, owner);
      this.#hasOverflowed ||= push.size + this.#damaged.size >= UNSENT_MAX;
      if (!this.#hasOverflowed) push.add(now, key);
    }
  }

  sendsTo(member: NodeId): boolean {
    return this.#pushes.has(member);
  }

  /** Runs one slice of the walk. */
  advance(now: Instant): void {
    const { job } = this.#deps;
    let count = 0;
    while (count < SLICE_ROWS && !this.#walk.isDone) {
      const listed = this.#walk.next();
      for (const row of listed) this.add(now, row);
      count += 1 + listed.length;
    }
    job.charge(now, count);
    this.#walkAt = job.readyAt;
    this.progressAt = now;
  }

  close(now: Instant): void {
    for (const push of this.#pushes.values()) push.close(now);
  }

  /**
   * The present owners of a row of a Dynamo bucket get it too. They journal a version that they
   * have missed, which makes a change feed read the key again. A copy has no journal entry, so it
   * would otherwise make a write visible that the feed's last read has missed.
   */
  #recipientsOf(key: Key, partition: number, target: number): readonly NodeId[] {
    const { self } = this.#deps;
    const layout = this.#deps.layout();
    const [present, future] = [layout.owners(partition), layout.owners(target)];
    if (!this.isInPairs) {
      const { isLinearizable } = layout.catalogue.rulesOf(key);
      return isLinearizable ? future : [...new Set([...future, ...present])];
    }
    return target === partition || !present.includes(self)
      ? []
      : [partnerOf(self, present, future)];
  }

  #largest(count: "size" | "unsentCount"): number {
    let largest = 0;
    for (const push of this.#pushes.values()) largest = Math.max(largest, push[count]);
    return largest;
  }

  #pushTo(now: Instant, to: NodeId): Push<Key> {
    const { self, pushes, job, onRowsSent } = this.#deps;
    let push = this.#pushes.get(to);
    if (push === undefined) {
      const address = { to, subjectKind: "bucket", tag: this.#move.startedAt } as const;
      push = pushes.open<Key>(now, address, {
        // A row that stays on this member is charged once, when it is stored.
        job: to === self ? UNCHARGED : job,
        read: (at, key) => {
          if (push!.unsentCount === WALK_AHEAD_KEYS - 1) onRowsSent(at);
          return this.#read(key);
        },
      });
      this.#pushes.set(to, push);
    }
    return push;
  }

  #read(key: Key): BlockRow | undefined {
    const { rows, layout, wallMs } = this.#deps;
    const row = this.#kept.get(key) ?? rows.get(layout().partitioner.of(key), key);
    this.#kept.delete(key);
    // Rule M5: The row may have had a write that too few other owners have.
    if (row === DAMAGED) this.#damaged.add(key);
    if (this.#move.ifEmpty && kindOf(key) !== "chunk") {
      if (typeof row === "object" && !isDeadRow(row, wallMs())) this.#live.add(key);
      else this.#live.delete(key);
    }
    return typeof row === "object" ? { key, record: recordBytesOf(row) } : undefined;
  }
}
