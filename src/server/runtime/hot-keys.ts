/**
 * Finds the keys with the most recent requests, in a table of bounded size.
 *
 * The algorithm is sticky sampling (Manku and Motwani, 2002). A key in the table is counted
 * exactly, with one lookup. Other keys enter it by a random sample of their requests. Whenever the
 * table is full, its colder half is dropped and the sample is halved. A hot key enters early, so
 * its count lacks only a few requests, and keys with nearly equal rates are ranked correctly.
 *
 * Each window of time has its own table, and a report covers the last two.
 */
import { type HotKey, keyNameOf, largestFirst } from "../../core/node/top-report.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { decodeBatch } from "../../core/protocol/atomic-batch.ts";
import { type ClientRequest, isReadOnly } from "../../core/protocol/requests.ts";

export const TRACKED_KEYS_MAX = 1_024;
export const WINDOW_MS = 5_000;

/** The rate of a few requests that have just arrived would be arbitrarily high. */
const RATE_MS_MIN = 1_000;

interface Counts {
  reads: number;
  writes: number;
}

export class HotKeys {
  readonly #random: () => number;
  #current: Map<Key, Counts> = new Map();
  #previous: ReadonlyMap<Key, Counts> = new Map();
  #currentSince = Number.NEGATIVE_INFINITY;
  #previousSince = Number.NEGATIVE_INFINITY;
  /** One of this many requests for keys outside the table is sampled, on average. */
  #interval = 1;
  #untilSample = 0;

  constructor(random: () => number = Math.random) {
    this.#random = random;
  }

  get trackedCount(): number {
    return this.#current.size + this.#previous.size;
  }

  /** A transaction is not counted, because each step of its program is. */
  onRequest(now: number, { operation, key, value }: ClientRequest): void {
    if (operation === "batch") this.#onBatch(now, value);
    else if (operation !== "transaction") this.count(now, key, !isReadOnly(operation));
  }

  count(now: number, key: Key, isWrite: boolean): void {
    if (now >= this.#currentSince + WINDOW_MS) this.#startWindow(now);
    let counts = this.#current.get(key);
    if (counts === undefined) {
      if (--this.#untilSample > 0) return;
      counts = this.#add(key);
    }
    if (isWrite) counts.writes++;
    else counts.reads++;
  }

  /** Returns the hottest keys first. */
  list(now: number, limit: number): readonly HotKey[] {
    if (now >= this.#currentSince + WINDOW_MS) this.#startWindow(now);
    const all = new Map(this.#previous);
    for (const [key, { reads, writes }] of this.#current) {
      const before = all.get(key) ?? { reads: 0, writes: 0 };
      all.set(key, { reads: before.reads + reads, writes: before.writes + writes });
    }
    const seconds = Math.max(RATE_MS_MIN, now - this.#previousSince) / 1_000;
    return hottest(all, limit).map(([key, { reads, writes }]) => {
      return {
        ...keyNameOf(key),
        readsPerSecond: reads / seconds,
        writesPerSecond: writes / seconds,
      };
    });
  }

  #onBatch(now: number, value: Uint8Array): void {
    const { checks = [], items = [], preview } = decodeBatch(value) ?? {};
    for (const { key } of checks) this.count(now, key, false);
    if (preview !== undefined) this.count(now, preview.key, false);
    else for (const { key } of items) this.count(now, key, true);
  }

  #add(key: Key): Counts {
    if (this.#current.size === TRACKED_KEYS_MAX) {
      this.#current = new Map(hottest(this.#current, TRACKED_KEYS_MAX / 2));
      this.#interval *= 2;
    }
    // A fixed distance between samples could always miss a key in a periodic load.
    this.#untilSample = 1 + Math.floor(this.#random() * (2 * this.#interval - 1));
    const counts = { reads: 0, writes: 0 };
    this.#current.set(key, counts);
    return counts;
  }

  #startWindow(now: number): void {
    const isRecent = now < this.#currentSince + 2 * WINDOW_MS;
    this.#previous = isRecent ? this.#current : new Map();
    this.#previousSince = isRecent ? this.#currentSince : now;
    this.#current = new Map();
    this.#currentSince = isRecent ? this.#currentSince + WINDOW_MS : now;
    this.#interval = 1;
    this.#untilSample = 0;
  }
}

function hottest(table: ReadonlyMap<Key, Counts>, limit: number): readonly [Key, Counts][] {
  return largestFirst(table, ([, { reads, writes }]) => reads + writes).slice(0, limit);
}
