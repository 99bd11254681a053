/**
 * Erases the rows of partitions that this node no longer holds, including rows on a restored disk.
 *
 *     sent to a new owner ─────────────────┐
 *     found ──▶ offered ──owners have it──▶ kept ──change ends──▶ offered again ──▶ erased
 *
 * An old owner may have the last or second-to-last copy of a write. It may have been down while the
 * partition moved, or its successor may have lost its disk or been the fallback that held the other
 * copy. No rows are erased, and no node leaves, until a majority of the owners have verified that
 * they hold all of them. A change does not wait for owners that are down, because it may be
 * replacing them.
 *
 * The rows are kept while a change is in progress, so that their cleanup does not slow down its
 * transfers. They are kept no longer, because they take space, and tombstone GC cannot collect a
 * key of which this node has an old row.
 *
 * Rows of a partition that this node is about to receive again are not kept. They may hold values
 * whose tombstones have since been collected, and would resurrect them.
 */
import { type BackgroundJob, RECORD_ROWS } from "../../../base/background-scheduler.ts";
import type { Instant } from "../../../base/instant.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import type { NodeId } from "../../../model/node-id.ts";
import { PartitionCursor } from "../../../storage/partition-cursor.ts";
import type { StaleRowsAck } from "../messages.ts";
import type { PartTimer, RebalanceDeps } from "../rebalance-deps.ts";
import { hasRows } from "../row-store.ts";

export interface PartitionCleanupDeps extends RebalanceDeps {
  /** Whether all rows of a partition were sent to a new owner at this epoch. */
  readonly hasSent: (partition: number, epoch: number) => boolean;
  readonly job: Pick<BackgroundJob, "readyAt" | "charge">;
}

interface StalePartition {
  readonly foundAt: Instant;
  /** In `sent`, the owners are assumed to have the rows. In `held`, they have confirmed it. */
  state: "sent" | "offered" | "held" | "erasing" | "erased";
  /** The owners that have acknowledged the latest offer. */
  readonly ackedBy: Set<NodeId>;
  ackedAt: Instant;
  /**
   * Every owner that has not acknowledged has been down for `downTimeoutMs`, or is being replaced
   * and is late by that long. A change does not wait for those owners.
   */
  isAckedByRemaining: boolean;
  erasedRows: number;
  readonly cursor: PartitionCursor;
}

const NEVER = Number.POSITIVE_INFINITY;
const PARTITIONS_PER_TICK = 512;
/** Few rows, because a scan reads them in full however large they are. */
const ROWS_PER_SLICE = 32;
const TICK_MS = 5;

export class PartitionCleanup {
  readonly #deps: PartitionCleanupDeps;
  readonly #timer: PartTimer;
  readonly #found: Map<number, StalePartition> = new Map();
  /** Moving partitions that have been sent in full. */
  readonly #sent: Set<number> = new Set();
  #layout: Layout;
  /** Partitions below this have been checked for stale rows since startup. */
  #scannedTo = 0;
  #at: Instant = NEVER;
  #requestAt: Instant = NEVER;

  constructor(deps: PartitionCleanupDeps, layout: Layout) {
    this.#deps = deps;
    this.#timer = deps.createTimer(this);
    this.#layout = layout;
  }

  /** Whether all stale partitions left by earlier boots have been found. */
  get isScanned(): boolean {
    return this.#scannedTo === this.#layout.partitionCount;
  }

