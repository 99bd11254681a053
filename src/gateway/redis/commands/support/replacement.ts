/**
 * Helpers for commands that replace the entire contents of a key with a string, which may be
 * computed from the old one.
 */
import { redisKey } from "../../session/redis-key.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { ALL_KEYS } from "../../session/command-spec.ts";
import type { CommandOverrides } from "../command.ts";
import { readModifyWrite, type WritePlan } from "./read-modify-write.ts";
import { expiryStep } from "./expiry.ts";
import { RedisError } from "../../resp/redis-error.ts";
import type { RespReply } from "../../resp/reply.ts";
import { KeySnapshot, queryRequest } from "../../session/key-snapshot.ts";
import type { DataSession } from "../../session/data-session.ts";

export const WHOLE_VALUE_NOTE =
  "Decided by the key's coordinator. After a network partition, the newer whole value wins.";
export const STORE_OVERRIDES: CommandOverrides = {
  keys: ALL_KEYS,
  concurrencyNote: "Keys are read separately, so the result is not a snapshot.",
};

export function textSteps(
  value: Uint8Array,
  expiresAtMs: number = Infinity,
): readonly MutationStep[] {
  const steps: MutationStep[] = [
    { kind: "clear" },
    { kind: "put", path: "", value, when: "always" },
  ];
  return expiresAtMs === Infinity ? steps : [...steps, expiryStep(expiresAtMs)];
}

export async function readText(
  { bucket, keyspace }: DataSession,
  arg: Uint8Array,
): Promise<Uint8Array | undefined> {
  return new KeySnapshot(await keyspace.send(queryRequest(redisKey(bucket, arg), "text"))).text;
}

/**
 * Replaces a string with the result of `compute`, and keeps the key's expiry. Writes nothing if
 * `compute` returns no value. If the quota has no room for the value, the command drops it, waits,
 * and starts again.
 */
export function rewrite(
  { bucket, keyspace, valueBytesMax, valueQuota }: DataSession,
  arg: Uint8Array,
  compute: (before?: Uint8Array) => { readonly value?: Uint8Array; readonly reply: RespReply },
): Promise<RespReply> {
  const key = redisKey(bucket, arg);
  let heldBytes = 0;
  let granted: Promise<void> | undefined;
  const plan = ({ text, expiresAtMs }: KeySnapshot): WritePlan => {
    const { value, reply } = compute(text);
    const bytes = Math.min(value?.length ?? 0, valueBytesMax);
    granted = undefined;
    if (bytes > heldBytes) {
      valueQuota?.release(heldBytes);
      heldBytes = bytes;
      granted = valueQuota?.acquire(bytes);
    }
    const writes = value !== undefined && granted === undefined;
    return { steps: writes ? textSteps(value, expiresAtMs) : [], reply };
  };
  return keyspace.withLocks(key, async (locked) => {
    try {
      for (;;) {
        const reply = await readModifyWrite(locked, key, "text", plan);
        if (granted === undefined) return reply;
        await granted;
      }
    } finally {
      valueQuota?.release(heldBytes);
    }
  });
}

/** Returns a copy of `value`, zero-padded to at least `length` bytes. */
export function growValue(
  { valueBytesMax }: DataSession,
  value: Uint8Array,
  length: number,
): Uint8Array {
  if (length > valueBytesMax) {
    // Redis's text. Here the limit is the setting `request.valueBytesMax`.
    throw new RedisError("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  }
  const copy = new Uint8Array(Math.max(value.length, length));
  copy.set(value);
  return copy;
}
