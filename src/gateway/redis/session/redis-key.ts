/** Converts between the names of Redis keys and the keys of the store. */
import { toFullKey } from "../../../client/request/user-key.ts";
import { joinBinaryString } from "../../../core/base/bytes.ts";
import { type Key, USER_KEY_BYTES_MAX, userKeyOf } from "../../../core/model/keys/key.ts";

const SLASH = 0x2f;
/** The store has no empty key, so this one stands for it. Both are in slot 0. */
const EMPTY_KEY = "{\0}empty";

/** Like `toFullKey`, for a valid bucket name. It skips the checks that bytes cannot fail. */
export function redisKey(bucket: string, name: Uint8Array): Key {
  if (name.length === 0) return toFullKey(bucket, EMPTY_KEY);
  if (name.length > USER_KEY_BYTES_MAX) return toFullKey(bucket, name);
  return joinBinaryString(bucket, SLASH, name) as Key;
}

/** Returns the name by which Redis clients know a key, as a binary string. */
export function redisNameOf(key: Key): string {
  const name = userKeyOf(key);
  return name === EMPTY_KEY ? "" : name;
}
