/**
 * Reads the changes of a bucket from the journals.
 *
 *     journals ─▶ JournalReader ─▶ FeedFilter ─▶ changes of keys ─▶ codec
 *
 * A watch has a `Subscription` to a shared reader in place of a reader of its own.
 *
 * A feed with `snapshot` takes its position first, and then reads the bucket. Its cursors carry a
 * mark until that is done, so that a consumer that resumes from one reads the bucket again.
 */
import { FeedFilter, type FeedWrite, type FeedRead } from "../../core/feed/feed-filter.ts";
import type { MergedEntries } from "../../core/feed/journal-merge.ts";
import type { KeyChange } from "../../core/feed/key-changes.ts";
import { formatCursor, JournalReader, parseCursor } from "../journal/journal-reader.ts";
import { SharedJournal } from "../journal/shared-journal.ts";
import { Subscription } from "../journal/subscription.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { mapConcurrent } from "../request/map-concurrent.ts";
import { type Change, toChange } from "./change.ts";
import type { ChangeBatch, ChangesOptions, ChangesSource } from "./feed-contract.ts";
import { acquireLease, type Lease } from "./handlers/consumer-lease.ts";
import type { NamedConsumer } from "./named-consumer.ts";
import type { OpenFeed } from "./open-feeds.ts";

type ReaderOptions = ChangesOptions & { readonly signal: AbortSignal };

const SNAPSHOT_MARK = "s.";
const SNAPSHOT_BATCH = { changes: 256, bytes: 256 * 1024 };
const RETRY_MS = 250;
/** A start that has held calls for this long lets them go, and fails if it needs a position. */
const HOLD_MS_MAX = 2_000;
const CONCURRENT_READS = 32;

/** Returns the cluster time of a cursor. Throws unless it belongs to a feed of this bucket. */
export function timeOfCursor(cursor: string, bucket: string): number {
  return parseCursor(withoutMark(cursor), bucket).time;
}

/** Whether a feed that resumes from this cursor begins with a snapshot. */
export function isSnapshotCursor(cursor: string): boolean {
  return cursor.startsWith(SNAPSHOT_MARK);
}

function withoutMark(cursor: string): string {
  return isSnapshotCursor(cursor) ? cursor.slice(SNAPSHOT_MARK.length) : cursor;
}

export class ChangeReader<V> {
  readonly #source: ChangesSource<V>;
  readonly #options: ReaderOptions;
  readonly #entry: OpenFeed;

  constructor(source: ChangesSource<V>, options: ReaderOptions, entry: OpenFeed) {
    this.#source = source;
    this.#options = options;
    this.#entry = entry;
  }

  /**
   * Returns the cursor at which the feed starts. `release` ends the hold on the bucket's calls.
   * The hold includes the creation of a consumer, because the position of another process may win.
   * `heldCount` is that of the bucket in `CallHolds` when the hold began.
   */
  async start(release: () => void, heldCount: number | undefined): Promise<string> {
    const { bucket, consumer, holds } = this.#source;
    this.#assertJournaled();
    let isLate = false;
    const timer = setInterval(() => {
      isLate = holds?.heldCounts.get(bucket) !== heldCount;
      if (isLate) release();
    }, HOLD_MS_MAX);
    const firstCursor = async (): Promise<string> => {
      const cursor = await this.#firstCursor();
      if (!isLate) return cursor;
      const problem = `the feed of ${bucket} took too long to start, and may have missed writes`;
      const remedy = "Check gramme status, and start the feed again";
      throw new GrammeError("UNAVAILABLE", problem, { remedy, retryable: true });
    };
    try {
      const cursor = await (consumer?.register(this.#prefix, firstCursor) ?? firstCursor());
      this.#source.verify();
      return cursor;
    } finally {
      clearInterval(timer);
    }
  }

  /** Checks the cursor of the options, or returns one for now. */
  async #firstCursor(): Promise<string> {
    const { cursor, snapshot = false, signal } = this.#options;
    if (cursor === undefined && this.#entry.isWatch) {
      return formatCursor(await this.#shared().positionNow(this.#prefix, signal));
    }
    const reader = await this.#open(cursor, true);
    reader.close();
    return cursor ?? (snapshot ? SNAPSHOT_MARK : "") + formatCursor(reader.start);
  }

  /** Returns a test for whether a cursor is past all writes that have been acknowledged so far. */
  async caughtUpTest(): Promise<(cursor: string) => boolean> {
    const reader = await this.#open(undefined);
    reader.close();
    const now = Math.max(...reader.start.members.values());
    return (cursor) => !isSnapshotCursor(cursor) && this.timeOf(cursor) >= now;
  }

  timeOf(cursor: string): number {
    return timeOfCursor(cursor, this.#source.bucket);
  }

  /** The text with which the keys of the selected rows start. */
  get #prefix(): string {
    return this.#options.prefix === undefined ? "" : this.#entry.prefix;
  }

  #open(cursor: string | undefined, needsQuorum = false): Promise<JournalReader> {
    const { bucket, rows, leaseMs } = this.#source;
    return JournalReader.open(rows, {
      journal: bucket,
      leaseMs,
      prefix: this.#prefix,
      cursor: cursor && withoutMark(cursor),
      needsQuorum,
      signal: this.#options.signal,
    });
  }

  #shared(): SharedJournal {
    const { bucket, rows, sharing } = this.#source;
    return SharedJournal.of(sharing?.rows ?? rows, bucket);
  }

