/**
 * Commands that read, decide and write. They decide where the client is connected, and the key's
 * home has the last word: it takes the steps only if the parts that they name are still as seen.
 *
 *     look ─▶ decide ─▶ change, if still so ─▶ it was: the reply
 *               ▲               │
 *               └───────────────┘ somebody was faster, and the home tells what is there now
 *
 * So of two who pop through different nodes each gets an element of his own, and of two who append
 * both have appended, while those who change other parts of the key hold up nobody.
 */
import {
  NO_EXPIRY_CHECK,
  collectionRecord,
} from "../../../../client/api/collections/collection-handle.ts";
import { toFullKey } from "../../../../client/request/user-key.ts";
import { bytesEqual } from "../../../../core/base/bytes.ts";
import { joinContexts } from "../../../../core/model/causality/context.ts";
import { KEY_TTL, CausalRecord } from "../../../../core/model/causality/record.ts";
import { pathsOf, type MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { versionTagOf, selectParts } from "../../../../core/model/crdt/query.ts";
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

/** What the home has said of some parts. */
interface Correction {
  readonly paths: ReadonlySet<string>;
  readonly parts: CausalRecord;
}

export const COORDINATOR_NOTE =
  "The key's home decides. While nodes cannot reach each other there may be two.";
export const POP_OVERRIDES: CommandOverrides = {
  concurrencyNote: "The key's home decides. While there are two, both may hand out the same.",
};
export const MOVE_OVERRIDES: CommandOverrides = {
  keys: TWO_KEYS,
  concurrencyNote: "Two writes: it may be seen or left in both keys, and is never in neither.",
};
const RETRY_TIMEOUT_MS = 10_000;

export function readModifyWrite<Result = RespReply>(
  keyspace: Keyspace,
  key: Key,
  shape: DataType | undefined,
  compute: (snapshot: KeySnapshot) => WritePlan<Result> | Promise<WritePlan<Result>>,
): Promise<Result> {
  return keyspace.withLocks(key, async (locked) => {
    const endsAt = performance.now() + RETRY_TIMEOUT_MS;
    const read = async (): Promise<CausalRecord> =>
      collectionRecord(await locked.send(queryRequest(key, shape)));
    // The home may know more than the owners that a look asks.
    const corrections: Correction[] = [];
    let record = await read();
    do {
      const { steps, reply } = await compute(new KeySnapshot(record));
      if (steps.length === 0) return reply;
      const paths = pathsOf(steps);
      const snapshot = versionTagOf(selectParts(record, paths, NO_EXPIRY_CHECK));
      const guarded = mutationRequest(key, shape, [
        { kind: "require-unchanged", versionTag: snapshot },
        ...steps,
      ]);
      const parts = collectionRecord(await locked.send(guarded));
      if (bytesEqual(versionTagOf(parts), snapshot)) return reply;
      if (paths !== undefined) corrections.push({ paths: new Set(paths), parts });
      record = paths === undefined ? parts : corrections.reduce(applyCorrection, await read());
    } while (performance.now() < endsAt);
    throw new RedisError("OVERLOADED others were faster again and again: nothing was changed");
  });
}

/** For commands from the key of their second word to that of the third. */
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
