/**
 * Serves all watches of one bucket in a store or a gateway, usually with one reader.
 *
 *     members ─▶ SharedReader ─┬─ rows of a prefix ─▶ Subscription ─▶ FeedFilter ─▶ codec
 *                              └─ rows of a prefix ─▶ Subscription ─▶ FeedFilter ─▶ codec
 *
 * A subscription joins a reader that is just behind it, and skips the entries that it has had. If
 * there is none, it gets a new reader, which merges with a larger one when it has caught up. See
 * docs/internals/journal.md.
 */
import { type FeedPosition, stateAt } from "../../core/feed/cursor.ts";
import { US_PER_MS } from "../../core/journal/cluster-clock.ts";
import { WATCH_LEASE_MS } from "../../core/journal/reads.ts";
import { aborted } from "../request/call.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import { formatCursor, JournalReader, type JournalReaderOptions } from "./journal-reader.ts";
import { doneAt, type ReadPosition } from "./read-position.ts";
import { type ReaderOwner, SharedReader } from "./shared-reader.ts";
import { Subscription, type SubscriptionOptions, type SubscriptionOwner } from "./subscription.ts";

/** A watch that waits for its first position. */
interface Start {
  readonly prefix: string;
  readonly signal: AbortSignal;
  readonly settle: (result: FeedPosition | Error) => void;
}

/** A subscription joins only a reader that is at most this far behind it. */
const NEAR_US = 5_000 * US_PER_MS;
/**
 * A reader ends when all of its subscriptions are `stop` bytes behind. A subscription loses its
 * queue when it is between `drop` and twice as many bytes behind.
 */
const BEHIND_BYTES = { stop: 2 ** 20, drop: 4 * 2 ** 20 };

const JOURNALS = new WeakMap<RowBackend, Map<string, SharedJournal>>();

export class SharedJournal implements ReaderOwner, SubscriptionOwner {
  readonly #rows: RowBackend;
  readonly #bucket: string;
  readonly #starts: Set<Start> = new Set();
  readonly #subscriptions: Set<Subscription> = new Set();
  readonly #unplaced: Set<Subscription> = new Set();
  /** Each reader, with the function that takes it off the count of the feeds. */
  readonly #readers: Map<SharedReader, () => void> = new Map();
  /** The prefixes of the token's grants that the members have reported. */
  readonly #granted: Set<string> = new Set();
  /** The common prefixes that a member has refused, although one has reported a grant. */
  readonly #refused: Set<string> = new Set();
  /** A reader whose first response will tell which grant covers its prefix. */
  #asking: SharedReader | undefined = undefined;
  #isServingStarts = false;
  #isPlacing = false;
  #deliveredBytes = 0;
  #droppedAt = 0;

  /** The caller must use the result at once, because it is forgotten with its last watch. */
  static of(rows: RowBackend, bucket: string): SharedJournal {
    const journals = JOURNALS.get(rows) ?? new Map<string, SharedJournal>();
    const journal = journals.get(bucket) ?? new SharedJournal(rows, bucket);
    JOURNALS.set(rows, journals.set(bucket, journal));
    return journal;
  }

  private constructor(rows: RowBackend, bucket: string) {
    this.#rows = rows;
    this.#bucket = bucket;
  }

