/**
 * Resolves the steps that append to a stream and trim it. A stream is stored as the parts of one
 * collection, and the first byte of a name selects its section.
 *
 *     e entry                         the fields and values of an entry
 *     g group                         the position of a consumer group
 *     m                               last ID, greatest deleted ID, entries added, last trimmed ID
 *     s ‹group› u entry               nothing; the entry has not been delivered to the group
 *     s ‹group› …                     the consumers and pending entries of the Redis gateway
 *
 * `‹name›` is a name after its length, and `entry` is an ID and a random suffix. If two
 * coordinators assign the same ID, the suffix keeps both entries. See
 * docs/internals/decisions/0061-streams.md.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { hash32OfString } from "../../base/hash.ts";
import { binaryToBytes, bytesToBinary } from "../../base/utf8.ts";
import { type MutationError, valuesOf } from "./answer.ts";
import { partName, partPath } from "./data-type.ts";
import type { KeyView } from "./key-view.ts";
import type { MutationStep } from "./mutation.ts";
import { type RankSpan, spanOf } from "./run-query.ts";
import {
  decodeId,
  encodeId,
  ENTRIES,
  formatId,
  ID_BYTES,
  ID_MAX,
  idRange,
  type NameRange,
  section,
  SEQUENCES,
} from "./stream-entries.ts";

const SUFFIX_BYTES = 6;
/** The length of an ID with its suffix. */
export const ENTRY_NAME_BYTES: number = ID_BYTES + SUFFIX_BYTES;
export const GROUPS = "g";
export const METADATA = "m";
const FIRST_SEQUENCES = 1e12;
/** A client can store anything in the part, so the metadata is checked before it is parsed. */
const STATE_TEXT = /^(\d{1,39}) (\d{1,39}) (\d{1,39}) (\d{1,39})$/;

export interface StreamState {
  lastId: bigint;
  maxDeletedId: bigint;
  entriesAdded: bigint;
  trimmedId: bigint;
}

type Step<Kind> = Extract<MutationStep, { kind: Kind }>;

/**
 * Merges the versions of the metadata that concurrent writes have left. The greatest values count.
 * `lastId` is that of the last entry, or 0, and `length` is the number of entries.
 */
export function streamStateOf(
  versions: readonly Uint8Array[],
  lastId: bigint,
  length: number,
): StreamState {
  const matches = versions.map((value) => STATE_TEXT.exec(bytesToBinary(value)));
  const greatest = (at: number, least: bigint): bigint => {
    const numbers = matches.map((match) => BigInt(match?.[at] ?? 0));
    return numbers.reduce((most, number) => (number > most ? number : most), least);
  };
  return {
    lastId: greatest(1, lastId),
    maxDeletedId: greatest(2, 0n),
    entriesAdded: greatest(3, BigInt(length)),
    trimmedId: greatest(4, 0n),
  };
}

export function encodeStreamState(state: StreamState): Uint8Array {
  const { lastId, maxDeletedId, entriesAdded, trimmedId } = state;
  return binaryToBytes([lastId, maxDeletedId, entriesAdded, trimmedId].join(" "));
}

export function delimited(name: string): string {
  return `${name.length}:${name}:`;
}

/** Returns the prefix of a section of a group, or without `letter` that of all its sections. */
export function groupPrefix(group: string, letter: "c" | "o" | "p" | "u" | "" = ""): string {
  return `s${delimited(group)}${letter}`;
}

/** Resolves the steps of one mutation, on a view of a stream or of a missing key. */
export class StreamSteps {
  readonly #view: KeyView;
  readonly #entries: RankSpan | undefined;
  /** For each group, the prefix of the marks of its undelivered entries. */
  readonly #marks: readonly string[];
  readonly #state: StreamState;

  constructor(view: KeyView) {
    this.#view = view;
    const entries = (this.#entries = spanOf(view, section(ENTRIES)));
    const groups = spanOf(view, section(GROUPS));
    this.#marks = Array.from(groups?.order.paths(groups.from, groups.to) ?? [], (path) => {
      return groupPrefix(partName(path).slice(GROUPS.length), "u");
    });
    const length = entries?.count ?? 0;
    const versions = valuesOf(view.part(partPath("stream", METADATA)));
    const lastId = length === 0 ? 0n : decodeId(this.#entryAt(length - 1));
    this.#state = streamStateOf(versions, lastId, length);
  }

  /** Returns the name of the new entry's part, and the puts that store it. */
  append(
    { id: given, value }: Step<"append">,
    origin: string,
  ): { readonly name: string; readonly puts: readonly Step<"put">[] } | MutationError {
    const state = this.#state;
    const unique = `${origin} ${state.lastId}`;
    const random = hash32OfString(unique, 1) >>> 0;
    const suffix = (hash32OfString(unique, 2) >>> 16) * 2 ** 32 + random;
    const now = BigInt(Math.max(0, Math.floor(this.#view.wallMs))) * SEQUENCES;
    // Two coordinators that both started at sequence 0 would assign the same ID.
    const id =
      given ?? (now > state.lastId ? now + BigInt(suffix % FIRST_SEQUENCES) : state.lastId + 1n);
    if (id <= state.lastId || id > ID_MAX) {
      const detail = `the entry cannot have an ID above the last one, ${formatId(state.lastId)}`;
      return { code: "INVALID_REQUEST", detail };
    }
    state.lastId = id;
    state.entriesAdded++;
    const entry = encodeId(id) + encodeId(BigInt(suffix)).slice(-SUFFIX_BYTES);
    const marks = this.#marks.map((prefix) => putOf(prefix + entry, EMPTY_BYTES));
    // The metadata comes first, so that it stays in the header, which every write changes anyway.
    const puts = [this.#statePut(), putOf(ENTRIES + entry, value), ...marks];
    return { name: ENTRIES + entry, puts };
  }

  /** Returns the number of entries to remove, the spans to remove, and the put of the metadata. */
  trim({
    maxLength,
    minId,
  }: Step<"trim">):
    | { readonly count: number; readonly spans: readonly RankSpan[]; readonly put: Step<"put"> }
    | undefined {
    if (this.#entries === undefined) return undefined;
    const older = this.#span(idRange(ENTRIES, 0n, minId - 1n)).count;
    const count = Math.max(older, this.#entries.count - maxLength);
    if (count === 0) return undefined;
    const last = this.#entryAt(count - 1);
    if (decodeId(last) > this.#state.trimmedId) this.#state.trimmedId = decodeId(last);
    // The marks come first, so that a repeated trim completes one that was interrupted.
    const spans = [...this.#marks, ENTRIES]
      .map((prefix) => this.#span({ ...section(prefix), max: { name: prefix + last } }))
      .filter((span) => span.count > 0);
    return { count, spans, put: this.#statePut() };
  }

  #span(range: NameRange): RankSpan {
    return spanOf(this.#view, range)!;
  }

  /** Returns the ID and the suffix of an entry. */
  #entryAt(index: number): string {
    const { order, from } = this.#entries!;
    return partName(order.pathAt(from + index)).slice(ENTRIES.length);
  }

  #statePut(): Step<"put"> {
    return putOf(METADATA, encodeStreamState(this.#state));
  }
}

function putOf(name: string, value: Uint8Array): Step<"put"> {
  return { kind: "put", path: partPath("stream", name), value, when: "always" };
}
