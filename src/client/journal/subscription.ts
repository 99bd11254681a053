/** The part of a shared journal that one watch gets. It stands in for a `JournalReader`. */
import type { FeedPosition } from "../../core/feed/cursor.ts";
import type { MergedEntries } from "../../core/feed/journal-merge.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { JournalEntry } from "../../core/journal/entry.ts";
import { aborted, closed } from "../request/call.ts";
import { HEARTBEAT_MS } from "./journal-reader.ts";
import { combine, doneAt, type ReadPosition } from "./read-position.ts";

export interface SubscriptionOptions {
  readonly start: FeedPosition;
  /** See `JournalReaderOptions`. */
  readonly prefix: string;
  readonly signal: AbortSignal;
  /** Throws if the watch may no longer read its keys. */
  readonly assertReadable: () => void;
  /** Counts a new reader toward the limit on feeds, or throws. The result undoes that. */
  readonly countReader: (onEvicted: () => void) => () => void;
}

/** The entries of one batch for one prefix. The subscriptions with that prefix share it. */
export interface Delivery {
  readonly entries: { readonly member: NodeId; readonly entry: JournalEntry }[];
  readonly hasGap: boolean;
  /** The position of the reader after the batch. */
  readonly position: ReadPosition;
  /** The bytes that the shared journal has delivered, up to and including the batch. */
  readonly offset: number;
}

/** What a subscription sees of the reader that serves it. */
export interface ServingReader {
  readonly position: ReadPosition;
  readonly waitsFor: readonly NodeId[];
  countWith(prefix: string): number;
  remove(subscription: Subscription): void;
}

export interface SubscriptionOwner {
  /** Finds a reader for a subscription that has none. */
  place(subscription: Subscription): void;
  forget(subscription: Subscription): void;
}

/** A batch joins the queued deliveries until it has this many entries. */
const BATCH_ENTRIES = 1_024;

export class Subscription {
  readonly options: SubscriptionOptions;
  readonly #owner: SubscriptionOwner;
  #reader: ServingReader | undefined = undefined;
  /** The position after the last result of `next`. */
  #returned: ReadPosition;
  /** The reader may be behind this position. Its entries up to here are skipped. */
  #floor: ReadPosition;
  #queue: { readonly delivery: Delivery; readonly floor: ReadPosition }[] = [];
  #error: Error | undefined = undefined;
  #wake: (() => void) | undefined = undefined;

  constructor(owner: SubscriptionOwner, options: SubscriptionOptions) {
    this.options = options;
    this.#owner = owner;
    this.#returned = this.#floor = options.start;
    options.signal.addEventListener("abort", this.#onAbort);
  }

  get start(): FeedPosition {
    return this.options.start;
  }

  /** The position after the queued entries. */
  get position(): ReadPosition {
    return this.#reader ? combine(this.#floor, this.#reader.position, Math.max) : this.#floor;
  }

  /** The offset of the oldest queued delivery, or Infinity. */
  get queuedSince(): number {
    return this.#queue[0]?.delivery.offset ?? Infinity;
  }

  /** The number of subscriptions that get the same records in memory as this one. */
  get sharerCount(): number {
    return this.#reader?.countWith(this.options.prefix) ?? 1;
  }

  /** Resolves with new entries, or after about a second. Only one call may be pending. */
  async next(): Promise<MergedEntries> {
    for (const endsAt = performance.now() + HEARTBEAT_MS; ;) {
      if (this.#error !== undefined) throw this.#error;
      if (this.#queue.length === 0) {
        if (this.#reader === undefined) this.#owner.place(this);
        await this.#sleep(endsAt - performance.now());
      }
      this.options.assertReadable();
      const batch = this.#take();
      if (batch.entries.length > 0 || batch.hasGap || endsAt - performance.now() < 1) return batch;
    }
  }

  /** Waits, but rejects as soon as the subscription has ended. */
  async pause(ms: number): Promise<void> {
    for (const until = performance.now() + ms; until - performance.now() >= 1;) {
      await this.#sleep(until - performance.now());
    }
  }

  close(): void {
    this.fail(closed());
  }

  fail(error: Error): void {
    this.#error ??= error;
    this.options.signal.removeEventListener("abort", this.#onAbort);
    this.dropQueue();
    this.#owner.forget(this);
    this.wake();
  }

  /** Must precede each change of the reader. */
  setReader(reader: ServingReader | undefined): void {
    const before = this.#reader;
    this.#floor = this.position;
    this.#reader = reader;
    if (before !== reader) before?.remove(this);
  }

  push(delivery: Delivery): void {
    this.#queue.push({ delivery, floor: this.#floor });
  }

  /** Leaves the reader. The next call of `next` reads the dropped entries from the journal. */
  dropQueue(): void {
    this.setReader(undefined);
    this.#queue = [];
    this.#floor = this.#returned;
  }

  wake(): void {
    this.#wake?.();
  }

  readonly #onAbort = (): void => this.fail(aborted(this.options.signal));

  #take(): MergedEntries {
    const entries: JournalEntry[] = [];
    const from = this.#returned;
    let [to, hasGap, count] = [this.position, false, 0];
    for (const { delivery, floor } of this.#queue) {
      count++;
      for (const { member, entry } of delivery.entries) {
        if (entry.time > doneAt(floor, member)) entries.push(entry);
      }
      hasGap = delivery.hasGap && delivery.position.time > floor.time;
      if (!hasGap && entries.length < BATCH_ENTRIES) continue;
      to = combine(floor, delivery.position, Math.max);
      break;
    }
    this.#queue.splice(0, count);
    this.#returned = to;
    entries.sort((left, right) => left.time - right.time);
    const { journal } = this.start;
    const positionAt: MergedEntries["positionAt"] = (time, state) => {
      const within = combine(from, to, (low, high) => Math.min(Math.max(time, low), high));
      return { ...state, journal, ...within };
    };
    return { entries, hasGap, waitsFor: this.#reader?.waitsFor ?? [], positionAt };
  }

  async #sleep(ms: number): Promise<void> {
    if (this.#error === undefined) {
      const timer = setTimeout(() => this.wake(), Math.max(1, ms));
      await new Promise<void>((resolve) => (this.#wake = resolve));
      clearTimeout(timer);
    }
    if (this.#error !== undefined) throw this.#error;
  }
}
