/**
 * Reads and changes the parts of a stream. The first byte of a name selects its section.
 *
 *     e entry                         the fields and values of an entry
 *     g group                         the position of a consumer group
 *     m                               last ID, greatest deleted ID, entries added, last trimmed ID
 *     s ‹group› c consumer            the times at which the consumer was last seen and active
 *     s ‹group› o ‹consumer› entry    nothing; lists the pending entries of one consumer
 *     s ‹group› p entry consumer      delivery time, delivery count
 *     s ‹group› u entry               nothing; the entry has not been delivered to the group
 *
 * `‹name›` is a name after its length, and `entry` is an ID and a random suffix. If two
 * coordinators assign the same ID, the suffix keeps both entries. See
 * docs/internals/decisions.md#streams-and-blocking-commands.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { binaryToBytes, bytesToBinary } from "../../base/utf8.ts";
import { complete, type Steps } from "../../base/steps.ts";
import { partName, partPath } from "../../model/crdt/data-type.ts";
import type { KeyView } from "../../model/crdt/key-view.ts";
import { type Part, valuesOf } from "../../model/crdt/part.ts";
import { spanOf } from "../../model/crdt/part-pages.ts";
import {
  decodeId,
  ENTRIES,
  fieldsOf,
  formatId,
  ID_BYTES,
  type NameRange,
  section,
} from "../../model/crdt/stream-entries.ts";
import { prefixBounds } from "../../model/keys/key.ts";
import { removeRanges, takeWithinRows } from "../changes.ts";
import { CommandFailure } from "../command-failure.ts";
import type { CommandContext } from "../command.ts";
import type { RespReply } from "../reply.ts";
import { greater } from "./stream-id.ts";

export const SUFFIX_BYTES = 6;
/** The length of an ID with its suffix. */
export const ENTRY_NAME_BYTES: number = ID_BYTES + SUFFIX_BYTES;
export const GROUPS = "g";
/** The limit on the arguments of a command that searches the stream for each of them. */
export const STREAM_ARGS_MAX = 2_048;
const METADATA = "m";
const ENTRY_PATHS = prefixBounds(partPath("stream", ENTRIES));
/** A command cannot yield, so it fails once it has read or changed this many parts. */
const USED_PARTS_MAX = 262_144;
/** A field of a reply takes about 100 bytes of memory, even if it is empty. */
const REPLY_FIELDS_MAX = 1_048_576;
const WORD = /^-?\d{1,39}$/;
const WORDS_BYTES_MAX = 256;

export interface StreamHead {
  readonly exists: boolean;
  /** The number of entries. */
  readonly length: number;
  lastId: bigint;
  maxDeletedId: bigint;
  entriesAdded: bigint;
  trimmedId: bigint;
}

/** What the last `XADD` has left in a view. It is valid until the view changes again. */
interface KeptStream {
  readonly changeCount: number;
  readonly head: StreamHead;
  readonly groupNames: readonly string[];
}

/** The scripts and the commands that share a view decode its metadata only once. */
const KEPT = new WeakMap<KeyView, KeptStream>();

/** Reads do not see the changes until `save`, so a command can still fail before that. */
export class StreamEditor {
  readonly head: StreamHead;
  readonly wallMs: number;
  readonly reply: (entry: Part) => RespReply = entryFormatter();
  readonly #view: KeyView;
  readonly #context: CommandContext;
  /** A removed part has no value. */
  readonly #changes: (readonly [path: string, value: Uint8Array | undefined])[] = [];
  #groupNames: readonly string[] | undefined;
  #usedParts = 0;
  #nameBytes = 0;

  constructor(view: KeyView, context: CommandContext) {
    context.expect("stream");
    this.#view = view;
    this.#context = context;
    this.wallMs = Math.floor(view.wallMs);
    const kept = keptOf(view);
    this.head = kept === undefined ? this.#readHead() : { ...kept.head };
    this.#groupNames = kept?.groupNames;
  }

  get lastEntry(): Part | undefined {
    return this.head.length === 0 ? undefined : this.entryAt(this.head.length - 1);
  }

