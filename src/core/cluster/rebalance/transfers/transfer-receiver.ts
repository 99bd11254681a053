/**
 * Fetches the partitions that this node is about to own, a few at a time.
 *
 *     layout: 12 and 47 are transferring, and this node is one of their next owners
 *         ──▶ Transfer of 12, Transfer of 47 ──durable──▶ reported to the voters
 *
 * It also pulls the stale rows that former owners offer (see `partition-cleanup.ts`), and
 * runs the transfers of a refill (see `refill.ts`).
 */
import { assert } from "../../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../../base/bytes.ts";
import type { Instant } from "../../../base/instant.ts";
import { TRANSFERRING } from "../../../model/ring/changes/layout-change.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import type { NodeId } from "../../../model/node-id.ts";
import { NO_CURSOR } from "../../../storage/page-reader.ts";
import { CopyCursors } from "./copy-cursors.ts";
import { Transfer, type TransferDeps } from "./transfer.ts";
import type { FenceResponse } from "../messages.ts";
import type { PartTimer, RebalanceDeps } from "../rebalance-deps.ts";
import type { Refill, RefillPlan } from "./refill.ts";
import {
  overlapOf,
  type QuorumOverlap,
  sourcesFor,
  type TransferSources,
} from "./transfer-sources.ts";

export interface TransferReceiverDeps extends RebalanceDeps, Pick<TransferDeps, "streams" | "job"> {
  readonly refill: Refill;
  /** Calls `done` once the new owners of the partition have its commit log. */
  readonly moveLog: (now: Instant, partition: number, done: (now: Instant) => void) => void;
  /** Called when a transfer completes, so that progress can be reported. */
  readonly onTransferred: (now: Instant) => void;
}

/** The progress of one incoming partition. */
export interface TransferReport {
  readonly partition: number;
  /** The node whose response the transfer is waiting for. */
  readonly waitsFor: NodeId | undefined;
  readonly rows: number;
  readonly bytes: number;
  readonly checkedRows: number;
}

/** A pull of stale rows, and the callback for when all of them are durable. */
interface StalePull {
  readonly transfer: Transfer;
  readonly done: () => void;
}

interface RefillTransfer {
  readonly transfer: Transfer;
  readonly plan: RefillPlan;
}

interface Offer {
  readonly from: NodeId;
  readonly epoch: number;
  readonly done: () => void;
}

const NEVER = Number.POSITIVE_INFINITY;
/** The end of a transfer involves all owners. This charge keeps many from ending in one burst. */
const COMPLETION_COST_ROWS = 512;

export class TransferReceiver {
  readonly #deps: TransferReceiverDeps;
  readonly #timer: PartTimer;
  readonly #transfers: Map<number, Transfer> = new Map();
  /** Partitions in the transferring stage for which this node needs nothing more. */
  readonly #transferred: Set<number> = new Set();
  /** Running pulls of stale rows that former owners offered for this node's partitions. */
  readonly #pulls: Map<number, StalePull> = new Map();
  /** Offers that are waiting to start. One whose pull failed is queued behind the others. */
  readonly #offers: Map<number, Offer> = new Map();
  readonly #refills: Map<number, RefillTransfer> = new Map();
  readonly #cursors: CopyCursors;
  #waiting: readonly number[] = [];
  #startAt: Instant = NEVER;
  #pausedAt: Instant = NEVER;
  #layout: Layout;
  #lastId: number;

  constructor(deps: TransferReceiverDeps, layout: Layout, firstId: number) {
    this.#deps = deps;
    this.#timer = deps.createTimer(this);
    this.#cursors = new CopyCursors(deps.systemRows);
    this.#layout = layout;
    this.#lastId = firstId;
  }

