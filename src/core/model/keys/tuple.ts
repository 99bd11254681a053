/**
 * Tuple keys. The first part of a tuple is the partition key, and the others form the sort key:
 *
 *     ["ada", 17, "a"]     "orders,/" 02 "ada" 00 | 01 c0 31 00 00 00 00 00 00 | 02 "a" 00
 *
 * All parts have the encoding of `tuple-part.ts`. Byte order is therefore value order, and one
 * tuple is a prefix of another exactly when its key is. Each tuple has one encoding. A number in
 * the first part is placed like its decimal text.
 */
import { assert } from "../../base/assert.ts";
import { binaryToBytes, bytesToBinary, fromBinary, toBinary } from "../../base/utf8.ts";
import type { Key, KeyBounds } from "./key.ts";
import {
  bucketOf,
  checkKey,
  CHUNK_ID_BYTES_MAX,
  keyspaceOf,
  kindOf,
  keyspace,
  partitionKeyOf,
  chunkIdOf,
  headerKeyOf,
  chunkPrefix,
  userKeyOf,
} from "./key.ts";
import {
  BYTES,
  encodeNumberPart,
  encodePartText,
  NUMBER,
  numberPartAt,
  partEnd,
  partTextAt,
  STRING,
} from "./tuple-part.ts";

export type TuplePart = string | number | Uint8Array;
export type Tuple = readonly TuplePart[];

/** The limit on the encoded tuple, which excludes the keyspace. */
export const TUPLE_BYTES_MAX = 1024;

const LONE_SURROGATE = /\p{Surrogate}/u;

/**
 * Builds the key of a tuple that was already validated. The key is also the prefix of the keys of
 * all longer tuples that start with these parts.
 */
export function tupleKeyOf(bucket: string, tuple: Tuple): Key {
  const problem = checkTuple(bucket, tuple);
  assert(problem === undefined, problem ?? "");
  return encode(bucket, tuple);
}

/** Validates a bucket name and a tuple. Returns an error message, or undefined. */
export function checkTuple(bucket: string, tuple: readonly unknown[]): string | undefined {
  if (tuple.length === 0) return "a tuple key needs at least one part";
  for (const [index, part] of tuple.entries()) {
    const problem = checkPart(part);
    if (problem !== undefined) return `part ${index + 1} of the tuple key ${problem}`;
  }
  const first = tuple[0] as TuplePart;
  if (typeof first !== "number" && first.length === 0) {
    return "the first part of a tuple key cannot be empty";
  }
  const bucketProblem = checkKey(bucket, STRING);
  if (bucketProblem !== undefined) return bucketProblem;
  const { length } = userKeyOf(encode(bucket, tuple as Tuple));
  if (length <= TUPLE_BYTES_MAX) return undefined;
  return `a tuple key has at most ${TUPLE_BYTES_MAX} encoded bytes, got ${length}`;
}

/** Returns the parts of a valid tuple key. */
export function tupleOf(key: Key): TuplePart[] {
  const tuple = decode(key);
  assert(tuple !== undefined, "the key is not a tuple key");
  return tuple;
}

/** The collection of the last chunk. A large write has thousands of chunks of the same one. */
const lastValid = { header: undefined as Key | undefined, prefix: "" };

/** Returns true if a binary string is a valid key of any kind. */
export function isValidKey(text: string): text is Key {
  const key = text as Key;
  if (keyspaceOf(key) === "") return false;
  if (checkKey(bucketOf(key), partitionKeyOf(key)) !== undefined) return false;
  const kind = kindOf(key);
  if (kind === "plain") return true;
  if (kind === "chunk") {
    const { length } = chunkIdOf(key);
    if (length < 1 || length > CHUNK_ID_BYTES_MAX) return false;
    const header = headerKeyOf(key);
    if (header !== lastValid.header) {
      if (!isValidKey(header)) return false;
      lastValid.header = header;
      lastValid.prefix = chunkPrefix(header);
    }
    return key.startsWith(lastValid.prefix);
  }
  if (userKeyOf(key).length > TUPLE_BYTES_MAX) return false;
  const tuple = decode(key);
  return tuple !== undefined && encode(bucketOf(key), tuple) === key;
}

/**
 * Returns true if a prefix selects a key, or every key that another prefix selects. Listings,
 * grants and restores all use this rule.
 *
 *     ""                        every key
 *     "orders/"                 every key of the bucket
 *     "orders/ada"              the plain keys that start with these bytes
 *     the key of ["ada", 17]    the tuple keys that start with these whole parts
 *
 * A chunk is selected together with its collection.
 */
export function isSelected(key: string, prefix: string): boolean {
  if (key.startsWith(prefix)) return true;
  const kind = kindOf(key);
  if (kind === "tuple") return prefix === `${bucketOf(key)}/`;
  return kind === "chunk" && isValidKey(key) && isSelected(headerKeyOf(key), prefix);
}

/**
 * Returns a key without its bucket, for people to read: `user:7`, `["ada",17,0x00ff]` or
 * `scores (chunk 0a)`. Bytes that are not UTF-8 are replaced.
 */
export function formatUserKey(key: Key): string {
  const kind = kindOf(key);
  if (kind === "tuple") return `[${tupleOf(key).map(formatPart).join(",")}]`;
  if (kind === "plain") return fromBinary(userKeyOf(key));
  return `${formatUserKey(headerKeyOf(key))} (chunk ${hex(binaryToBytes(chunkIdOf(key)))})`;
}

function formatPart(part: TuplePart): string {
  return part instanceof Uint8Array ? `0x${hex(part)}` : JSON.stringify(part);
}

function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

function checkPart(part: unknown): string | undefined {
  if (typeof part === "number") {
    return Number.isFinite(part) ? undefined : `must be a finite number, got ${part}`;
  }
  if (typeof part === "string") {
    return LONE_SURROGATE.test(part) ? "contains a lone surrogate" : undefined;
  }
  if (part instanceof Uint8Array) return undefined;
  return `must be a string, a number or bytes, got ${part === null ? "null" : typeof part}`;
}

function encode(bucket: string, tuple: Tuple): Key {
  let key = keyspace(bucket, "tuple");
  for (const part of tuple) key += encodePart(part);
  return key as Key;
}

/** Encodes a part as its type byte and its value. */
export function encodePart(part: TuplePart): string {
  if (typeof part === "number") return encodeNumberPart(part);
  return typeof part === "string"
    ? encodePartText(STRING, toBinary(part))
    : encodePartText(BYTES, bytesToBinary(part));
}

/** Returns the bounds of the parts that have the type of the one at the start of `rest`. */
export function partTypeBoundsOf(rest: string): KeyBounds {
  return { from: rest[0]!, to: String.fromCharCode(rest.charCodeAt(0) + 1) };
}

/** Accepts some text that `encode` never returns. `isValidKey` detects it by encoding again. */
function decode(key: Key): TuplePart[] | undefined {
  const tuple: TuplePart[] = [];
  for (let at = key.indexOf("/") + 1; at < key.length; at = partEnd(key, at)) {
    const type = key[at]!;
    const part = type === NUMBER ? numberPartAt(key, at) : textOf(type, partTextAt(key, at));
    if (typeof part === "number" && !Number.isFinite(part)) return undefined;
    tuple.push(part);
  }
  return tuple;
}

function textOf(type: string, binary: string): TuplePart {
  return type === STRING ? fromBinary(binary) : binaryToBytes(binary);
}
