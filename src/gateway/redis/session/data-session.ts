/**
 * The context of a data command: a command that only reads and writes its keys. A connection
 * provides this context, and so does a script or a `MULTI` block on the coordinator of its keys.
 */
import type { Key } from "../../../core/model/keys/key.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import type { RespReply } from "../../../core/commands/reply.ts";
import type { ReplySize } from "../resp/reply-size.ts";
import type { RespVersion } from "../resp/reply-writer.ts";
import type { CommandSpec, RunnableCommand } from "./command-spec.ts";
import type { Keyspace } from "./keyspace.ts";
import type { Task } from "../tasks/task.ts";
import type { Command, EventClass } from "../../../core/commands/command.ts";
import type { ListedKeys, ListQuery } from "../../../core/protocol/transaction.ts";

export interface DataSession {
  readonly bucket: string;
  readonly keyspace: Keyspace;
  readonly protocol: RespVersion;
  /** A script reads the replies, so they must not be encoded. */
  readonly isInScript?: boolean;
  readonly valueBytesMax: number;
  /** See `Host.wallMs`. */
  wallMs(): number;
  /** Emits a keyspace event that no command of the core emits. */
  notify(eventClass: EventClass, name: string, key: Key): void;
  /** Throws if the session cannot use this database. */
  bucketOf(database: number): string;
  /** Whether one transaction can use both keys. */
  areTogether(one: Key, other: Key): boolean;
  /** Runs a command that builds its reply over time, and limits the size of that reply. */
  buildReply<Reply>(build: (size: ReplySize) => Task<Reply>): Task<Reply>;
  /**
   * Continues the command `args` in a transaction. In a transaction, this calls `run`. A connection
   * sends `args` to the coordinator instead, where the command starts again and gets to `run`. The
   * reply may then be an `ErrorReply`.
   */
  isolate(
    args: CommandArgs,
    run: (transaction: TransactionSession) => RespReply,
  ): RespReply | Promise<RespReply>;
  /**
   * Like `isolate`, for a command that may not fit in a transaction. If its keys are in several
   * slots or it takes many steps, a connection runs the task itself, with the keys locked.
   */
  tryIsolate(args: CommandArgs, keys: readonly Key[], run: () => Task<RespReply>): Task<RespReply>;
}

/** A session in a transaction. No other write changes the keys that it has read. */
export interface TransactionSession extends DataSession {
  /** Runs the command at once. Throws if it fails. */
  step<Input, Reply>(key: Key, command: Command<Input, Reply>, input: NoInfer<Input>): Reply;
}

export function isDataCommand(command: CommandSpec): command is RunnableCommand<DataSession> {
  return command.isData === true;
}

/** A transaction in a grouped bucket. */
export interface ListingSession extends DataSession {
  readonly partitionCount: number;
  list(query: ListQuery): ListedKeys;
}

/** The handler that a transaction uses for a command that lists keys. */
export interface IsolatedListing {
  /** The caller needs `read` on all keys with this prefix. */
  prefixOf(args: CommandArgs): string;
  run(session: ListingSession, args: CommandArgs): Task<RespReply>;
}

export function isListingCommand(
  command: CommandSpec,
): command is CommandSpec & { readonly listing: IsolatedListing } {
  return "listing" in command;
}
