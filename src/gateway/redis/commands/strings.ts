/** The commands that read or set several strings. */
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { arityError } from "../../../core/commands/command-failure.ts";
import { SUMMARY } from "../../../core/commands/keys.ts";
import { OK, type RespReply } from "../../../core/commands/reply.ts";
import { GET, SET } from "../../../core/commands/strings.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { ALL_KEYS, KEYS_AND_VALUES } from "../session/command-spec.ts";
import type { DataSession } from "../session/data-session.ts";
import { redisKey } from "../session/redis-key.ts";
import { mapTasks, type Task } from "../tasks/task.ts";
import { type DataCommand, readCommand, withKeysLocked, writeCommand } from "./command.ts";

export const STRING_TASKS: readonly DataCommand[] = [
  readCommand("mget", -2, "Returns the values of several keys.", getMany, {
    keys: ALL_KEYS,
  }),
  writeCommand("mset", -3, "Sets several values.", setMany, {
    keys: KEYS_AND_VALUES,
  }),
  withKeysLocked(
    writeCommand("msetnx", -3, "Sets several values if none of the keys exists.", setManyNew, {
      keys: KEYS_AND_VALUES,
    }),
    (session, args) => parsePairs(session, args, "msetnx").map(({ key }) => key),
  ),
];

export function readString(
  { bucket, keyspace }: DataSession,
  arg: Uint8Array,
): Task<Uint8Array | null> {
  return keyspace.send(redisKey(bucket, arg), GET, []);
}

function getMany(session: DataSession, args: CommandArgs): Task<RespReply> {
  return session.buildReply((size) =>
    mapTasks(args.slice(1), function* (key) {
      try {
        return size.add(yield* readString(session, key));
      } catch (error) {
        // `MGET` never fails because of a key's type.
        if (GrammeError.is(error, "WRONG_TYPE")) return size.add(null);
        throw error;
      }
    }),
  );
}

interface Pair {
  readonly key: Key;
  readonly value: Uint8Array;
}

function parsePairs({ bucket }: DataSession, args: CommandArgs, name: string): readonly Pair[] {
  if (args.length % 2 === 0) throw arityError(name);
  return Array.from({ length: (args.length - 1) / 2 }, (_, index) => {
    return { key: redisKey(bucket, args[2 * index + 1]!), value: args[2 * index + 2]! };
  });
}

function* setMany(session: DataSession, args: CommandArgs): Task<RespReply> {
  yield* store(session, parsePairs(session, args, "mset"));
  return OK;
}

function setManyNew(session: DataSession, args: CommandArgs): Task<RespReply> {
  const pairs = parsePairs(session, args, "msetnx");
  const keys = pairs.map(({ key }) => key);
  return session.tryIsolate(args, keys, function* () {
    const found = yield* mapTasks(keys, (key) => session.keyspace.send(key, SUMMARY, undefined));
    if (found.some(({ dataType }) => dataType !== undefined)) return 0;
    yield* store(session, pairs);
    return 1;
  });
}

/** A repeated key is written once, with its last value. As in Redis, each pair has an event. */
function* store(session: DataSession, pairs: readonly Pair[]): Task<void> {
  const unwritten = new Map(pairs.map(({ key, value }) => [key, value]));
  function* write({ key }: Pair): Task<void> {
    const value = unwritten.get(key);
    unwritten.delete(key);
    if (value === undefined) session.notify("$", "set", key);
    else yield* session.keyspace.send(key, SET, [value]);
  }
  if (unwritten.size === pairs.length) yield* mapTasks(pairs, write);
  else for (const pair of pairs) yield* write(pair);
}
