/**
 * The scheduler that all background work shares. It is work-conserving: a job with work to do
 * waits only for clients, or for the operator's cap.
 *
 *     idle node       ▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇    the next slice is due immediately
 *     light load      ▇▇▇▇▇▇▇▇▇▁▇▇▇▇▇▇▇▇▇▁    the time that clients do not need
 *     heavy load      ▇▁▁▁▁▁▁▁▁▁▇▁▁▁▁▁▁▁▁▁    a tenth of the node's time
 *     and a backlog   ▇▁▇▁▇▁▇▁▇▁▇▁▇▁▇▁▇▁▇▁    up to half of it
 *
 * A job runs a slice of about 1 ms of CPU time and charges the rows and bytes that it processed.
 * The core cannot read a clock, so the scheduler estimates the time from those. The kinds of work
 * that are running divide the share equally.
 *
 * If a backlog still grows at the highest share, the scheduler stalls client writes.
 */
import type { Instant } from "./instant.ts";
import { ramp } from "./ramp.ts";

const BACKGROUND_KINDS = [
  "anti-entropy",
  "hints",
  "tombstone-gc",
  "transfers",
  "storage",
  "scans",
] as const;
export type BackgroundKind = (typeof BACKGROUND_KINDS)[number];

/** A slice ends at this many rows or bytes. Each of them takes about 1 ms. */
export const SLICE_ROWS = 128;
export const SLICE_BYTES: number = 256 * 1024;

/** The cost, in rows, of sending or merging a record, which takes longer than scanning it. */
export const RECORD_ROWS = 4;

/** The interface through which one kind of background work is scheduled. */
export interface BackgroundJob {
  /**
   * The earliest time for the next slice, which is in the past on an idle node. A job that has work
   * includes it in its next deadline, and runs one slice when `now >= readyAt`.
   */
  readonly readyAt: Instant;
  /** Whether the job has to share the node with clients, or is capped by the operator. */
  isThrottled(now: Instant): boolean;
  /** Records finished work, including work that was done on behalf of a peer. */
  charge(now: Instant, rows: number, bytes?: number): void;
  /**
   * Reports the backlog as a fraction of the most that is acceptable. The share is highest from 0.5
   * on, and client writes slow down while the level keeps growing beyond that, so it must not be
   * clamped. Work that this node cannot do now, for example because a peer is down, is left out.
   */
  setBacklog(level: number): void;
}

export interface BackgroundShare {
  readonly kind: BackgroundKind;
  /** The fraction of the node's time that this kind may use, in (0, 1]. */
  readonly share: number;
  /** The reported backlog, as a fraction of the most that is acceptable. */
  readonly backlog: number;
  /** How much this backlog slows down client writes, from 0 to 2. */
  readonly writeStall: number;
}

/** The share under heavy client load, without a backlog and from `BACKLOG_URGENT` on. */
const LOADED_SHARE = { min: 0.1, max: 0.5 };
export const BACKLOG_URGENT = 0.5;
const WINDOW_MS = 100;
/**
 * The client operations per window up to which a node is idle, and from which clients need all of
 * its time. This reserves 0.2 ms per operation, about twice its cost, so that the load can grow.
 */
const OPERATIONS = { idle: 5, loaded: 500 };
/** A job may run this far ahead of its share, because timers cannot wait for less. */
const TIMER_RESOLUTION_MS = 1;
/** Bounds the wait after a very large row, or after much work on behalf of peers. */
const WAIT_MS_MAX = 1_000;
/**
 * The stall is adjusted once per period, by one of these steps. It exceeds 1 only on a node that is
 * too slow to keep up at that write rate, for example because of a low CPU limit.
 */
const STALL = { periodMs: 1_000, up: 1 / 4, down: 1 / 8, max: 2 };
/** The time between two writes at the weakest stall, and at a stall of 1. */
const WRITE_INTERVAL_MS = { min: 0.01, max: 1 };
/**
 * Tombstone GC involves every member, so its rate does not rise with their number. Above this size,
 * the longest interval grows so that the strongest stall admits no more writes in the cluster.
 */
const SMALL_CLUSTER_MEMBERS = 3;
/** A stalled write counts once more for each multiple of this size. */
const WRITE_BYTES = 16 * 1024;

class Job implements BackgroundJob {
  readonly kind: BackgroundKind;
  backlog = 0;
  writeStall = 0;
  #backlogBefore = 0;
  /** The time at which the work done so far no longer exceeds the share. */
  paidUntil: Instant = Number.NEGATIVE_INFINITY;
  readonly #scheduler: BackgroundScheduler;

  constructor(scheduler: BackgroundScheduler, kind: BackgroundKind) {
    this.#scheduler = scheduler;
    this.kind = kind;
  }

  get readyAt(): Instant {
    return Math.max(0, this.paidUntil - TIMER_RESOLUTION_MS);
  }

  isThrottled(now: Instant): boolean {
    return this.#scheduler.share(now, this.kind) < 1;
  }

  charge(now: Instant, rows: number, bytes = 0): void {
    const share = this.#scheduler.share(now, this.kind);
    const waitMs = share === 1 ? 0 : (rows / SLICE_ROWS + bytes / SLICE_BYTES) / share;
    this.paidUntil = Math.min(Math.max(this.paidUntil, now) + waitMs, now + WAIT_MS_MAX);
  }

