/**
 * Erases the misplaced rows that a bucket move leaves behind: the old rows after a switch, and the
 * copies after a cancellation. A system row records the move after which none was left, so a member
 * also finds those of an earlier boot or of a restored disk.
 * A member blocks tombstone GC in a bucket while it may have any.
 */
import type { BackgroundJob } from "../../../base/background-scheduler.ts";
import { ByteReader, ByteWriter } from "../../../base/bytes.ts";
import type { Instant } from "../../../base/instant.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import type { RowAddress } from "../../../storage/engine.ts";
import { BucketWalk } from "./bucket-walk.ts";
import type { PartTimer, RebalanceDeps } from "../rebalance-deps.ts";

export interface MisplacedRowsDeps extends Pick<
  RebalanceDeps,
  "config" | "rows" | "systemRows" | "createTimer"
> {
  readonly layout: () => Layout;
  readonly job: Pick<BackgroundJob, "readyAt" | "charge">;
  /** Called when a bucket no longer has misplaced rows. */
  readonly onErased: (now: Instant) => void;
}

export class MisplacedRows {
  readonly #deps: MisplacedRowsDeps;
  readonly #timer: PartTimer;
  /** The buckets to clean up, each with the end of its last move. */
  readonly #pending: Map<string, { readonly endedAt: number; walk?: BucketWalk }> = new Map();
  #retryAt: Instant = 0;

  constructor(deps: MisplacedRowsDeps) {
    this.#deps = deps;
    this.#timer = deps.createTimer(this);
    this.#findPending();
  }

  get nextDeadline(): Instant {
    return this.#pending.size === 0 ? Infinity : Math.max(this.#retryAt, this.#deps.job.readyAt);
  }

  mayHave(bucket: string): boolean {
    // Rule M20: A misplaced row could outlive the tombstone of its value, and come back into use.
    return this.#pending.has(bucket) || this.#deps.layout().catalogue.moves.has(bucket);
  }

  start(now: Instant): void {
    this.#timer.start(now);
  }

  onLayout(now: Instant): void {
    this.#findPending();
    this.#timer.update(now);
  }

  advance(now: Instant): void {
    if (now < this.nextDeadline) return;
    const { rows, job } = this.#deps;
    const { partitioner, partitionCount, catalogue } = this.#deps.layout();
    const [bucket, cleanup] = this.#pending.entries().next().value!;
    const { partition: own } = catalogue.placementOf(bucket);
    cleanup.walk ??= new BucketWalk(rows, bucket, partitionCount, (each) => each !== own);
    if (cleanup.walk.isDone) return this.#finish(now, bucket, cleanup.endedAt);
    const listed = cleanup.walk.next();
    job.charge(now, 1 + listed.length);
    const misplaced = listed.filter(({ partition, key }) => partitioner.of(key) !== partition);
    this.#erase(now, bucket, misplaced);
  }

  #findPending(): void {
    for (const [bucket, { endedAt, move }] of this.#deps.layout().catalogue.placements) {
      if (move !== undefined) this.#pending.delete(bucket);
      if (move !== undefined || this.#pending.get(bucket)?.endedAt === endedAt) continue;
      if (this.#erasedAt(bucket) !== endedAt) this.#pending.set(bucket, { endedAt });
    }
  }

  #erasedAt(bucket: string): number {
    const row = this.#deps.systemRows.get(rowName(bucket));
    return row === undefined ? 0 : new ByteReader(row).varint();
  }

  #erase(now: Instant, bucket: string, misplaced: readonly RowAddress[]): void {
    const { rows, config } = this.#deps;
    if (misplaced.every(({ partition, key }) => rows.erase(partition, key))) return;
    this.#pending.set(bucket, { endedAt: this.#pending.get(bucket)!.endedAt });
    this.#retryAt = now + config.repeatMs;
  }

  /** If this write is lost, the member only searches again. */
  #finish(now: Instant, bucket: string, endedAt: number): void {
    const writer = new ByteWriter();
    writer.varint(endedAt);
    this.#deps.systemRows.putVital(rowName(bucket), writer.finish(), () => {});
    this.#pending.delete(bucket);
    this.#deps.onErased(now);
  }
}

function rowName(bucket: string): string {
  return `moved-${bucket}`;
}