  get partitions(): readonly number[] {
    return [...this.#found.keys()];
  }

  /** The number of stale partitions with rows that the owners may still lack. */
  get pendingCount(): number {
    let count = 0;
    for (const { state, isAckedByRemaining } of this.#found.values()) {
      if (state === "sent" || (state === "offered" && !isAckedByRemaining)) count++;
    }
    return count;
  }

  /** Whether a majority of the owners have verified every stale partition. None was skipped. */
  get isAllVerified(): boolean {
    const states = [...this.#found.values()].map(({ state }) => state);
    return this.isScanned && !states.includes("sent") && !states.includes("offered");
  }

  get nextDeadline(): Instant {
    return Math.min(this.#at, this.#requestAt);
  }

  start(now: Instant): void {
    this.#at = now;
    this.#requestAt = now;
    this.#timer.start(now);
  }

  onLayout(now: Instant, before: Layout, layout: Layout): void {
    const { self, hasSent } = this.#deps;
    const hasNewLoss = (layout.change?.lost.length ?? 0) > (before.change?.lost.length ?? 0);
    const wasLeaving = this.#isLeaving;
    this.#layout = layout;
    for (const [partition, stale] of this.#found) {
      if (layout.epochOf(partition) !== before.epochOf(partition)) resetAcks(stale);
      if (stale.state === "held" && this.#isLeaving && !wasLeaving) stale.state = "sent";
      if (!hasNewLoss || stale.state === "erased") continue;
      // These rows may now be the last copy.
      stale.state = "offered";
      resetAcks(stale);
      this.#requestAt = now;
    }
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (layout.isHolder(self, partition)) {
        this.#found.delete(partition);
        const isMoving = layout.holders(partition).coOwners.length > 0;
        if (!isMoving) this.#sent.delete(partition);
        else if (hasSent(partition, before.epochOf(partition))) this.#sent.add(partition);
      } else if (before.isHolder(self, partition)) {
        this.#add(now, partition, this.#sent.delete(partition) ? "sent" : "offered");
      }
    }
    this.#at = Math.min(this.#at, now);
    this.#timer.update(now);
  }

  advance(now: Instant): void {
    if (now >= this.#requestAt) this.#offer(now);
    if (now < this.#at) return;
    this.#at = NEVER;
    if (!this.isScanned) this.#scanPartitions(now);
    for (const [partition, stale] of this.#found) {
      const eraseAt = this.#eraseAt(partition, stale);
      const mustOffer = stale.state === "sent" && this.#isLeaving;
      if (mustOffer || (now >= eraseAt && stale.state !== "erasing")) {
        stale.state = "offered";
        resetAcks(stale);
        this.#requestAt = Math.min(this.#requestAt, now + TICK_MS);
        continue;
      }
      this.#at = Math.min(this.#at, eraseAt);
      if (now < eraseAt) continue;
      const { job } = this.#deps;
      if (now >= job.readyAt) this.#erase(now, partition, stale);
      this.#at = Math.max(now, job.readyAt);
      return;
    }
  }

  onAck(now: Instant, from: NodeId, { partition, epoch }: StaleRowsAck): void {
    const stale = this.#found.get(partition);
    if (stale?.state !== "offered" || epoch !== this.#layout.epochOf(partition)) return;
    if (!stale.ackedBy.has(from)) stale.ackedAt = now;
    stale.ackedBy.add(from);
    this.#checkAcks(now, partition, stale);
    this.#timer.update(now);
  }

  /** Discards the peer's acks, because it may return without its disk. */
  onPeerLost(peer: NodeId): void {
    for (const stale of this.#found.values()) {
      if (stale.ackedBy.delete(peer)) stale.isAckedByRemaining = false;
    }
  }

  #checkAcks(now: Instant, partition: number, stale: StalePartition): void {
    const owners = this.#layout.owners(partition);
    const unacked = owners.filter((owner) => !stale.ackedBy.has(owner));
    if (unacked.length === owners.length) return;
    const next = this.#layout.nextOwners(partition);
    const isLate = now >= stale.ackedAt + this.#deps.config.downTimeoutMs;
    stale.isAckedByRemaining = unacked.every((owner) => {
      return (isLate && !next.includes(owner)) || this.#deps.downtime.isLongDown(now, owner);
    });
    const isAckedByMajority = 2 * unacked.length < owners.length;
    if (!isAckedByMajority && !(stale.isAckedByRemaining && this.#willOwn(partition))) return;
    stale.state = "held";
    if (now >= this.#eraseAt(partition, stale)) stale.state = "erasing";
    this.#at = Math.min(this.#at, now);
  }

  #add(now: Instant, partition: number, state: "sent" | "offered"): void {
    if (!hasRows(this.#deps.rows, partition)) return;
    const ackedBy = new Set<NodeId>();
    this.#found.set(partition, {
      foundAt: now,
      state,
      ackedBy,
      ackedAt: now,
      isAckedByRemaining: false,
      erasedRows: 0,
      cursor: new PartitionCursor(this.#deps.rows, partition),
    });
    if (state === "offered") this.#requestAt = Math.min(this.#requestAt, now);
  }

  #scanPartitions(now: Instant): void {
    const { partitionCount } = this.#layout;
    const end = Math.min(this.#scannedTo + PARTITIONS_PER_TICK, partitionCount);
    for (; this.#scannedTo < end; this.#scannedTo++) {
      const partition = this.#scannedTo;
      if (this.#found.has(partition)) continue;
      if (this.#layout.isHolder(this.#deps.self, partition)) continue;
      this.#add(now, partition, "offered");
    }
    if (!this.isScanned) this.#at = now + TICK_MS;
  }

  /** Requests that the owners verify that they have all rows of each offered partition. */
  #offer(now: Instant): void {
    const { config, isUp, send } = this.#deps;
    this.#requestAt = NEVER;
    for (const [partition, stale] of this.#found) {
      if (stale.state === "offered") this.#checkAcks(now, partition, stale);
      if (stale.state !== "offered") continue;
      this.#requestAt = now + config.repeatMs;
      const epoch = this.#layout.epochOf(partition);
      for (const owner of this.#layout.owners(partition)) {
        if (!isUp(owner) || stale.ackedBy.has(owner)) continue;
        send(owner, { kind: "stale-rows-offer", partition, epoch });
      }
    }
  }

  get #isLeaving(): boolean {
    return this.#layout.change?.leaving.includes(this.#deps.self) === true;
  }

  #eraseAt(partition: number, { state, foundAt }: StalePartition): Instant {
    if (state === "offered" || state === "erased") return NEVER;
    if (state === "erasing" || this.#willOwn(partition)) return Number.NEGATIVE_INFINITY;
    const { self, config } = this.#deps;
    // A node that has left the cluster can no longer offer its rows to the owners.
    const isDue = this.#layout.change === undefined && this.#layout.node(self) !== undefined;
    return isDue ? Number.NEGATIVE_INFINITY : foundAt + config.cleanupDelayMsMax;
  }

  /** Whether the change in progress will transfer the partition to this node again. */
  #willOwn(partition: number): boolean {
    return this.#layout.willOwn(this.#deps.self, partition);
  }

  #erase(now: Instant, partition: number, stale: StalePartition): void {
    const { rows, systemRows, effects, job } = this.#deps;
    const { entries, damaged } = stale.cursor.read(ROWS_PER_SLICE);
    const bytes = entries.reduce((sum, { row }) => sum + row.length, 0);
    job.charge(now, RECORD_ROWS * (entries.length + damaged.length), bytes);
    for (const { key } of entries) rows.erase(partition, key);
    for (const key of damaged) rows.erase(partition, key);
    stale.erasedRows += entries.length + damaged.length;
    if (!stale.cursor.isDone) return;
    // Another pass follows if any row survives this one.
    stale.cursor.seek(partition);
    // Wait until the erasures are durable. Rows that reappeared after a crash would look new.
    stale.state = "erased";
    systemRows.putVital("erased", new Uint8Array(1), (at, result) => {
      if (this.#found.get(partition) !== stale) return;
      // A full disk may have rejected one of the earlier erasures.
      if (result !== "durable" || hasRows(rows, partition)) {
        stale.state = "erasing";
        this.#at = at + this.#deps.config.repeatMs;
        return this.#timer.update(at);
      }
      this.#found.delete(partition);
      effects.emit({ kind: "stale-partition-erased", partition, rows: stale.erasedRows });
    });
  }
}

function resetAcks(stale: StalePartition): void {
  stale.ackedBy.clear();
  stale.isAckedByRemaining = false;
}
