/**
 * Sends this member's rows of a moving bucket to all owners of their future partitions.
 *
 *     a walk of the bucket ──┐
 *     each later write ──────┴─▶ unsent keys ──▶ one page in flight ──all owners have it──▶ done
 *
 * Every member does this, so each future owner gets every version that any member has. Nothing is
 * persisted: after a restart, the member sends its rows again.
 */
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import type { Instant } from "../../base/instant.ts";
import { targetOf } from "../../model/ring/bucket-move.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { DAMAGED, type RowAddress } from "../../storage/engine.ts";
import { recordBytesOf } from "../../storage/row.ts";
import { BucketWalk } from "./bucket-walk.ts";
import type { TransferredRow } from "./messages.ts";
import type { RebalanceDeps } from "./rebalance-deps.ts";
import { pageCost } from "./transfer-sender.ts";

export interface BucketCopyDeps extends Pick<RebalanceDeps, "self" | "config" | "rows" | "send"> {
  readonly layout: () => Layout;
  readonly nextId: () => number;
  readonly job: Pick<BackgroundJob, "readyAt" | "charge">;
}

interface Page {
  readonly id: number;
  /** The rows for each owner that has not acknowledged them. */
  readonly unacked: Map<NodeId, TransferredRow[]>;
  resendAt: Instant;
}

const PAGE = { rows: 256, bytes: 128 * 1024, slices: 32 };
/** The bucket is closed only once the remaining keys take a few round trips. */
const UNSENT_AT_CLOSE_MAX = 4 * PAGE.rows;
const FIRST_RESEND_MS = 100;
const UNSENT_MAX = 262_144;

export class BucketCopy {
  /** When the walk last advanced. */
  progressAt: Instant;
  readonly #deps: BucketCopyDeps;
  readonly #startedAt: number;
  readonly #walk: BucketWalk;
  readonly #unsent: Set<Key> = new Set();
  /** The repair of such a row is a write, which makes it unsent again. */
  readonly #damaged: Set<Key> = new Set();
  #page: Page | undefined = undefined;
  #hasOverflowed = false;
  #hasSent = false;

  constructor(now: Instant, deps: BucketCopyDeps, bucket: string) {
    const layout = deps.layout();
    this.progressAt = now;
    this.#deps = deps;
    this.#startedAt = layout.catalogue.placementOf(bucket).move!.startedAt;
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

  get isNearlyDone(): boolean {
    if (this.#hasOverflowed || this.hasDamagedRows) return false;
    return this.#walk.isDone && this.#unsent.size <= UNSENT_AT_CLOSE_MAX;
  }

  get isDone(): boolean {
    return this.isNearlyDone && this.#unsent.size === 0 && this.#page === undefined;
  }

  /** An urgent copy does not wait for the background scheduler. */
  dueAt(isUrgent: boolean): Instant {
    if (this.#page !== undefined) return this.#page.resendAt;
    if (this.#hasOverflowed || (this.#walk.isDone && this.#unsent.size === 0)) return Infinity;
    return isUrgent ? 0 : this.#deps.job.readyAt;
  }

  add({ partition, key }: RowAddress): void {
    const layout = this.#deps.layout();
    if (layout.partitioner.of(key) !== partition || targetOf(layout, key) === partition) return;
    this.#damaged.delete(key);
    this.#hasOverflowed ||= this.#unsent.size + this.#damaged.size >= UNSENT_MAX;
    if (!this.#hasOverflowed) this.#unsent.add(key);
  }

  /** Sends the next page, or the current one again. */
  advance(now: Instant): void {
    const { config, send } = this.#deps;
    const page = this.#page ?? this.#readPage(now);
    if (page.unacked.size === 0) return;
    this.#page = page;
    // The first page can arrive before its receiver has adopted the move.
    page.resendAt = now + (this.#hasSent ? config.repeatMs : FIRST_RESEND_MS);
    this.#hasSent = true;
    for (const [owner, rows] of page.unacked) {
      send(owner, { kind: "copy-request", id: page.id, startedAt: this.#startedAt, rows });
    }
  }

  onAck(from: NodeId, id: number): void {
    if (this.#page?.id !== id) return;
    this.#page.unacked.delete(from);
    if (this.#page.unacked.size === 0) this.#page = undefined;
  }

  #readPage(now: Instant): Page {
    const { rows, job, nextId } = this.#deps;
    const layout = this.#deps.layout();
    const listed = this.#walkOn(now);
    const unacked = new Map<NodeId, TransferredRow[]>();
    let [count, bytes] = [0, 0];
    for (const key of this.#unsent) {
      if (count === PAGE.rows || bytes >= PAGE.bytes) break;
      this.#unsent.delete(key);
      count++;
      const row = rows.get(layout.partitioner.of(key), key);
      if (row === DAMAGED) this.#damaged.add(key);
      if (typeof row !== "object") continue;
      bytes += key.length + row.length;
      const copy = { key, record: recordBytesOf(row) };
      for (const owner of layout.owners(targetOf(layout, key)!)) {
        if (!unacked.get(owner)?.push(copy)) unacked.set(owner, [copy]);
      }
    }
    job.charge(now, listed + pageCost(count, false), bytes);
    return { id: nextId(), unacked, resendAt: now };
  }

  /** Returns the number of rows that it has read. */
  #walkOn(now: Instant): number {
    let count = 0;
    for (let slice = 0; slice < PAGE.slices && count < PAGE.rows; slice++) {
      if (this.#walk.isDone || this.#unsent.size >= PAGE.rows) break;
      const listed = this.#walk.next();
      for (const row of listed) this.add(row);
      count += listed.length;
      this.progressAt = now;
    }
    return count;
  }
}
