/** The options that select members of a collection, and the cursors that continue a page. */
import { ByteReader, ByteWriter } from "../../../core/base/bytes.ts";
import type { DataType } from "../../../core/model/crdt/data-type.ts";
import { type PartRange, readRange, writeRange } from "../../../core/model/crdt/part-range.ts";
import { checkNames, invalidOption } from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";

/** Selects the order and number of members. */
export interface OrderOptions {
  /** Starts at the end, which in a sorted set is the highest score. The default is false. */
  readonly reverse?: boolean | undefined;
  /** The number of members to skip, which costs no more than skipping none. The default is 0. */
  readonly offset?: number | undefined;
  /** The maximum number of members to return. The default is 100 for a page, and otherwise all. */
  readonly limit?: number | undefined;
}

/** Selects the members of a sorted set by score. Both bounds are inclusive. */
export interface ScoreRange {
  readonly min?: number | undefined;
  readonly max?: number | undefined;
}

/** Selects one page of a collection. */
export interface PageOptions extends OrderOptions {
  /** The cursor of the previous page. Pass the same `reverse`, `min` and `max`, and no `offset`. */
  readonly cursor?: string | undefined;
}

/** One page of a collection. It can have fewer items than `limit` and still not be the last. */
export interface CollectionPage<Item> {
  readonly items: Item[];
  /** The number of members of the whole collection. */
  readonly size: number;
  /** Continues after the last item, even if that is deleted. It is undefined on the last page. */
  readonly cursor: string | undefined;
}

export type Selector = PageOptions & ScoreRange;

const PAGE_LIMIT_DEFAULT = 100;
export const SCORE_OPTIONS: readonly (keyof Selector)[] = ["min", "max"];
export const ORDER_OPTIONS: readonly (keyof Selector)[] = ["reverse", "offset", "limit"];

/** Validates the options, which may be only those in `names`, and returns their range. */
export function rangeOf(selector: Selector, names: readonly (keyof Selector)[]): PartRange {
  checkNames("the selection of members", selector, new Set(names));
  const { reverse = false, offset = 0, limit, min, max } = selector;
  if (typeof reverse !== "boolean") throw invalidOption("reverse", "true or false", reverse);
  for (const [name, count] of Object.entries({ offset, limit: limit ?? 0 })) {
    if (!Number.isInteger(count) || count < 0) {
      throw invalidOption(name, "an integer from 0", count);
    }
  }
  for (const [name, score = 0] of Object.entries({ min, max })) {
    if (typeof score !== "number" || Number.isNaN(score)) {
      throw invalidOption(name, "a number", score);
    }
  }
  const window = { reverse, offset, limit: limit ?? Infinity };
  if (min === undefined && max === undefined) return { by: "rank", start: 0, stop: -1, ...window };
  return {
    by: "score",
    min: { score: min ?? -Infinity },
    max: { score: max ?? Infinity },
    ...window,
  };
}

/** Like `rangeOf`, for one page. `dataType` is undefined if the key may have any type. */
export function pageRangeOf(selector: Selector, dataType: DataType | undefined): PartRange {
  const hasScores = dataType === undefined || dataType === "sorted-set";
  const first = rangeOf(selector, [
    ...ORDER_OPTIONS,
    "cursor",
    ...(hasScores ? SCORE_OPTIONS : []),
  ]);
  const { cursor, limit = PAGE_LIMIT_DEFAULT } = selector;
  if (cursor === undefined) return { ...first, limit };
  if (first.offset !== 0) throw invalidOption("offset", "omitted with a cursor", first.offset);
  const rest = decodeCursor(cursor);
  if (rest !== undefined && continues(rest, first)) return { ...rest, limit };
  throw new GrammeError("INVALID_ARGUMENT", "the cursor does not belong to this selection", {
    remedy: "Pass the unmodified cursor of the previous page, with the same reverse, min and max",
  });
}

/** A cursor is the encoded range of the remaining members. */
export function encodeCursor(rest: PartRange): string {
  const writer = new ByteWriter();
  writeRange(writer, { ...rest, offset: 0, limit: Infinity });
  return Buffer.from(writer.finish()).toString("base64url");
}

function decodeCursor(cursor: string): PartRange | undefined {
  if (typeof cursor !== "string") return undefined;
  const reader = new ByteReader(Buffer.from(cursor, "base64url"));
  const range = readRange(reader);
  return reader.finished ? range : undefined;
}

/** Returns true if both ranges run in the same direction to the same end. */
function continues(rest: PartRange, first: PartRange): boolean {
  const endOf = (range: PartRange): number => {
    const end = range.by === "score" ? (range.reverse === true ? range.min : range.max) : undefined;
    return end?.score ?? (range.reverse === true ? -Infinity : Infinity);
  };
  return rest.reverse === first.reverse && endOf(rest) === endOf(first);
}
