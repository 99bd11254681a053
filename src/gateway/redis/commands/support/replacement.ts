/** How commands replace all that a key holds: by other parts, or by a text made of the old one. */
import { toFullKey } from "../../../../client/request/user-key.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { partPath, type DataType } from "../../../../core/model/crdt/data-type.ts";
import { ALL_KEYS } from "../../session/command-spec.ts";
import type { CommandOverrides } from "../command.ts";
import { readModifyWrite } from "./read-modify-write.ts";
import { expiryStep } from "./expiry.ts";
import { RedisError } from "../../resp/redis-error.ts";
import type { RespReply } from "../../resp/reply.ts";
import type { RedisSession } from "../../session/session.ts";

export const WHOLE_VALUE_NOTE =
  "The key's home decides. While there are two, the newer whole value stays.";
export const STORE_OVERRIDES: CommandOverrides = {
  keys: ALL_KEYS,
  concurrencyNote: "Each key is read for itself: together they are no snapshot.",
};

export function replacingSteps(
  shape: DataType,
  parts: Iterable<readonly [name: string, value: Uint8Array]>,
  expiresAtMs: number = Infinity,
): readonly MutationStep[] {
  const steps: MutationStep[] = [{ kind: "clear" }];
  for (const [name, value] of parts) {
    steps.push({ kind: "put", path: partPath(shape, name), value, when: "always" });
  }
  return expiresAtMs === Infinity ? steps : [...steps, expiryStep(expiresAtMs)];
}

export function textSteps(value: Uint8Array, expiresAtMs?: number): readonly MutationStep[] {
  return replacingSteps("text", [["", value]], expiresAtMs);
}

/** The key lives as long as before. Without a new value it stays as it is. */
export function rewrite(
  { bucket, keyspace }: RedisSession,
  arg: Uint8Array,
  compute: (before?: Uint8Array) => { readonly value?: Uint8Array; readonly reply: RespReply },
): Promise<RespReply> {
  return readModifyWrite(keyspace, toFullKey(bucket, arg), "text", ({ text, expiresAtMs }) => {
    const { value, reply } = compute(text);
    return { steps: value === undefined ? [] : textSteps(value, expiresAtMs), reply };
  });
}

/** A copy of at least so many bytes. */
export function growValue({ server }: RedisSession, value: Uint8Array, length: number): Uint8Array {
  if (length > server.valueBytesMax) {
    throw new RedisError("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  }
  const copy = new Uint8Array(Math.max(value.length, length));
  copy.set(value);
  return copy;
}
