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
import { formatCursor, type JournalBatch, JournalReader } from "../journal/journal-reader.ts";
import { readVersions } from "../journal/stored-versions.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { type PlainKey, toFullKey } from "../request/user-key.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import { type Change, toChange, type ValueDecoding } from "./change.ts";
import type { FeedRegistry, OpenFeed } from "./open-feeds.ts";

/** Options for {@link Bucket.changes}. */
export interface ChangesOptions {
  /** Resumes after the change that had this cursor. The default is to start from now. */
  readonly cursor?: string | undefined;
  /** Without a cursor, begins with a change for every key that the bucket has. */
  readonly snapshot?: boolean | undefined;
  /** Selects the keys that start with this prefix, and tuple keys whose first part does. */
  readonly prefix?: PlainKey | undefined;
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
  /** Yields the selected keys as changes, a few at a time. */
  contents(options: ChangesOptions): AsyncIterable<readonly KeyChange[]>;
  /** Replaces the values in a change with those that its collection has now. */
  readonly readParts: (change: PartsChange, signal: AbortSignal) => Promise<void>;
}

const SNAPSHOT_MARK = "s.";
const SNAPSHOT_BATCH = { changes: 256, bytes: 256 * 1024 };
const RETRY_MS = 250;

/** An async iterator over the changes of a bucket. Get one from {@link Bucket.changes}. */
export class Changes<V> implements AsyncIterable<Change<V>>, Disposable {
  readonly #source: ChangesSource<V>;
  readonly #options: ChangesOptions;
  readonly #stop: AbortController = new AbortController();
  readonly #entry: OpenFeed;
  #error: GrammeError | undefined = undefined;
  #reader: Promise<JournalReader> | undefined = undefined;
  #isRead = false;

  /** Used by {@link Bucket.changes}. Call that method instead. */
  constructor(source: ChangesSource<V>, options: ChangesOptions) {
    this.#source = source;
    this.#options = options;
    const { prefix = "" } = options;
    this.#entry = {
      prefix: prefix.length === 0 ? `${source.bucket}/` : toFullKey(source.bucket, prefix),
      end: (error) => {
        this.#error = error;
        this.close();
      },
    };
  }

  /**
   * Fixes the start of the feed, and returns its cursor. The feed has every write that begins after
   * this resolves. Without this call, the start is the first step of the iteration.
   */
  async start(): Promise<string> {
    this.#reader ??= this.#open().catch((error: unknown) => {
      this.#release();
      throw this.#error ?? error;
    });
    const cursor = formatCursor((await this.#reader).start);
    return this.#needsSnapshot ? SNAPSHOT_MARK + cursor : cursor;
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
      const reader = await this.#reader!;
      if (this.#needsSnapshot) yield* this.#snapshot(cursor);
      const filter = new ChangeFilter(reader.start.horizon);
      for (;;) {
        this.#assertJournaled();
        yield* this.#filter(reader, await reader.next(), filter);
      }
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
      for (const change of changes) {
        if (this.#error !== undefined) throw this.#error;
        if (this.#stop.signal.aborted) return;
        yield change;
      }
    }
  }

  /** Ends the feed and any loop over it. So do its signal, a `break`, and closing the store. */
  readonly close = (): void => {
    this.#release();
    this.#stop.abort();
  };

  /** Closes the feed at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close();
  }

  get #needsSnapshot(): boolean {
    const { cursor, snapshot = false } = this.#options;
    return cursor === undefined ? snapshot : cursor.startsWith(SNAPSHOT_MARK);
  }

  #release(): void {
    this.#options.signal?.removeEventListener("abort", this.close);
    this.#source.feeds.delete(this.#entry);
  }

  async #open(): Promise<JournalReader> {
    const { bucket, rows, leaseMs, feeds } = this.#source;
    const { cursor, prefix = "", signal } = this.#options;
    this.#assertJournaled();
    feeds.add(this.#entry);
    signal?.addEventListener("abort", this.close);
    if (signal?.aborted === true) this.close();
    return JournalReader.open(rows, {
      journal: bucket,
      leaseMs,
      prefix: prefix.length === 0 ? "" : this.#entry.prefix,
      cursor: this.#needsSnapshot ? cursor?.slice(SNAPSHOT_MARK.length) : cursor,
      signal: this.#stop.signal,
    });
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
    yield { changes, cursor: cursor.slice(SNAPSHOT_MARK.length), waitsFor: [] };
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
