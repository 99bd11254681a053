/**
 * Appends the writes of a member to its journals, and tracks which entries are durable. While no
 * journal is on, a write costs one comparison more.
 */
import type { Instant } from "../base/instant.ts";
import { isReserved, TRANSACTIONS_BUCKET } from "../model/buckets/catalogue.ts";
import { bucketOf, type Key } from "../model/keys/key.ts";
import { NO_TOKEN } from "../protocol/completions.ts";
import type { Effects } from "../protocol/effects.ts";
import { rowsForBackupOf } from "../protocol/transaction-rows.ts";
import type { RowWrite } from "../storage/engine.ts";
import { US_PER_MS } from "./cluster-clock.ts";
import { entryBytesMax, type JournalEntry, type JournalRow, NO_STAMP } from "./entry.ts";
import type { Journal } from "./journal.ts";
import type { JournalDeps, JournalStore } from "./store.ts";
import type { JournalActivation } from "./activation.ts";

/** The stamp of a write that this member is coordinating right now. */
export const OWN_STAMP: number = Number.POSITIVE_INFINITY;

/** What a write adds to the journals. */
export type JournaledWrite = Omit<JournalEntry, "time">;

/** The part of `JournalAppender` that the write paths use. */
export type JournalWriter = Pick<JournalAppender, "covers" | "persist" | "append">;

/** The space for the journal rows of a combined write, and what each needs beside its entries. */
const COMBINED_BYTES = { max: 128 * 1024, row: 512 };
/** The target of a write that needs a token only to be found in `#unsynced`. */
const UNAWAITED = { onCompleted: (): void => {} };

/** The combined write of the current tick. */
interface Combined {
  readonly token: number;
  /** The journals whose rows end it. */
  readonly journals: Set<Journal>;
  bytesLeft: number;
}

type Selection = readonly (readonly [Journal, readonly JournalRow[]])[];

export class JournalAppender {
  /** Grows whenever entries become readable. */
  version = 0;
  readonly #deps: JournalDeps;
  readonly #store: JournalStore;
  readonly #activation: JournalActivation;
  #combined: Combined | undefined = undefined;
  /** The tokens and first times of the writes that are not durable yet, from `#unsyncedAt` on. */
  #unsynced: number[] = [];
  #unsyncedAt = 0;

  constructor(deps: JournalDeps, store: JournalStore, activation: JournalActivation) {
    this.#deps = deps;
    this.#store = store;
    this.#activation = activation;
  }

  /** Whether the journal of a backup is on. At any other time, such a journal has a hole. */
  get isBackedUp(): boolean {
    this.#activation.applyIfDue();
    return this.#store.backups.size > 0;
  }

  /** Whether a write of this key must go through `persist`. */
  covers(key: Key): boolean {
    this.#activation.applyIfDue();
    const { on, backups } = this.#store;
    if (on.size === 0) return false;
    if (isReserved(key)) return backups.size > 0;
    return backups.has(undefined) || on.has(bucketOf(key)) || backups.has(bucketOf(key));
  }

  /** Whether the journal of the key's bucket is on. */
  hasFeed(key: Key): boolean {
    return this.covers(key) && this.#store.on.has(bucketOf(key));
  }

  /** Whether the key's bucket has a feed that gets its changes from the commit logs. */
  hasCommitFeed(key: Key): boolean {
    return this.hasFeed(key) && this.#isLinearizable(key);
  }