  setBacklog(level: number): void {
    this.backlog = level;
  }

  /** A backlog that appears at once, as when a peer returns, has not grown at the highest share. */
  adjustStall(periods: number): void {
    const isGrowing = this.#backlogBefore >= BACKLOG_URGENT && this.backlog > this.#backlogBefore;
    const step = isGrowing && periods === 1 ? STALL.up : -STALL.down * periods;
    const ceiling = STALL.max * ramp(this.backlog, BACKLOG_URGENT, (1 + STALL.max) / 2);
    this.writeStall = Math.max(0, Math.min(this.writeStall + step, ceiling));
    this.#backlogBefore = this.backlog;
  }
}

export class BackgroundScheduler {
  /** The operator's cap on the share of all kinds together, in (0, 1]. It may change. */
  shareMax: number;
  readonly #jobs: readonly Job[] = BACKGROUND_KINDS.map((kind) => new Job(this, kind));
  #windowEndsAt: Instant = Number.NEGATIVE_INFINITY;
  #operations = 0;
  #operationsBefore = 0;
  #stallPeriod = 0;
  #memberCount = 1;
  /** The time between two writes, or 0 if they are not stalled. */
  #writeIntervalMs = 0;
  #nextWriteAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(shareMax: number) {
    this.shareMax = shareMax;
  }

  job(kind: BackgroundKind): BackgroundJob {
    return this.#job(kind);
  }

  /** Call this at startup and after every layout change. */
  setMemberCount(count: number): void {
    this.#memberCount = count;
  }

  /** Records a client request, or a replica read or write for another coordinator. */
  onClientOperation(now: Instant, count = 1): void {
    if (now >= this.#windowEndsAt) this.#startWindow(now);
    this.#operations += count;
  }

  /** Returns the fraction of the node's time that a kind may use. At 1, it never waits. */
  share(now: Instant, kind: BackgroundKind): number {
    const own = this.#job(kind);
    const { min, max } = LOADED_SHARE;
    const guaranteed = min + (max - min) * ramp(own.backlog, 0, BACKLOG_URGENT);
    const total = Math.min(this.shareMax, Math.max(guaranteed, 1 - this.#clientLoad(now)));
    if (total === 1) return 1;
    let running = 1;
    for (const job of this.#jobs) if (job !== own && job.paidUntil > now) running++;
    return total / running;
  }

  /** Returns how long a client write that arrives now must wait. */
  writeDelayMs(now: Instant): number {
    return Math.max(0, this.#nextWriteAt - now);
  }

  /** Records an admitted client write, which delays the next one during a stall. */
  onClientWrite(now: Instant, bytes: number): void {
    if (this.#writeIntervalMs === 0) return;
    const intervalMs = Math.min(this.#writeIntervalMs * (1 + bytes / WRITE_BYTES), WAIT_MS_MAX);
    // Starting in the past lets the writes that arrive in one tick pass together at a low rate.
    this.#nextWriteAt = Math.max(this.#nextWriteAt, now - TIMER_RESOLUTION_MS) + intervalMs;
  }

  report(now: Instant): readonly BackgroundShare[] {
    if (now >= this.#windowEndsAt) this.#startWindow(now);
    return this.#jobs.map(({ kind, backlog, writeStall }) => {
      return { kind, share: this.share(now, kind), backlog, writeStall };
    });
  }

  #job(kind: BackgroundKind): Job {
    return this.#jobs[BACKGROUND_KINDS.indexOf(kind)]!;
  }

  #clientLoad(now: Instant): number {
    if (now >= this.#windowEndsAt) this.#startWindow(now);
    const operations = Math.max(this.#operations, this.#operationsBefore);
    return ramp(operations, OPERATIONS.idle, OPERATIONS.loaded);
  }

  /** Windows are aligned, so the result does not depend on when the load is queried. */
  #startWindow(now: Instant): void {
    this.#operationsBefore = now < this.#windowEndsAt + WINDOW_MS ? this.#operations : 0;
    this.#operations = 0;
    this.#windowEndsAt = (Math.floor(now / WINDOW_MS) + 1) * WINDOW_MS;
    const period = Math.floor(now / STALL.periodMs);
    if (period > this.#stallPeriod) this.#adjustStall(period);
  }

  #adjustStall(period: number): void {
    for (const job of this.#jobs) job.adjustStall(period - this.#stallPeriod);
    this.#stallPeriod = period;
    const stall = Math.max(...this.#jobs.map(({ writeStall }) => writeStall));
    const { min } = WRITE_INTERVAL_MS;
    const max = WRITE_INTERVAL_MS.max * Math.max(1, this.#memberCount / SMALL_CLUSTER_MEMBERS);
    // A cap slows background work, so writes must become that much slower for it to catch up.
    const slowdown = Math.max(1, LOADED_SHARE.max / this.shareMax);
    // The cubic curve gives fine steps at high write rates.
    const intervalMs = min + (max - min) * stall * stall * stall;
    this.#writeIntervalMs = stall === 0 ? 0 : intervalMs * slowdown;
  }
}