  get transferred(): readonly number[] {
    return [...this.#transferred];
  }

  /** Whether a refill or a change that is not paused waits for rows. */
  get isReceiving(): boolean {
    return this.#refills.size > 0 || (this.#transfers.size > 0 && !this.#isPaused);
  }

  /** The counts of the running transfers of a refill. */
  get refillCounts(): readonly Pick<Transfer, "rows" | "checkedRows">[] {
    return [...this.#refills.values()].map(({ transfer }) => transfer);
  }

  report(): readonly TransferReport[] {
    return [...this.#transfers.values()].map(
      ({ partition, waitsFor, rows, bytes, checkedRows }) => {
        return { partition, waitsFor, rows, bytes, checkedRows };
      },
    );
  }

  get nextDeadline(): Instant {
    let at = NEVER;
    for (const transfer of this.#active()) at = Math.min(at, transfer.nextDeadline);
    return Math.min(at, this.#startAt);
  }

  start(now: Instant): void {
    this.#cursors.load();
    this.onLayout(now, this.#layout);
    this.#timer.start(now);
  }

  onLayout(now: Instant, layout: Layout): void {
    this.#layout = layout;
    this.#countPause(now);
    this.#cursors.onLayout(layout);
    for (const transfer of this.#all()) {
      if (layout.epochOf(transfer.partition) !== transfer.epoch) this.#drop(transfer);
    }
    for (const { transfer } of this.#pulls.values()) {
      if (transfer.sources.all.some((source) => !layout.node(source))) this.#drop(transfer);
    }
    this.#transferred.clear();
    const waiting: number[] = [];
    const stages = layout.change?.stages ?? [];
    for (let partition = 0; partition < stages.length; partition++) {
      if (stages[partition] !== TRANSFERRING || this.#transfers.has(partition)) continue;
      if (!layout.holders(partition).coOwners.includes(this.#deps.self)) continue;
      if (this.#needsNothing(partition) || this.#isTransferred(partition)) {
        this.#transferred.add(partition);
      } else waiting.push(partition);
    }
    this.#waiting = waiting;
    this.#start(now);
  }

  /** Reads the rows that `from` still has of a partition that it no longer holds. */
  pullStaleRows(now: Instant, from: NodeId, partition: number, done: () => void): void {
    if (!this.#pulls.has(partition)) {
      this.#offers.set(partition, { from, epoch: this.#layout.epochOf(partition), done });
    }
    this.#startPulls(now);
    this.#timer.update(now);
  }

  #startPulls(now: Instant): void {
    for (const [partition, { from, epoch, done }] of this.#offers) {
      if (this.#pulls.size >= this.#deps.config.transfersMax) return;
      this.#offers.delete(partition);
      if (epoch !== this.#layout.epochOf(partition) || !this.#deps.isUp(from)) continue;
      // The responses of a removed node are dropped, so its pull would block the others forever.
      if (this.#layout.node(from) === undefined) continue;
      const transfer = this.#createTransfer(
        now,
        partition,
        [from],
        { all: [from], fallbacks: [] },
        false,
      );
      this.#pulls.set(partition, { transfer, done });
      transfer.advance(now);
    }
  }

  /** Starts the transfers that the refill has planned, up to the concurrency limit. */
  startRefills(now: Instant): void {
    const { config, refill } = this.#deps;
    while (this.#refills.size < config.transfersMax) {
      const plan = refill.take();
      if (plan === undefined) break;
      const { partition, sources: all } = plan;
      if (this.#refills.has(partition)) continue;
      const sources = { all, fallbacks: [] };
      const transfer = this.#createTransfer(now, partition, [], sources, refill.startedEmpty);
      this.#refills.set(partition, { transfer, plan });
      transfer.advance(now);
    }
    this.#timer.update(now);
  }

  /**
   * Drops pulls and refills from the peer, which may have left for good. If it returns, it offers
   * again. Refills are planned again.
   */
  onPeerLost(peer: NodeId): void {
    for (const { plan, transfer } of this.#refills.values()) {
      if (plan.sources.includes(peer)) this.#drop(transfer);
    }
    for (const { transfer } of this.#pulls.values()) {
      if (transfer.waitsFor === peer) this.#drop(transfer);
    }
  }

  /** Restarts the transfers after a delay, because received rows may not have been stored. */
  onWriteRejected(now: Instant): void {
    if (this.#refills.size > 0) this.#deps.refill.retryLater(now);
    for (const { transfer } of this.#refills.values()) this.#drop(transfer);
    if (this.#transfers.size + this.#pulls.size === 0) return;
    this.#waiting = [...this.#waiting, ...this.#transfers.keys()];
    for (const transfer of this.#transfers.values()) this.#drop(transfer);
    for (const { transfer } of this.#pulls.values()) {
      if (transfer.rows > 0) this.#drop(transfer);
    }
    this.#startAt = now + this.#deps.config.repeatMs;
    this.#timer.update(now);
  }

  advance(now: Instant): void {
    if (now >= this.#startAt || this.#startAt === NEVER) this.#start(now);
    this.startRefills(now);
    let hasReadBack = false;
    for (const transfer of this.#active()) {
      // One turn of the event loop reads back one block.
      if (now < transfer.nextDeadline || (hasReadBack && transfer.isReadingBack)) continue;
      hasReadBack ||= transfer.isReadingBack;
      this.#finish(now, transfer);
      transfer.advance(now);
      this.#finish(now, transfer);
    }
  }

  #drop(transfer: Transfer): void {
    const { partition } = transfer;
    transfer.closeStream();
    if (this.#transfers.get(partition) === transfer) this.#transfers.delete(partition);
    else if (this.#pulls.get(partition)?.transfer === transfer) this.#pulls.delete(partition);
    else this.#refills.delete(partition);
  }

  /** Excludes pauses from the duration of a transfer, which is used to measure the data rate. */
  #countPause(now: Instant): void {
    if (this.#isPaused) {
      this.#pausedAt = Math.min(this.#pausedAt, now);
    } else {
      for (const transfer of this.#transfers.values()) {
        transfer.startedAt += Math.max(0, now - this.#pausedAt);
      }
      this.#pausedAt = NEVER;
    }
  }

  /** Yields the transfers that may proceed. While a change is paused, only pulls and refills do. */
  *#active(): Iterable<Transfer> {
    if (!this.#isPaused) yield* this.#transfers.values();
    for (const { transfer } of this.#pulls.values()) yield transfer;
    for (const { transfer } of this.#refills.values()) yield transfer;
  }

  get #isPaused(): boolean {
    return this.#layout.change?.isPaused === true;
  }

  onFenced(now: Instant, from: NodeId, { id }: FenceResponse): void {
    this.#transferById(id)?.onFenced(now, from);
    this.#timer.update(now);
  }

  /** A transfer that waits for a node that is down must not keep the others from starting. */
  get #runningCount(): number {
    const { isUp } = this.#deps;
    return this.report().filter(({ waitsFor }) => waitsFor === undefined || isUp(waitsFor)).length;
  }

  #start(now: Instant): void {
    const { self, config } = this.#deps;
    this.#startAt = NEVER;
    if (this.#isPaused) return;
    while (this.#waiting.length > 0 && this.#runningCount < config.transfersMax) {
      const partition = this.#waiting[0]!;
      this.#waiting = this.#waiting.slice(1);
      const before = this.#layout.owners(partition);
      const sources = sourcesFor(this.#layout, self, partition);
      const transfer = this.#createTransfer(
        now,
        partition,
        before,
        sources,
        !this.#isOwner(partition),
      );
      this.#transfers.set(partition, transfer);
      transfer.advance(now);
    }
    this.#timer.update(now);
  }

  #createTransfer(
    now: Instant,
    partition: number,
    before: readonly NodeId[],
    sources: TransferSources,
    isEmpty: boolean,
  ): Transfer {
    const epoch = this.#layout.epochOf(partition);
    // Members can be declared lost during the transfer, so this uses the latest layout.
    const isHalf: QuorumOverlap = (has) => overlapOf(this.#layout, partition, before)(has);
    const isPaused = (): boolean => this.#isPaused && this.#transfers.get(partition) === transfer;
    const own = { id: ++this.#lastId, partition, epoch, before, isHalf, sources, isEmpty };
    const onStreamEnded = (at: Instant): void => this.#timer.update(at);
    const cursor = this.#cursors.get(partition);
    const saveCursor = (next: string): void => this.#cursors.set(partition, epoch, next);
    const transfer = new Transfer(now, {
      ...this.#deps,
      ...own,
      cursor,
      saveCursor,
      isPaused,
      onStreamEnded,
    });
    return transfer;
  }

  #isOwner(partition: number): boolean {
    return this.#layout.isOwner(this.#deps.self, partition);
  }

  #needsNothing(partition: number): boolean {
    return sourcesFor(this.#layout, this.#deps.self, partition).all.length === 0;
  }

  *#all(): Iterable<Transfer> {
    yield* this.#transfers.values();
    for (const { transfer } of this.#pulls.values()) yield transfer;
    for (const { transfer } of this.#refills.values()) yield transfer;
  }

  /** Completes a fully read transfer, once the commit log has moved and everything is durable. */
  #finish(now: Instant, transfer: Transfer): void {
    if (!transfer.isComplete) return;
    transfer.store();
    this.#deps.job.charge(now, COMPLETION_COST_ROWS);
    const { partition, epoch } = transfer;
    this.#cursors.set(partition, epoch, NO_CURSOR);
    const pull = this.#pulls.get(partition);
    if (pull?.transfer === transfer) return this.#finishPull(now, pull);
    const refill = this.#refills.get(partition);
    if (refill?.transfer === transfer) return this.#finishRefill(now, refill);
    this.#reportLostKeys(transfer);
    this.#deps.moveLog(now, partition, () => {
      if (this.#transfers.get(partition) === transfer) this.#persistCompletion(transfer);
    });
  }

  /** If most old owners were declared lost, no quorum can supply a damaged row later. */
  #reportLostKeys({ partition, damagedKeys }: Transfer): void {
    if (!this.#layout.hasShrunk(partition)) return;
    const { rows, effects } = this.#deps;
    for (const key of damagedKeys) {
      if (rows.get(partition, key) !== undefined) continue;
      effects.emit({ kind: "key-lost", partition, key });
    }
  }

  #persistCompletion(transfer: Transfer): void {
    const { partition, epoch } = transfer;
    const writer = new ByteWriter();
    writer.varint(epoch);
    this.#deps.systemRows.put(rowName(partition), writer.finish(), (now, result) => {
      if (this.#transfers.get(partition) !== transfer) return;
      this.#transfers.delete(partition);
      // If the marker did not fit on disk, the rows may not have either, so start over.
      if (result === "durable") this.#onTransferred(now, transfer);
      else this.#waiting = [...this.#waiting, partition];
      this.#start(now);
    });
  }

  #finishPull(now: Instant, { transfer, done }: StalePull): void {
    this.#drop(transfer);
    if (transfer.skipped.length === 0) done();
    this.#startPulls(now);
  }

  #finishRefill(now: Instant, { transfer, plan }: RefillTransfer): void {
    this.#drop(transfer);
    const { length } = [...transfer.from, ...transfer.skipped];
    assert(length === plan.sources.length, "a refill reads or skips each of its sources");
    if (transfer.skipped.length === 0) this.#deps.refill.onTransferred(now, plan, transfer);
    this.startRefills(now);
  }

  #onTransferred(
    now: Instant,
    { partition, from, skipped, rows, bytes, startedAt }: Transfer,
  ): void {
    this.#transferred.add(partition);
    const { effects, refill, onTransferred } = this.#deps;
    if (!this.#isOwner(partition)) refill.onReceived(partition);
    const elapsedMs = now - startedAt;
    const read = { partition, from, without: skipped, rows, bytes };
    effects.emit({ kind: "partition-received", ...read, elapsedMs });
    onTransferred(now);
  }

  #isTransferred(partition: number): boolean {
    const row = this.#deps.systemRows.get(rowName(partition));
    return row !== undefined && new ByteReader(row).varint() === this.#layout.epochOf(partition);
  }

  #transferById(id: number): Transfer | undefined {
    for (const transfer of this.#all()) if (transfer.id === id) return transfer;
    return undefined;
  }
}

function rowName(partition: number): string {
  return `filled-${partition}`;
}