  /** Returns the stamp for the messages of a write that has started at `startedAt`. */
  stampOf(now: Instant, startedAt: Instant | undefined): number {
    if (this.#store.on.size === 0 || startedAt === undefined) return NO_STAMP;
    return Math.max(1, this.#store.timeOfWrite() - Math.ceil((now - startedAt) * US_PER_MS));
  }

  /**
   * Stores the writes and their journal entry atomically, through `effects`. If there are writes,
   * `token` must not be `NO_TOKEN`. The entry may use the disk's reserve, so it never decides
   * whether a write fits.
   */
  persist(
    effects: Pick<Effects, "persist">,
    writes: readonly RowWrite[],
    token: number,
    { rows, stamp, origin, commit }: JournaledWrite,
    canUseReserve = true,
  ): boolean {
    const time = this.#store.timeOfWrite();
    // The commits of a linearizable bucket show every state that a repair could copy. A repaired
    // row could also reach a backup before the other rows of its commit.
    const isCopy = commit === undefined && stamp === NO_STAMP;
    const isOmitted = isCopy && rows.every(({ key }) => this.#isLinearizable(key));
    const selection = isOmitted ? [] : this.#select(rows);
    if (selection.length === 0) return writes.length === 0 || effects.persist(writes, token);
    const isCombined = this.#combine(selection, time);
    if (isCombined && writes.length > 0 && !effects.persist(writes, token)) return false;
    for (const [journal, selected] of selection) {
      journal.add({ time, stamp, origin, commit, rows: selected });
    }
    if (isCombined) return true;
    const journals = selection.map(([journal]) => journal);
    const all = [...writes, ...journals.map((journal) => journal.prepare(canUseReserve))];
    const awaited = token === NO_TOKEN ? this.#deps.completions.tokenFor(UNAWAITED) : token;
    const isStored = effects.persist(all, awaited);
    if (isStored) this.#unsynced.push(awaited, time);
    this.#commit(journals, isStored);
    return isStored;
  }

  /** Stores an entry whose rows the caller writes next. Returns false if there is no space. */
  append(write: JournaledWrite, canUseReserve: boolean): boolean {
    return this.persist(this.#deps.effects, [], NO_TOKEN, write, canUseReserve);
  }

  /** Returns each journal that is on for some of the rows, with those rows. */
  #select(rows: readonly JournalRow[]): Selection {
    const selected: [Journal, readonly JournalRow[]][] = [];
    const { on, backups } = this.#store;
    for (const [bucket, journal] of backups) {
      const all = rows.map((row) => (row.delta ? { ...row, record: row.delta } : row));
      const own = bucket === undefined ? all : rowsForBackupOf(bucket, all);
      if (own.length > 0) selected.push([journal, own]);
    }
    const isSingle = rows.length === 1;
    const first = bucketOf(rows[0]!.key);
    for (const name of isSingle ? [first] : new Set(rows.map(({ key }) => bucketOf(key)))) {
      const journal = on.get(name);
      if (journal === undefined || name === TRANSACTIONS_BUCKET) continue;
      selected.push([journal, isSingle ? rows : rows.filter(({ key }) => bucketOf(key) === name)]);
    }
    return selected;
  }

  /**
   * Finds space for an entry in the combined write. Returns false if the entry is too large or the
   * disk too full. The engine must then accept or reject it together with its rows.
   */
  #combine(selection: Selection, time: number): boolean {
    let bytes = 0;
    for (const [journal, rows] of selection) {
      // The row of a journal may be a page, which repeats the tail.
      const isFirst = this.#combined?.journals.has(journal) !== true;
      bytes += entryBytesMax(rows) + (isFirst ? COMBINED_BYTES.row + journal.tailBytes : 0);
    }
    if (this.#combined === undefined) {
      const { combinedWrites, completions } = this.#deps;
      const bytesLeft = COMBINED_BYTES.max;
      if (bytes > bytesLeft || !combinedWrites.beginCombined(bytesLeft)) return false;
      this.#combined = { token: completions.tokenFor(UNAWAITED), journals: new Set(), bytesLeft };
      this.#unsynced.push(this.#combined.token, time);
    } else if (bytes > this.#combined.bytesLeft) {
      this.flush();
      return this.#combine(selection, time);
    }
    this.#combined.bytesLeft -= bytes;
    for (const [journal] of selection) this.#combined.journals.add(journal);
    return true;
  }

  get needsFlush(): boolean {
    return this.#combined !== undefined;
  }

  /** Stores the entries of the tick so far. A journal can be trimmed only after that. */
  flush(): void {
    if (this.#combined === undefined) return;
    const { token, journals } = this.#combined;
    this.#combined = undefined;
    const added = [...journals].filter(({ hasAdded }) => hasAdded);
    const last = added.map((journal) => journal.prepare(true));
    // The engine needs a last row even if all writes were rejected, or the journal was reset.
    if (last.length === 0) last.push([...journals][0]!.headWrite());
    this.#deps.combinedWrites.endCombined(last, token);
    this.#commit(added, true);
  }

  #commit(journals: readonly Journal[], isStored: boolean): void {
    for (const journal of journals) journal.commit(isStored);
    for (const each of journals) if (each.hasEmptyTail) this.#store.trim(each, each.last);
  }

  #isLinearizable(key: Key): boolean {
    return this.#deps.layout().catalogue.rules(bucketOf(key)).isLinearizable;
  }

  /** Call this for every completed write, whoever has started it. */
  completed(token: number): void {
    // An engine completes the writes that it has accepted in their order.
    if (this.#unsynced[this.#unsyncedAt] !== token) return;
    this.version++;
    this.#unsyncedAt += 2;
    if (2 * this.#unsyncedAt < this.#unsynced.length) return;
    this.#unsynced = this.#unsynced.slice(this.#unsyncedAt);
    this.#unsyncedAt = 0;
  }

  /** The time of the oldest entry that is not durable yet, or Infinity. */
  get unsyncedFrom(): number {
    return this.#unsynced[this.#unsyncedAt + 1] ?? Infinity;
  }
}
