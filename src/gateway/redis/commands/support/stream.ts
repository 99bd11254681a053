/**
 * A stream, stored as the parts of one collection. The first byte of a name selects its section.
 *
 *     e entry                  the fields and values of an entry
 *     g group                  last delivered ID, start ID, entries read
 *     m                        last ID, greatest deleted ID, entries added
 *     s ‹group› c consumer     the time at which the consumer was last seen
 *     s ‹group› o ‹consumer› entry     nothing; lists the pending entries of one consumer
 *     s ‹group› p entry        delivery time, delivery count, consumer
 *     s ‹group› u entry        nothing; the entry has not been delivered to the group
 *
 * `‹name›` is a name after its length, and `entry` is an ID and a random suffix. If two
 * coordinators assign the same ID, the suffix keeps both entries. See decision 61.
 */
import { toFullKey } from "../../../../client/request/user-key.ts";
import { ByteReader, EMPTY_BYTES } from "../../../../core/base/bytes.ts";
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
import { mapPages, type Pages, PartPages } from "./part-pages.ts";
import { decodeId, encodeId, formatId, greater, ID_MAX } from "./stream-id.ts";

export const ENTRIES = "e";
export const GROUPS = "g";
const METADATA = "m";
const WRITE_STEPS_MAX = 1_024;

export interface StreamState {
  lastId: bigint;
  maxDeletedId: bigint;
  entriesAdded: bigint;
  length: number;
}

export interface StreamHead extends StreamState {
  readonly exists: boolean;
  readonly lastEntry: Part | undefined;
  /** False if the stream certainly has no group. */
  readonly mayHaveGroups: boolean;
  readonly snapshot: KeySnapshot;
}

export interface Group {
  readonly name: string;
  lastId: bigint;
  /** The last ID as a client has set it. The group is owed every new entry above it. */
  startId: bigint;
  /** -1 if it is unknown. */
  entriesRead: bigint;
}

type NameRange = Extract<PartRange, { by: "name" }>;

/** Reads one stream, and collects changes until `save` writes them. */
export class Stream {
  readonly #keyspace: Keyspace;
  readonly #key: Key;
  #steps: MutationStep[] = [];

  constructor({ keyspace, bucket }: DataSession, key: Uint8Array) {
    this.#keyspace = keyspace;
    this.#key = toFullKey(bucket, key);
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
      return versions.reduce((most, words) => greater(most, BigInt(words[at]!)), least);
    };
    return {
      lastId: greatest(0, lastEntry === undefined ? 0n : decodeId(lastEntry[0])),
      maxDeletedId: greatest(1, 0n),
      entriesAdded: greatest(2, BigInt(length)),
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

  async list(prefix: string, range?: Partial<NameRange>): Promise<readonly Part[]> {
    const parts: Part[] = [];
    for await (const page of this.pages(prefix, range)) parts.push(...page);
    return parts;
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

  async groups({ mayHaveGroups }: StreamHead): Promise<readonly Group[]> {
    return mayHaveGroups ? (await this.list(GROUPS)).map(groupOf) : [];
  }

  put(name: string, value: Uint8Array = EMPTY_BYTES): void {
    this.#steps.push({ kind: "put", path: partPath("stream", name), value, when: "always" });
  }

  putWords(name: string, ...words: readonly (bigint | number | string)[]): void {
    this.put(name, binaryToBytes(words.join(" ")));
  }

  putState({ lastId, maxDeletedId, entriesAdded }: StreamState): void {
    this.putWords(METADATA, lastId, maxDeletedId, entriesAdded);
  }

  putGroup({ name, lastId, startId, entriesRead }: Group): void {
    this.putWords(GROUPS + name, lastId, startId, entriesRead);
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

/** Returns the range of all names with a prefix, which must end with a letter. */
export function section(prefix: string): NameRange {
  const end = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
  return { by: "name", min: { name: prefix }, max: { name: end, isOpen: true } };
}

/** Returns the range of a section's entries with `from <= ID <= to`. */
export function idRange(prefix: string, from: bigint, to: bigint): NameRange {
  const all = section(prefix);
  const boundAt = (id: bigint) => (id > ID_MAX ? all.max!.name : prefix + encodeId(id));
  return { ...all, min: { name: boundAt(from) }, max: { name: boundAt(to + 1n), isOpen: true } };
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

/** Returns the words of each concurrent version of a part, newest first. */
export function versionsOf({ record }: KeySnapshot, name: string): readonly (readonly string[])[] {
  const siblings = siblingsOf(record, NO_EXPIRY_CHECK, partPath("stream", name));
  return siblings.map(({ value }) => wordsOf(value));
}

export function groupOf([name, value]: Part): Group {
  const [lastId = 0n, startId = 0n, entriesRead = 0n] = wordsOf(value).map(BigInt);
  return { name, lastId, startId, entriesRead };
}

export function idReply(name: string): string {
  return formatId(decodeId(name));
}

export function entryReply([name, value]: Part): RespReply {
  const reader = new ByteReader(value);
  const fields: Uint8Array[] = [];
  while (reader.remaining > 0 && !reader.failed) fields.push(reader.blob());
  return [idReply(name), fields];
}
