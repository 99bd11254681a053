/**
 * Sends this member's rows of a moving bucket to all owners of their future partitions.
 *
 *     a walk of the bucket ──┐
 *     each later write ──────┴─▶ one push per owner ──all rows are durable──▶ done
 *
 * Every member does this, so each future owner gets every version that any member has. That also
 * holds for a row that keeps its partition, which is how a change of kind makes the replicas equal.
 * Nothing is persisted: after a restart, the member sends its rows again.
 *
 * The present owners of a row of a Dynamo bucket get it too. They journal a version that they have
 * missed, which makes a change feed read the key again. A copy has no journal entry, so it would
 * otherwise make a write visible that the feed's last read has missed.
 */
import { SLICE_ROWS } from "../../../base/background-scheduler.ts";
import type { Instant } from "../../../base/instant.ts";
import { targetOf } from "../../../model/ring/changes/bucket-move.ts";
import type { BucketMove } from "../../../model/buckets/catalogue.ts";
import { type Key, kindOf } from "../../../model/keys/key.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import type { NodeId } from "../../../model/node-id.ts";
import { DAMAGED, type RowAddress } from "../../../storage/engine.ts";
import { isDeadRow, recordBytesOf } from "../../../storage/row.ts";
import type { BlockRow } from "../../../stream/block.ts";
import type { Push, PushJob } from "../../../stream/push.ts";
import type { Pushes } from "../../../stream/pushes.ts";
import { BucketWalk } from "./bucket-walk.ts";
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
const UNSENT_MAX = 262_144;

export class BucketCopy {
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
  #walkAt: Instant = 0;
  #hasOverflowed = false;

  constructor(now: Instant, deps: BucketCopyDeps, bucket: string) {
    const layout = deps.layout();
    this.progressAt = now;
    this.#deps = deps;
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

  add(now: Instant, { partition, key }: RowAddress): void {
    const layout = this.#deps.layout();
    const target = targetOf(layout, key);
    if (layout.partitioner.of(key) !== partition || target === undefined) return;
    this.#damaged.delete(key);
    const present = layout.catalogue.rulesOf(key).isLinearizable ? [] : layout.owners(partition);
    for (const owner of new Set([...layout.owners(target), ...present])) {
      const push = this.#pushTo(now, owner);
      this.#hasOverflowed ||= push.size + this.#damaged.size >= UNSENT_MAX;
      if (!this.#hasOverflowed) push.add(now, key);
    }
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

  #largest(count: "size" | "unsentCount"): number {
    let largest = 0;
    for (const push of this.#pushes.values()) largest = Math.max(largest, push[count]);
    return largest;
  }

  #pushTo(now: Instant, to: NodeId): Push<Key> {
    const { pushes, job, onRowsSent } = this.#deps;
    let push = this.#pushes.get(to);
    if (push === undefined) {
      const address = { to, subjectKind: "bucket", tag: this.#move.startedAt } as const;
      push = pushes.open<Key>(now, address, {
        job,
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
    const row = rows.get(layout().partitioner.of(key), key);
    if (row === DAMAGED) this.#damaged.add(key);
    if (this.#move.ifEmpty && kindOf(key) !== "chunk") {
      if (typeof row === "object" && !isDeadRow(row, wallMs())) this.#live.add(key);
      else this.#live.delete(key);
    }
    return typeof row === "object" ? { key, record: recordBytesOf(row) } : undefined;
  }
}
