/**
 * The context of a data command: a command that only reads and writes its keys. A connection
 * provides this context, and so does a script or a `MULTI` block on the coordinator of its slot.
 */
import type { CommandArgs } from "../resp/command-reader.ts";
import type { RespReply } from "../resp/reply.ts";
import type { ReplySize } from "../resp/reply-size.ts";
import type { RespVersion } from "../resp/reply-writer.ts";
import type { CommandSpec, RunnableCommand } from "./command-spec.ts";
import type { Keyspace } from "./keyspace.ts";
import type { ValueQuota } from "./value-quota.ts";

export interface DataSession {
  readonly bucket: string;
  readonly keyspace: Keyspace;
  readonly protocol: RespVersion;
  readonly valueBytesMax: number;
  /** A transaction has none, because its coordinator counts its writes. */
  readonly valueQuota?: ValueQuota;
  /** Runs a command that builds its reply over time, and limits the size of that reply. */
  buildReply<Reply extends RespReply>(build: (size: ReplySize) => Promise<Reply>): Promise<Reply>;
  /**
   * Runs a data command in a transaction, or in the current one. An error is returned as a reply.
   */
  isolated(args: CommandArgs): Promise<RespReply>;
}

export function isDataCommand(command: CommandSpec): command is RunnableCommand<DataSession> {
  return command.isData === true;
}
