/** The type of a command, and helpers that define read, write and keyless commands. */
import { NO_KEYS, ONE_KEY, type RunnableCommand } from "../session/command-spec.ts";
import type { DataSession, IsolatedListing } from "../session/data-session.ts";
import type { RedisSession } from "../session/session.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import type { RespReply } from "../../../core/commands/reply.ts";
import { redisKey } from "../session/redis-key.ts";
import { runTask, type Task } from "../tasks/task.ts";
import type { RedisCommand } from "../../../core/commands/command.ts";

export interface GatewayCommand extends RunnableCommand<RedisSession> {
  /** Replaces `run` on a connection outside `MULTI`, where a command may block or take its time. */
  readonly runBlocking?: RunnableCommand<RedisSession>["run"];
  readonly listing?: IsolatedListing;
}
export type CommandRunner = GatewayCommand["run"];

/** A command that needs no connection, so that scripts can call it. */
export type DataCommand = RunnableCommand<DataSession>;
export type DataRunner = DataCommand["run"];

export type BlockingCommand = DataCommand & Pick<GatewayCommand, "runBlocking">;

/** Later commands of the connection wait for a blocked one. */
export const BLOCKS = { flags: ["write", "blocking"], isData: true, isExclusive: true } as const;

export type CommandOverrides = Partial<
  Pick<GatewayCommand, "keys" | "isExclusive" | "isScript" | "argsMax" | "listing">
>;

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

/**
 * Makes the table entry of a command of the core. One that can make a large value from a short
 * input runs in a transaction, because transactions take turns when memory is scarce.
 */
export function servedCommand(command: RedisCommand): DataCommand {
  const { name, arity, argsMax, summary, keyAt, operandsAt } = command;
  const needsIsolation = command.padsTo !== undefined;
  return {
    name,
    arity,
    flags: [command.effect === "read" ? "readonly" : "write"],
    keys: keyAt === 1 ? ONE_KEY : { first: keyAt, last: keyAt, step: 1 },
    summary,
    isData: true,
    ...(argsMax !== undefined && { argsMax }),
    ...(needsIsolation && command.asRead === undefined && { needsIsolation }),
    run(session, args) {
      const key = redisKey(session.bucket, args[keyAt]!);
      const operands = args.slice(operandsAt);
      const read = command.asRead?.(operands);
      return needsIsolation && read === undefined
        ? session.isolate(args, (transaction) => transaction.step(key, command, operands))
        : session.keyspace.answer(key, read ?? command, operands, sameReply);
    },
  };
}

export function sameReply(reply: RespReply): RespReply {
  return reply;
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
): GatewayCommand {
  return { name, arity, flags: [access], keys: ONE_KEY, summary, ...overrides, run };
}

/** Defines a command that takes no keys. */
export function keylessCommand(
  name: string,
  arity: number,
  summary: string,
  run: CommandRunner,
  overrides: CommandOverrides & Partial<Pick<GatewayCommand, "flags">> = {},
): GatewayCommand {
  return { name, arity, flags: [], keys: NO_KEYS, summary, ...overrides, run };
}
