/**
 * The two requests on which counters and collections are built: a query of some parts of a key, and
 * a mutation of them. A part is one field or member.
 */
import { assert, AssertionFailure } from "../../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { fromBinary, toBinary } from "../../../core/base/utf8.ts";
import { decodeRecord } from "../../../core/model/causality/record-codec.ts";
import type { CausalRecord } from "../../../core/model/causality/record.ts";
import type { KeySummary, Part, Answer } from "../../../core/model/crdt/answer.ts";
import { partPath, type DataType } from "../../../core/model/crdt/data-type.ts";
import { type MutationStep, encodeMutation } from "../../../core/model/crdt/mutation.ts";
import { encodeQuery } from "../../../core/model/crdt/query.ts";
import type { PartRange, Selection } from "../../../core/model/crdt/selection.ts";
import {
  type AnyOptions,
  type ChangeOptions,
  type GetOptions,
  checkOptions,
  checkTtl,
  invalidOption,
} from "../../request/call-options.ts";
import type { SuccessOutcome } from "../../request/call.ts";
import {
  type CollectionPage,
  encodeCursor,
  ORDER_OPTIONS,
  pageRangeOf,
  rangeOf,
  SCORE_OPTIONS,
  type Selector,
} from "./page-options.ts";
import { rangeAfter, restOfRange } from "./range-pages.ts";
import { ENTRIES, section } from "../../../core/model/crdt/stream-entries.ts";
import { readableEntries } from "./entry-fields.ts";
import { type KeyRef, sendRequest } from "../key-request.ts";

/** Sends an encoded query or mutation of one key. */
export type SendParts = (
  operation: "query" | "mutate",
  value: Uint8Array,
  options: AnyOptions,
) => Promise<Answer>;

export interface PartsPage {
  readonly parts: readonly Part[];
  readonly summary: KeySummary;
}

export class CollectionHandle {
  /** Undefined for a handle that only reads, and accepts any type. */
  readonly #shape: DataType | undefined;
  readonly #send: SendParts;

  constructor(shape: DataType | undefined, send: SendParts) {
    this.#shape = shape;
    this.#send = send;
  }

  /** Returns the names and values of the requested parts that exist, or the value of a text. */
  async query(
    options: GetOptions | undefined,
    names?: readonly string[],
  ): Promise<ReadonlyMap<string, Uint8Array>> {
    const dataType = this.#shape;
    const paths = names?.map((name) => this.path(name));
    const checked = checkOptions("get", options);
    return this.#visible(await this.#send("query", encodeQuery({ dataType, paths }), checked));
  }

