/**
 * Helpers for commands that replace the entire contents of a key with a string, which may be
 * computed from the old one.
 */
import { redisKey } from "../../session/redis-key.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { expireAtStep } from "./expiry.ts";
import { RedisError } from "../../resp/redis-error.ts";
import type { RespReply } from "../../resp/reply.ts";
import { KeySnapshot, queryRequest, mutationRequest } from "../../session/key-snapshot.ts";
import type { DataSession, TransactionSession } from "../../session/data-session.ts";
import type { Task } from "../../session/task.ts";
import type { Key } from "../../../../core/model/ring/key.ts";

export function textSteps(
  value: Uint8Array,
  expiresAtMs: number = Infinity,
): readonly MutationStep[] {
  const steps: MutationStep[] = [
    { kind: "clear" },
    { kind: "put", path: "", value, when: "always" },
  ];
  return expiresAtMs === Infinity ? steps : [...steps, expireAtStep(expiresAtMs)];
}

export function* readText(
  { bucket, keyspace }: DataSession,
  arg: Uint8Array,
): Task<Uint8Array | undefined> {
  return new KeySnapshot(yield* keyspace.send(queryRequest(redisKey(bucket, arg), "text"))).text;
}

/**
 * Replaces a string with the result of `compute`, and keeps the key's expiry. Writes nothing if
 * `compute` returns no value.
 */
export function rewrite(
  transaction: TransactionSession,
  arg: Uint8Array | Key,
  compute: (before?: Uint8Array) => { readonly value?: Uint8Array; readonly reply: RespReply },
): RespReply {
  const key = typeof arg === "string" ? arg : redisKey(transaction.bucket, arg);
  const { text, expiresAtMs } = new KeySnapshot(transaction.step(queryRequest(key, "text")));
  const { value, reply } = compute(text);
  if (value !== undefined) {
    transaction.step(mutationRequest(key, "text", textSteps(value, expiresAtMs)));
  }
  return reply;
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
