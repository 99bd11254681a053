/**
 * The sending side of a push: a stream whose rows the sender chooses, and may add to at any time.
 *
 *     add ─▶ unsent ─▶ read into a block ─▶ in flight ─▶ durable on the receiver ─▶ onStored
 *               ▲                               │ the receiver opens the stream again
 *               └───────────────────────────────┘
 *
 * A push needs no cursor, because it remembers which of its items are not stored yet.
 */
import { type BackgroundJob, RECORD_ROWS } from "../base/background-scheduler.ts";
import { Deadline, type DeadlineTarget, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { NO_CURSOR, type PageLimits } from "../storage/page-reader.ts";
import type { BlockRow } from "./block.ts";
import type { BlockSource, SourceBlock } from "./stream-sender.ts";

export type PushJob = Pick<BackgroundJob, "readyAt" | "charge">;

export interface PushSource<Item> {
  readonly job: PushJob;
  /** Returns the current row of an item, or undefined to drop the item. It may be called again. */
  read(now: Instant, item: Item): BlockRow | undefined;
  /** Reports the items of a durable block. After a lost credit, all may count as skipped. */
  onStored?(now: Instant, stored: readonly Item[], skipped: readonly Item[]): void;
}

export interface PushDeps {
  readonly deadlines: DeadlineWheel;
  readonly repeatMs: number;
  readonly offer: (now: Instant) => void;
  /** Tells the stream that its source has become ready. */
  readonly wake: (now: Instant) => void;
  readonly onClosed: () => void;
}

/** The first offer is repeated soon, because the receiver may just be adopting its layout. */
const FIRST_REPEAT_MS = 100;

export class Push<Item> implements DeadlineTarget {
  readonly #deps: PushDeps;
  readonly #source: PushSource<Item>;
  readonly #offerDeadline: Deadline = new Deadline(this);
  #unsent: Set<Item> = new Set();
  /** The items of each block that the current stream has sent. */
  readonly #inFlight: Set<readonly Item[]> = new Set();
  #inFlightCount = 0;
  #stream: BlockSource | undefined = undefined;
  /** It does not follow the job's later charges, so that other work cannot starve the push. */
  #readyAt: Instant;

  constructor(now: Instant, deps: PushDeps, source: PushSource<Item>) {
    this.#deps = deps;
    this.#source = source;
    this.#readyAt = source.job.readyAt;
    deps.offer(now);
    deps.deadlines.set(this.#offerDeadline, now + FIRST_REPEAT_MS);
  }

  get unsentCount(): number {
    return this.#unsent.size;
  }

  /** The number of items that are unsent or in flight. */
  get size(): number {
    return this.#unsent.size + this.#inFlightCount;
  }

  /** An item that is in flight is sent once more. */
  add(now: Instant, item: Item): void {
    this.#unsent.add(item);
    if (this.#unsent.size === 1) this.#deps.wake(now);
  }

  delete(item: Item): void {
    this.#unsent.delete(item);
  }

  /** Blocks in flight may still be stored, but they are not reported. */
  close(now: Instant): void {
    this.#stream = undefined;
    this.#inFlight.clear();
    this.#deps.deadlines.cancel(this.#offerDeadline);
    this.#deps.onClosed();
    this.#deps.wake(now);
  }

  /** Offers continue while the stream is open, because the receiver may have restarted. */
  onDeadline(now: Instant): void {
    const { offer, deadlines, repeatMs } = this.#deps;
    offer(now);
    deadlines.set(this.#offerDeadline, now + repeatMs);
  }

  /** Returns the source of a stream that replaces any earlier one. */
  open(): BlockSource {
    this.#unsent = new Set([...[...this.#inFlight].flat(), ...this.#unsent]);
    this.#inFlight.clear();
    this.#inFlightCount = 0;
    const stream: BlockSource = {
      read: (now, limits) => (this.#stream === stream ? this.#read(now, limits) : "rejected"),
      readyAt: () => {
        if (this.#stream !== stream) return 0;
        return this.#unsent.size > 0 ? this.#readyAt : Infinity;
      },
    };
    return (this.#stream = stream);
  }

  #read(now: Instant, limits: PageLimits): SourceBlock {
    const { job } = this.#source;
    const items: Item[] = [];
    const rows: BlockRow[] = [];
    let [count, bytes] = [0, 0];
    for (const item of this.#unsent) {
      this.#unsent.delete(item);
      const row = this.#source.read(now, item);
      if (row !== undefined) {
        items.push(item);
        rows.push(row);
        bytes += row.key.length + row.record.length;
      }
      if (++count >= limits.rows || bytes >= limits.bytes) break;
    }
    job.charge(now, count * RECORD_ROWS, bytes);
    this.#readyAt = job.readyAt;
    this.#inFlight.add(items);
    this.#inFlightCount += items.length;
    const onStored = (at: Instant, isSkipped: (row: number) => boolean): void => {
      if (!this.#inFlight.delete(items)) return;
      this.#inFlightCount -= items.length;
      const stored = items.filter((_, row) => !isSkipped(row));
      const skipped = items.filter((_, row) => isSkipped(row));
      this.#source.onStored?.(at, stored, skipped);
    };
    return { rows, next: NO_CURSOR, isLast: false, isIncomplete: false, onStored };
  }
}
