/**
 * Reads the changes of a bucket from the journals.
 *
 *     journals ─▶ JournalReader ─▶ ChangeFilter ─▶ changes of keys ─▶ DeliveredStates ─▶ codec
 *
 * A feed with `snapshot` takes its position first, and then reads the bucket. Its cursors carry a
 * mark until that is done, so that a consumer that resumes from one reads the bucket again.
 */
import { ChangeFilter } from "../../core/feed/change-filter.ts";
import { DeliveredStates } from "../../core/feed/delivered-states.ts";
import { type FeedWrite, filterWrites } from "../../core/feed/feed-writes.ts";
import { readsFor, withReads } from "../../core/feed/part-reads.ts";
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
import { type Change, toChange } from "./change.ts";
import type { ChangeBatch, ChangesOptions, ChangesSource } from "./feed-contract.ts";
import type { OpenFeed } from "./open-feeds.ts";

type ReaderOptions = ChangesOptions & { readonly signal: AbortSignal };

const SNAPSHOT_MARK = "s.";
const SNAPSHOT_BATCH = { changes: 256, bytes: 256 * 1024 };
const RETRY_MS = 250;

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

  /** Checks the cursor of the options, or returns one for now. */
  async firstCursor(): Promise<string> {
    const { cursor, snapshot = false } = this.#options;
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
  get prefix(): string {
    return this.#options.prefix === undefined ? "" : this.#entry.prefix;
  }

  #open(cursor: string | undefined, needsQuorum = false): Promise<JournalReader> {
    const { bucket, rows, leaseMs } = this.#source;
    return JournalReader.open(rows, {
      isSloppy: rows.layout().catalogue.rules(bucket).isSloppy,
      journal: bucket,
      leaseMs,
      prefix: this.prefix,
      cursor: cursor && withoutMark(cursor),
      needsQuorum,
      signal: this.#options.signal,
    });
  }

  async *follow(
    cursor: string,
    onOpened?: (reader: JournalReader) => void,
  ): AsyncGenerator<ChangeBatch<V>, void> {
    const reader = await this.#open(cursor);
    try {
      onOpened?.(reader);
      if (isSnapshotCursor(cursor)) yield* this.#snapshot(cursor);
      const filter = new ChangeFilter(reader.start);
      const delivered = new DeliveredStates();
      for (;;) {
        this.assertJournaled();
        yield* this.#filter(reader, await reader.next(), filter, delivered);
      }
    } finally {
      reader.close();
      this.#source.feeds.resize(this.#entry, 0);
    }
  }

  assertJournaled(): void {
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
    reader: JournalReader,
    batch: JournalBatch,
    filter: ChangeFilter,
    delivered: DeliveredStates,
  ): AsyncGenerator<ChangeBatch<V>, void> {
    const { rows, readParts } = this.#source;
    const before = filter.snapshot();
    const waitFor = async function* (key: Key): AsyncGenerator<ChangeBatch<V>, void> {
      const layout = rows.layout();
      const cursor = formatCursor(batch.positionAt(0, before()));
      yield { changes: [], cursor, waitsFor: layout.owners(layout.partitioner.of(key)) };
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
    const digestBytesMax = this.#source.feeds.resize(this.#entry, filter.bytes);
    const reads = readsFor(step.value);
    for (const read of reads) {
      while (await readParts(read, this.#options.signal).then(() => false, isRetryable)) {
        yield* waitFor(read.key);
      }
    }
    const writes = delivered.withoutRepeats(withReads(step.value, reads), digestBytesMax);
    const changes = writes.flatMap((write) => this.#changesOf(write));
    const cursor = formatCursor(batch.positionAt(Infinity, filter.state));
    if (batch.hasGap) changes.push({ type: "gap", cursor });
    yield { changes, cursor, waitsFor: batch.waitsFor };
  }

  #changesOf({ changes, isExpiry, commit, position }: FeedWrite): readonly Change<V>[] {
    return changes.map((change, at, all) => {
      const endsWrite = at === all.length - 1;
      const cursor = (): string => formatCursor(position(endsWrite));
      return toChange(
        change,
        {
          endsWrite,
          isSnapshot: false,
          isExpiry,
          cursor,
          position: commit && { ...commit, index: at },
        },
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
