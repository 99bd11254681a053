/**
 * Fetches the partitions that this node is about to own, a few at a time.
 *
 *     layout: 12 and 47 are transferring, and this node is one of their next owners
 *         ──▶ Transfer of 12, Transfer of 47 ──durable──▶ reported to the voters
 *
 * It also pulls the stale rows that former owners offer (see `partition-cleanup.ts`), and
 * runs the transfers of a refill (see `refill.ts`).
 */
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { TRANSFERRING } from "../../model/ring/layout-change.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { Transfer, type TransferDeps } from "./transfer.ts";
import type { FenceResponse, TransferPageRejection, TransferPageResponse } from "./messages.ts";
import type { RebalanceDeps } from "./rebalance-deps.ts";
import type { Refill, RefillPlan } from "./refill.ts";
import { pageCost } from "./transfer-sender.ts";
import {
  overlapOf,
  type QuorumOverlap,
  sourcesFor,
  type TransferSources,
} from "./transfer-sources.ts";

export interface TransferReceiverDeps extends RebalanceDeps {
  readonly isGcEpochStale: (from: NodeId, gcEpoch: number) => boolean;
  readonly job: Pick<BackgroundJob, "readyAt" | "charge" | "isThrottled">;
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
/**
 * A node with clients requests one page at a time, so that a client never queues behind several.
 * The wait has this bound, so that a slow or distant source does not hold up the other transfers.
 */
const PAGE_WAIT_MS_MAX = 4;

export class TransferReceiver {
  readonly #deps: TransferReceiverDeps;
  readonly #transfers: Map<number, Transfer> = new Map();
  /** Partitions in the transferring stage for which this node needs nothing more. */
  readonly #transferred: Set<number> = new Set();
  /** Running pulls of stale rows that former owners offered for this node's partitions. */
  readonly #pulls: Map<number, StalePull> = new Map();
  /** Offers that are waiting to start. One whose pull failed is queued behind the others. */
  readonly #offers: Map<number, Offer> = new Map();
  readonly #refills: Map<number, RefillTransfer> = new Map();
  #waiting: readonly number[] = [];
  #startAt: Instant = NEVER;
  #pausedAt: Instant = NEVER;
  /** The latest page request, if the next one has to wait for its response. */
  #awaited: { readonly transfer: Transfer; readonly until: Instant } | undefined = undefined;
  #layout: Layout;
  #lastId: number;

  constructor(deps: TransferReceiverDeps, layout: Layout, firstId: number) {
    this.#deps = deps;
    this.#layout = layout;
    this.#lastId = firstId;
  }

  get transferred(): readonly number[] {
    return [...this.#transferred];
  }

  get hasRefills(): boolean {
    return this.#refills.size > 0;
  }

  report(): readonly TransferReport[] {
    return [...this.#transfers.values()].map(({ partition, waitsFor, rows, bytes }) => {
      return { partition, waitsFor, rows, bytes };
    });
  }

