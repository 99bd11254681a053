/**
 * Implements `Bucket.changes` and `Bucket.watch` on top of the journals.
 *
 *     journals ─▶ JournalReader ─▶ ChangeFilter ─▶ changes of keys ─▶ codec ─▶ consumer
 *
 * A feed with `snapshot` takes its position first, and then reads the bucket. Its cursors carry a
 * mark until that is done, so that a consumer that resumes from one reads the bucket again.
 */
import { ChangeFilter } from "../../core/feed/change-filter.ts";
import { changesToRead, type FeedWrite, filterWrites } from "../../core/feed/feed-writes.ts";
import type { KeyChange, PartsChange } from "../../core/feed/key-changes.ts";
import type { CausalRecord } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import {
  formatCursor,
  type JournalBatch,
  JournalReader,
  parseCursor,
} from "../journal/journal-reader.ts";
import { readVersions } from "../journal/stored-versions.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { type PlainKey, toFullKey } from "../request/user-key.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import { type Change, toChange, type ValueDecoding } from "./change.ts";
import type { Lease, NamedConsumer } from "./named-consumer.ts";
import type { FeedRegistry, OpenFeed } from "./open-feeds.ts";

/** Options for {@link Bucket.changes}. */
export interface ChangesOptions {
  /** Resumes after the change that had this cursor. The default is to start from now. */
  readonly cursor?: string | undefined;
  /** Without a cursor, begins with a change for every key that the bucket has. */
  readonly snapshot?: boolean | undefined;
  /** Selects the keys that start with this prefix, and tuple keys whose first part does. */
  readonly prefix?: PlainKey | undefined;
  /**
   * Keeps the cursor in the cluster under this name. Of all feeds with the name, one delivers, and
   * the others wait to take over. `snapshot` applies only when the name is new.
   */
  readonly consumer?: string | undefined;
  /**
   * By default, a consumer's cursor advances past each change whose loop body has finished. With
   * false, call {@link Bucket.commitCursor} at least every 30 seconds instead.
   */
  readonly autoCommit?: boolean | undefined;
  /** Ends the feed. */
  readonly signal?: AbortSignal | undefined;
}

/** Options for {@link Bucket.watch}. */
export type WatchOptions = Pick<ChangesOptions, "cursor" | "prefix" | "signal">;

/** Changes that were read together. A transaction is never split between two batches. */
export interface ChangeBatch<V> {
  /** It is empty if nothing has changed for a second. */
  readonly changes: readonly Change<V>[];
  /** Resumes the feed after this batch. It advances even while no selected key changes. */
  readonly cursor: string;
  /** The unreachable members for which the feed waits, because only they may have some writes. */
  readonly waitsFor: readonly string[];
  /** Identifies the lease of a named consumer. The batches of a standby have none. */
  readonly lease?: string;
}

/** What a feed needs of its bucket and its store. */
export interface ChangesSource<V> {
  readonly bucket: string;
  readonly rows: RowBackend;
  readonly rules: ValueDecoding<V>;
  /** See `JournalReaderOptions`. */
  readonly leaseMs: number;
  /** The open feeds of the store, which closes them. */
  readonly feeds: FeedRegistry;
  readonly consumer: NamedConsumer | undefined;
  /** Yields the selected keys as changes, a few at a time. */
  contents(options: ChangesOptions): AsyncIterable<readonly KeyChange[]>;
  /** Replaces the values in a change with those that its collection has now. */
  readonly readParts: (change: PartsChange, signal: AbortSignal) => Promise<void>;
}

const SNAPSHOT_MARK = "s.";
const SNAPSHOT_BATCH = { changes: 256, bytes: 256 * 1024 };
const RETRY_MS = 250;

/** Returns the cluster time of a cursor. Throws unless it belongs to a feed of this bucket. */
export function timeOfCursor(cursor: string, bucket: string): number {
  return parseCursor(withoutMark(cursor), bucket).time;
}

function withoutMark(cursor: string): string {
  return cursor.startsWith(SNAPSHOT_MARK) ? cursor.slice(SNAPSHOT_MARK.length) : cursor;
}