  #subscribe(cursor: string): Subscription {
    const { bucket, sharing } = this.#source;
    const { feeds } = sharing ?? this.#source;
    const { prefix } = this.#entry;
    const start = parseCursor(withoutMark(cursor), bucket);
    return this.#shared().subscribe({
      start,
      prefix: this.#prefix,
      signal: this.#options.signal,
      assertReadable: () => sharing?.assertReadable(prefix),
      countReader: (onEvicted) => {
        const reader = { prefix, end: async () => onEvicted() };
        feeds.add(reader, sharing?.tokenName);
        return () => feeds.delete(reader);
      },
    });
  }

  async *follow(
    cursor: string,
    onOpened?: (reader: JournalReader) => void,
  ): AsyncGenerator<ChangeBatch<V>, void> {
    const reader = this.#entry.isWatch ? this.#subscribe(cursor) : await this.#open(cursor);
    try {
      if (reader instanceof JournalReader) onOpened?.(reader);
      if (isSnapshotCursor(cursor)) yield* this.#snapshot(cursor);
      const filter = new FeedFilter(reader.start);
      for (;;) {
        this.#assertJournaled();
        yield* this.#filter(reader, await reader.next(), filter);
      }
    } finally {
      reader.close();
      this.#source.feeds.resize(this.#entry, 0);
    }
  }

  /** Alternates between waiting for the lease and delivering under it. */
  async *consume(
    consumer: NamedConsumer,
    onLease: (lease: Lease | undefined) => void,
  ): AsyncGenerator<ChangeBatch<V>, void> {
    for (const { autoCommit = true } = this.#options; ;) {
      const attempts = acquireLease(consumer, this.#options.signal, autoCommit);
      let attempt = await attempts.next();
      for (; attempt.done !== true; attempt = await attempts.next()) {
        yield { changes: [], cursor: attempt.value, waitsFor: [] };
      }
      const lease = attempt.value;
      onLease(lease);
      const reportLag = (reader: JournalReader): void => {
        lease.onRenewed = (cursor) => {
          reader.report(consumer.name, this.timeOf(cursor));
        };
        lease.onRenewed(lease.cursor);
      };
      try {
        for await (const batch of this.follow(lease.cursor, reportLag)) {
          if (!(await lease.confirm())) break;
          yield { ...batch, lease: lease.id };
        }
      } finally {
        await lease.release();
        onLease(undefined);
      }
    }
  }

  #assertJournaled(): void {
    const { bucket, rows, leaseMs } = this.#source;
    if (leaseMs > 0 || rows.layout().catalogue.get(bucket)?.journal !== undefined) return;
    throw new GrammeError("INVALID_ARGUMENT", `bucket ${bucket} keeps no journal`, {
      remedy:
        "Configure it with { journal: { retentionMs } }, or use watch, which needs no setting",
    });
  }

  async *#snapshot(cursor: string): AsyncGenerator<ChangeBatch<V>, void> {
    const { rules } = this.#source;
    const context = { endsWrite: true, isSnapshot: true, cursor: () => cursor };
    let changes: Change<V>[] = [];
    let bytes = 0;
    for await (const some of this.#source.contents(this.#options)) {
      for (const change of some) {
        changes.push(toChange(change, context, rules));
        if (change.kind !== "value") bytes = Infinity;
        else for (const { value } of change.siblings) bytes += value.length;
      }
      if (changes.length < SNAPSHOT_BATCH.changes && bytes < SNAPSHOT_BATCH.bytes) continue;
      yield { changes, cursor, waitsFor: [] };
      changes = [];
      bytes = 0;
    }
    yield { changes, cursor: withoutMark(cursor), waitsFor: [] };
  }

  async *#filter(
    reader: JournalReader | Subscription,
    batch: MergedEntries,
    filter: FeedFilter,
  ): AsyncGenerator<ChangeBatch<V>, void> {
    const { rows, feeds } = this.#source;
    const before = batch.positionAt(0, filter.state);
    const round = filter.begin(batch);
    const sharerCount = reader instanceof Subscription ? reader.sharerCount : 1;
    filter.delivered.limit(feeds.resize(this.#entry, Math.ceil(filter.bytes / sharerCount)));
    const results = new Map<FeedRead, KeyChange>();
    for (let left = round.reads; left.length > 0;) {
      await this.#read(left, results);
      left = left.filter((read) => !results.has(read));
      if (left.length === 0) break;
      const waitsFor = rows.layout().ownersOf(left[0]!.key);
      yield { changes: [], cursor: formatCursor(before), waitsFor };
      await reader.pause(RETRY_MS);
    }
    const found = round.reads.map((read) => results.get(read)!);
    const changes = round.finish(found, Date.now()).flatMap((write) => this.#changesOf(write));
    const cursor = formatCursor(batch.positionAt(Infinity, filter.state));
    if (batch.hasGap) changes.push({ type: "gap", cursor });
    yield { changes, cursor, waitsFor: batch.waitsFor };
  }

  /** Stops at the first read that has to be repeated later. */
  async #read(reads: readonly FeedRead[], results: Map<FeedRead, KeyChange>): Promise<void> {
    let hasFailed = false;
    const readOne = async (read: FeedRead): Promise<void> => {
      try {
        if (!hasFailed) results.set(read, await this.#source.read(read, this.#options.signal));
      } catch (error) {
        hasFailed = true;
        if (!GrammeError.is(error) || !error.retryable) throw error;
      }
    };
    await mapConcurrent(reads, readOne, CONCURRENT_READS);
  }

  #changesOf({ kind, changes, commit, position }: FeedWrite): readonly Change<V>[] {
    if (kind === "gap") return [{ type: "gap", cursor: formatCursor(position(true)) }];
    return changes.map((change, at, all) => {
      const endsWrite = at === all.length - 1;
      const cursor = (): string => formatCursor(position(endsWrite));
      const context = { endsWrite, isSnapshot: false, cursor };
      const place = commit && { ...commit, index: at };
      return toChange(change, { ...context, position: place }, this.#source.rules);
    });
  }
}
