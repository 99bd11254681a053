/** The type of a command, and helpers that define read, write and keyless commands. */
import { NO_KEYS, ONE_KEY, type RunnableCommand } from "../session/command-spec.ts";
import type { DataSession, TransactionSession } from "../session/data-session.ts";
import type { RedisSession } from "../session/session.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";
import { bucketOf, type Key } from "../../../core/model/ring/key.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError } from "../resp/redis-error.ts";
import { ErrorReply, type RespReply } from "../resp/reply.ts";
import { redisKey, redisNameOf } from "../session/redis-key.ts";
import { runTask, type Task, waitFor } from "../session/task.ts";

export interface RedisCommand extends RunnableCommand<RedisSession> {
  /** Replaces `run` on a connection outside `MULTI`, where a command may block or take its time. */
  readonly runBlocking?: RunnableCommand<RedisSession>["run"];
}
export type CommandRunner = RedisCommand["run"];

/** A command that needs no connection, so that scripts can call it. */
export type DataCommand = RunnableCommand<DataSession>;
export type DataRunner = DataCommand["run"];

export type BlockingCommand = DataCommand & Pick<RedisCommand, "runBlocking">;

/** Later commands of the connection wait for a blocked one. */
export const BLOCKS = { flags: ["write", "blocking"], isData: true, isExclusive: true } as const;

export type CommandOverrides = Partial<
  Pick<RedisCommand, "keys" | "concurrencyNote" | "isExclusive" | "isScript" | "argsMax">
>;

/** An isolated command cannot yield, so this bounds one that reads a row for each argument. */
export const STEP_PER_ARGUMENT: CommandOverrides = { argsMax: 2_048 };

/** Defines a read-only command. Its first argument is the key, unless `overrides.keys` is set. */
export function readCommand(
  name: string,
  arity: number,
  summary: string,
  run: DataRunner,
  overrides: CommandOverrides = {},
): DataCommand {
  return {
    name,
    arity,
    flags: ["readonly"],
    keys: ONE_KEY,
    summary,
    isData: true,
    ...overrides,
    run,
  };
}

/** Defines a write command. Its first argument is the key, unless `overrides.keys` is set. */
export function writeCommand(
  name: string,
  arity: number,
  summary: string,
  run: DataRunner,
  overrides: CommandOverrides = {},
): DataCommand {
  return { name, arity, flags: ["write"], keys: ONE_KEY, summary, isData: true, ...overrides, run };
}

export type IsolatedRunner = (transaction: TransactionSession, args: CommandArgs) => RespReply;

/** Defines a command that always runs in a transaction. */
export function isolatedCommand(
  access: "readonly" | "write",
  name: string,
  arity: number,
  summary: string,
  run: IsolatedRunner,
  overrides: CommandOverrides = {},
): DataCommand {
  const isolate: DataRunner = (session, args) => session.isolate(args, (each) => run(each, args));
  const command = writeCommand(name, arity, summary, isolate, overrides);
  return { ...command, flags: [access], needsIsolation: true };
}

export interface InternalCommand extends DataCommand {
  /** Runs the command on a key in a transaction, or in the current one. Throws its error. */
  call(session: DataSession, key: Key, args: CommandArgs): Task<RespReply>;
}

/**
 * Defines one isolated write of a command that cannot run in a transaction as a whole. Clients and
 * scripts cannot call it. It must be listed in `groups.ts`.
 */
export function internalCommand(
  suffix: string,
  run: (transaction: TransactionSession, key: Key, args: CommandArgs) => RespReply,
): InternalCommand {
  const name = `internal|${suffix}`;
  return {
    ...isolatedCommand("write", name, -2, "", (transaction, [, key, ...args]) => {
      return run(transaction, redisKey(transaction.bucket, key!), args);
    }),
    *call(session, key, args) {
      const sent = [binaryToBytes(name), binaryToBytes(redisNameOf(key)), ...args];
      const reply = yield* waitFor(
        session.isolate(sent, (each) => run(each, key, args), bucketOf(key)),
      );
      if (reply instanceof ErrorReply) throw new RedisError(reply.text);
      return reply;
    },
  };
}

/** Makes a command of several keys hold their locks on a connection. */
export function withKeysLocked(
  command: DataCommand,
  keysOf: (session: DataSession, args: CommandArgs) => readonly Key[],
): BlockingCommand {
  const runBlocking: CommandRunner = (session, args) => {
    return session.keyspace.withLocks(keysOf(session, args), () => {
      return runTask(command.run(session, args) as Task<RespReply>);
    });
  };
  return { ...command, runBlocking };
}

/** Defines a command that reads or writes data, but needs a connection. */
export function sessionCommand(
  access: "readonly" | "write",
  name: string,
  arity: number,
  summary: string,
  run: CommandRunner,
  overrides: CommandOverrides = {},
): RedisCommand {
  return { name, arity, flags: [access], keys: ONE_KEY, summary, ...overrides, run };
}

/** Defines a command that takes no keys. */
export function keylessCommand(
  name: string,
  arity: number,
  summary: string,
  run: CommandRunner,
  overrides: CommandOverrides & Partial<Pick<RedisCommand, "flags">> = {},
): RedisCommand {
  return { name, arity, flags: [], keys: NO_KEYS, summary, ...overrides, run };
}
