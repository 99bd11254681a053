/** Validates the keys that callers pass, and converts them to the core's "bucket/key" form. */
import { binaryToBytes, bytesToBinary, fromBinary, toBinary } from "../../core/base/utf8.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { checkKey, kindOf, USER_KEY_BYTES_MAX, userKeyOf } from "../../core/model/keys/key.ts";
import { checkTuple, tupleKeyOf, tupleOf } from "../../core/model/keys/tuple.ts";
import { GrammeError } from "./gramme-error.ts";

/**
 * A key of 1 to 4,096 bytes. A string stands for its UTF-8 bytes, so `"né"` and
 * `Uint8Array.of(0x6e, 0xc3, 0xa9)` are the same key.
 */
export type PlainKey = string | Uint8Array;

/**
 * A key with several parts, such as `["ada", 17]`, of at most 1,024 encoded bytes. The first part
 * selects the replicas. Keys are sorted by one part after the other: numbers by value,
 * then strings by their UTF-8 bytes, then byte arrays. `["ada"]` and `"ada"` are different keys.
 */
export type TupleKey = readonly (string | number | Uint8Array)[];

/** A plain key or a tuple key. */
export type UserKey = PlainKey | TupleKey;

const LONE_SURROGATE = /\p{Surrogate}/u;
/** Spares most calls the check of the bucket's name. */
let lastValidBucket = "default";

/** Throws `INVALID_ARGUMENT` if the bucket name or the key is invalid. */
export function toFullKey(bucket: string, userKey: UserKey): Key {
  if (isTupleKey(userKey)) return toTupleKey(bucket, userKey);
  const binary = binaryOf(userKey);
  const isValid =
    bucket === lastValidBucket && binary !== "" && binary.length <= USER_KEY_BYTES_MAX;
  const problem = isValid ? undefined : checkKey(bucket, binary);
  if (problem === undefined) {
    lastValidBucket = bucket;
    // Both parts were just validated. `keyOf` would validate them again on every call.
    return `${bucket}/${binary}` as Key;
  }
  throw new GrammeError("INVALID_ARGUMENT", problem);
}

/** Validates the option `prefix`, and returns it in the form of `isSelected`. */
export function toFullPrefix(bucket: string, prefix: UserKey = ""): string {
  if (typeof prefix !== "string" && !(prefix instanceof Uint8Array) && !isTupleKey(prefix)) {
    const problem = "prefix must be a string, a Uint8Array or an array of parts";
    throw new GrammeError("INVALID_ARGUMENT", problem);
  }
  return prefix.length === 0 && !isTupleKey(prefix) ? `${bucket}/` : toFullKey(bucket, prefix);
}

export function isTupleKey(userKey: UserKey): userKey is TupleKey {
  return Array.isArray(userKey);
}

/** Returns a plain key as a string if it is valid UTF-8, and otherwise as bytes. */
export function toUserKey(key: Key): UserKey {
  if (kindOf(key) === "tuple") return tupleOf(key);
  const binary = userKeyOf(key);
  const text = fromBinary(binary);
  return toBinary(text) === binary ? text : binaryToBytes(binary);
}

function toTupleKey(bucket: string, tuple: TupleKey): Key {
  const problem = checkTuple(bucket, tuple);
  if (problem === undefined) return tupleKeyOf(bucket, tuple);
  throw new GrammeError("INVALID_ARGUMENT", problem);
}

function binaryOf(userKey: PlainKey): string {
  if (typeof userKey === "string") {
    const binary = toBinary(userKey);
    if (binary === userKey || !LONE_SURROGATE.test(userKey)) return binary;
    const remedy = "Use a well-formed string or a Uint8Array";
    throw new GrammeError("INVALID_ARGUMENT", "the key contains a lone surrogate", { remedy });
  }
  if (userKey instanceof Uint8Array) return bytesToBinary(userKey);
  const remedy = "Use a string, a Uint8Array or an array of parts";
  throw new GrammeError("INVALID_ARGUMENT", `a key cannot have type ${typeof userKey}`, { remedy });
}
