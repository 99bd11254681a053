/**
 * A stream, stored as the parts of one collection. The first byte of a name selects its section.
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
 * docs/internals/decisions/0061-streams.md.
 */
import {
  decodeId,
  ENTRIES,
  fieldsOf,
  formatId,
  ID_BYTES,
  idRange,
  type NameRange,
  section,
} from "../../../../client/api/collections/stream-entries.ts";
import { EMPTY_BYTES } from "../../../../core/base/bytes.ts";
import { binaryToBytes, bytesToBinary } from "../../../../core/base/utf8.ts";
import { siblingsOf } from "../../../../core/model/causality/register.ts";
import { partPath } from "../../../../core/model/crdt/data-type.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { encodeQuery, NO_EXPIRY_CHECK } from "../../../../core/model/crdt/query.ts";
import type { PartRange } from "../../../../core/model/crdt/selection.ts";
import type { Key } from "../../../../core/model/ring/key.ts";
import { clientRequest } from "../../../../core/protocol/requests.ts";
import type { RespReply } from "../../resp/reply.ts";
import type { DataSession } from "../../session/data-session.ts";
import { KeySnapshot, mutationRequest, type Part } from "../../session/key-snapshot.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import { redisKey } from "../../session/redis-key.ts";
import { allOf, mapPages, type Pages, PartPages } from "./part-pages.ts";
import { greater } from "./stream-id.ts";

/** The length of an ID with its suffix. */
export const ENTRY_NAME_BYTES: number = ID_BYTES + 6;
export const GROUPS = "g";
const METADATA = "m";
const WRITE_STEPS_MAX = 1_024;

export interface StreamState {
  lastId: bigint;
  maxDeletedId: bigint;
  entriesAdded: bigint;
  trimmedId: bigint;
}

export interface StreamHead extends StreamState {
  readonly exists: boolean;
  readonly length: number;
  readonly lastEntry: Part | undefined;
  /** False if the stream certainly has no group. */
  readonly mayHaveGroups: boolean;
  readonly snapshot: KeySnapshot;
}

/** Reads one stream, and collects changes until `save` writes them. */
export class Stream {
  readonly #keyspace: Keyspace;
  readonly #key: Key;
  #steps: MutationStep[] = [];

  constructor({ keyspace, bucket }: DataSession, key: Uint8Array) {
    this.#keyspace = keyspace;
    this.#key = redisKey(bucket, key);
  }

