/**
 * The core's representation of a key: the bucket and the user key in one string.
 *
 *     "carts/user:7"        bucket "carts", user key "user:7"
 *     "carts/a/b"           bucket "carts", user key "a/b": the first slash ends the bucket
 *
 * User keys are bytes. They are held as binary strings, with one character per byte, because a
 * `Map` compares strings by content but arrays by identity. Binary strings sort in byte order, and
 * two keys are equal exactly when their buckets and bytes are equal.
 *
 * The text up to and including the first slash is the key's keyspace. A bucket has three:
 *
 *     "orders/"  user key                                   plain keys
 *     "orders,/" first part | other parts                   tuple keys (tuple.ts)
 *     "orders#/" length u16 | partition key | chunk path    chunks of large collections
 *
 * The last two are ordered: the rows of one partition key are adjacent, and only the partition key
 * decides their placement. That of a tuple is the text of its first part.
 *
 * A chunk path is `length u16 | sort key | chunk ID`, with the sort key of the collection: the type
 * of its first part, and its other parts. That of a plain key is empty. The length keeps the chunks
 * of `"ada"`, `["ada"]` and `["ada", 1]` apart.
 */
import { assert } from "../../base/assert.ts";
import { encodePartText, partEnd, partTextAt } from "./tuple-part.ts";

export type Key = string & { readonly __brand: "Key" };

export const BUCKET_LENGTH_MAX = 64;
export const USER_KEY_BYTES_MAX = 4096;
export const CHUNK_ID_BYTES_MAX = 16;
/** The size of the length that precedes the partition key of a chunk. */
const PARTITION_KEY_LENGTH_BYTES = 2;
const SORT_KEY_LENGTH_BYTES = 2;
/** The longest key is a chunk of a collection with the longest bucket name and user key. */
export const KEY_BYTES_MAX: number =
  BUCKET_LENGTH_MAX +
  2 +
  PARTITION_KEY_LENGTH_BYTES +
  USER_KEY_BYTES_MAX +
  SORT_KEY_LENGTH_BYTES +
  CHUNK_ID_BYTES_MAX;

export type KeyKind = "plain" | "tuple" | "chunk";

/** The keys from `from` up to, but not including, `to`. Both are binary strings. */
export interface KeyBounds {
  readonly from: string;
  readonly to: string;
}

const KEYSPACE_SUFFIX: Readonly<Record<KeyKind, string>> = { plain: "/", tuple: ",/", chunk: "#/" };
const TUPLE_MARK = 0x2c;
const CHUNK_MARK = 0x23;

const BUCKET = /^[A-Za-z0-9._-]{1,64}$/;
const NOT_A_BYTE = /[^\x00-\xff]/;

/** Builds a key from parts that were already validated. Invalid parts fail an assertion. */
export function keyOf(bucket: string, userKey: string): Key {
  const problem = checkKey(bucket, userKey);
  assert(problem === undefined, problem ?? "");
  return `${bucket}/${userKey}` as Key;
}

/**
 * Validates a bucket name and a binary user key. Returns an error message, or undefined if both are
 * valid.
 */
export function checkKey(bucket: string, userKey: string): string | undefined {
  if (!BUCKET.test(bucket)) return bucketProblem(bucket);
  if (userKey.length === 0) return `a key needs 1 to ${USER_KEY_BYTES_MAX} bytes, got 0`;
  if (userKey.length > USER_KEY_BYTES_MAX) {
    return `a key has at most ${USER_KEY_BYTES_MAX} bytes, got ${userKey.length}`;
  }
  const wideAt = userKey.search(NOT_A_BYTE);
  if (wideAt >= 0) {
    const character = userKey.charCodeAt(wideAt);
    return `a key must consist of bytes 0 to 255, got ${character} at position ${wideAt}`;
  }
  return undefined;
}

/** A request asks several times for its bucket, and a new string must be hashed for each lookup. */
const lastBucket = { keyspace: "/", name: "" };

/** Accepts a key of any kind, or a keyspace. */
export function bucketOf(key: string): string {
  if (key.startsWith(lastBucket.keyspace)) return lastBucket.name;
  const slash = key.indexOf("/");
  const name = key.slice(0, isOrderedMark(key.charCodeAt(slash - 1)) ? slash - 1 : slash);
  if (slash > 0) [lastBucket.keyspace, lastBucket.name] = [key.slice(0, slash + 1), name];
  return name;
}

/** Returns the text after the keyspace. For ordered keys, see `partitionKeyOf`. */
export function userKeyOf(key: Key): string {
  return key.slice(key.indexOf("/") + 1);
}

export function keyspace(bucket: string, kind: KeyKind): string {
  return bucket + KEYSPACE_SUFFIX[kind];
}

/** Returns "" for the name of a system row, which has no slash. */
export function keyspaceOf(key: string): string {
  return key.slice(0, key.indexOf("/") + 1);
}

/** Whether the text ends with its first slash. The prefix of a range may, but no key does. */
export function isKeyspace(text: string): boolean {
  return text.endsWith("/") && text.indexOf("/") === text.length - 1;
}

