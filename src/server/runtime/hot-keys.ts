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
import { hash32OfString } from "../../core/base/hashes/hash.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { type HotKey, keyNameOf, largestFirst } from "../../core/node/reports/top-report.ts";
import type { AtomicBatch } from "../../core/protocol/atomic-batch.ts";
import { type ClientRequest, isReadOnly } from "../../core/protocol/requests.ts";

export const TRACKED_KEYS_MAX = 512;
export const WINDOW_MS = 5_000;

/** The rate of a few requests that have just arrived would be arbitrarily high. */
const RATE_MS_MIN = 1_000;

/** The table is at most half full. Each entry is a hash, a count of reads and one of writes. */
const ENTRIES = 2 * TRACKED_KEYS_MAX;
const ENTRY_CELLS = 3;
const READS = 1;
const WRITES = 2;

interface KeyCount {
  readonly key: Key;
  readonly hash: number;
  readonly reads: number;
  readonly writes: number;
}

/**
 * An open-addressing table that tells keys apart by their hashes alone. A lookup thus touches one
 * cache line, whereas a `Map` took 3 % of the time of a request. The rare key that has the hash of
 * a tracked one adds to that key's count.
 */
class CountTable {
  size = 0;
  readonly #cells: Int32Array = new Int32Array(ENTRIES * ENTRY_CELLS);
  /** The key of each used entry, by the entry's first cell. */
  readonly #keys: Map<number, Key> = new Map();

  /** Returns false if the table does not have the hash. */
  increment(hash: number, isWrite: boolean): boolean {
    const at = this.#find(hash);
    if (this.#cells[at] === 0) return false;
    this.#cells[at + (isWrite ? WRITES : READS)]!++;
    return true;
  }

  add({ key, hash, reads, writes }: KeyCount): void {
    const at = this.#find(hash);
    this.#cells[at] = hash;
    this.#cells[at + READS] = reads;
    this.#cells[at + WRITES] = writes;
    this.size = this.#keys.set(at, key).size;
  }

  counts(): KeyCount[] {
    const cells = this.#cells;
    const counts: KeyCount[] = [];
    this.#keys.forEach((key, at) => {
      counts.push({
        key,
        hash: cells[at]!,
        reads: cells[at + READS]!,
        writes: cells[at + WRITES]!,
      });
    });
    return counts;
  }

  /** Drops the keys whose count is at most the median. */
  dropColderHalf(): void {
    const counts = this.counts();
    const median = new Int32Array(counts.map(totalOf)).sort()[counts.length >> 1]!;
    this.#cells.fill(0);
    this.#keys.clear();
    this.size = 0;
    for (const count of counts) if (totalOf(count) > median) this.add(count);
  }

  /** Returns the first cell of the hash's entry, or of the free entry that it would take. */
  #find(hash: number): number {
    for (let entry = hash >>> 16; ; entry++) {
      const at = (entry & (ENTRIES - 1)) * ENTRY_CELLS;
      const found = this.#cells[at];
      if (found === hash || found === 0) return at;
    }
  }
}

export class HotKeys {
  readonly #random: () => number;
  /** It keeps a client from choosing keys that have the same hash. */
  readonly #seed: number;
  #current: CountTable = new CountTable();
  #previous: readonly KeyCount[] = [];
  #currentSince = Number.NEGATIVE_INFINITY;
  #previousSince = Number.NEGATIVE_INFINITY;
  /** One of this many requests for keys outside the table is sampled, on average. */
  #interval = 1;
  #untilSample = 0;

  constructor(random: () => number = Math.random) {
    this.#random = random;
    this.#seed = Math.floor(random() * 2 ** 30);
  }

  get trackedCount(): number {
    return this.#current.size + this.#previous.length;
  }

  /** A transaction is not counted, because each command of its program is. */
  onRequest(now: number, { operation, key, body, later }: ClientRequest): void {
    for (const command of later) this.count(now, command.key, !isReadOnly(command.operation));
    if (operation === "batch") this.#onBatch(now, body);
    else if (operation !== "transaction") this.count(now, key, !isReadOnly(operation));
  }

  count(now: number, key: Key, isWrite: boolean): void {
    if (now >= this.#currentSince + WINDOW_MS) this.#startWindow(now);
    // The hash 0 marks a free entry.
    const hash = hash32OfString(key, this.#seed) | 1;
    if (this.#current.increment(hash, isWrite) || --this.#untilSample > 0) return;
    this.#add({ key, hash, reads: isWrite ? 0 : 1, writes: isWrite ? 1 : 0 });
  }

  /** Returns the hottest keys first. */
  list(now: number, limit: number): readonly HotKey[] {
    if (now >= this.#currentSince + WINDOW_MS) this.#startWindow(now);
    const all = new Map(this.#previous.map((count) => [count.key, count]));
    for (const count of this.#current.counts()) {
      const { reads = 0, writes = 0 } = all.get(count.key) ?? {};
      all.set(count.key, { ...count, reads: count.reads + reads, writes: count.writes + writes });
    }
    const seconds = Math.max(RATE_MS_MIN, now - this.#previousSince) / 1_000;
    const hottest = largestFirst(all.values(), totalOf).slice(0, limit);
    return hottest.map(({ key, reads, writes }) => {
      const rates = { readsPerSecond: reads / seconds, writesPerSecond: writes / seconds };
      return { ...keyNameOf(key), ...rates };
    });
  }

  #onBatch(now: number, { checks, items, preview }: AtomicBatch): void {
    for (const { key } of checks) this.count(now, key, false);
    if (preview !== undefined) this.count(now, preview.key, false);
    else for (const { key } of items) this.count(now, key, true);
  }

  #add(count: KeyCount): void {
    if (this.#current.size === TRACKED_KEYS_MAX) {
      this.#current.dropColderHalf();
      this.#interval *= 2;
    }
    // A fixed distance between samples could always miss a key in a periodic load.
    this.#untilSample = 1 + Math.floor(this.#random() * (2 * this.#interval - 1));
    this.#current.add(count);
  }

  #startWindow(now: number): void {
    const isRecent = now < this.#currentSince + 2 * WINDOW_MS;
    this.#previous = isRecent ? this.#current.counts() : [];
    this.#previousSince = isRecent ? this.#currentSince : now;
    this.#current = new CountTable();
    this.#currentSince = isRecent ? this.#currentSince + WINDOW_MS : now;
    this.#interval = 1;
    this.#untilSample = 0;
  }
}

function totalOf({ reads, writes }: KeyCount): number {
  return reads + writes;
}
