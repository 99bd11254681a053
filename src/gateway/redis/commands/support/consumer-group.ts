/**
 * A consumer group: its position, its consumers and its pending entries.
 *
 * A position alone would skip an entry that arrives from another coordinator after a greater ID.
 * `XADD` therefore also marks each entry as undelivered for every group, and a read returns the
 * marked entries behind the position before those after it.
 */
import {
  decodeId,
  ENTRIES,
  ID_MAX,
  idRange,
  section,
} from "../../../../core/model/crdt/stream-entries.ts";
import { bytesToBinary } from "../../../../core/base/utf8.ts";
import type { Part } from "../../../../core/model/crdt/answer.ts";
import { textOf } from "../../resp/arguments.ts";
import { RedisError } from "../../resp/redis-error.ts";
import type { TransactionSession } from "../../session/data-session.ts";
import type { KeySnapshot } from "../../session/key-snapshot.ts";
import { greater, lesser, idKey } from "./stream-id.ts";
import {
  delimited,
  ENTRY_NAME_BYTES,
  groupPrefix,
  GROUPS,
} from "../../../../core/model/crdt/stream-steps.ts";
import { StreamEditor, type StreamHead, versionsOf, wordsOf } from "./stream.ts";

/** The value of `entriesRead` if it is not known. */
export const UNKNOWN = -1n;
/** A read that finds nothing writes the consumer's time at most this often. */
const SEEN_PRECISION_MS = 1_000;

export interface Pending {
  /** The entry's ID and suffix. */
  readonly entry: string;
  readonly consumer: string;
  readonly deliveredMs: number;
  readonly deliveries: number;
}

export interface Consumer {
  readonly name: string;
  readonly seenMs: number;
  /** -1 if the consumer has never received an entry. */
  readonly activeMs: number;
}

export class ConsumerGroup {
  readonly stream: StreamEditor;
  readonly head: StreamHead;
  readonly name: string;
  lastId = 0n;
  entriesRead: bigint = UNKNOWN;
  /** Whether `entriesRead` has lost the reads of a concurrent coordinator. */
  #hasMissedReads = false;
  /** The position that a client has last set. Marks up to this ID do not count. */
  #startId = 0n;
  /** The stream's last ID at that time. Entries up to this ID may have no mark. */
  #setAtId = 0n;

  constructor(stream: StreamEditor, head: StreamHead, name: string) {
    this.stream = stream;
    this.head = head;
    this.name = name;
  }

