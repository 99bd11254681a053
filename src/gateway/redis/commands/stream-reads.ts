/** XREAD and XREADGROUP, which read several streams, one after the other. */
import { bytesToBinary } from "../../../core/base/utf8.ts";
import { parseInteger, parseOption } from "../resp/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import { NullArray, type RespReply } from "../resp/reply.ts";
import { STREAM_KEYS } from "../session/command-spec.ts";
import type { DataSession } from "../session/data-session.ts";
import { type DataCommand, readCommand } from "./command.ts";
import { pagedReply } from "./support/paged-reply.ts";
import { ID_MAX, parseId } from "./support/stream-id.ts";
import { ENTRIES, entryReply, Stream } from "./support/stream.ts";

export const STREAM_READ_COMMANDS: readonly DataCommand[] = [
  readCommand("xread", -4, "Returns the entries after an ID in each stream.", read, {
    keys: STREAM_KEYS,
    concurrencyNote: "Misses an entry of another coordinator that arrives after a greater ID.",
  }),
];

interface ReadOptions {
  count: number;
  blockMs?: number;
  group?: Uint8Array;
  consumer?: Uint8Array;
  isNoAck?: true;
  keys: CommandArgs;
  ids: CommandArgs;
}

function parseOptions(args: CommandArgs, hasGroup: boolean): ReadOptions {
  const options: ReadOptions = { count: Infinity, keys: [], ids: [] };
  for (let at = 1; options.keys.length === 0; at++) {
    const option = parseOption(args[at]);
    const left = args.length - 1 - at;
    if (option === "BLOCK" && left > 0) {
      options.blockMs = parseInteger(args[++at], "ERR timeout is not an integer or out of range");
      if (options.blockMs < 0) throw new RedisError("ERR timeout is negative");
    } else if (option === "COUNT" && left > 0) {
      options.count = Math.max(0, parseInteger(args[++at])) || Infinity;
    } else if (option === "STREAMS" && left > 0) {
      if (left % 2 === 1) {
        throw new RedisError(
          "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be " +
            "specified.",
        );
      }
      options.keys = args.slice(at + 1, -left / 2);
      options.ids = args.slice(-left / 2);
    } else if (option !== "NOACK" && (option !== "GROUP" || left < 2)) {
      throw new RedisError(SYNTAX_ERROR);
    } else if (!hasGroup) {
      throw new RedisError(
        `ERR The ${option} option is only supported by XREADGROUP. You called XREAD instead.`,
      );
    } else if (option === "NOACK") options.isNoAck = true;
    else [options.group, options.consumer] = [args[++at]!, args[++at]!];
  }
  return options;
}

async function read(session: DataSession, args: CommandArgs): Promise<RespReply> {
  const { keys, ids, count } = parseOptions(args, false);
  const found: [Uint8Array, RespReply][] = [];
  for (const [at, key] of keys.entries()) {
    const stream = new Stream(session, key);
    const text = bytesToBinary(ids[at]!);
    if (text === ">") {
      throw new RedisError(
        "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> " +
          "<consumer> option.",
      );
    }
    const after = text === "$" ? ID_MAX : parseId(text);
    const pages = stream.byId(ENTRIES, after + 1n, ID_MAX, count);
    const entries = await pagedReply(session, "array", pages, (entry) => [entryReply(entry)]);
    if (entries.length > 0) found.push([key, entries]);
  }
  if (found.length === 0) return new NullArray();
  return session.protocol === 3 ? new Map(found) : found;
}
