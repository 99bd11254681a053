/** The client API of streams, which the Redis stream commands share. */
import type { Part } from "../../../core/model/crdt/part.ts";
import {
  decodeId,
  ENTRIES,
  ID_MAX,
  idRange,
  matchId,
  section,
} from "../../../core/model/crdt/stream-entries.ts";
import {
  type ChangeOptions,
  checkNames,
  checkOptions,
  type GetOptions,
  invalidOption,
} from "../../request/call-options.ts";
import { type Codec, encodeWith } from "../../request/codec.ts";
import { type CollectionHandle, operandOf } from "./collection-handle.ts";
import { decodeFields, entryIdOf } from "./entry-fields.ts";
import { rangeOf } from "./page-options.ts";
import { TRIM_STREAM_SIGNATURE, XADD_SIGNATURE } from "../../../core/commands/signatures.ts";

/** An entry of a {@link Stream}. */
export interface StreamEntry<V> {
  /** The time of the append in milliseconds and a sequence number, such as `1767225600000-7`. */
  readonly id: string;
  /** The fields and their values. */
  readonly fields: Record<string, V>;
}

/** Selects entries of a stream. A bound is an ID, or a Unix time in milliseconds. */
export interface StreamSelection {
  /** The lowest ID to include, in either direction. */
  readonly start?: string | number | undefined;
  /** Includes only the IDs above this one. Pass the last ID that you have read. */
  readonly after?: string | undefined;
  /** The lowest ID to exclude, in either direction. */
  readonly end?: string | number | undefined;
  /** Returns the newest entry first. */
  readonly reverse?: boolean | undefined;
  /** The maximum number of entries. Entries with the same ID as the last one are added. */
  readonly limit?: number | undefined;
}

/** Selects the entries that {@link Stream.trim} keeps. If both are set, both apply. */
export interface StreamRetention {
  /** Keeps at most this many of the newest entries. */
  readonly maxSize?: number | undefined;
  /** Keeps the entries from this ID or Unix time in milliseconds on. */
  readonly start?: string | number | undefined;
}

/** Options for {@link Stream.append}. */
export interface AppendOptions extends ChangeOptions {
  /** Also removes the oldest entries, so that at most this many remain. */
  readonly maxSize?: number | undefined;
}

const SELECTION: ReadonlySet<string> = new Set(["start", "after", "end", "reverse", "limit"]);
const RETENTION: ReadonlySet<string> = new Set(["maxSize", "start"]);

/**
 * A log of entries in the order of their IDs. Concurrent appends all take effect. Get one from
 * {@link Bucket.stream}.
 *
 * @example
 * ```ts
 * const id = await db.stream("logins").append({ user: "ada" }, { maxSize: 1_000 });
 * await db.stream("logins").entries({ start: id }); // [{ id, fields: { user: "ada" } }]
 * ```
 */
export class Stream<V, Input = V, Limits = unknown> {
  readonly #collection: CollectionHandle;
  readonly #codec: Codec<V, Input>;

  constructor(collection: CollectionHandle, codec: Codec<V, Input>) {
    this.#collection = collection;
    this.#codec = codec;
  }

  /** Appends an entry with at least one field, and returns its ID. */
  async append(
    fields: Readonly<Record<string, Input>>,
    options?: AppendOptions & Limits,
  ): Promise<string> {
    const { maxSize, ...rest }: AppendOptions = checkOptions("append", options);
    const isRecord = typeof fields === "object" && !(Symbol.iterator in (fields ?? []));
    const items = Object.entries(isRecord ? fields : {}).flatMap(([field, value]) => {
      return [operandOf(field), encodeWith(this.#codec, value, field).slice()];
    });
    if (items.length === 0) throw invalidOption("fields", "an object with properties", fields);
    const head = maxSize === undefined ? ["*"] : ["MAXLEN", `${checkedSize(maxSize, 1)}`, "*"];
    return (await this.#collection.mutate(
      XADD_SIGNATURE,
      [...head.map(operandOf), ...items],
      rest,
    ))!;
  }

  /** Removes the oldest entries, and returns their number. */
  async trim(keep: StreamRetention, options?: ChangeOptions & Limits): Promise<number> {
    checkNames("trim", keep, RETENTION);
    const { maxSize = Number.MAX_SAFE_INTEGER, start = 0 } = keep;
    if ((keep.maxSize ?? keep.start) === undefined) {
      throw invalidOption("the argument of trim", "an object with maxSize or start", keep);
    }
    const [maxLength, minId] = [checkedSize(maxSize, 0), idOf("start", start)];
    return this.#collection.mutate(TRIM_STREAM_SIGNATURE, { maxLength, minId }, options);
  }

  /** Returns the number of entries, which is 0 if the key does not exist. */
  size(options?: GetOptions & Limits): Promise<number> {
    return this.#collection.count(section(ENTRIES), options);
  }

  /** Returns the selected entries in order, or all of them. */
  async entries(
    selection?: StreamSelection,
    options?: GetOptions & Limits,
  ): Promise<StreamEntry<V>[]> {
    const entries: StreamEntry<V>[] = [];
    for await (const entry of this.scan(selection, options)) entries.push(entry);
    return entries;
  }

  /** Iterates over the selected entries, and reads them a page at a time. */
  async *scan(
    selection: StreamSelection = {},
    options?: GetOptions & Limits,
  ): AsyncGenerator<StreamEntry<V>, undefined> {
    checkNames("the selection of entries", selection, SELECTION);
    const { start = 0, after, end, ...order } = selection;
    const { reverse = false, limit = Infinity } = rangeOf(order, ["reverse", "limit"]);
    const first = idOf("start", start);
    const next = after === undefined ? 0n : idOf("after", after) + 1n;
    const last = end === undefined ? ID_MAX : idOf("end", end) - 1n;
    const ids = idRange(ENTRIES, first > next ? first : next, last);
    const range = { ...ids, reverse, limit: limit && limit + 1 };
    let [count, lastId] = [0, ""];
    for await (const part of this.#collection.read(range, options)) {
      if (count++ < limit) {
        const entry = this.#entry(part);
        lastId = entry.id;
        yield entry;
      } else if (entryIdOf(part[0]) === lastId) {
        // A reader that continues after this ID would skip the other entries that have it.
        const id = decodeId(part[0].slice(ENTRIES.length));
        const rest = { ...idRange(ENTRIES, id, id), [reverse ? "max" : "min"]: { name: part[0] } };
        for await (const each of this.#collection.read({ ...rest, reverse }, options)) {
          yield this.#entry(each);
        }
      }
    }
  }

  #entry([name, value]: Part): StreamEntry<V> {
    return { id: entryIdOf(name), fields: decodeFields(this.#codec, value) };
  }
}

function idOf(name: string, bound: string | number): bigint {
  const id = matchId(String(bound));
  if (id !== undefined) return id;
  throw invalidOption(name, "the ID of an entry, or a time in whole milliseconds", bound);
}

function checkedSize(maxSize: number, least: number): number {
  if (Number.isSafeInteger(maxSize) && maxSize >= least) return maxSize;
  throw invalidOption("maxSize", `an integer from ${least}`, maxSize);
}