  /** Returns the stream, and the group if it exists. */
  static find(
    session: TransactionSession,
    key: Uint8Array,
    arg: Uint8Array,
  ): { stream: StreamEditor; head: StreamHead; group: ConsumerGroup | undefined } {
    const [stream, name] = [new StreamEditor(session, key), bytesToBinary(arg)];
    const head = stream.head(GROUPS + name);
    return { stream, head, group: new ConsumerGroup(stream, head, name).#load(head.snapshot) };
  }

  /**
   * Throws the error of the commands that do not distinguish a missing key from a missing group.
   */
  static open(
    session: TransactionSession,
    key: Uint8Array,
    arg: Uint8Array,
    where = "",
  ): ConsumerGroup {
    const { group } = ConsumerGroup.find(session, key, arg);
    if (group !== undefined) return group;
    throw noGroup(key, arg, where);
  }

  static all(stream: StreamEditor, head: StreamHead): readonly ConsumerGroup[] {
    const groups: ConsumerGroup[] = [];
    for (const name of stream.groupNames(head)) {
      groups.push(new ConsumerGroup(stream, head, name).#load(stream.query([GROUPS + name]))!);
    }
    return groups;
  }

  /**
   * Of concurrent reads, the furthest counts, because the entries that it has missed are marked.
   * If the position was also set concurrently, they may not be, and the earliest one counts.
   */
  #load(snapshot: KeySnapshot): this | undefined {
    const versions = versionsOf(snapshot, GROUPS + this.name);
    if (versions.length === 0) return undefined;
    const merged = (at: number, pick: typeof greater): bigint => {
      return versions.map((words) => words[at]!).reduce(pick);
    };
    this.#startId = merged(2, lesser);
    this.#setAtId = merged(3, greater);
    const isSetOnce = this.#startId === merged(2, greater) && this.#setAtId === merged(3, lesser);
    this.lastId = merged(0, isSetOnce ? greater : lesser);
    this.entriesRead = merged(1, greater);
    this.#hasMissedReads = versions.length > 1 || merged(4, greater) > 0n;
    return this;
  }

  #put(): void {
    const words = [this.lastId, this.entriesRead, this.#startId, this.#setAtId];
    this.stream.putWords(GROUPS + this.name, ...words, Number(this.#hasMissedReads));
  }

  #prefix(letter: Parameters<typeof groupPrefix>[1]): string {
    return groupPrefix(this.name, letter);
  }

  #ownedBy(consumer: string): string {
    return this.#prefix("o") + delimited(consumer);
  }

  moveTo(id: bigint, entriesRead: bigint): void {
    this.lastId = this.#startId = id;
    this.#setAtId = this.head.lastId;
    this.entriesRead = entriesRead;
    this.#put();
  }

  /**
   * Delivers up to `count` entries, and `bytesMax` if more than one. Without a consumer, none
   * becomes pending.
   */
  deliver(consumer: string | undefined, count: number, bytesMax: number): readonly Part[] {
    const entries: Part[] = [];
    const positionBefore = this.lastId;
    let [bytes, isStopped] = [0, false];
    let progress: ReadProgress | undefined;
    // This includes the deliveries of earlier pages, which are not stored yet.
    const pending = new Map<string, readonly Pending[]>();
    for (const page of this.#undelivered(count)) {
      if (page.length === 0) continue;
      progress ??= ReadProgress.of(this);
      const [from, to] = [decodeId(page[0]![0]), decodeId(page.at(-1)![0])];
      const byId = groupBy(this.pending(from, to), (entry) => idKey(decodeId(entry)));
      for (const [key, stored] of byId) if (!pending.has(key)) pending.set(key, stored);
      for (const part of page) {
        const [entry, value] = part;
        isStopped = entries.length >= count || (bytes > 0 && bytes + value.length > bytesMax);
        if (isStopped) break;
        const id = decodeId(entry);
        const sameId = pending.get(idKey(id)) ?? [];
        // XACK names only an ID, so an entry waits while another one with its ID is pending.
        const isHeldBack = sameId.length > 0 && sameId.every((each) => each.entry !== entry);
        if (isHeldBack) {
          if (id > positionBefore) this.markUndelivered(entry);
        } else {
          this.stream.remove(this.#prefix("u") + entry);
          if (consumer !== undefined) {
            const delivered = { entry, consumer, deliveredMs: this.stream.wallMs(), deliveries: 1 };
            for (const each of sameId) if (each.entry === entry) this.removePending(each);
            this.putPending(delivered);
            pending.set(idKey(id), [delivered]);
          }
          this.entriesRead = progress.afterReading(id, this.lastId, this.entriesRead);
          entries.push(part);
          bytes += value.length;
        }
        this.lastId = greater(this.lastId, id);
      }
      if (isStopped || entries.length >= count) break;
    }
    // An entry with the last ID may have no mark, if it is older than the group.
    const last = entries.at(-1)?.[0];
    if (last !== undefined && decodeId(last) === this.lastId && this.lastId <= this.#setAtId) {
      const range = {
        ...idRange(ENTRIES, this.lastId, this.lastId),
        min: { name: ENTRIES + last, isOpen: true },
      };
      for (const [entry] of this.stream.list(ENTRIES, range)) this.markUndelivered(entry);
    }
    if (entries.length > 0 || this.lastId > positionBefore) this.#put();
    return entries;
  }

  /**
   * Yields the marked entries behind the position, and then the first `count` after it. Each marked
   * entry is a page, because it may be large, and any number of pending entries may lie between
   * two.
   */
  *#undelivered(count: number): Iterable<readonly Part[]> {
    const { stream, lastId } = this;
    const prefix = this.#prefix("u");
    for (const marks of stream.pages(prefix, idRange(prefix, this.#startId + 1n, lastId))) {
      // A repair may store a mark before its entry, so such a mark stays.
      for (const [name] of marks) yield [...stream.values(ENTRIES, [name])];
    }
    yield* stream.pages(ENTRIES, { ...idRange(ENTRIES, lastId + 1n, ID_MAX), limit: count });
  }

  markUndelivered(entry: string): void {
    this.stream.put(this.#prefix("u") + entry);
    if (decodeId(entry) > this.#startId) return;
    this.#startId = decodeId(entry) - 1n;
    this.#put();
  }

  /** Returns the number of entries that the group has not read, or null if Redis would not know. */
  lag(): bigint | null {
    const lag = this.#hasMissedReads
      ? 0n
      : ReadProgress.of(this).lag(this.lastId, this.entriesRead);
    if (lag === null) return null;
    // The counters miss some of the writes of concurrent coordinators.
    const late = this.stream.count(idRange(this.#prefix("u"), this.#startId + 1n, this.lastId));
    const ahead = this.stream.count(idRange(ENTRIES, this.lastId + 1n, ID_MAX));
    return greater(lag, BigInt(late + ahead));
  }

  /** Yields pending entries by ID. One that two coordinators have delivered appears twice. */
  *pending(from: bigint, to: bigint, limit: number = Infinity, reverse = false): Iterable<Pending> {
    const prefix = this.#prefix("p");
    for (const page of this.stream.pages(prefix, {
      ...idRange(prefix, from, to),
      limit,
      reverse,
    })) {
      yield* page.map(pendingOf);
    }
  }

  *pendingOf(consumer: string, from: bigint, to: bigint, limit: number): Iterable<Pending> {
    for (const page of this.stream.byId(this.#ownedBy(consumer), from, to, limit)) {
      const names = page.map(([entry]) => entry + consumer);
      const values = this.stream.values(this.#prefix("p"), names);
      yield* names
        .filter((name) => values.has(name))
        .map((name) => pendingOf([name, values.get(name)!]));
    }
  }

  pendingCount(consumer?: string): number {
    return this.stream.count(
      section(consumer === undefined ? this.#prefix("p") : this.#ownedBy(consumer)),
    );
  }

  putPending({ entry, consumer, deliveredMs, deliveries }: Pending): void {
    this.stream.putWords(this.#prefix("p") + entry + consumer, deliveredMs, deliveries);
    this.stream.put(this.#ownedBy(consumer) + entry);
  }

  removePending({ entry, consumer }: Pick<Pending, "entry" | "consumer">): void {
    this.stream.remove(this.#prefix("p") + entry + consumer);
    this.stream.remove(this.#ownedBy(consumer) + entry);
  }

  consumers(): readonly Consumer[] {
    return this.stream.list(this.#prefix("c")).map(consumerOf);
  }

  consumer(name: string): Consumer | undefined {
    const [part] = this.stream.values(this.#prefix("c"), [name]);
    return part && consumerOf(part);
  }

  /** Creates the consumer, or updates its times. */
  touch(name: string, isActive: boolean): void {
    const now = this.stream.wallMs();
    const before = isActive ? undefined : this.consumer(name);
    if (before !== undefined && now - before.seenMs < SEEN_PRECISION_MS) return;
    this.stream.putWords(this.#prefix("c") + name, now, isActive ? now : (before?.activeMs ?? -1));
  }

  /** Returns the number of pending entries that the consumer had. */
  removeConsumer(name: string): number {
    const owned = this.stream.list(this.#ownedBy(name));
    for (const [entry] of owned) this.removePending({ entry, consumer: name });
    this.stream.remove(this.#prefix("c") + name);
    return owned.length;
  }
}

export function noGroup(key: Uint8Array, group: Uint8Array, where: string): RedisError {
  return new RedisError(
    `NOGROUP No such key '${textOf(key)}' or consumer group '${textOf(group)}'${where}`,
  );
}

/** Groups pending entries by their name or ID, and keeps their order. */
export function groupBy(
  all: Iterable<Pending>,
  keyOf: (entry: string) => string,
): Map<string, Pending[]> {
  const groups = new Map<string, Pending[]>();
  for (const each of all) {
    const key = keyOf(each.entry);
    groups.set(key, [...(groups.get(key) ?? []), each]);
  }
  return groups;
}

function pendingOf([name, value]: Part): Pending {
  const [deliveredMs = 0, deliveries = 0] = wordsOf(value).map(Number);
  const [entry, consumer] = [name.slice(0, ENTRY_NAME_BYTES), name.slice(ENTRY_NAME_BYTES)];
  return { entry, consumer, deliveredMs, deliveries };
}

function consumerOf([name, value]: Part): Consumer {
  const [seenMs = 0, activeMs = 0] = wordsOf(value).map(Number);
  return { name, seenMs, activeMs };
}

/** Derives `entries-read` and `lag` from the stream's counters, with the results of Redis. */
class ReadProgress {
  readonly #head: StreamHead;
  readonly #firstId: bigint;

  private constructor(head: StreamHead, firstId: bigint) {
    this.#head = head;
    this.#firstId = firstId;
  }

  static of({ stream, head }: ConsumerGroup): ReadProgress {
    return new ReadProgress(head, decodeId(stream.firstEntry()?.[0] ?? ""));
  }

  /** `lastId` is the group's position before it read the entry. */
  afterReading(id: bigint, lastId: bigint, entriesRead: bigint): bigint {
    const isNext = lastId >= this.#firstId && this.#isExact(lastId, entriesRead);
    return isNext ? entriesRead + 1n : this.#addedThrough(greater(id, lastId));
  }

  lag(lastId: bigint, entriesRead: bigint): bigint | null {
    const { entriesAdded, length, maxDeletedId } = this.#head;
    if (length === 0 || greater(lastId, maxDeletedId) < this.#firstId) return BigInt(length);
    const read = this.#isExact(lastId, entriesRead) ? entriesRead : this.#addedThrough(lastId);
    return read === UNKNOWN ? null : entriesAdded - read;
  }

  #isExact(lastId: bigint, entriesRead: bigint): boolean {
    return entriesRead !== UNKNOWN && !this.#hasGapFrom(greater(lastId, this.#firstId));
  }

  #hasGapFrom(id: bigint): boolean {
    return this.#head.length > 0 && this.#head.maxDeletedId >= id;
  }

  /** Returns the number of entries that were ever added up to an ID, if that can be known. */
  #addedThrough(id: bigint): bigint {
    const { entriesAdded, length, lastId } = this.#head;
    if (id === lastId || (length === 0 && id < lastId)) return entriesAdded;
    if (id > this.#firstId || this.#hasGapFrom(this.#firstId)) return UNKNOWN;
    return entriesAdded - BigInt(length) + (id === this.#firstId ? 1n : 0n);
  }
}
