/**
 * Optimistic concurrency control for commands that read a key before they write it. The node that
 * serves the client computes the write. The key's coordinator applies it only if the parts that it
 * touches have not changed since the read.
 *
 *     read ─▶ compute ─▶ write if unchanged ─▶ applied: reply
 *                ▲               │
 *                └───────────────┘ conflict: the coordinator returns the current parts
 *
 * Two concurrent appends through different nodes therefore both take effect. Clients that change
 * different parts of a key do not conflict.
 */
import { redisKey } from "../../session/redis-key.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { ConditionalWrite } from "../../../../core/model/crdt/conditional-write.ts";
import type { DataType } from "../../../../core/model/crdt/data-type.ts";
import type { Key } from "../../../../core/model/ring/key.ts";
import { TWO_KEYS } from "../../session/command-spec.ts";
import type { CommandOverrides } from "../command.ts";
import type { CommandArgs } from "../../resp/command-reader.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import { RedisError } from "../../resp/redis-error.ts";
import type { RespReply } from "../../resp/reply.ts";
import { mutationRequest, queryRequest, KeySnapshot } from "../../session/key-snapshot.ts";
import type { DataSession } from "../../session/data-session.ts";

export interface WritePlan<Result = RespReply> {
  readonly steps: readonly MutationStep[];
  readonly reply: Result;
}

export const COORDINATOR_NOTE =
  "Decided by the key's coordinator. A network partition can produce two coordinators.";
export const POP_OVERRIDES: CommandOverrides = {
  concurrencyNote:
    "Decided by the key's coordinator. During a network partition, two clients may get " +
    "the same element.",
};
export const MOVE_OVERRIDES: CommandOverrides = {
  keys: TWO_KEYS,
  concurrencyNote:
    "Takes two writes. The data may be seen or left in both keys, but is never missing " +
    "from both.",
};
export const CONFLICT: unique symbol = Symbol("conflict");
const RETRY_TIMEOUT_MS = 10_000;

/**
 * Locks the key and retries `compute` until its steps apply without a conflict. It reads the named
 * parts, or else the whole key. After a conflict, `compute` sees the parts that its steps named.
 */
export function readModifyWrite<Result = RespReply>(
  keyspace: Keyspace,
  key: Key,
  dataType: DataType | undefined,
  compute: (snapshot: KeySnapshot) => WritePlan<Result> | Promise<WritePlan<Result>>,
  names?: readonly string[],
): Promise<Result> {
  return keyspace.withLocks(key, async (locked) => {
    let snapshot = new KeySnapshot(await locked.send(queryRequest(key, dataType, names)));
    return retryConflicts(async () => {
      const { steps, reply } = await compute(snapshot);
      if (steps.length === 0) return reply;
      const write = new ConditionalWrite(snapshot.record, steps);
      snapshot = new KeySnapshot(await locked.send(mutationRequest(key, dataType, write.steps)));
      return write.wasApplied(snapshot.record) ? reply : CONFLICT;
    });
  });
}

/** Repeats an attempt that changed nothing because of a concurrent write, for up to 10 s. */
export async function retryConflicts<Result>(
  attempt: () => Promise<Result | typeof CONFLICT>,
): Promise<Result> {
  const endsAt = performance.now() + RETRY_TIMEOUT_MS;
  do {
    const result = await attempt();
    if (result !== CONFLICT) return result;
  } while (performance.now() < endsAt);
  throw new RedisError(
    "OVERLOADED the command kept conflicting with concurrent writes to the key; " +
      "nothing was changed, so retry it",
  );
}

/** Locks the source key (`args[1]`) and the destination key (`args[2]`) while `run` executes. */
export function withBothKeysLocked(
  { bucket, keyspace }: DataSession,
  args: CommandArgs,
  run: (locked: Keyspace, from: Key, to: Key) => Promise<RespReply>,
): Promise<RespReply> {
  const [from, to] = [redisKey(bucket, args[1]!), redisKey(bucket, args[2]!)];
  return keyspace.withLocks([from, to], (locked) => run(locked, from, to));
}
