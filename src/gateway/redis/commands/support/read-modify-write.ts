/**
 * Optimistic concurrency control for commands that read a key before they write it. The node that
 * serves the client computes the write. The key's coordinator applies it only if the parts that it
 * touches have not changed since the read.
 *
 *     read ─▶ compute ─▶ write if unchanged ─▶ applied: reply
 *                ▲               │
 *                └───────────────┘ conflict: the coordinator returns the current parts
 *
 * Two clients that pop through different nodes therefore get different elements, and two concurrent
 * appends both take effect. Clients that change different parts of a key do not conflict.
 */
import { collectionRecord } from "../../../../client/api/collections/collection-handle.ts";
import { toFullKey } from "../../../../client/request/user-key.ts";
import { joinContexts } from "../../../../core/model/causality/context.ts";
import { KEY_TTL, CausalRecord } from "../../../../core/model/causality/record.ts";
import { pathsOf, type MutationStep } from "../../../../core/model/crdt/mutation.ts";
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
import type { RedisSession } from "../../session/session.ts";

export interface WritePlan<Result = RespReply> {
  readonly steps: readonly MutationStep[];
  readonly reply: Result;
}

/** The current state of some parts, as returned by the coordinator after a conflict. */
interface Correction {
  readonly paths: ReadonlySet<string>;
  readonly parts: CausalRecord;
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
const RETRY_TIMEOUT_MS = 10_000;

/** Locks the key and retries `compute` until its steps apply without a conflict, for up to 10 s. */
export function readModifyWrite<Result = RespReply>(
  keyspace: Keyspace,
  key: Key,
  dataType: DataType | undefined,
  compute: (snapshot: KeySnapshot) => WritePlan<Result> | Promise<WritePlan<Result>>,
): Promise<Result> {
  return keyspace.withLocks(key, async (locked) => {
    const endsAt = performance.now() + RETRY_TIMEOUT_MS;
    const read = async (): Promise<CausalRecord> =>
      collectionRecord(await locked.send(queryRequest(key, dataType)));
    // The coordinator may have newer data than the replicas that respond to a read.
    const corrections: Correction[] = [];
    let record = await read();
    do {
      const { steps, reply } = await compute(new KeySnapshot(record));
      if (steps.length === 0) return reply;
      const paths = pathsOf(steps);
      const write = new ConditionalWrite(record, steps);
      const parts = collectionRecord(
        await locked.send(mutationRequest(key, dataType, write.steps)),
      );
      if (write.wasApplied(parts)) return reply;
      if (paths !== undefined) corrections.push({ paths: new Set(paths), parts });
      record = paths === undefined ? parts : corrections.reduce(applyCorrection, await read());
    } while (performance.now() < endsAt);
    throw new RedisError(
      "OVERLOADED the command kept conflicting with concurrent writes to the key; " +
        "nothing was changed, so retry it",
    );
  });
}

/** Locks the source key (`args[1]`) and the destination key (`args[2]`) while `run` executes. */
export function withBothKeysLocked(
  { bucket, keyspace }: RedisSession,
  args: CommandArgs,
  run: (locked: Keyspace, from: Key, to: Key) => Promise<RespReply>,
): Promise<RespReply> {
  const [from, to] = [toFullKey(bucket, args[1]!), toFullKey(bucket, args[2]!)];
  return keyspace.withLocks([from, to], (locked) => run(locked, from, to));
}

function applyCorrection(
  { context, dots, resets }: CausalRecord,
  { paths, parts }: Correction,
): CausalRecord {
  return new CausalRecord(
    joinContexts(context, parts.context),
    [...dots.filter(({ kind, path }) => kind !== KEY_TTL && !paths.has(path)), ...parts.dots],
    [...resets.filter(({ path }) => !paths.has(path)), ...parts.resets],
  );
}