  /** Returns a position that is taken after this call. Concurrent calls share the requests. */
  positionNow(prefix: string, signal: AbortSignal): Promise<FeedPosition> {
    return new Promise((resolve, reject) => {
      const onAbort = (): void => settle(aborted(signal));
      const settle: Start["settle"] = (result) => {
        this.#starts.delete(start);
        signal.removeEventListener("abort", onAbort);
        if (result instanceof Error) reject(result);
        else resolve(result);
      };
      const start = { prefix, signal, settle };
      this.#starts.add(start);
      signal.addEventListener("abort", onAbort);
      if (signal.aborted) onAbort();
      if (!this.#isServingStarts) void this.#serveStarts();
    });
  }

  subscribe(options: SubscriptionOptions): Subscription {
    const subscription = new Subscription(this, options);
    this.#subscriptions.add(subscription);
    if (options.signal.aborted) subscription.fail(aborted(options.signal));
    return subscription;
  }

  place(subscription: Subscription): void {
    this.#unplaced.add(subscription);
    this.#placeSoon();
  }

  forget(subscription: Subscription): void {
    this.#unplaced.delete(subscription);
    if (this.#subscriptions.delete(subscription)) this.#forgetIfUnused();
  }

  open(reader: SharedReader, signal: AbortSignal): Promise<JournalReader> {
    const { time, members } = reader.position;
    const cursor = formatCursor({ ...stateAt(time), journal: this.#bucket, time, members });
    return this.#open({ prefix: reader.prefix, cursor, signal });
  }

  count(bytes: number): number {
    return (this.#deliveredBytes += bytes);
  }

  afterBatch(reader: SharedReader): void {
    this.#stopAsking(reader);
    if (this.#deliveredBytes - this.#droppedAt >= BEHIND_BYTES.drop) {
      for (const each of this.#subscriptions) {
        if (each.queuedSince <= this.#droppedAt) each.dropQueue();
      }
      this.#droppedAt = this.#deliveredBytes;
    }
    const { subscriptions, prefix, position } = reader;
    if (this.#areAllBehind(subscriptions)) {
      for (const each of subscriptions) each.setReader(undefined);
      return;
    }
    // The smaller reader joins the larger one, so that many watches never wait for a few.
    const larger = [...this.#readers.keys()].filter((other) => {
      return other !== reader && other.subscriptions.size >= subscriptions.size;
    });
    const joined = this.#extendOne(larger, prefix, position);
    if (joined !== undefined) for (const each of subscriptions) joined.add(each);
  }

  /** A watch is refused only for its own prefix, and not for the common one. */
  onError(reader: SharedReader, error: Error): void {
    const isRefused = GrammeError.is(error, "FORBIDDEN");
    if (isRefused) this.#granted.clear();
    for (const each of reader.subscriptions) {
      if (!isRefused || each.options.prefix === reader.prefix) each.fail(error);
      else this.#refused.add(reader.prefix);
    }
    this.#placeAgain(reader);
  }

  onEmpty(reader: SharedReader): void {
    this.#readers.get(reader)!();
    this.#readers.delete(reader);
    this.#stopAsking(reader);
  }

  async #serveStarts(): Promise<void> {
    this.#isServingStarts = true;
    for (const { prefix, signal, settle } of this.#starts) {
      const waiting = [...this.#starts];
      try {
        const reader = await this.#open({ prefix, signal, needsQuorum: true });
        reader.close();
        settle(reader.start);
        for (const each of waiting) if (this.#isGranted(each.prefix)) each.settle(reader.start);
      } catch (error) {
        settle(error as Error);
        if (signal.aborted || GrammeError.is(error, "FORBIDDEN")) continue;
        for (const each of waiting) each.settle(error as Error);
      }
    }
    this.#isServingStarts = false;
    this.#forgetIfUnused();
  }

  #open(options: Omit<JournalReaderOptions, "journal" | "leaseMs">): Promise<JournalReader> {
    const journal = this.#bucket;
    const onGranted = (granted: string): void => {
      const prefix = granted === `${journal}/` ? "" : granted;
      if (this.#granted.has(prefix)) return;
      this.#granted.add(prefix);
      this.#stopAsking(this.#asking);
    };
    return JournalReader.open(this.#rows, {
      ...options,
      journal,
      leaseMs: WATCH_LEASE_MS,
      onGranted,
    });
  }

  #stopAsking(reader: SharedReader | undefined): void {
    if (this.#asking !== reader) return;
    this.#asking = undefined;
    this.#placeSoon();
  }

  #placeAgain(reader: SharedReader): void {
    for (const each of reader.subscriptions) {
      each.setReader(undefined);
      this.place(each);
    }
  }

  #placeSoon(): void {
    if (this.#isPlacing) return;
    this.#isPlacing = true;
    setImmediate(() => {
      this.#isPlacing = false;
      // The oldest position comes first, so that the others can join its reader.
      const all = [...this.#unplaced].sort(
        (left, right) => left.position.time - right.position.time,
      );
      for (const each of all) this.#tryPlace(each);
    });
  }

  #tryPlace(subscription: Subscription): void {
    const { position, options } = subscription;
    let reader = this.#extendOne([...this.#readers.keys()], options.prefix, position);
    if (reader === undefined) {
      const isGranted = this.#isGranted(options.prefix);
      if (!isGranted && this.#asking !== undefined) return;
      try {
        const uncount = options.countReader(() => this.#placeAgain(reader!));
        this.#readers.set((reader = new SharedReader(this, options.prefix, position)), uncount);
      } catch (error) {
        return subscription.fail(error as Error);
      }
      if (!isGranted) this.#asking = reader;
    }
    this.#unplaced.delete(subscription);
    reader.add(subscription);
  }

  /** Returns the largest reader that can also serve this prefix from this position, if any. */
  #extendOne(
    readers: SharedReader[],
    prefix: string,
    position: ReadPosition,
  ): SharedReader | undefined {
    readers.sort((left, right) => right.subscriptions.size - left.subscriptions.size);
    for (const reader of readers) {
      if (!canJoin(reader, position)) continue;
      const common = commonPrefix(reader.prefix, prefix);
      const isAllowed = this.#isGranted(common) && !this.#refused.has(common);
      if (common !== reader.prefix && !isAllowed) continue;
      reader.extend(common);
      return reader;
    }
    return undefined;
  }

  #isGranted(prefix: string): boolean {
    for (const granted of this.#granted) if (prefix.startsWith(granted)) return true;
    return false;
  }

  #areAllBehind(subscriptions: Iterable<Subscription>): boolean {
    for (const { queuedSince } of subscriptions) {
      if (this.#deliveredBytes - queuedSince < BEHIND_BYTES.stop) return false;
    }
    return true;
  }

  #forgetIfUnused(): void {
    if (this.#subscriptions.size > 0 || this.#isServingStarts) return;
    JOURNALS.get(this.#rows)!.delete(this.#bucket);
  }
}

/**
 * Any client can forge a cursor, and a reader stalls while it reads a member's old entries. So it
 * never goes back, and may be far behind at a member only if it fell behind while it ran.
 */
function canJoin({ position: reader, runsSince }: SharedReader, joining: ReadPosition): boolean {
  if (joining.time < reader.time || joining.time > reader.time + NEAR_US) return false;
  return [...reader.members.keys(), ...joining.members.keys()].every((member) => {
    const [done, needed] = [doneAt(reader, member), doneAt(joining, member)];
    return done <= needed && done + NEAR_US >= Math.min(needed, runsSince);
  });
}

/** Plain keys and tuple keys have only the whole bucket in common, whose prefix is empty. */
function commonPrefix(left: string, right: string): string {
  let length = 0;
  while (length < left.length && left[length] === right[length]) length++;
  const common = left.slice(0, length);
  return common.includes("/") ? common : "";
}
