/** Validates the keys that callers pass, and converts them to the core's "bucket/key" form. */
import { bytesToBinary, toBinary } from "../../core/base/utf8.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { checkKey } from "../../core/model/ring/key.ts";
import { GrammeError } from "./gramme-error.ts";

/**
 * A key of 1 to 4,096 bytes. A string stands for its UTF-8 bytes, so `"né"` and
 * `Uint8Array.of(0x6e, 0xc3, 0xa9)` are the same key.
 */
export type UserKey = string | Uint8Array;

const LONE_SURROGATE = /\p{Surrogate}/u;

/** Throws `INVALID_ARGUMENT` if the bucket name or the key is invalid. */
export function toFullKey(bucket: string, userKey: UserKey): Key {
  const binary = binaryOf(userKey);
  const problem = checkKey(bucket, binary);
  // Both parts were just validated. `keyOf` would validate them again on every call.
  if (problem === undefined) return `${bucket}/${binary}` as Key;
  throw new GrammeError("INVALID_ARGUMENT", problem, { hint: "Use a valid key and bucket name" });
}

function binaryOf(userKey: UserKey): string {
  if (typeof userKey === "string") {
    const binary = toBinary(userKey);
    if (binary === userKey || !LONE_SURROGATE.test(userKey)) return binary;
    const hint = "Use a well-formed string or a Uint8Array";
    throw new GrammeError("INVALID_ARGUMENT", "the key contains a lone surrogate", { hint });
  }
  if (userKey instanceof Uint8Array) return bytesToBinary(userKey);
  const hint = "Use a string or a Uint8Array";
  throw new GrammeError("INVALID_ARGUMENT", `a key cannot have type ${typeof userKey}`, { hint });
}