/** An async iterator over the changes of a bucket. Get one from {@link Bucket.changes}. */
export class Changes<V> implements AsyncIterable<Change<V>>, Disposable {
  readonly #source: ChangesSource<V>;
  readonly #options: ChangesOptions;
  readonly #stop: AbortController = new AbortController();
  readonly #entry: OpenFeed;
  #error: GrammeError | undefined = undefined;
  #start: Promise<string> | undefined = undefined;
  #lease: Lease | undefined = undefined;
  #isRead = false;

  /** Used by {@link Bucket.changes}. Call that method instead. */
  constructor(source: ChangesSource<V>, options: ChangesOptions) {
    this.#source = source;
    this.#options = options;
    const { prefix = "" } = options;
    this.#entry = {
      prefix: prefix.length === 0 ? `${source.bucket}/` : toFullKey(source.bucket, prefix),
      end: async (error) => {
        this.#error = error;
        this.close();
        await this.#lease?.release();
      },
    };
  }

  /**
   * Fixes the start of the feed, and returns its cursor. The feed has every write that begins after
   * this resolves. Without this call, the start is the first step of the iteration. A named
   * consumer that exists returns its committed cursor, and takes the lease only in the loop.
   */
  start(): Promise<string> {
    this.#start ??= this.#begin().catch((error: unknown) => {
      this.#unregister();
      throw this.#error ?? error;
    });
    return this.#start;
  }

  /** Yields the changes in batches, at least one per second. Leaving the loop closes the feed. */
  async *batches(): AsyncGenerator<ChangeBatch<V>, void> {
    if (this.#isRead) {
      const hint = "Call changes() again, with the last cursor";
      throw new GrammeError("INVALID_ARGUMENT", "a feed can be iterated only once", { hint });
    }
    this.#isRead = true;
    try {
      const cursor = await this.start();
      const { consumer } = this.#source;
      yield* consumer === undefined ? this.#follow(cursor) : this.#consume(consumer);
    } catch (error) {
      if (!this.#stop.signal.aborted) throw error;
    } finally {
      this.close();
    }
    if (this.#error !== undefined) throw this.#error;
  }

  /** Yields changes until the feed ends. Leaving the loop closes the feed. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Change<V>, void> {
    for await (const { changes } of this.batches()) {
      const lease = this.#lease;
      let isBetweenWrites = true;
      for (const change of changes) {
        const isLost = isBetweenWrites && lease?.isValid === false && !(await lease.confirm());
        if (this.#error !== undefined) throw this.#error;
        if (this.#stop.signal.aborted) return;
        if (isLost) break;
        yield change;
        lease?.markDone(change);
        isBetweenWrites = change.type === "gap" || change.endsWrite;
      }
    }
  }

  /** Ends the feed and any loop over it. So do its signal, a `break`, and closing the store. */
  readonly close = (): void => {
    // The loop releases a lease once its body has finished. Until then, the store must know of it.
    if (this.#lease === undefined) this.#unregister();
    this.#stop.abort();
  };

  /** Closes the feed at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close();
  }

  #unregister(): void {
    this.#options.signal?.removeEventListener("abort", this.close);
    this.#source.feeds.delete(this.#entry);
  }

  async #begin(): Promise<string> {
    const { feeds, consumer } = this.#source;
    const { cursor, snapshot = false, signal } = this.#options;
    this.#assertJournaled();
    feeds.add(this.#entry);
    signal?.addEventListener("abort", this.close);
    if (signal?.aborted === true) this.close();
    const firstCursor = async (): Promise<string> => {
      const reader = await this.#open(cursor);
      reader.close();
      return cursor ?? (snapshot ? SNAPSHOT_MARK : "") + formatCursor(reader.start);
    };
    return consumer?.register(this.#entry.prefix, firstCursor) ?? firstCursor();
  }

  #open(cursor: string | undefined): Promise<JournalReader> {
    const { bucket, rows, leaseMs } = this.#source;
    const { prefix = "" } = this.#options;
    return JournalReader.open(rows, {
      journal: bucket,
      leaseMs,
      prefix: prefix.length === 0 ? "" : this.#entry.prefix,
      cursor: cursor && withoutMark(cursor),
      signal: this.#stop.signal,
    });
  }

  async *#follow(
    cursor: string,
    onOpened?: (reader: JournalReader) => void,
  ): AsyncGenerator<ChangeBatch<V>, void> {
    const reader = await this.#open(cursor);
    try {
      onOpened?.(reader);
      if (cursor.startsWith(SNAPSHOT_MARK)) yield* this.#snapshot(cursor);
      const filter = new ChangeFilter(reader.start.horizon);
      for (;;) {
        this.#assertJournaled();
        yield* this.#filter(reader, await reader.next(), filter);
      }
    } finally {
      reader.close();
    }
  }

  /** Alternates between waiting for the lease and delivering under it. */
  async *#consume(consumer: NamedConsumer): AsyncGenerator<ChangeBatch<V>, void> {
    for (const { autoCommit = true } = this.#options; ;) {
      const attempts = consumer.acquire(this.#stop.signal, autoCommit);
      let attempt = await attempts.next();
      for (; attempt.done !== true; attempt = await attempts.next()) {
        yield { changes: [], cursor: attempt.value, waitsFor: [] };
      }
      const lease = (this.#lease = attempt.value);
      const reportLag = (reader: JournalReader): void => {
        lease.onRenewed = (cursor) => {
          reader.report(consumer.name, timeOfCursor(cursor, this.#source.bucket));
        };
        lease.onRenewed(lease.cursor);
      };
      try {
        for await (const batch of this.#follow(lease.cursor, reportLag)) {
          if (!(await lease.confirm())) break;
          yield { ...batch, lease: lease.id };
          lease.markDone(batch);
        }
      } finally {
        await lease.release();
        this.#lease = undefined;
      }
    }
  }

  #assertJournaled(): void {
    const { bucket, rows, leaseMs } = this.#source;
    if (leaseMs > 0 || rows.layout().catalogue.get(bucket)?.journal !== undefined) return;
    throw new GrammeError("INVALID_ARGUMENT", `bucket ${bucket} keeps no journal`, {
      hint: "Configure it with { journal: { retentionMs } }, or use watch, which needs no setting",
    });
  }

  async *#snapshot(cursor: string): AsyncGenerator<ChangeBatch<V>, void> {
    const { rules } = this.#source;
    const context = { endsWrite: true, isSnapshot: true, isExpiry: false, cursor: () => cursor };
    let changes: Change<V>[] = [];
    let bytes = 0;
    for await (const some of this.#source.contents({
      ...this.#options,
      signal: this.#stop.signal,
    })) {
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
    reader: JournalReader,
    batch: JournalBatch,
    filter: ChangeFilter,
  ): AsyncGenerator<ChangeBatch<V>, void> {
    const { rows, readParts } = this.#source;
    const before = formatCursor(batch.positionAt(0, filter.horizon));
    const waitFor = async function* (key: Key): AsyncGenerator<ChangeBatch<V>, void> {
      const layout = rows.layout();
      yield { changes: [], cursor: before, waitsFor: layout.owners(layout.partitioner.of(key)) };
      await reader.pause(RETRY_MS);
    };
    const steps = filterWrites(batch, filter);
    let step = steps.next();
    while (step.done !== true) {
      const stored = new Map<Key, CausalRecord>();
      for (let keys = step.value; keys.length > 0;) {
        for (const [key, version] of await readVersions(rows, keys)) stored.set(key, version);
        keys = keys.filter((key) => !stored.has(key));
        if (keys.length > 0) yield* waitFor(keys[0]!);
      }
      step = steps.next(stored);
    }
    for (const change of changesToRead(step.value)) {
      while (await readParts(change, this.#stop.signal).then(() => false, isRetryable)) {
        yield* waitFor(change.key);
      }
    }
    const changes = step.value.flatMap((write) => this.#changesOf(write));
    const cursor = formatCursor(batch.positionAt(Infinity, filter.horizon));
    if (batch.hasGap) changes.push({ type: "gap", cursor });
    yield { changes, cursor, waitsFor: batch.waitsFor };
  }

  #changesOf({ changes, isExpiry, position }: FeedWrite): readonly Change<V>[] {
    return changes.map((change, at, all) => {
      const endsWrite = at === all.length - 1;
      const cursor = (): string => formatCursor(position(endsWrite));
      return toChange(
        change,
        { endsWrite, isSnapshot: false, isExpiry, cursor },
        this.#source.rules,
      );
    });
  }
}

/** Throws any other error. */
function isRetryable(error: unknown): true {
  if (GrammeError.is(error) && error.retryable) return true;
  throw error;
}
