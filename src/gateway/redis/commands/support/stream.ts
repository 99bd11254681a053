/**
 * Reads and changes the parts of a stream. Besides those in `core/model/crdt/stream-steps.ts`, a
 * consumer group has these:
 *
 *     s ‹group› c consumer            the times at which the consumer was last seen and active
 *     s ‹group› o ‹consumer› entry    nothing; lists the pending entries of one consumer
 *     s ‹group› p entry consumer      delivery time, delivery count
 */
import {
  decodeId,
  ENTRIES,
  fieldsOf,
  formatId,
  idRange,
  type NameRange,
  section,
} from "../../../../core/model/crdt/stream-entries.ts";
import { EMPTY_BYTES } from "../../../../core/base/bytes.ts";
import { binaryToBytes, bytesToBinary } from "../../../../core/base/utf8.ts";
import type { Part } from "../../../../core/model/crdt/answer.ts";
import { partPath } from "../../../../core/model/crdt/data-type.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { encodeQuery } from "../../../../core/model/crdt/query.ts";
import type { PartRange } from "../../../../core/model/crdt/selection.ts";
import {
  encodeStreamState,
  GROUPS,
  METADATA,
  type StreamState,
  streamStateOf,
} from "../../../../core/model/crdt/stream-steps.ts";
import type { Key } from "../../../../core/model/ring/key.ts";
import { clientRequest, type ClientRequest } from "../../../../core/protocol/requests.ts";
import type { RespReply } from "../../resp/reply.ts";
import type { DataSession, TransactionSession } from "../../session/data-session.ts";
import { KeySnapshot, mutationRequest } from "../../session/key-snapshot.ts";
import { redisKey } from "../../session/redis-key.ts";
import { mapPages, type Pages, PartPages, loaded } from "./part-pages.ts";
import type { Task } from "../../session/task.ts";

const LAST_ENTRY: PartRange = { ...section(ENTRIES), reverse: true, limit: 1 };
const WRITE_STEPS_MAX = 1_024;

export interface StreamHead extends StreamState {
  readonly exists: boolean;
  readonly length: number;
  readonly lastEntry: Part | undefined;
  /** False if the stream certainly has no group. */
  readonly mayHaveGroups: boolean;
  readonly snapshot: KeySnapshot;
}

/** The sections of a stream that are ordered by ID. A connection can read them too. */
export class StreamPages {
  readonly #pages: PartPages;

  constructor({ keyspace, bucket }: Pick<DataSession, "keyspace" | "bucket">, key: Uint8Array) {
    this.#pages = new PartPages(keyspace, redisKey(bucket, key), "stream");
  }

  /** Yields the parts of a section, without its prefix in their names. */
  section(prefix: string, range: Partial<NameRange> = {}): Pages {
    const all = this.#pages.range({ ...section(prefix), ...range });
    return mapPages(all, ([name, value]) => [name.slice(prefix.length), value]);
  }

  *count(range: NameRange): Task<number> {
    return (yield* this.#pages.select({ kind: "range", range: { ...range, limit: 0 } })).summary
      .count;
  }

  /**
   * Yields `count` parts of a section that is ordered by ID, and any more that share the last ID.
   * A client that continues after that ID would otherwise skip them.
   */
  *byId(prefix: string, from: bigint, to: bigint, count: number, reverse = false): Pages {
    let left = count;
    let last: Part | undefined;
    const range = { ...idRange(prefix, from, to), reverse };
    for (const next of this.section(prefix, { ...range, limit: count && count + 1 })) {
      const page = yield* loaded(next);
      const wanted = page.slice(0, left);
      yield wanted;
      last = wanted.at(-1) ?? last;
      const extra = page[left]?.[0];
      left -= wanted.length;
      if (extra === undefined || decodeId(extra) !== decodeId(last![0])) continue;
      const rest = idRange(prefix, decodeId(extra), decodeId(extra));
      const start = { [reverse ? "max" : "min"]: { name: prefix + extra } };
      yield* this.section(prefix, { ...rest, ...start, reverse });
    }
  }
}

/** Reads the head of a stream, and the named parts, outside of a transaction. */
export function* readHead(
  { keyspace, bucket }: DataSession,
  key: Uint8Array,
  ...names: readonly string[]
): Task<StreamHead> {
  const request = streamQuery(redisKey(bucket, key), [METADATA, ...names], LAST_ENTRY);
  return headOf(new KeySnapshot(yield* keyspace.send(request)));
}

/** Reads the named parts and one page of a range in one request. */
function streamQuery(key: Key, names: readonly string[], range?: PartRange): ClientRequest {
  const value = encodeQuery({
    dataType: "stream",
    paths: names.map((name) => partPath("stream", name)),
    select: range === undefined ? { kind: "summary" } : { kind: "range", range },
  });
  return clientRequest({ operation: "query", key, value });
}

function headOf(snapshot: KeySnapshot): StreamHead {
  const { dataType, count: length, size } = snapshot.summary;
  const entry = [...snapshot.parts("stream")].find(([name]) => name.startsWith(ENTRIES));
  const lastEntry: Part | undefined = entry && [entry[0].slice(ENTRIES.length), entry[1]];
  const versions = snapshot.siblings(METADATA);
  return {
    ...streamStateOf(versions, lastEntry === undefined ? 0n : decodeId(lastEntry[0]), length),
    length,
    exists: dataType !== undefined,
    lastEntry,
    mayHaveGroups: size > length + Math.min(1, versions.length),
    snapshot,
  };
}

/** Reads one stream in a transaction, and collects changes until `save` writes them. */
export class StreamEditor {
  readonly #transaction: TransactionSession;
  readonly #key: Key;
  readonly #pages: StreamPages;
  #steps: MutationStep[] = [];

