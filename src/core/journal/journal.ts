/**
 * Stores one journal in a reserved partition that replication never reads.
 *
 *     @,/orders          the head: what is not in the entries
 *     @orders/copysets   the copyset history
 *     @orders,/TIME      a page of entries, under the time of its last one
 *     @orders/0 … 127    the tail: the entries since the last page, in one row per tick
 *
 * The entries of a tick are stored in one row, atomically with the rows of their keys. That of a
 * busy tick is a page. Small pages would cost a key in memory and a removal for every few entries,
 * so other ticks reuse the rows of the tail, until one of them fills it and writes it as a page.
 *
 * A hole is a period for which the journal may lack entries: before it began, beyond its retention,
 * or in an unreadable page. A read reports every hole that it crosses.
 */
import { ByteReader, ByteWriter, copyTransient, EMPTY_BYTES } from "../base/bytes.ts";
import { type ActorId, sameIdentity } from "../model/causality/actor.ts";
import { type Key, orderedPrefix, prefixBounds } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import {
  DAMAGED,
  type EngineReader,
  JOURNAL_PARTITION,
  type RangeRow,
  type RowWrite,
} from "../storage/engine.ts";
import { US_PER_MS } from "./cluster-clock.ts";
import {
  type CopysetHistory,
  decodeHistory,
  encodeHistory,
  NO_HISTORY,
} from "./copyset-history.ts";
import { type JournalEntry, readEntryHead, writeEntry } from "./entry.ts";

export type JournalRows = Pick<EngineReader, "get" | "range" | "keyspaces" | "hasLostKeys">;

export interface JournalHead {
  /** The journal has no entries up to this time. It is 0 if none were ever due. */
  floor: number;
  /** It is 0 while the journal is off. */
  retentionMs: number;
  maxBytes: number;
  /** Readers have asked for the journal until this time, and for this retention. */
  leasedUntil: number;
  leaseMs: number;
  /** The time of the last entry of an inherited journal once it is complete, and otherwise 0. */
  end: number;
  /** The time up to which each named consumer has reported its work as done. */
  readonly consumers: Map<string, number>;
}

/** The entries in the period from `from`, exclusive, to `upTo`. */
export interface JournalSlice {
  /** If it is later than the start of the read, the time between them is a hole. */
  readonly from: number;
  readonly upTo: number;
  readonly entries: Uint8Array;
  /** Whether the slice ends before the limit of the read. */
  readonly hasMore: boolean;
}

const HEADS = orderedPrefix("@", "tuple", "");
const HEAD_NUMBERS = ["floor", "retentionMs", "maxBytes", "leasedUntil", "leaseMs", "end"] as const;
const TAIL_ROWS = 128;
const PAGE_BYTES = 64 * 1024;
/** A larger row ends its page, because a row of the tail keeps its size until it is reused. */
const TAIL_ROW_BYTES_MAX = 8 * 1024;
const TAIL_CAPACITY_MIN = 1_024;
const TIME_DIGITS = 14;

export class Journal {
  readonly name: string;
  /** The member that wrote the journal, if this member has inherited it. */
  readonly author: NodeId | undefined;
  readonly head: JournalHead = {
    floor: 0,
    retentionMs: 0,
    maxBytes: 0,
    leasedUntil: 0,
    leaseMs: 0,
    end: 0,
    consumers: new Map(),
  };
  /** The time of the last entry, or the floor if that is later. */
  last = 0;
  /** An inherited journal has none. */
  history: CopysetHistory = NO_HISTORY;
  readonly #rows: JournalRows;
  readonly #actor: ActorId;
  readonly #pages: string;
  readonly #tailKeys: readonly Key[];
  #tail: ByteWriter = new ByteWriter(TAIL_CAPACITY_MIN);
  #tailCount = 0;
  #tailSince = 0;
  /** The length of the tail before the entries that wait for `commit`, and its last time. */
  #committedBytes = 0;
  #committedLast = 0;
  /** The time of the oldest page, or 0 if it has to be looked up. */
  #oldestPage = 0;
  #lastAdded: Pick<JournalEntry, "time" | "stamp" | "commit"> | undefined = undefined;

