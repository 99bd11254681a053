/** The type of a command, and helpers that define read, write and keyless commands. */
import { NO_KEYS, ONE_KEY, type RunnableCommand } from "../session/command-spec.ts";
import type { DataSession } from "../session/data-session.ts";
import type { RedisSession } from "../session/session.ts";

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
  Pick<RedisCommand, "keys" | "concurrencyNote" | "isExclusive" | "needsIsolation" | "isScript">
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