  constructor(transaction: TransactionSession, key: Uint8Array) {
    this.#transaction = transaction;
    this.#key = redisKey(transaction.bucket, key);
    this.#pages = new StreamPages(transaction, key);
  }

  wallMs(): number {
    return this.#transaction.wallMs();
  }

  query(names: readonly string[], range?: PartRange): KeySnapshot {
    return new KeySnapshot(this.#transaction.step(streamQuery(this.#key, names, range)));
  }

  head(...names: readonly string[]): StreamHead {
    return headOf(this.query([METADATA, ...names], LAST_ENTRY));
  }

  count(range: NameRange): number {
    return this.query([], { ...range, limit: 0 }).summary.count;
  }

  /** See `StreamPages.section`. */
  pages(prefix: string, range?: Partial<NameRange>): Iterable<readonly Part[]> {
    return withoutPauses(this.#pages.section(prefix, range));
  }

  list(prefix: string, range?: Partial<NameRange>): readonly Part[] {
    return [...this.pages(prefix, range)].flat();
  }

  byId(prefix: string, from: bigint, to: bigint, count: number): Iterable<readonly Part[]> {
    return withoutPauses(this.#pages.byId(prefix, from, to, count));
  }

  firstEntry(): Part | undefined {
    return this.list(ENTRIES, { limit: 1 })[0];
  }

  /** Returns the values of those named parts of a section that exist. */
  values(prefix: string, names: readonly string[]): ReadonlyMap<string, Uint8Array> {
    const values = new Map<string, Uint8Array>();
    if (names.length === 0) return values;
    const snapshot = this.query(names.map((name) => prefix + name));
    for (const [name, value] of snapshot.parts("stream")) {
      values.set(name.slice(prefix.length), value);
    }
    return values;
  }

  groupNames({ mayHaveGroups }: StreamHead): readonly string[] {
    return mayHaveGroups ? this.list(GROUPS).map(([name]) => name) : [];
  }

  put(name: string, value: Uint8Array = EMPTY_BYTES): void {
    this.#steps.push({ kind: "put", path: partPath("stream", name), value, when: "always" });
  }

  putWords(name: string, ...words: readonly (bigint | number)[]): void {
    this.put(name, binaryToBytes(words.join(" ")));
  }

  putState(state: StreamState): void {
    this.put(METADATA, encodeStreamState(state));
  }

  /** Runs the steps at once, and returns their answer. */
  mutate(...steps: readonly MutationStep[]): KeySnapshot {
    return new KeySnapshot(this.#transaction.step(mutationRequest(this.#key, "stream", steps)));
  }

  remove(name: string): void {
    this.#steps.push({ kind: "remove", path: partPath("stream", name) });
  }

  removeRange(range: NameRange): void {
    this.#steps.push({ kind: "remove-range", range });
  }

  save(): void {
    const steps = this.#steps;
    this.#steps = [];
    for (let at = 0; at < steps.length; at += WRITE_STEPS_MAX) {
      const some = steps.slice(at, at + WRITE_STEPS_MAX);
      this.#transaction.step(mutationRequest(this.#key, "stream", some));
    }
  }
}

/** In a transaction, pages yield a promise only to let other work run, which is optional. */
function* withoutPauses(pages: Pages): Iterable<readonly Part[]> {
  for (const page of pages) if (!(page instanceof Promise)) yield page;
}

export function wordsOf(value: Uint8Array): readonly string[] {
  return bytesToBinary(value).split(" ");
}

/** Returns the numbers of each concurrent version of a part, newest first. */
export function versionsOf(snapshot: KeySnapshot, name: string): readonly (readonly bigint[])[] {
  return snapshot.siblings(name).map((value) => wordsOf(value).map(BigInt));
}

export function idReply(name: string): string {
  return formatId(decodeId(name));
}

export function entryReply([name, value]: Part): RespReply {
  return [idReply(name), fieldsOf(value)];
}
