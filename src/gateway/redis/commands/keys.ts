/** The commands that delete or count several keys. */
import { redisKey } from "../session/redis-key.ts";
import { ALL_KEYS } from "../session/command-spec.ts";
import { type DataCommand, type DataRunner, readCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import type { DataSession } from "../session/data-session.ts";
import type { Keyspace } from "../session/keyspace.ts";
import { mapTasks, type Task } from "../tasks/task.ts";
import { CLEAR, SUMMARY } from "../../../core/commands/keys.ts";
import type { Command } from "../../../core/commands/command.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import type { KeySummary } from "../../../core/commands/fields.ts";

export const KEY_TASKS: readonly DataCommand[] = [
  writeCommand("del", -2, "Deletes keys and returns the number deleted.", remove, {
    keys: ALL_KEYS,
  }),
  writeCommand("unlink", -2, "Same as DEL.", remove, { keys: ALL_KEYS }),
  readCommand("exists", -2, "Returns how many of the keys exist.", exists, { keys: ALL_KEYS }),
  readCommand("touch", -2, "Same as EXISTS.", exists, { keys: ALL_KEYS }),
];

function remove({ bucket, keyspace }: DataSession, args: CommandArgs): ReturnType<DataRunner> {
  const keys = args.slice(1).map((arg) => redisKey(bucket, arg));
  if (keys.length === 1) return keyspace.answer(keys[0]!, CLEAR, undefined, Number);
  // A key that is listed twice is deleted and counted once.
  return sumOver(keyspace, [...new Set(keys)], CLEAR, Number);
}

function exists({ bucket, keyspace }: DataSession, args: CommandArgs): ReturnType<DataRunner> {
  const keys = args.slice(1).map((arg) => redisKey(bucket, arg));
  if (keys.length === 1) return keyspace.answer(keys[0]!, SUMMARY, undefined, existence);
  return sumOver(keyspace, keys, SUMMARY, existence);
}

function existence({ dataType }: KeySummary): number {
  return dataType === undefined ? 0 : 1;
}

function* sumOver<Reply>(
  keyspace: Keyspace,
  keys: readonly Key[],
  command: Command<undefined, Reply>,
  count: (reply: Reply) => number,
): Task<number> {
  const replies = yield* mapTasks(keys, (key) => keyspace.send(key, command, undefined));
  return replies.reduce((sum, reply) => sum + count(reply), 0);
}