  count(range: NameRange): number {
    return spanOf(this.#view, range)?.count ?? 0;
  }

  /** Yields the parts of a section, without its prefix in their names. */
  *parts(prefix: string, range: NameRange = section(prefix)): Generator<Part> {
    const span = spanOf(this.#view, range);
    for (const path of span?.order.paths(span.from, span.to, range.reverse) ?? []) {
      this.#use(0);
      yield [partName(path).slice(prefix.length), this.#view.get(path)!];
    }
  }

  entryAt(offset: number): Part | undefined {
    const [entry] = this.parts(ENTRIES, { offset, limit: 1, ...section(ENTRIES) });
    return entry;
  }

  get(name: string): Uint8Array | undefined {
    return this.#view.get(partPath("stream", name));
  }

  /** Returns the numbers of each concurrent version of a part, newest first. */
  versions(name: string): readonly (readonly bigint[])[] {
    return valuesOf(this.#view.part(partPath("stream", name))).map(wordsOf);
  }

  groupNames(): readonly string[] {
    return (this.#groupNames ??= Array.from(this.parts(GROUPS), ([name]) => name));
  }

  put(name: string, value: Uint8Array = EMPTY_BYTES): void {
    this.#use(name.length);
    this.#changes.push([partPath("stream", name), value]);
  }

  putWords(name: string, ...words: readonly (bigint | number)[]): void {
    this.put(name, binaryToBytes(words.join(" ")));
  }

  putState({ lastId, maxDeletedId, entriesAdded, trimmedId }: StreamHead): void {
    this.put(METADATA, binaryToBytes(`${lastId} ${maxDeletedId} ${entriesAdded} ${trimmedId}`));
  }

  remove(name: string): void {
    this.#use(name.length);
    this.#changes.push([partPath("stream", name), undefined]);
  }

  /**
   * Removes, without `save`, as many whole sets of parts as fit in one write, and at least one.
   * Returns whether none is left.
   */
  removeSome(sets: Iterable<readonly string[]>): boolean {
    const rows = new Set<number>();
    const taken: string[] = [];
    let isFull = false;
    for (const names of sets) {
      const paths = names.map((name) => partPath("stream", name));
      for (const path of paths) for (const row of this.#view.stored.rowsOf(path)) rows.add(row);
      const hasTooManyRows = taken.length > 0 && rows.size > this.#context.removalRows;
      isFull = hasTooManyRows || this.#usedParts === USED_PARTS_MAX;
      if (isFull) break;
      taken.push(...paths);
    }
    for (const path of taken) this.#view.remove(path);
    return !isFull;
  }

  *fitsInOneWrite(range: NameRange): Steps<boolean> {
    return (yield* this.#pathsOfOneWrite(range)).length === this.count(range);
  }

  /**
   * Removes, without `save`, the parts of one write from the first range that has any. No request
   * may be able to see them, because this counts as no change. Returns false if there are none.
   */
  *dropUnused(ranges: readonly NameRange[]): Steps<boolean> {
    const range = ranges.find((each) => this.count(each) > 0);
    if (range !== undefined) this.#view.dropHidden(yield* this.#pathsOfOneWrite(range));
    return range !== undefined;
  }

  #pathsOfOneWrite(range: NameRange): Steps<readonly string[]> {
    const span = spanOf(this.#view, range);
    const paths = span?.order.paths(span.from, span.to) ?? [];
    return takeWithinRows(this.#view, paths, new Set(), this.#context.removalRows);
  }

  /** Also removes the ranges. If that takes several writes, the last one has the changes. */
  save(ranges: readonly NameRange[] = []): void {
    complete(
      removeRanges(this.#view, this.#context, ranges, (view) => {
        for (const [path, value] of this.#changes.splice(0)) {
          if (value === undefined) view.remove(path);
          else view.put(path, value);
        }
      }),
    );
  }

  /** Saves a new entry, which must be the only change besides the metadata and its marks. */
  saveAdded(): void {
    const groupNames = this.groupNames();
    this.save();
    const head = { ...this.head, exists: true, length: this.head.length + 1 };
    KEPT.set(this.#view, { changeCount: this.#view.changeCount, head, groupNames });
  }

  /** Of concurrent versions of the metadata, the greatest values count. */
  #readHead(): StreamHead {
    const order = this.#view.byName();
    const [from, to] = [order.rank(ENTRY_PATHS.from), order.rank(ENTRY_PATHS.to)];
    const head = {
      exists: this.#view.dataType !== undefined,
      length: to - from,
      lastId: from === to ? 0n : decodeId(order.pathAt(to - 1).slice(ENTRY_PATHS.from.length)),
      maxDeletedId: 0n,
      entriesAdded: BigInt(to - from),
      trimmedId: 0n,
    };
    for (const words of this.versions(METADATA)) {
      head.lastId = greater(head.lastId, words[0] ?? 0n);
      head.maxDeletedId = greater(head.maxDeletedId, words[1] ?? 0n);
      head.entriesAdded = greater(head.entriesAdded, words[2] ?? 0n);
      head.trimmedId = greater(head.trimmedId, words[3] ?? 0n);
    }
    return head;
  }

  #use(nameBytes: number): void {
    this.#nameBytes += nameBytes;
    if (++this.#usedParts <= USED_PARTS_MAX && this.#nameBytes <= this.#context.valueBytesMax) {
      return;
    }
    throw new CommandFailure(
      `the command uses more than ${USED_PARTS_MAX} parts of the stream, or changes parts whose ` +
        "names exceed request.valueBytesMax; handle fewer entries at a time",
      "VALUE_TOO_LARGE",
    );
  }
}

function keptOf(view: KeyView): KeptStream | undefined {
  const kept = KEPT.get(view);
  return kept?.changeCount === view.changeCount ? kept : undefined;
}

export function delimited(name: string): string {
  return `${name.length}:${name}:`;
}

/** Returns the prefix of a section of a group, or without `letter` that of all its sections. */
export function groupPrefix(group: string, letter: "c" | "o" | "p" | "u" | "" = ""): string {
  return `s${delimited(group)}${letter}`;
}

/** A client can store anything in a part, so a word that is not an integer counts as 0. */
export function wordsOf(value: Uint8Array): readonly bigint[] {
  const words = bytesToBinary(value, 0, Math.min(value.length, WORDS_BYTES_MAX)).split(" ");
  return words.map((word) => (WORD.test(word) ? BigInt(word) : 0n));
}

export function idReply(name: string): string {
  return formatId(decodeId(name));
}

/** Returns a function that formats entries, with one limit for the fields of all of them. */
export function entryFormatter(): (entry: Part) => RespReply {
  let fieldsLeft = REPLY_FIELDS_MAX;
  return ([name, value]) => {
    const fields = fieldsOf(value, fieldsLeft + 1);
    fieldsLeft -= fields.length;
    if (fieldsLeft >= 0) return [idReply(name), fields];
    throw new CommandFailure(
      `the reply has more than ${REPLY_FIELDS_MAX} fields and values; ask for fewer entries`,
      "VALUE_TOO_LARGE",
    );
  };
}
