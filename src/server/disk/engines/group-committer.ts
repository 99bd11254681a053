/**
 * How rows get into a library: in pieces, one on its way at a time. Both library engines share it.
 *
 *     put, remove ─▶ waiting ──flush──▶ under way ──▶ library
 *     read            looks here first, then here, then there
 *
 * What the library has not confirmed stays in front of it, so a write is visible at once. Whatever
 * is written while a piece is under way goes with the next one: its writers share one sync, and one
 * promise. A piece that fails is never tried again: after a failed sync nobody can say what is on
 * the disk.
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
import { encodeTotals, type EngineTotals, TOTALS_KEY } from "./engine-totals.ts";

/** Instead of stored bytes, of which there are never none: nothing lies there any more. */
export const REMOVED: Uint8Array = EMPTY_BYTES;

/** Rows, or that they are removed, by their place, a binary string: the key of the library. */
export type CommitBatch = ReadonlyMap<string, Uint8Array>;

/** What the library engines need of a library. */
export interface NativeDatabase {
  /** Throws when it cannot read. The bytes are the caller's. */
  read(dbKey: string): Uint8Array | undefined;
  /** All or nothing; kept when the rows are as durable as they shall be. */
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
  #keys: number;
  #bytes: number;
  /** As the library will have it when all pieces are committed that were sent. */
  #mark: StoreMark;
  #pending: PendingBatch = emptyBatch();
  #inFlight: CommitBatch = NO_ROWS;
  #isCommitting = false;
  /** Something waits that was flushed while another piece was under way. */
  #isFlushPending = false;
  #problem: string | undefined = undefined;
  #isFailureReported = false;
  #closed: (() => void) | undefined = undefined;
  #isClosing = false;
  /** What was read last: who writes a key has just read it. */
  #lastDbKey = "";
  #lastStored: RowRead = undefined;

  constructor(
    database: NativeDatabase,
    events: EngineEvents,
    totals: EngineTotals,
    freeBytes: () => number,
  ) {
    this.#database = database;
    this.#events = events;
    this.#spaceGuard = new DiskSpaceGuard(freeBytes);
    this.#keys = totals.keys;
    this.#bytes = totals.bytes;
    this.#mark = totals.mark;
  }

  /** The stored bytes. */
  read(dbKey: string): RowRead {
    if (dbKey === this.#lastDbKey) return this.#lastStored;
    const uncommitted = this.uncommittedAt(dbKey) ?? this.#readDatabase(dbKey);
    this.#lastStored = uncommitted === REMOVED ? undefined : uncommitted;
    this.#lastDbKey = dbKey;
    return this.#lastStored;
  }

  /** Room is taken for a whole write, so that it is refused or put as a whole. */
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

  /** The bytes are the library's from now on. */
  put(dbKey: string, stored: Uint8Array): void {
    this.#pending.rows.set(dbKey, stored);
    if (dbKey === this.#lastDbKey) this.#lastStored = stored;
  }

  /** There need not be anything. */
  remove(dbKey: string): void {
    this.#pending.rows.set(dbKey, REMOVED);
    if (dbKey === this.#lastDbKey) this.#lastStored = undefined;
  }

  adjustTotals(keys: number, bytes: number): void {
    this.#keys += keys;
    this.#bytes += bytes;
  }

  /** A write is whole: this is what will be answered for it. */
  endWrite(token: number, result: DiskWriteResult): void {
    assert(this.#closed === undefined, "a write after close");
    this.#pending.tokens.push(token);
    this.#pending.results.push(result);
  }

  flush(): void {
    if (this.#pending.tokens.length === 0) return;
    if (this.#isCommitting) this.#isFlushPending = true;
    else this.#commitPending();
  }

  /** What the library does not know yet, of this beginning and behind this place. */
  uncommitted(prefix: string, after: string): Set<string> {
    const dbKeys = new Set<string>();
    for (const rows of [this.#inFlight, this.#pending.rows]) {
      for (const dbKey of rows.keys()) {
        if (dbKey > after && dbKey.startsWith(prefix)) dbKeys.add(dbKey);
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

  stats(): EngineStats {
    return { keys: this.#keys, bytes: this.#bytes };
  }

  /** Says later, once, that the node must stop; at the latest before it is closed. */
  fail(problem: string): void {
    this.#problem ??= problem;
    setImmediate(() => this.#reportFailure());
  }

  close(closed: () => void): void {
    assert(this.#closed === undefined, "closed twice");
    this.flush();
    this.#closed = closed;
    if (!this.#isCommitting) this.#closeDatabase();
  }

  #readDatabase(dbKey: string): RowRead {
    try {
      return this.#database.read(dbKey);
    } catch {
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
    // Refused writes alone make a piece without rows: they too are answered later.
    const commit = rows.size > 0 ? this.#database.commit(rows) : Promise.resolve();
    commit.then(
      () => this.#onCommitted(tokens, results),
      (error: unknown) => this.#onFailed(error),
    );
  }

  #addTotals(rows: Map<string, Uint8Array>): void {
    const { store, writes } = this.#mark;
    this.#mark = { store, writes: writes + 1 };
    rows.set(TOTALS_KEY, encodeTotals({ ...this.stats(), mark: this.#mark }));
  }

  #onCommitted(tokens: readonly number[], results: readonly DiskWriteResult[]): void {
    this.#isCommitting = false;
    this.#inFlight = NO_ROWS;
    // The disk works on while the node hears of what is done.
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
      this.#problem ??= `the rows could not be closed: ${messageOf(error)}`;
    };
    void this.#database
      .close()
      .catch(problem)
      .then(() => {
        // Who hears first that all is closed would call this a stop in order.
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
