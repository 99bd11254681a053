/**
 * The entries that a value has in a secondary index, and their order.
 *
 *     entry      the encoded value of each path:   "open", 17  →  02 "open" 00 | 01 c0 31 00 …
 *     position   entry, cut at 512 bytes | the key without its bucket | length of that key u16
 *
 * Numbers and strings are encoded like the parts of a tuple key. Null, false and true sort before
 * them. A missing field, an empty array and an object count as null.
 */
import { type JsonObject, objectOf, valuesAt } from "../../base/json-fields.ts";
import { fromBinary } from "../../base/utf8.ts";
import { type CausalRecord, EXPIRING, REGISTER } from "../causality/record.ts";
import { registerValue } from "../causality/register.ts";
import { ENTRY_BYTES_MAX, PARTITION_KEY_PATH } from "./index-definition.ts";
import { bucketOf, type Key, type KeyBounds, kindOf, userKeyOf } from "../keys/key.ts";
import { encodePart, partTypeBoundsOf, tupleOf, type TuplePart } from "../keys/tuple.ts";

export type EntryValue = TuplePart | boolean | null;

/** The part of a query's result that lies between two positions. */
export interface IndexSpan {
  readonly paths: readonly string[];
  readonly reverse: boolean;
  /** The entries that the whole query selects. */
  readonly entries: KeyBounds;
  readonly positions: KeyBounds;
}

/** Arrays give a value one entry for each combination of their elements, up to this many. */
export const VALUE_ENTRIES_MAX = 1_000;
/** Sorts after every entry or position that starts with the text before it. */
export const AFTER_ALL = "\xff";

const NULL = "\x00\x00";
const [FALSE, TRUE] = ["\x00\x01", "\x00\x02"];
const LENGTH_BYTES = 2;

export function encodeEntry(values: readonly EntryValue[]): string {
  return values.map(encodeValue).join("");
}

/** Returns the bounds of the values that have the type of the one at the start of `rest`. */
export function typeBoundsOf(rest: string): KeyBounds {
  if (rest.startsWith(NULL)) return { from: NULL, to: FALSE };
  return rest < TRUE + AFTER_ALL ? { from: FALSE, to: TRUE + AFTER_ALL } : partTypeBoundsOf(rest);
}

/** Returns the siblings that are JSON objects, including those that have expired. */
export function objectsOf({ dots }: CausalRecord): readonly JsonObject[] {
  return dots.flatMap((dot) => {
    const isValue = dot.path === "" && (dot.kind === REGISTER || dot.kind === EXPIRING);
    const object = isValue ? objectOf(registerValue(dot)) : undefined;
    return object === undefined ? [] : [object];
  });
}

/** Returns the encoded values at each path. An entry is one choice from each list. */
export function choicesOf(
  key: Key,
  object: JsonObject,
  paths: readonly string[],
): readonly (readonly string[])[] {
  return paths.map((path) => {
    if (path === PARTITION_KEY_PATH) return [encodeValue(firstPartOf(key))];
    const values = valuesAt(object, path);
    if (values.length <= 1) return [encodeValue(values[0])];
    return [...new Set(values.map(encodeValue))];
  });
}

/** Returns the values that form one of the entries of an object. */
export function valuesOfEntry(
  key: Key,
  object: JsonObject,
  paths: readonly string[],
  entry: string,
): readonly unknown[] {
  let at = 0;
  return paths.map((path) => {
    const values = path === PARTITION_KEY_PATH ? [firstPartOf(key)] : valuesAt(object, path);
    const value = values.find((each) => entry.startsWith(encodeValue(each), at));
    at += encodeValue(value).length;
    return value;
  });
}

/** Returns undefined if there are more than `VALUE_ENTRIES_MAX`. */
export function entriesOf(choices: readonly (readonly string[])[]): readonly string[] | undefined {
  let entries = choices[0]!;
  for (let at = 1; at < choices.length; at++) {
    const values = choices[at]!;
    if (entries.length * values.length > VALUE_ENTRIES_MAX) return undefined;
    const longer: string[] = [];
    for (const entry of entries) for (const value of values) longer.push(entry + value);
    entries = longer;
  }
  return entries.length > VALUE_ENTRIES_MAX ? undefined : entries;
}

/** Like `entriesOf`, without the entries that a unique index exempts. */
export function uniqueEntriesOf(
  choices: readonly (readonly string[])[],
): readonly string[] | undefined {
  return entriesOf(choices.map((values) => values.filter((value) => value !== NULL)));
}

/** Returns the first entry within the bounds, in the given direction, without listing all. */
export function firstEntryOf(
  choices: readonly (readonly string[])[],
  { from, to }: KeyBounds,
  isReverse: boolean,
): string | undefined {
  const ordered = choices.map((values) => values.toSorted());
  if (isReverse) for (const values of ordered) values.reverse();
  const complete = (start: string, at: number): string | undefined => {
    if (start >= to || start + AFTER_ALL <= from) return undefined;
    if (at === ordered.length) return start >= from ? start : undefined;
    for (const value of ordered[at]!) {
      const entry = complete(start + value, at + 1);
      if (entry !== undefined) return entry;
    }
    return undefined;
  };
  return complete("", 0);
}

export function positionOf(entry: string, key: Key): string {
  const suffix = key.slice(bucketOf(key).length);
  const length = String.fromCharCode(suffix.length >>> 8, suffix.length & 0xff);
  return entry.slice(0, ENTRY_BYTES_MAX) + suffix + length;
}

/**
 * Returns the position of a key that has this value, if it belongs to the span. A value with
 * several matching entries has the position of the first, so that a query returns it only once.
 */
export function positionIn(span: IndexSpan, key: Key, value: Uint8Array): string | undefined {
  const { paths, reverse, entries, positions } = span;
  const object = objectOf(value);
  const entry = object && firstEntryOf(choicesOf(key, object, paths), entries, reverse);
  if (entry === undefined) return undefined;
  const position = positionOf(entry, key);
  return position >= positions.from && position < positions.to ? position : undefined;
}

export function keyAt(bucket: string, position: string): Key {
  return (bucket + position.slice(keyStartOf(position), -LENGTH_BYTES)) as Key;
}

/** Returns the entry of a position, which may be cut. */
export function entryAt(position: string): string {
  return position.slice(0, keyStartOf(position));
}

/** Returns bounds that have the positions of all entries within the given ones. */
export function positionBounds({ from, to }: KeyBounds): KeyBounds {
  const isCut = to.length > ENTRY_BYTES_MAX;
  return {
    from: from.slice(0, ENTRY_BYTES_MAX),
    to: isCut ? to.slice(0, ENTRY_BYTES_MAX) + AFTER_ALL : to,
  };
}

function keyStartOf(position: string): number {
  const end = position.length - LENGTH_BYTES;
  return end - ((position.charCodeAt(end) << 8) | position.charCodeAt(end + 1));
}

function encodeValue(value: unknown): string {
  if (typeof value === "boolean") return value ? TRUE : FALSE;
  const isPart =
    typeof value === "string" || typeof value === "number" || value instanceof Uint8Array;
  return isPart ? encodePart(value) : NULL;
}

function firstPartOf(key: Key): TuplePart {
  return kindOf(key) === "tuple" ? tupleOf(key)[0]! : fromBinary(userKeyOf(key));
}