  /** Like `query`, with names that are binary strings. */
  async parts(
    names: readonly string[],
    options: GetOptions,
  ): Promise<ReadonlyMap<string, Uint8Array>> {
    const paths = names.map((name) => partPath(this.#shape!, name));
    const query = encodeQuery({ dataType: this.#shape, paths });
    const { parts } = await this.#send("query", query, options);
    return new Map(parts.map(([name, value]) => [name, value]));
  }

  /** Applies the steps and returns the previous values of the parts that they name. */
  async mutate(
    steps: readonly MutationStep[],
    options: ChangeOptions | undefined,
  ): Promise<ReadonlyMap<string, Uint8Array>> {
    const dataType = this.#shape;
    const checked = checkOptions("mutate", options);
    return this.#visible(await this.#send("mutate", encodeMutation({ dataType, steps }), checked));
  }

  /** Like `mutate`, but returns the previous parts in order, and the previous summary. */
  async change(
    steps: readonly MutationStep[],
    options: ChangeOptions | undefined,
  ): Promise<PartsPage> {
    const value = encodeMutation({ dataType: this.#shape, steps });
    const checked = checkOptions("mutate", options);
    return this.#send("mutate", value, checked);
  }

  async select(select: Selection, options: GetOptions | undefined): Promise<PartsPage> {
    const range = select.kind === "range" ? select.range : undefined;
    const dataType = this.#shape ?? (range?.by === "score" ? "sorted-set" : undefined);
    return this.#send("query", encodeQuery({ dataType, select }), checkOptions("get", options));
  }

  async size(options: GetOptions | undefined): Promise<number> {
    return (await this.select({ kind: "summary" }, options)).summary.size;
  }

  async page(
    selector: Selector,
    options: GetOptions | undefined,
  ): Promise<PartsPage & { readonly cursor: string | undefined }> {
    let range = pageRangeOf(selector, this.#shape);
    let { parts, summary } = await this.select({ kind: "range", range }, options);
    const isStream = summary.dataType === "stream";
    if (isStream) {
      // The groups of a stream are parts too, but not members.
      if (range.by === "rank") range = { ...range, ...section(ENTRIES) };
      ({ parts, summary } = await this.select({ kind: "range", range }, options));
      summary = { ...summary, size: await this.count(section(ENTRIES), options) };
    }
    const last = parts.at(-1);
    const hasMore = last !== undefined && parts.length < summary.count - (range.offset ?? 0);
    const cursor = hasMore ? encodeCursor(rangeAfter(summary.dataType!, range, last)) : undefined;
    return { parts: isStream ? readableEntries(parts) : parts, summary, cursor };
  }

  async count(range: PartRange, options: GetOptions | undefined): Promise<number> {
    return (await this.select({ kind: "range", range: { ...range, limit: 0 } }, options)).summary
      .count;
  }

  async pageOf<Item>(
    selector: Selector,
    options: GetOptions | undefined,
    toItem: (part: Part) => Item,
  ): Promise<CollectionPage<Item>> {
    const { parts, summary, cursor } = await this.page(selector, options);
    return { items: parts.map(toItem), size: summary.size, cursor };
  }

  /** Yields the selected parts, with one request for each page. */
  async *scan<Item>(
    selector: Selector,
    options: GetOptions | undefined,
    toItem: (part: Part) => Item,
  ): AsyncGenerator<Item, undefined> {
    const shape = this.#shape;
    const names = shape === "sorted-set" ? [...ORDER_OPTIONS, ...SCORE_OPTIONS] : ORDER_OPTIONS;
    for await (const part of this.read(rangeOf(selector, names), options)) yield toItem(part);
  }

  /** Like `scan`, for a range that is already valid. */
  async *read(first: PartRange, options: GetOptions | undefined): AsyncGenerator<Part, undefined> {
    let range: PartRange | undefined = first;
    while (range !== undefined) {
      const page: PartsPage = await this.select({ kind: "range", range }, options);
      yield* page.parts;
      range = restOfRange(range, page.parts, page.summary);
    }
  }

  async collect<Item>(
    selector: Selector,
    options: GetOptions | undefined,
    toItem: (part: Part) => Item,
  ): Promise<Item[]> {
    const items: Item[] = [];
    for await (const item of this.scan(selector, options, toItem)) items.push(item);
    return items;
  }

  /** Sets the collection's TTL, or removes it if undefined. It has no effect on a missing key. */
  async expire(ttlMs: number | undefined, options: ChangeOptions | undefined): Promise<void> {
    await this.mutate([expiryStep(ttlMs ?? Infinity)], options);
  }

  path(name: string): string {
    if (typeof name !== "string") throw invalidOption("a member or field name", "a string", name);
    return partPath(this.#shape!, toBinary(name));
  }

  #visible({ parts }: Answer): ReadonlyMap<string, Uint8Array> {
    return new Map(parts.map(([name, value]) => [fromBinary(name), value]));
  }
}

/** Returns the step that sets the TTL of a key, or removes it for Infinity. */
export function expiryStep(ttlMs: number): MutationStep {
  if (ttlMs === Infinity) return { kind: "expire-at", untilMs: 0 };
  checkTtl(ttlMs);
  return { kind: "expire-after", ms: ttlMs };
}

/** Returns a handle that sends each query and mutation as a request. */
export function requestHandle(ref: KeyRef, shape: DataType | undefined): CollectionHandle {
  return new CollectionHandle(shape, (operation, value, options) => {
    return sendRequest(ref, { operation, value }, options, answerOf);
  });
}

/** Returns the answer to a query or a mutation. */
export function answerOf(done: SuccessOutcome): Answer {
  if (done.kind === "parts") return done;
  throw new AssertionFailure(`expected collection parts, got outcome ${done.kind}`);
}

/** The query for the record of a key's own row. Pass its outcome to `storedRecordOf`. */
export const RECORD_QUERY: Uint8Array = encodeQuery({
  dataType: undefined,
  select: { kind: "record" },
});

export function storedRecordOf(done: SuccessOutcome): CausalRecord {
  const record = decodeRecord(answerOf(done).parts[0]?.[1] ?? EMPTY_BYTES);
  assert(record !== undefined, "the response to a query has no valid record");
  return record;
}