  /** Reads the named parts and one page of a range in one request. */
  async query(names: readonly string[], range?: PartRange): Promise<KeySnapshot> {
    const value = encodeQuery({
      dataType: "stream",
      paths: names.map((name) => partPath("stream", name)),
      select: range === undefined ? { kind: "summary" } : { kind: "range", range },
    });
    const request = clientRequest({ operation: "query", key: this.#key, value });
    return new KeySnapshot(await this.#keyspace.send(request));
  }

  /** Concurrent writes leave several versions of the metadata. The greatest values count. */
  async head(...names: readonly string[]): Promise<StreamHead> {
    const last = { ...section(ENTRIES), reverse: true, limit: 1 };
    const snapshot = await this.query([METADATA, ...names], last);
    const { dataType, count: length, size } = snapshot.summary;
    const entry = [...snapshot.parts("stream")].find(([name]) => name.startsWith(ENTRIES));
    const lastEntry: Part | undefined = entry && [entry[0].slice(ENTRIES.length), entry[1]];
    const versions = versionsOf(snapshot, METADATA);
    const greatest = (at: number, least: bigint): bigint => {
      return versions.reduce((most, words) => greater(most, words[at]!), least);
    };
    return {
      lastId: greatest(0, lastEntry === undefined ? 0n : decodeId(lastEntry[0])),
      maxDeletedId: greatest(1, 0n),
      entriesAdded: greatest(2, BigInt(length)),
      trimmedId: greatest(3, 0n),
      length,
      exists: dataType !== undefined,
      lastEntry,
      mayHaveGroups: size > length + Math.min(1, versions.length),
      snapshot,
    };
  }

  async count(range: NameRange): Promise<number> {
    return (await this.query([], { ...range, limit: 0 })).summary.count;
  }

  /** Yields the parts of a section, without its prefix in their names. */
  pages(prefix: string, range: Partial<NameRange> = {}): Pages {
    const pages = new PartPages(this.#keyspace, this.#key, "stream");
    const all = pages.range({ ...section(prefix), ...range });
    return mapPages(all, ([name, value]) => [name.slice(prefix.length), value]);
  }

  list(prefix: string, range?: Partial<NameRange>): Promise<readonly Part[]> {
    return allOf(this.pages(prefix, range));
  }

  /**
   * Yields `count` parts of a section that is ordered by ID, and any more that share the last ID.
   * A client that continues after that ID would otherwise skip them.
   */
  async *byId(prefix: string, from: bigint, to: bigint, count: number, reverse = false): Pages {
    let left = count;
    let last: Part | undefined;
    const range = { ...idRange(prefix, from, to), reverse };
    for await (const page of this.pages(prefix, { ...range, limit: count && count + 1 })) {
      const wanted = page.slice(0, left);
      yield wanted;
      last = wanted.at(-1) ?? last;
      const extra = page[left]?.[0];
      left -= wanted.length;
      if (extra === undefined || decodeId(extra) !== decodeId(last![0])) continue;
      const rest = idRange(prefix, decodeId(extra), decodeId(extra));
      const start = { [reverse ? "max" : "min"]: { name: prefix + extra } };
      yield* this.pages(prefix, { ...rest, ...start, reverse });
    }
  }

  async firstEntry(): Promise<Part | undefined> {
    return (await this.list(ENTRIES, { limit: 1 }))[0];
  }

  /** Returns the values of those named parts of a section that exist. */
  async values(prefix: string, names: readonly string[]): Promise<ReadonlyMap<string, Uint8Array>> {
    const values = new Map<string, Uint8Array>();
    if (names.length === 0) return values;
    const snapshot = await this.query(names.map((name) => prefix + name));
    for (const [name, value] of snapshot.parts("stream")) {
      values.set(name.slice(prefix.length), value);
    }
    return values;
  }

  async groupNames({ mayHaveGroups }: StreamHead): Promise<readonly string[]> {
    return mayHaveGroups ? (await this.list(GROUPS)).map(([name]) => name) : [];
  }

  put(name: string, value: Uint8Array = EMPTY_BYTES): void {
    this.#steps.push({ kind: "put", path: partPath("stream", name), value, when: "always" });
  }

  putWords(name: string, ...words: readonly (bigint | number)[]): void {
    this.put(name, binaryToBytes(words.join(" ")));
  }

  putState({ lastId, maxDeletedId, entriesAdded, trimmedId }: StreamState): void {
    this.putWords(METADATA, lastId, maxDeletedId, entriesAdded, trimmedId);
  }

  remove(name: string): void {
    this.#steps.push({ kind: "remove", path: partPath("stream", name) });
  }

  removeRange(range: NameRange): void {
    this.#steps.push({ kind: "remove-range", range });
  }

  async save(): Promise<void> {
    const steps = this.#steps;
    this.#steps = [];
    for (let at = 0; at < steps.length; at += WRITE_STEPS_MAX) {
      const some = steps.slice(at, at + WRITE_STEPS_MAX);
      await this.#keyspace.send(mutationRequest(this.#key, "stream", some));
    }
  }
}

export function delimited(name: string): string {
  return `${name.length}:${name}:`;
}

/** Returns the prefix of a section of a group, or without `letter` that of all its sections. */
export function groupPrefix(group: string, letter: "c" | "o" | "p" | "u" | "" = ""): string {
  return `s${delimited(group)}${letter}`;
}

export function wordsOf(value: Uint8Array): readonly string[] {
  return bytesToBinary(value).split(" ");
}

/** Returns the numbers of each concurrent version of a part, newest first. */
export function versionsOf({ record }: KeySnapshot, name: string): readonly (readonly bigint[])[] {
  const siblings = siblingsOf(record, NO_EXPIRY_CHECK, partPath("stream", name));
  return siblings.map(({ value }) => wordsOf(value).map(BigInt));
}

export function idReply(name: string): string {
  return formatId(decodeId(name));
}

export function entryReply([name, value]: Part): RespReply {
  return [idReply(name), fieldsOf(value)];
}
