/** Sends the commands of a counter or a collection. A part is one field or member. */
import { assert } from "../../../core/base/assert.ts";
import { toBinary, binaryToBytes } from "../../../core/base/utf8.ts";
import { decodeRecord } from "../../../core/model/causality/record-codec.ts";
import type { CausalRecord } from "../../../core/model/causality/record.ts";
import type { Part } from "../../../core/model/crdt/part.ts";
import type { DataType } from "../../../core/model/crdt/data-type.ts";
import type { PartRange } from "../../../core/model/crdt/part-range.ts";
import {
  type AnyOptions,
  type ChangeOptions,
  type GetOptions,
  checkOptions,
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
import { callOf, type CommandCall, type CommandSignature } from "../../../core/commands/command.ts";
import type { FoundParts } from "../../../core/commands/fields.ts";
import {
  type FoundRange,
  READ_RECORD_SIGNATURE,
  READ_PARTS_SIGNATURE,
  READ_RANGE_SIGNATURE,
  REMOVE_PARTS_SIGNATURE,
  ADD_SIGNATURE,
} from "../../../core/commands/signatures.ts";
import { replyOf } from "../../../core/protocol/outcomes.ts";
import { readableEntries } from "./entry-fields.ts";
import { type KeyRef, sendCommand } from "../key-request.ts";

/** Sends a command for one key. The input is not copied, so it must not hold a caller's bytes. */
type SendCommand = <Reply>(call: CommandCall<Reply>, options: AnyOptions) => Promise<Reply>;

export class CollectionHandle {
  /** Undefined for a handle that only reads, and accepts any type. */
  readonly #shape: DataType | undefined;
  readonly #send: SendCommand;

  constructor(shape: DataType | undefined, send: SendCommand) {
    this.#shape = shape;
    this.#send = send;
  }

  query<Input, Reply>(
    command: CommandSignature<Input, Reply>,
    input: NoInfer<Input>,
    options: GetOptions | undefined,
  ): Promise<Reply> {
    return this.#send(callOf(command, input), checkOptions("get", options));
  }

  /** In a transaction, the command runs with the commit, and the reply is undefined. */
  mutate<Input, Reply>(
    command: CommandSignature<Input, Reply>,
    input: NoInfer<Input>,
    options: ChangeOptions | undefined,
  ): Promise<Reply> {
    return this.#send(callOf(command, input), checkOptions("mutate", options));
  }

  /** Stands for a write without members, which Redis commands reject. Returns the size. */
  async writeNothing(options: ChangeOptions | undefined): Promise<number> {
    const found = await this.mutate(
      REMOVE_PARTS_SIGNATURE,
      { dataType: this.#shape!, names: [] },
      options,
    );
    return found?.summary.size;
  }

  /** Adds to a part, or to a counter if `member` is empty, and returns the sum. */
  async add(
    member: string,
    amount: number,
    options: ChangeOptions | undefined,
    ttlMs?: number,
  ): Promise<number> {
    if (typeof amount !== "number") throw invalidOption("amount", "a number", amount);
    const input = { dataType: this.#shape!, name: binaryName(member), amount, ttlMs };
    return this.mutate(ADD_SIGNATURE, input, options);
  }

  /** Returns the values of the named parts that exist. The names are binary strings. */
  async parts(
    names: readonly string[],
    options: GetOptions,
  ): Promise<ReadonlyMap<string, Uint8Array>> {
    const { parts } = await this.query(
      READ_PARTS_SIGNATURE,
      { dataType: this.#shape!, names },
      options,
    );
    return new Map(parts.map(([name, value]) => [name, value]));
  }

  async size(options: GetOptions | undefined): Promise<number> {
    const found = await this.query(
      READ_PARTS_SIGNATURE,
      { dataType: this.#shape!, names: [] },
      options,
    );
    return found.summary.size;
  }

  async page(
    selector: Selector,
    options: GetOptions | undefined,
  ): Promise<FoundParts & { readonly cursor: string | undefined }> {
    let range = pageRangeOf(selector, this.#shape);
    let { parts, summary, count } = await this.#firstPage(range, options);
    const isStream = summary.dataType === "stream";
    if (isStream) {
      // The groups of a stream are parts too, but not members.
      if (range.by === "rank") range = { ...range, ...section(ENTRIES) };
      ({ parts, summary, count } = await this.#firstPage(range, options));
      summary = { ...summary, size: await this.count(section(ENTRIES), options) };
    }
    const last = parts.at(-1);
    const hasMore = last !== undefined && parts.length < count - (range.offset ?? 0);
    const cursor = hasMore ? encodeCursor(rangeAfter(summary.dataType!, range, last)) : undefined;
    return { parts: isStream ? readableEntries(parts) : parts, summary, cursor };
  }

  async count(range: PartRange, options: GetOptions | undefined): Promise<number> {
    return (await this.#firstPage({ ...range, limit: 0 }, options)).count;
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
      const page: FoundRange = await this.#firstPage(range, options);
      yield* page.parts;
      range = restOfRange(range, page);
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

  #firstPage(range: PartRange, options: GetOptions | undefined): Promise<FoundRange> {
    const dataType = this.#shape ?? (range.by === "score" ? "sorted-set" : undefined);
    return this.query(READ_RANGE_SIGNATURE, { dataType, range }, options);
  }
}

/** Returns the name of a member or field as an internal command takes it. */
export function binaryName(name: string): string {
  if (typeof name !== "string") throw invalidOption("a member or field name", "a string", name);
  return toBinary(name);
}

/** Returns a name or another text as a Redis command takes it. */
export function operandOf(text: string): Uint8Array {
  return binaryToBytes(binaryName(text));
}

/** Returns a handle that sends each command as a request. */
export function requestHandle(ref: KeyRef, shape: DataType | undefined): CollectionHandle {
  return new CollectionHandle(shape, (call, options) => sendCommand(ref, call, options));
}

/** The query for the record of a key's own row. Pass its outcome to `storedRecordOf`. */
export const RECORD_QUERY: CommandCall<Uint8Array> = callOf(READ_RECORD_SIGNATURE, undefined);

export function storedRecordOf(done: SuccessOutcome): CausalRecord {
  const record = decodeRecord(replyOf(RECORD_QUERY, done));
  assert(record !== undefined, "the response to a query has no valid record");
  return record;
}
