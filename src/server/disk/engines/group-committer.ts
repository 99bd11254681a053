/**
 * Group commit for the LMDB, LevelDB and custom engines. Writes are collected into batches, and one
 * batch is committed at a time.
 *
 *     put, remove ─▶ pending ──flush──▶ in flight ──▶ database
 *     read            checks pending, then in flight, then the database
 *
 * Uncommitted rows overlay the database, so a write is visible immediately. All writes made during
 * a commit go into the next batch and share one sync and one promise. A failed commit is never
 * retried, because the state of the disk is unknown after a failed sync.
 */
import { assert } from "../../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import {
  DAMAGED,
  type DiskWriteResult,
  type EngineEvents,
  type EngineStats,
  type RowRead,
  type RowWrite,
} from "../../../core/storage/engine.ts";
import type { StoreMark } from "../../../core/storage/store-mark.ts";
import { DiskSpaceGuard } from "./disk-space-guard.ts";
import { encodeTotals, type OpenedTotals, TOTALS_KEY } from "./engine-totals.ts";
import type { KeyspaceJournal } from "./keyspace-journal.ts";

/**
 * Marks a removed row in a batch. Stored values are never empty, because they include a checksum.
 */
export const REMOVED: Uint8Array = EMPTY_BYTES;

/** Stored values, or `REMOVED`, by database key. A database key is a binary string. */
export type CommitBatch = ReadonlyMap<string, Uint8Array>;

/** The operations that `GroupCommitter` needs from a database. */
export interface NativeDatabase {
  /** Throws on a read error. The caller owns the returned bytes. */
  read(dbKey: string): Uint8Array | undefined;
  /** Commits atomically, and resolves when the batch is durable under the sync policy. */
  commit(batch: CommitBatch): Promise<void>;
  close(): Promise<void>;
}

interface PendingBatch {
  readonly rows: Map<string, Uint8Array>;
  readonly tokens: number[];
  readonly results: DiskWriteResult[];
}

const NO_ROWS: CommitBatch = new Map();

export class GroupCommitter {
  readonly #database: NativeDatabase;
  readonly #events: EngineEvents;
  readonly #spaceGuard: DiskSpaceGuard;
  readonly #keyspaces: KeyspaceJournal;
  #keys: number;
  #bytes: number;
  /**
   * The store's ID and the commit count that it will have once all submitted batches are committed.
   */
  #mark: StoreMark;
  #pending: PendingBatch = emptyBatch();
  #inFlight: CommitBatch = NO_ROWS;
  #isCommitting = false;
  /** `flush` was called during a commit, so the next commit starts when that one ends. */
  #isFlushPending = false;
  #problem: string | undefined = undefined;
  #isFailureReported = false;
  #isReadErrorReported = false;
  #closed: (() => void) | undefined = undefined;
  #isClosing = false;
  /** Caches the last read, because a write of a key usually follows a read of it. */
  #lastDbKey = "";
  #lastStored: RowRead = undefined;

  constructor(
    database: NativeDatabase,
    events: EngineEvents,
    totals: OpenedTotals,
    freeBytes: () => number,
  ) {
    this.#database = database;
    this.#events = events;
    this.#spaceGuard = new DiskSpaceGuard(freeBytes);
    this.#keyspaces = totals.keyspaces;
    this.#keys = totals.keys;
    this.#bytes = totals.bytes;
    this.#mark = totals.mark;
  }

