/**
 * Group commit for an ordered database. Writes are collected into batches, and one batch is
 * committed at a time.
 *
 *     put ─▶ pending ──flush──▶ in flight ──▶ database
 *     read   checks pending, then in flight, then the database
 *
 * Uncommitted entries overlay the database, so a write is visible immediately. All writes made
 * during a commit go into the next batch and share one sync and one promise. A failed commit is
 * never retried, because the state of the disk is unknown after a failed sync.
 */
import { assert } from "../../../core/base/assert.ts";
import type { KeyBounds } from "../../../core/model/keys/key.ts";
import type { DiskWriteResult, EngineEvents } from "../../../core/storage/engine.ts";
import { errorMessage } from "../directory/directory-error.ts";
import { type DatabaseEntry, REMOVED } from "./database.ts";
import { Compactor } from "./compactor.ts";
import type { OrderedStore } from "./ordered-store.ts";

class Batch {
  readonly entries: Map<string, Uint8Array> = new Map();
  /** The keys by their first two bytes, so that a range need not look at other partitions. */
  readonly groups: Map<number, string[]> = new Map();
  readonly tokens: number[] = [];
  readonly results: DiskWriteResult[] = [];

  put(key: string, value: Uint8Array): void {
    this.entries.set(key, value);
    const keys = this.groups.get(groupOf(key));
    if (keys === undefined) this.groups.set(groupOf(key), [key]);
    else keys.push(key);
  }

  copyTo(changed: Map<string, Uint8Array>, { from, to }: KeyBounds): void {
    for (let group = groupOf(from); group <= groupOf(to); group++) {
      for (const key of this.groups.get(group) ?? []) {
        if (key >= from && key < to) changed.set(key, this.entries.get(key)!);
      }
    }
  }
}

const NO_BATCH: Batch = new Batch();

export class GroupCommitter {
  /** Set during a combined write. No commit starts then, and a later `flush` makes up for it. */
  isHeld = false;
  readonly #store: OrderedStore;
  readonly #events: EngineEvents;
  readonly #compactor: Compactor;
  #pending: Batch = new Batch();
  #inFlight: Batch = NO_BATCH;
  #isCommitting = false;
  /** `flush` was called during a commit, so the next commit starts when that one ends. */
  #isFlushPending = false;
  #hasFailed = false;
  #closed: (() => void) | undefined = undefined;
  #isClosing = false;

  constructor(store: OrderedStore, events: EngineEvents) {
    this.#store = store;
    this.#events = events;
    this.#compactor = new Compactor(store);
  }

  /** Returns the uncommitted value of a key, which may be `REMOVED`. */
  uncommitted(key: string): Uint8Array | undefined {
    return this.#pending.entries.get(key) ?? this.#inFlight.entries.get(key);
  }

  /** Like `Database.read`, including the uncommitted writes. */
  read(key: string): Uint8Array | undefined {
    const value = this.uncommitted(key) ?? this.#store.database.read(key);
    return value === REMOVED ? undefined : value;
  }

  /** Like `Database.entries`, including the uncommitted writes. */
  entries(bounds: KeyBounds, isReverse: boolean, limit: number): readonly DatabaseEntry[] {
    const changed = new Map<string, Uint8Array>();
    this.#inFlight.copyTo(changed, bounds);
    this.#pending.copyTo(changed, bounds);
    let removals = 0;
    for (const value of changed.values()) if (value === REMOVED) removals++;
    const stored = this.#store.database.entries(bounds, isReverse, limit + removals);
    if (changed.size === 0) return stored;
    return [...new Map([...stored, ...changed])]
      .filter(([, value]) => value !== REMOVED)
      .sort(([left], [right]) => (left < right === isReverse ? 1 : -1))
      .slice(0, limit);
  }

  /** Takes ownership of `value`, which may be `REMOVED`. */
  put(key: string, value: Uint8Array): void {
    this.#pending.put(key, value);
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

  /** Reports the first fatal error. Nothing is committed or completed after it. */
  fail(problem: string): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.#events.failed(problem);
  }

  close(closed: () => void): void {
    assert(this.#closed === undefined, "the engine was closed twice");
    this.flush();
    this.#closed = closed;
    if (!this.#isCommitting) this.#closeDatabase();
  }

  #commitPending(): void {
    if (this.#hasFailed || this.isHeld) return;
    const { database, summary, space, onCommitted } = this.#store;
    const { entries, tokens, results } = this.#pending;
    this.#inFlight = this.#pending;
    this.#pending = new Batch();
    this.#isFlushPending = false;
    this.#isCommitting = true;
    space.storeBytes = summary.stats().bytes;
    space.onCommitStarted();
    if (entries.size > 0) summary.addTo(entries);
    const { mark } = summary;
    // A batch of only rejected writes has no entries, but must still complete asynchronously.
    const commit = entries.size > 0 ? database.commit(entries) : Promise.resolve();
    commit.then(
      () => {
        if (entries.size > 0 && !database.isClosed) onCommitted(mark);
        this.#compactor.onCommitted(entries, results.includes("full"));
        this.#onCommitted(tokens, results);
      },
      (error: unknown) => this.#onFailed(error),
    );
  }

  #onCommitted(tokens: readonly number[], results: readonly DiskWriteResult[]): void {
    this.#isCommitting = false;
    this.#inFlight = NO_BATCH;
    this.#store.space.onCommitEnded();
    // Start the next commit first, so that the disk works while the node handles completions.
    if (this.#isFlushPending) this.#commitPending();
    for (let i = 0; i < tokens.length && !this.#hasFailed; i++) {
      this.#events.completed(tokens[i]!, results[i]!);
    }
    if (this.#closed !== undefined && !this.#isCommitting) this.#closeDatabase();
  }

  #onFailed(error: unknown): void {
    this.#isCommitting = false;
    this.fail(`the rows could not be written: ${errorMessage(error)}`);
    if (this.#closed !== undefined) this.#closeDatabase();
  }

  /** A failure is reported first, or the caller would record a clean shutdown. */
  #closeDatabase(): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    void this.#store.database
      .close()
      .catch((error: unknown) =>
        this.fail(`the database could not be closed: ${errorMessage(error)}`),
      )
      .then(this.#closed);
  }
}

/** A missing byte counts as 0. */
function groupOf(key: string): number {
  return (key.charCodeAt(0) << 8) | key.charCodeAt(1);
}