  get nextDeadline(): Instant {
    let at = NEVER;
    for (const transfer of this.#active()) at = Math.min(at, this.#dueAt(transfer));
    return Math.min(at, this.#startAt);
  }

  onLayout(now: Instant, layout: Layout): void {
    this.#layout = layout;
    this.#countPause(now);
    for (const { partition, epoch } of this.#transfers.values()) {
      if (layout.epochOf(partition) !== epoch) this.#transfers.delete(partition);
    }
    for (const { transfer } of this.#pulls.values()) {
      const allPresent = transfer.sources.all.every((source) => layout.node(source) !== undefined);
      if (!allPresent || layout.epochOf(transfer.partition) !== transfer.epoch) {
        this.#pulls.delete(transfer.partition);
      }
    }
    for (const [partition, { transfer }] of this.#refills) {
      if (layout.epochOf(partition) !== transfer.epoch) this.#refills.delete(partition);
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
  }

  #startPulls(now: Instant): void {
    for (const [partition, { from, epoch, done }] of this.#offers) {
      if (this.#pulls.size >= this.#deps.config.transfersMax) return;
      this.#offers.delete(partition);
      if (epoch !== this.#layout.epochOf(partition) || !this.#deps.isUp(from)) continue;
      const transfer = this.#createTransfer(now, partition, [from], { all: [from], fallbacks: [] });
      this.#pulls.set(partition, { transfer, done });
      transfer.advance(now);
    }
  }

  /** Starts the transfers that the refill has planned, up to the concurrency limit. */
  startRefills(now: Instant): void {
    const { config, refill } = this.#deps;
    while (this.#refills.size < config.transfersMax) {
      const plan = refill.take(now);
      if (plan === undefined) return;
      const { partition, sources: all } = plan;
      if (this.#refills.has(partition)) continue;
      const copies = refill.startedEmpty ? "first" : "none";
      const transfer = this.#createTransfer(now, partition, [], { all, fallbacks: [] }, copies);
      this.#refills.set(partition, { transfer, plan });
      transfer.advance(now);
    }
  }

  /**
   * Drops pulls and refills from the peer, which may have left for good. If it returns, it offers
   * again. Refills are planned again.
   */
  onPeerLost(peer: NodeId): void {
    for (const [partition, { plan }] of this.#refills) {
      if (plan.sources.includes(peer)) this.#refills.delete(partition);
    }
    for (const { transfer } of this.#pulls.values()) {
      if (transfer.waitsFor === peer) this.#pulls.delete(transfer.partition);
    }
  }

  /** Restarts the transfers after a delay, because received rows may not have been stored. */
  onWriteRejected(now: Instant): void {
    if (this.#refills.size > 0) this.#deps.refill.retryLater(now);
    this.#refills.clear();
    if (this.#transfers.size + this.#pulls.size === 0) return;
    this.#waiting = [...this.#waiting, ...this.#transfers.keys()];
    this.#transfers.clear();
    for (const { transfer } of this.#pulls.values()) {
      if (transfer.rows > 0) this.#pulls.delete(transfer.partition);
    }
    this.#startAt = now + this.#deps.config.repeatMs;
  }

  advance(now: Instant): void {
    if (now >= this.#startAt) this.#start(now);
    this.startRefills(now);
    for (const transfer of this.#active()) {
      if (now < this.#dueAt(transfer)) continue;
      if (transfer.isReading && !this.hasRefills && this.#deps.job.isThrottled(now)) {
        this.#awaited = { transfer, until: now + PAGE_WAIT_MS_MAX };
      }
      transfer.advance(now);
      this.#finish(now, transfer);
    }
  }

  /** Page requests wait for the scheduler, because this node may serve clients too. */
  #dueAt(transfer: Transfer): Instant {
    return transfer.isReading
      ? Math.max(transfer.nextDeadline, this.#deps.job.readyAt, this.#awaited?.until ?? 0)
      : transfer.nextDeadline;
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

  /** While paused, requested pages still arrive, but no further page is requested. */
  get #isPaused(): boolean {
    return this.#layout.change?.isPaused === true;
  }

  onFenced(now: Instant, from: NodeId, { id }: FenceResponse): void {
    this.#transferById(id)?.onFenced(now, from);
  }

  onRows(now: Instant, from: NodeId, response: TransferPageResponse): void {
    const transfer = this.#transferById(response.id);
    if (transfer?.isWaitingFor(from, response) !== true) return;
    if (this.#awaited?.transfer === transfer) this.#awaited = undefined;
    // Tombstones may have been collected since these rows were read, so the request is repeated.
    if (this.#deps.isGcEpochStale(from, response.gcEpoch)) return;
    const { rows, job } = this.#deps;
    const bytes = response.rows.reduce((sum, { record }) => sum + record.length, 0);
    job.charge(now, pageCost(response.rows.length, response.kind === "metadata-response"), bytes);
    for (const { key, record } of response.rows) {
      if (record.length === 0) {
        if (rows.get(transfer.partition, key) !== undefined) continue;
        transfer.damagedAt.add(from);
        transfer.damagedKeys.add(key);
      } else if (response.kind === "metadata-response") {
        if (!rows.dominates(transfer.partition, key, record)) return transfer.onMissingRows(now);
      } else if (!rows.merge(transfer.partition, key, record)) {
        // The row cannot be merged now. The whole page will be requested again.
        return;
      }
    }
    transfer.onRows(now, from, response);
    this.#finish(now, transfer);
  }

  onRejected(now: Instant, from: NodeId, { id }: TransferPageRejection): void {
    this.#transferById(id)?.onRejected(now, from);
  }

  #start(now: Instant): void {
    const { self, config } = this.#deps;
    this.#startAt = NEVER;
    if (this.#isPaused) return;
    while (this.#waiting.length > 0 && this.#transfers.size < config.transfersMax) {
      const partition = this.#waiting[0]!;
      this.#waiting = this.#waiting.slice(1);
      const before = this.#layout.owners(partition);
      const sources = sourcesFor(this.#layout, self, partition);
      const transfer = this.#createTransfer(now, partition, before, sources);
      this.#transfers.set(partition, transfer);
      transfer.advance(now);
    }
  }

  #createTransfer(
    now: Instant,
    partition: number,
    before: readonly NodeId[],
    sources: TransferSources,
    copies: TransferDeps["copies"] = this.#copiesOf(partition),
  ): Transfer {
    const { self, config, isUp, downtime, send } = this.#deps;
    const epoch = this.#layout.epochOf(partition);
    const nextId = (): number => ++this.#lastId;
    // Members can be declared lost during the transfer, so this uses the latest layout.
    const isHalf: QuorumOverlap = (has) => overlapOf(this.#layout, partition, before)(has);
    const base = { nextId, partition, epoch, before, isHalf, self, sources, copies };
    return new Transfer(now, { ...base, config, isUp, downtime, send });
  }

  #copiesOf(partition: number): TransferDeps["copies"] {
    if (this.#isOwner(partition)) return "none";
    return this.#layout.regions.length > 1 ? "first" : "all";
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
    const { partition } = transfer;
    const pull = this.#pulls.get(partition);
    if (pull?.transfer === transfer) return this.#finishPull(partition, pull);
    const refill = this.#refills.get(partition);
    if (refill?.transfer === transfer) return this.#finishRefill(partition, refill);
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

  #finishPull(partition: number, pull: StalePull): void {
    this.#deps.systemRows.putVital("taken", new Uint8Array(1), (now, result) => {
      if (this.#pulls.get(partition) !== pull) return;
      this.#pulls.delete(partition);
      if (result === "durable" && pull.transfer.skipped.length === 0) pull.done();
      this.#startPulls(now);
    });
  }

  #finishRefill(partition: number, running: RefillTransfer): void {
    const { systemRows, refill } = this.#deps;
    const { transfer, plan } = running;
    systemRows.putVital("taken", new Uint8Array(1), (now, result) => {
      if (this.#refills.get(partition) !== running) return;
      this.#refills.delete(partition);
      const isComplete = result === "durable" && transfer.skipped.length === 0;
      if (isComplete) refill.onTransferred(now, plan, transfer);
      this.startRefills(now);
    });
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