/** Accepts a key, a keyspace, or a prefix that includes the keyspace. */
export function kindOf(key: string): KeyKind {
  const mark = key.charCodeAt(key.indexOf("/") - 1);
  if (mark === TUPLE_MARK) return "tuple";
  return mark === CHUNK_MARK ? "chunk" : "plain";
}

export function isOrdered(key: string): boolean {
  return kindOf(key) !== "plain";
}

/** Returns true if this character, placed before the first slash, marks an ordered keyspace. */
export function isOrderedMark(code: number): boolean {
  return code === TUPLE_MARK || code === CHUNK_MARK;
}

/** Returns the text with which the chunks or ordered system rows of a partition key start. */
export function orderedPrefix(
  bucket: string,
  kind: "tuple" | "chunk",
  partitionKey: string,
): string {
  return keyspace(bucket, kind) + withLength(partitionKey);
}

function withLength(text: string): string {
  return String.fromCharCode(text.length >>> 8, text.length & 0xff) + text;
}

function lengthAt(key: string, at: number): number {
  return (key.charCodeAt(at) << 8) | key.charCodeAt(at + 1);
}

/** Returns the index at which the sort key of a chunk starts. */
function sortKeyStart(key: string, slash: number = key.indexOf("/")): number {
  return slash + 1 + PARTITION_KEY_LENGTH_BYTES + lengthAt(key, slash + 1);
}

/** Returns the bytes that decide placement. For a plain key, they are the user key. */
export function partitionKeyOf(key: Key): string {
  const slash = key.indexOf("/");
  if (!isOrderedMark(key.charCodeAt(slash - 1))) return key.slice(slash + 1);
  if (key.charCodeAt(slash - 1) === TUPLE_MARK) return partTextAt(key, slash + 1);
  return key.slice(slash + 1 + PARTITION_KEY_LENGTH_BYTES, sortKeyStart(key, slash));
}

export function chunkIdOf(chunk: Key): string {
  return chunk.slice(chunkIdStart(chunk));
}

function chunkIdStart(chunk: Key): number {
  const at = sortKeyStart(chunk);
  return at + SORT_KEY_LENGTH_BYTES + lengthAt(chunk, at);
}

/**
 * Returns the plain key with the same bucket and partition key. It has the same replicas.
 */
export function plainKeyOf(key: Key): Key {
  return isOrdered(key) ? (`${bucketOf(key)}/${partitionKeyOf(key)}` as Key) : key;
}

/** Returns the text with which the keys of all chunks of a collection start. */
export function chunkPrefix(collection: Key): string {
  const first = collection.indexOf("/") + 1;
  const sortKey = isOrdered(collection)
    ? collection.charAt(first) + collection.slice(partEnd(collection, first))
    : "";
  return (
    orderedPrefix(bucketOf(collection), "chunk", partitionKeyOf(collection)) + withLength(sortKey)
  );
}

/** `id` is a binary string. Chunks sort by it. */
export function chunkKeyOf(collection: Key, id: string): Key {
  assert(id.length >= 1 && id.length <= CHUNK_ID_BYTES_MAX, "a chunk ID has {} bytes", id.length);
  return (chunkPrefix(collection) + id) as Key;
}

/** Returns the bounds of all keys that start with a prefix, which includes the keyspace. */
export function prefixBounds(prefix: string): KeyBounds {
  let last = prefix.length - 1;
  while (prefix.charCodeAt(last) === 0xff) last--;
  const to = prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
  return { from: prefix, to };
}

/** Returns the smallest bound that is greater than the key. */
export function boundAfter(key: string): string {
  return `${key}\x00`;
}

function bucketProblem(bucket: string): string {
  if (bucket.length === 0) return `a bucket name needs 1 to ${BUCKET_LENGTH_MAX} characters, got 0`;
  if (bucket.length > BUCKET_LENGTH_MAX) {
    return `a bucket name has at most ${BUCKET_LENGTH_MAX} characters, got ${bucket.length}`;
  }
  return `a bucket name may contain only A-Z a-z 0-9 . _ -, got ${JSON.stringify(bucket)}`;
}

/** A large write asks several times for the header of each of its chunks, which is always one. */
const lastCollection = { prefix: "", header: "" as Key };

/** Returns the key of the collection for a chunk, and any other key as it is. */
export function headerKeyOf(key: Key): Key {
  if (kindOf(key) !== "chunk") return key;
  if (lastCollection.prefix === "" || !key.startsWith(lastCollection.prefix)) {
    const idStart = chunkIdStart(key);
    // The key may be malformed, and its prefix would then match other keys.
    if (!(idStart < key.length)) return decodeHeaderKey(key);
    lastCollection.prefix = key.slice(0, idStart);
    lastCollection.header = decodeHeaderKey(key);
  }
  return lastCollection.header;
}

function decodeHeaderKey(key: Key): Key {
  const sortKey = key.slice(sortKeyStart(key) + SORT_KEY_LENGTH_BYTES, chunkIdStart(key));
  if (sortKey === "") return plainKeyOf(key);
  const first = encodePartText(sortKey[0]!, partitionKeyOf(key));
  return (keyspace(bucketOf(key), "tuple") + first + sortKey.slice(1)) as Key;
}
