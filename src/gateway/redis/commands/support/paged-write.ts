/**
 * Splits a command that names many members into several writes, and lets the event loop run between
 * them. One write of all members would delay other clients and exceed the request timeout.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
import type { CommandArgs } from "../../resp/command-reader.ts";
import { RedisError } from "../../resp/redis-error.ts";
import type { RespReply } from "../../resp/reply.ts";
import type { CommandResult, StoreCall } from "../../session/command-spec.ts";
import type { RedisSession } from "../../session/session.ts";

export const WRITE_PARTS_MAX = 256;

interface PageShape {
  /** The position of the first member. The default is 2. */
  readonly from?: number;
  /** The number of arguments for each member. The default is 1. */
  readonly width?: number;
  /** Whether the reply is that of the last write. The default is the sum of all replies. */
  readonly isLastReply?: boolean;
}

/** `write` receives the arguments of one page's members, and throws if they are invalid. */
export function pagedWrite(
  { keyspace }: RedisSession,
  args: CommandArgs,
  write: (page: CommandArgs) => StoreCall,
  { from = 2, width = 1, isLastReply = false }: PageShape = {},
): CommandResult {
  const pageLength = WRITE_PARTS_MAX * width;
  if (args.length - from <= pageLength) return write(args.slice(from));
  const writePages = async (): Promise<RespReply> => {
    // An invalid argument must fail the command before anything is written.
    for (let at = from; at < args.length; at += pageLength, await nextTurn()) {
      write(args.slice(at, at + pageLength));
    }
    let total: RespReply = 0;
    for (let at = from; at < args.length; at += pageLength, await nextTurn()) {
      try {
        const reply = await keyspace.resolve(write(args.slice(at, at + pageLength)));
        total = isLastReply ? reply : Number(total) + Number(reply);
      } catch (error) {
        if (at === from || !GrammeError.is(error)) throw error;
        const done = `only the first ${(at - from) / width} members are known to be written`;
        throw new RedisError(`OUTCOME_UNKNOWN ${done}: ${error.message}`);
      }
    }
    return total;
  };
  return writePages();
}