  /** Returns all stored journals. One that may have lost its latest entries is turned off. */
  static load(rows: JournalRows, actor: ActorId): readonly Journal[] {
    const { from, to } = prefixBounds(HEADS);
    return rows.range(JOURNAL_PARTITION, from, to, false, 2 ** 20).map(({ key, row }) => {
      const [name = "", author] = key.slice(HEADS.length).split("@");
      const journal = new Journal(rows, actor, name, author as NodeId | undefined);
      const isIntact = row !== DAMAGED && journal.#decodeHead(row) && journal.#loadTail();
      if (!isIntact || rows.hasLostKeys === true) journal.head.retentionMs = 0;
      const history = journal.isOn ? rows.get(JOURNAL_PARTITION, journal.#historyKey) : undefined;
      if (typeof history === "object") journal.history = decodeHistory(history);
      return journal;
    });
  }

  constructor(rows: JournalRows, actor: ActorId, name: string, author?: NodeId) {
    this.name = name;
    this.author = author;
    this.#rows = rows;
    this.#actor = actor;
    const id = journalId(name, author);
    this.#pages = orderedPrefix(`@${id}`, "tuple", "");
    this.#tailKeys = Array.from({ length: TAIL_ROWS }, (_, at) => `@${id}/${at}` as Key);
  }

  get isOn(): boolean {
    return this.head.retentionMs > 0;
  }

  get bytes(): number {
    const pages = this.#rows.keyspaces(JOURNAL_PARTITION).get(this.#pages.slice(0, -2));
    return (pages?.bytes ?? 0) + this.#committedBytes;
  }

  get tailBytes(): number {
    return this.#tail.length;
  }

  /** Whether the last committed entry has ended a page. */
  get hasEmptyTail(): boolean {
    return this.#tailCount === 0;
  }

  /** Gives up all entries. `trim` removes their pages later. */
  reset(floor: number): readonly RowWrite[] {
    this.head.floor = this.last = floor;
    this.#clearTail();
    this.history = NO_HISTORY;
    return [...this.#removals([...this.#tailKeys, this.#historyKey]), this.headWrite()];
  }

  historyWrite(): RowWrite {
    const row = encodeHistory(this.history);
    return { partition: JOURNAL_PARTITION, key: this.#historyKey, row, canUseReserve: true };
  }

  /** Whether entries have been added since the last `commit`. */
  get hasAdded(): boolean {
    return this.#tail.length > this.#committedBytes;
  }

  add(entry: JournalEntry): void {
    const { time, stamp, commit } = entry;
    if (!this.hasAdded) this.#committedLast = this.last;
    if (this.#tail.length === 0) this.#tailSince = time;
    writeEntry(this.#tail, entry, this.last, this.#isContinuation(entry));
    this.#lastAdded = commit && { time, stamp, commit };
    this.last = time;
  }

  /** Returns the write that stores the added entries. Call `commit` with its result next. */
  prepare(canUseReserve: boolean): RowWrite {
    const tail = this.#tail;
    if (this.#isPageDue) return { ...this.pageWrite(this.last, tail.finish()), canUseReserve };
    const row = copyTransient(tail.bytes.subarray(this.#committedBytes, tail.length));
    const key = this.#tailKeys[this.#tailCount]!;
    return { partition: JOURNAL_PARTITION, key, row, canUseReserve };
  }

  commit(isStored: boolean): void {
    if (!isStored) {
      this.#tail.length = this.#committedBytes;
      this.last = this.#committedLast;
    } else if (this.#isPageDue) this.#clearTail();
    else {
      this.#tailCount++;
      this.#committedBytes = this.#tail.length;
    }
  }

  /** Returns about `bytesMax` of the entries after `after`, up to the time `limit`. */
  read(after: number, limit: number, bytesMax: number): JournalSlice {
    const entries = new ByteWriter(0);
    let from = Math.max(after, this.head.floor);
    let upTo = from;
    const slice = (hasMore: boolean): JournalSlice => {
      return { from, upTo, entries: entries.length === 0 ? EMPTY_BYTES : entries.view(), hasMore };
    };
    while (upTo < Math.min(this.last, limit)) {
      if (entries.length >= bytesMax) return slice(true);
      const [end, bytes] = this.#entriesAfter(upTo);
      let [start, at] = [0, 0];
      let head = readEntryHead(bytes, at);
      for (; head !== undefined; head = readEntryHead(bytes, at)) {
        if (head.time <= upTo) start = head.end;
        else if (head.previous > upTo || head.time > limit) break;
        else if (head.isContinuation && from > after && upTo === from) {
          // A reader that got this group would drop the earlier ones from other members.
          from = upTo = head.time;
          start = head.end;
        } else upTo = head.time;
        at = head.end;
      }
      entries.raw(bytes.subarray(start, at));
      const holeEnd = head?.previous ?? end;
      if (holeEnd <= upTo && head !== undefined) break;
      if (holeEnd <= upTo) continue;
      if (entries.length > 0) return slice(true);
      from = upTo = holeEnd;
    }
    upTo = Math.max(upTo, limit);
    return slice(false);
  }

  /**
   * Returns the write that removes the oldest entries if they are beyond the retention, or not
   * after `shedUpTo`. The caller must store it before it calls this again.
   */
  trim(time: number, shedUpTo: number = 0): readonly RowWrite[] | undefined {
    const { head } = this;
    const expiredUpTo = this.isOn ? time - head.retentionMs * US_PER_MS : Infinity;
    const oldest = (this.#oldestPage ||= this.#timeOf(this.#firstPageAfter(-1)) ?? 0);
    if (oldest === 0) {
      const isExpired = this.#tailCount > 0 && this.#tailSince <= expiredUpTo;
      return isExpired ? this.#sealTail() : undefined;
    }
    const isDue = oldest <= Math.max(head.floor, expiredUpTo) || this.bytes > head.maxBytes;
    if (!isDue && oldest > shedUpTo) return undefined;
    this.#oldestPage = 0;
    head.floor = Math.max(head.floor, oldest);
    const removal = { partition: JOURNAL_PARTITION, key: this.#pageKey(oldest), row: undefined };
    // The rows of the tail still hold copies of the last page.
    const isEmpty = oldest === this.last;
    return [removal, ...(isEmpty ? this.#removals(this.#tailKeys) : []), this.headWrite()];
  }

  pageWrite(time: number, row: Uint8Array): RowWrite {
    return { partition: JOURNAL_PARTITION, key: this.#pageKey(time), row };
  }

  headWrite(): RowWrite {
    const writer = new ByteWriter();
    writer.u32(this.#actor.high);
    writer.u32(this.#actor.low);
    for (const name of HEAD_NUMBERS) writer.varint(this.head[name]);
    for (const [name, time] of this.head.consumers) {
      writer.binary(name);
      writer.varint(time);
    }
    return { ...this.#headRemoval(), row: writer.finish(), canUseReserve: true };
  }

  /** Removes what remains of a journal without pages. */
  removal(): readonly RowWrite[] {
    return [...this.#removals([...this.#tailKeys, this.#historyKey]), this.#headRemoval()];
  }

  /** The groups of a log entry have one stamp, and are journaled in one step. */
  #isContinuation({ stamp, commit }: JournalEntry): boolean {
    const last = this.#lastAdded;
    if (commit === undefined || last?.time !== this.last || last.stamp !== stamp) return false;
    return last.commit?.partition === commit.partition && last.commit.sequence < commit.sequence;
  }

  #headRemoval(): RowWrite {
    const key = (HEADS + journalId(this.name, this.author)) as Key;
    return { partition: JOURNAL_PARTITION, key, row: undefined };
  }

  get #isPageDue(): boolean {
    const { length } = this.#tail;
    return (
      this.#tailCount === TAIL_ROWS ||
      length >= PAGE_BYTES ||
      length - this.#committedBytes > TAIL_ROW_BYTES_MAX
    );
  }

  #clearTail(): void {
    if (this.#tail.bytes.length > PAGE_BYTES) this.#tail = new ByteWriter(PAGE_BYTES);
    else this.#tail.reset();
    this.#tailCount = this.#committedBytes = 0;
  }

  #sealTail(): readonly RowWrite[] {
    const page = { ...this.pageWrite(this.last, this.#tail.finish()), canUseReserve: true };
    this.#clearTail();
    return [page];
  }

  get #historyKey(): Key {
    return `@${journalId(this.name, this.author)}/copysets` as Key;
  }

  #removals(keys: readonly Key[]): readonly RowWrite[] {
    return keys
      .filter((key) => this.#rows.get(JOURNAL_PARTITION, key) !== undefined)
      .map((key) => ({ partition: JOURNAL_PARTITION, key, row: undefined }));
  }

  /** Returns the first page or tail that ends after the time: its end, and its readable bytes. */
  #entriesAfter(time: number): readonly [end: number, bytes: Uint8Array] {
    const isInTail = this.#tailCount > 0 && time >= this.#tailSince;
    const page = isInTail ? undefined : this.#firstPageAfter(time);
    if (page === undefined) return [this.last, this.#tail.view()];
    return [this.#timeOf(page)!, page.row === DAMAGED ? EMPTY_BYTES : page.row];
  }

  #firstPageAfter(time: number): RangeRow | undefined {
    const { to } = prefixBounds(this.#pages);
    return this.#rows.range(JOURNAL_PARTITION, this.#pageKey(time + 1), to, false, 1)[0];
  }

  #pageKey(time: number): Key {
    return (this.#pages + time.toString(16).padStart(TIME_DIGITS, "0")) as Key;
  }

  #timeOf(page: RangeRow | undefined): number | undefined {
    return page && Number.parseInt(page.key.slice(-TIME_DIGITS), 16);
  }

  /** Returns false if the head is that of another actor, whose later entries this disk lacks. */
  #decodeHead(row: Uint8Array): boolean {
    const { head } = this;
    const reader = new ByteReader(row);
    const isOwn = sameIdentity({ high: reader.i32(), low: reader.i32() }, this.#actor);
    for (const name of HEAD_NUMBERS) head[name] = reader.varint();
    while (reader.remaining > 0) head.consumers.set(reader.binary(), reader.varint());
    return isOwn && !reader.failed;
  }

  /** Returns false if a row of the tail is unreadable. The rows after the last entry are older. */
  #loadTail(): boolean {
    const { from, to } = prefixBounds(this.#pages);
    const [page] = this.#rows.range(JOURNAL_PARTITION, from, to, true, 1);
    this.last = Math.max(this.head.floor, this.head.end, this.#timeOf(page) ?? 0);
    for (const key of this.#tailKeys) {
      const row = this.#rows.get(JOURNAL_PARTITION, key);
      if (row === DAMAGED) return false;
      const time = row === undefined ? 0 : (readEntryHead(row, 0)?.time ?? 0);
      if (time <= this.last) break;
      this.#tail.raw(row!);
      this.#committedBytes = this.#tail.length;
      if (this.#tailCount++ === 0) this.#tailSince = time;
      for (let head = readEntryHead(row!, 0); head; head = readEntryHead(row!, head.end)) {
        this.last = head.time;
      }
    }
    return true;
  }
}

export function journalId(name: string, author: NodeId | undefined): string {
  return author === undefined ? name : `${name}@${author}`;
}
