/** One `JournalReader` that serves many subscriptions, each with the rows of its prefix. */
import { retainable } from "../../core/base/bytes.ts";
import { headerKeyOf } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { US_PER_MS } from "../../core/journal/cluster-clock.ts";
import type { JournalRow } from "../../core/journal/entry.ts";
import type { JournalBatch, JournalReader } from "./journal-reader.ts";
import type { ReadPosition } from "./read-position.ts";
import type { Delivery, ServingReader, Subscription } from "./subscription.ts";

export interface ReaderOwner {
  open(reader: SharedReader, signal: AbortSignal): Promise<JournalReader>;
  /** Counts the memory of a batch, and returns the total so far. */
  count(bytes: number): number;
  afterBatch(reader: SharedReader): void;
  onError(reader: SharedReader, error: Error): void;
  onEmpty(reader: SharedReader): void;
}

/** Roughly the memory of a batch and of a row, apart from their data. */
const OVERHEAD_BYTES = { batch: 4_096, row: 256 };
/** The subscriptions that wake in one turn of the event loop get about this many entries. */
const TURN_ENTRIES = 2_048;

export class SharedReader implements ServingReader {
  readonly subscriptions: Set<Subscription> = new Set();
  prefix: string;
  position: ReadPosition;
  waitsFor: readonly NodeId[] = [];
  /** The cluster time of the first batch. A position before it may be that of any cursor. */
  runsSince: number = Number.POSITIVE_INFINITY;
  readonly #owner: ReaderOwner;
  readonly #byPrefix: Map<string, Set<Subscription>> = new Map();
  /** The number of prefixes of each length. A row costs one lookup per length. */
  readonly #lengths: Map<number, number> = new Map();
  #stop: AbortController = new AbortController();

  constructor(owner: ReaderOwner, prefix: string, position: ReadPosition) {
    this.#owner = owner;
    this.prefix = prefix;
    this.position = position;
    this.#restart();
  }

  /** Makes the reader cover `prefix`. */
  extend(prefix: string): void {
    if (prefix === this.prefix) return;
    this.prefix = prefix;
    this.#restart();
  }

  add(subscription: Subscription): void {
    const { prefix } = subscription.options;
    subscription.setReader(this);
    this.subscriptions.add(subscription);
    if (!this.#byPrefix.has(prefix)) {
      this.#byPrefix.set(prefix, new Set());
      this.#lengths.set(prefix.length, (this.#lengths.get(prefix.length) ?? 0) + 1);
    }
    this.#byPrefix.get(prefix)!.add(subscription);
  }

  remove(subscription: Subscription): void {
    const { prefix } = subscription.options;
    this.subscriptions.delete(subscription);
    this.#byPrefix.get(prefix)!.delete(subscription);
    if (this.countWith(prefix) > 0) return;
    this.#byPrefix.delete(prefix);
    const left = this.#lengths.get(prefix.length)! - 1;
    if (left > 0) this.#lengths.set(prefix.length, left);
    else this.#lengths.delete(prefix.length);
    if (this.subscriptions.size > 0) return;
    this.#stop.abort();
    this.#owner.onEmpty(this);
  }

  countWith(prefix: string): number {
    return this.#byPrefix.get(prefix)!.size;
  }

  #restart(): void {
    this.#stop.abort();
    const { signal } = (this.#stop = new AbortController());
    this.#run(signal).catch((error: unknown) => {
      if (!signal.aborted) this.#owner.onError(this, error as Error);
    });
  }

  async #run(signal: AbortSignal): Promise<void> {
    const reader = await this.#owner.open(this, signal);
    try {
      for (;;) {
        const batch = await reader.next();
        if (signal.aborted) return;
        const receivers = this.#dispatch(batch, batch.positionAt(Infinity, reader.start));
        this.#owner.afterBatch(this);
        await wakeInTurns(receivers);
      }
    } finally {
      reader.close();
    }
  }

  /** Returns the subscriptions that have got something, with the number of their entries. */
  #dispatch(batch: JournalBatch, position: ReadPosition): readonly [Subscription, number][] {
    const { hasGap } = batch;
    const selected = new Map<string, Delivery["entries"]>();
    if (hasGap) for (const prefix of this.#byPrefix.keys()) selected.set(prefix, []);
    const members = batch.membersOfEntries();
    let bytes = OVERHEAD_BYTES.batch;
    for (const entry of batch.entries) {
      const rowsByPrefix = new Map<string, JournalRow[]>();
      for (const row of entry.rows) {
        const prefixes = this.#prefixesOf(headerKeyOf(row.key));
        if (prefixes.length === 0) continue;
        // A queued row must not keep the whole response in memory.
        const kept = { ...row, record: retainable(row.record) };
        bytes += row.key.length + row.record.length + OVERHEAD_BYTES.row * prefixes.length;
        for (const prefix of prefixes) append(rowsByPrefix, prefix, kept);
      }
      for (const [prefix, rows] of rowsByPrefix) {
        append(selected, prefix, { member: members.get(entry)!, entry: { ...entry, rows } });
      }
    }
    this.runsSince = Math.min(this.runsSince, Date.now() * US_PER_MS + batch.aheadUs);
    [this.position, this.waitsFor] = [position, batch.waitsFor];
    if (selected.size === 0) return [];
    const offset = this.#owner.count(bytes);
    return [...selected].flatMap(([prefix, entries]) => {
      const delivery = { entries, hasGap, position, offset };
      return [...this.#byPrefix.get(prefix)!].map((subscription): [Subscription, number] => {
        subscription.push(delivery);
        return [subscription, entries.length];
      });
    });
  }

  #prefixesOf(key: string): readonly string[] {
    const prefixes: string[] = [];
    for (const length of this.#lengths.keys()) {
      const prefix = key.slice(0, length);
      if (length <= key.length && this.#byPrefix.has(prefix)) prefixes.push(prefix);
    }
    return prefixes;
  }
}

async function wakeInTurns(receivers: readonly [Subscription, number][]): Promise<void> {
  let total = 0;
  for (const [subscription, count] of receivers) {
    if (total >= TURN_ENTRIES) {
      await new Promise((resolve) => setImmediate(resolve));
      total = 0;
    }
    subscription.wake();
    total += count;
  }
}

function append<Item>(lists: Map<string, Item[]>, name: string, item: Item): void {
  if (lists.get(name)?.push(item) === undefined) lists.set(name, [item]);
}
