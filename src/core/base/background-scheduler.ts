/**
 * The scheduler that all background work shares. It is work-conserving: a job with work to do
 * waits only for clients, or for the operator's cap.
 *
 *     idle node       ▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇    the next slice is due immediately
 *     client load     ▇▁▁▁▁▁▁▁▁▁▇▁▁▁▁▁▁▁▁▁    a tenth of the node's time
 *     and a backlog   ▇▁▇▁▇▁▇▁▇▁▇▁▇▁▇▁▇▁▇▁    up to half of it
 *
 * A job runs a slice of about 1 ms of CPU time and charges the rows and bytes that it processed.
 * The core cannot read a clock, so the scheduler estimates the time from those. The kinds of work
 * that are running divide the share equally.
 */
import type { Instant } from "./instant.ts";
import { ramp } from "./ramp.ts";

export const BACKGROUND_KINDS = [
  "anti-entropy",
  "hints",
  "tombstone-gc",
  "register-gc",
  "transfers",
  "storage",
  "scans",
] as const;
export type BackgroundKind = (typeof BACKGROUND_KINDS)[number];

/** A slice ends at this many rows or bytes. Each of them takes about 1 ms. */
export const SLICE_ROWS = 128;
export const SLICE_BYTES: number = 256 * 1024;

/** The interface through which one kind of background work is scheduled. */
export interface BackgroundJob {
  /**
   * The earliest time for the next slice, which is in the past on an idle node. A job that has work
   * includes it in its next deadline, and runs one slice when `now >= readyAt`.
   */
  readonly readyAt: Instant;
  /** Records finished work, including work that was done on behalf of a peer. */
  charge(now: Instant, rows: number, bytes?: number): void;
  /**
   * Reports the backlog as a fraction of the most that is acceptable. The share is highest from 0.5
   * on. Work that this node cannot do now, for example because a peer is down, must be left out.
   */
  setBacklog(level: number): void;
}

export interface BackgroundShare {
  readonly kind: BackgroundKind;
  /** The fraction of the node's time that this kind may use, in (0, 1]. */
  readonly share: number;
  /** The reported backlog, from 0 to 1. */
  readonly backlog: number;
}

/** The share under client load, without a backlog and from `BACKLOG_URGENT` on. */
const LOADED_SHARE = { min: 0.1, max: 0.5 };
const BACKLOG_URGENT = 0.5;
const WINDOW_MS = 100;
/** The client operations per window up to which a node is idle, and from which it is loaded. */
const OPERATIONS = { idle: 5, loaded: 50 };
/** A job may run this far ahead of its share, because timers cannot wait for less. */
const TIMER_RESOLUTION_MS = 1;
/** Bounds the wait after a very large row, or after much work on behalf of peers. */
const WAIT_MS_MAX = 1_000;

class Job implements BackgroundJob {
  readonly kind: BackgroundKind;
  backlog = 0;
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

  charge(now: Instant, rows: number, bytes = 0): void {
    const share = this.#scheduler.share(now, this.kind);
    const waitMs = share === 1 ? 0 : (rows / SLICE_ROWS + bytes / SLICE_BYTES) / share;
    this.paidUntil = Math.min(Math.max(this.paidUntil, now) + waitMs, now + WAIT_MS_MAX);
  }

  setBacklog(level: number): void {
    this.backlog = ramp(level, 0, 1);
  }
}

export class BackgroundScheduler {
  readonly #shareMax: number;
  readonly #jobs: readonly Job[] = BACKGROUND_KINDS.map((kind) => new Job(this, kind));
  #windowEndsAt: Instant = Number.NEGATIVE_INFINITY;
  #operations = 0;
  #operationsBefore = 0;

  /** `shareMax` is the operator's cap on the share of all kinds together, in (0, 1]. */
  constructor(shareMax: number) {
    this.#shareMax = shareMax;
  }

  job(kind: BackgroundKind): BackgroundJob {
    return this.#job(kind);
  }

  /** Records a client request, or a replica read or write for another coordinator. */
  onClientOperation(now: Instant): void {
    if (now >= this.#windowEndsAt) this.#startWindow(now);
    this.#operations++;
  }

  /** Returns the fraction of the node's time that a kind may use. At 1, it never waits. */
  share(now: Instant, kind: BackgroundKind): number {
    const own = this.#job(kind);
    const { min, max } = LOADED_SHARE;
    const guaranteed = min + (max - min) * ramp(own.backlog, 0, BACKLOG_URGENT);
    const total = Math.min(this.#shareMax, Math.max(guaranteed, 1 - this.#clientLoad(now)));
    if (total === 1) return 1;
    let running = 1;
    for (const job of this.#jobs) if (job !== own && job.paidUntil > now) running++;
    return total / running;
  }

  report(now: Instant): readonly BackgroundShare[] {
    return this.#jobs.map(({ kind, backlog }) => ({ kind, share: this.share(now, kind), backlog }));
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
  }
}