  /** Returns the stored bytes, including their checksum. */
  read(dbKey: string): RowRead {
    if (dbKey === this.#lastDbKey) return this.#lastStored;
    const uncommitted = this.uncommittedAt(dbKey) ?? this.#readDatabase(dbKey);
    this.#lastStored = uncommitted === REMOVED ? undefined : uncommitted;
    this.#lastDbKey = dbKey;
    return this.#lastStored;
  }

  get isFull(): boolean {
    return this.#spaceGuard.isFull;
  }

  /** Reserves space for all rows of a write, so that it is accepted or rejected as a whole. */
  reserveSpace(writes: readonly RowWrite[]): boolean {
    let bytes = 0;
    let isRemoval = true;
    for (const { key, row } of writes) {
      bytes += key.length;
      if (row === undefined) continue;
      bytes += row.length;
      isRemoval = false;
    }
    return this.#spaceGuard.tryReserve(writes.length, bytes, isRemoval);
  }

  /** Takes ownership of `stored`. */
  put(dbKey: string, stored: Uint8Array): void {
    this.#pending.rows.set(dbKey, stored);
    if (dbKey === this.#lastDbKey) this.#lastStored = stored;
  }

  /** The key need not exist. */
  remove(dbKey: string): void {
    this.#pending.rows.set(dbKey, REMOVED);
    if (dbKey === this.#lastDbKey) this.#lastStored = undefined;
  }

  adjustTotals(partition: number, key: string, keys: number, bytes: number): void {
    this.#keyspaces.add(partition, key, keys, bytes);
    this.#keys += keys;
    this.#bytes += bytes;
  }

  /** Ends a write. Its token completes with `result` when the batch is committed. */
  endWrite(token: number, result: DiskWriteResult): void {
    assert(this.#closed === undefined, "write after the engine was closed");
    this.#pending.tokens.push(token);
    this.#pending.results.push(result);
  }

  flush(): void {
    if (this.#pending.tokens.length === 0) return;
    if (this.#isCommitting) this.#isFlushPending = true;
    else this.#commitPending();
  }

  /** Returns the uncommitted database keys between `after` and `before`, both exclusive. */
  uncommitted(after: string, before: string): Set<string> {
    const dbKeys = new Set<string>();
    for (const rows of [this.#inFlight, this.#pending.rows]) {
      for (const dbKey of rows.keys()) {
        if (dbKey > after && dbKey < before) dbKeys.add(dbKey);
      }
    }
    return dbKeys;
  }

  uncommittedAt(dbKey: string): Uint8Array | undefined {
    return this.#pending.rows.get(dbKey) ?? this.#inFlight.get(dbKey);
  }

  get mark(): StoreMark {
    return this.#mark;
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#keyspaces.totals.of(partition);
  }

  stats(): EngineStats {
    return { keys: this.#keys, bytes: this.#bytes };
  }

  /** Reports a fatal error once and asynchronously, at the latest before `close` calls back. */
  fail(problem: string): void {
    this.#problem ??= problem;
    setImmediate(() => this.#reportFailure());
  }

  close(closed: () => void): void {
    assert(this.#closed === undefined, "the engine was closed twice");
    this.flush();
    this.#closed = closed;
    if (!this.#isCommitting) this.#closeDatabase();
  }

  #readDatabase(dbKey: string): RowRead {
    try {
      return this.#database.read(dbKey);
    } catch (error) {
      if (!this.#isReadErrorReported) this.#events.readFailed?.(messageOf(error));
      this.#isReadErrorReported = true;
      return DAMAGED;
    }
  }

  #commitPending(): void {
    if (this.#problem !== undefined) return;
    const { rows, tokens, results } = this.#pending;
    this.#pending = emptyBatch();
    this.#isFlushPending = false;
    this.#isCommitting = true;
    if (rows.size > 0) this.#addTotals(rows);
    this.#inFlight = rows;
    this.#spaceGuard.onCommitStarted();
    // A batch of only rejected writes has no rows, but must still complete asynchronously.
    const commit = rows.size > 0 ? this.#database.commit(rows) : Promise.resolve();
    commit.then(
      () => this.#onCommitted(tokens, results),
      (error: unknown) => this.#onFailed(error),
    );
  }

  #addTotals(rows: Map<string, Uint8Array>): void {
    const { store, writes } = this.#mark;
    this.#mark = { store, writes: writes + 1 };
    this.#keyspaces.commit((dbKey, stored) => rows.set(dbKey, stored ?? REMOVED));
    rows.set(TOTALS_KEY, encodeTotals({ ...this.stats(), mark: this.#mark }));
  }

  #onCommitted(tokens: readonly number[], results: readonly DiskWriteResult[]): void {
    this.#isCommitting = false;
    this.#inFlight = NO_ROWS;
    // Start the next commit first, so that the disk works while the node handles completions.
    if (this.#isFlushPending) this.#commitPending();
    for (let i = 0; i < tokens.length && this.#problem === undefined; i++) {
      this.#events.completed(tokens[i]!, results[i]!);
    }
    if (this.#closed !== undefined && !this.#isCommitting) this.#closeDatabase();
  }

  #onFailed(error: unknown): void {
    this.#isCommitting = false;
    this.fail(`the rows could not be written: ${messageOf(error)}`);
    if (this.#closed !== undefined) this.#closeDatabase();
  }

  #closeDatabase(): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    const closed = this.#closed!;
    const problem = (error: unknown): void => {
      this.#problem ??= `the database could not be closed: ${messageOf(error)}`;
    };
    void this.#database
      .close()
      .catch(problem)
      .then(() => {
        // Report a failure first, or the caller would record a clean shutdown.
        this.#reportFailure();
        closed();
      });
  }

  #reportFailure(): void {
    if (this.#problem === undefined || this.#isFailureReported) return;
    this.#isFailureReported = true;
    this.#events.failed(this.#problem);
  }
}

function emptyBatch(): PendingBatch {
  return { rows: new Map(), tokens: [], results: [] };
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
