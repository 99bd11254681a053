/** XINFO, which describes a stream, its groups and their consumers. */
import { decodeId, ENTRIES, formatId, ID_MAX } from "../../../core/model/crdt/stream-entries.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";
import { parseInteger, parseOption } from "../resp/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError } from "../resp/redis-error.ts";
import type { RespReply } from "../resp/reply.ts";
import type { TransactionSession } from "../session/data-session.ts";
import { type DataCommand, isolatedCommand } from "./command.ts";
import { noSuchGroup, SUBCOMMAND_KEY, subcommandSyntaxError } from "./stream-groups.ts";
import { BLOCK_ENTRIES } from "./streams.ts";
import { ConsumerGroup, UNKNOWN } from "./support/consumer-group.ts";
import { entryReply, idReply, StreamEditor, type StreamHead } from "./support/stream.ts";

const FULL_COUNT_DEFAULT = 10;

export const STREAM_INFO_COMMANDS: readonly DataCommand[] = [
  isolatedCommand(
    "readonly",
    "xinfo|stream",
    -3,
    "Describes a stream. Supports FULL. The radix tree sizes are estimates.",
    describeStream,
    SUBCOMMAND_KEY,
  ),
  isolatedCommand(
    "readonly",
    "xinfo|groups",
    3,
    "Describes the groups of a stream.",
    describeGroups,
    SUBCOMMAND_KEY,
  ),
  isolatedCommand(
    "readonly",
    "xinfo|consumers",
    4,
    "Describes the consumers of a group.",
    describeConsumers,
    SUBCOMMAND_KEY,
  ),
];

type Fields = Record<string, RespReply>;

function mapOf(fields: Fields): RespReply {
  return new Map(Object.entries(fields));
}

function mapsOf<Item>(items: readonly Item[], describe: (item: Item) => Fields): RespReply {
  return items.map((item) => mapOf(describe(item)));
}

function open(session: TransactionSession, args: CommandArgs): [StreamEditor, StreamHead] {
  const stream = new StreamEditor(session, args[2]!);
  const head = stream.head();
  if (!head.exists) throw new RedisError("ERR no such key");
  return [stream, head];
}

function describeStream(session: TransactionSession, args: CommandArgs): RespReply {
  const [stream, head] = open(session, args);
  const options = args.slice(3, 5).map(parseOption).join();
  if (options !== ["", "FULL", undefined, "FULL,COUNT"][args.length - 3]) {
    throw subcommandSyntaxError(args);
  }
  const count = args.length === 6 ? parseInteger(args[5]) : -1;
  const first = stream.firstEntry();
  const blocks = Math.ceil(head.length / BLOCK_ENTRIES);
  const common = {
    length: head.length,
    "radix-tree-keys": blocks,
    "radix-tree-nodes": blocks + 1,
    "last-generated-id": formatId(head.lastId),
    "max-deleted-entry-id": formatId(head.maxDeletedId),
    "entries-added": head.entriesAdded,
    "recorded-first-entry-id": formatId(decodeId(first?.[0] ?? "")),
  };
  if (options === "") {
    return mapOf({
      ...common,
      groups: stream.groupNames(head).length,
      "first-entry": first ? entryReply(first) : null,
      "last-entry": head.lastEntry ? entryReply(head.lastEntry) : null,
    });
  }
  const limit = count < 0 ? FULL_COUNT_DEFAULT : count || Infinity;
  return mapOf({
    ...common,
    entries: stream.list(ENTRIES, { limit }).map(entryReply),
    groups: mapsOf(ConsumerGroup.all(stream, head), (group) => fullGroup(group, limit)),
  });
}

function fullGroup(group: ConsumerGroup, limit: number): Fields {
  return {
    name: binaryToBytes(group.name),
    ...positionOf(group),
    "pel-count": group.pendingCount(),
    pending: [...group.pending(0n, ID_MAX, limit)].map((each) => {
      return [idReply(each.entry), binaryToBytes(each.consumer), each.deliveredMs, each.deliveries];
    }),
    consumers: mapsOf(group.consumers(), ({ name, seenMs, activeMs }) => ({
      name: binaryToBytes(name),
      "seen-time": seenMs,
      "active-time": activeMs,
      "pel-count": group.pendingCount(name),
      pending: [...group.pendingOf(name, 0n, ID_MAX, limit)].map((each) => {
        return [idReply(each.entry), each.deliveredMs, each.deliveries];
      }),
    })),
  };
}

function positionOf(group: ConsumerGroup): Fields {
  return {
    "last-delivered-id": formatId(group.lastId),
    "entries-read": group.entriesRead === UNKNOWN ? null : group.entriesRead,
    lag: group.lag(),
  };
}

function describeGroups(session: TransactionSession, args: CommandArgs): RespReply {
  return mapsOf(ConsumerGroup.all(...open(session, args)), (group) => ({
    name: binaryToBytes(group.name),
    consumers: group.consumers().length,
    pending: group.pendingCount(),
    ...positionOf(group),
  }));
}

function describeConsumers(session: TransactionSession, args: CommandArgs): RespReply {
  open(session, args);
  const { group = noSuchGroup(args) } = ConsumerGroup.find(session, args[2]!, args[3]!);
  const since = (ms: number): number => (ms < 0 ? ms : Math.max(0, session.wallMs() - ms));
  return mapsOf(group.consumers(), ({ name, seenMs, activeMs }) => ({
    name: binaryToBytes(name),
    pending: group.pendingCount(name),
    idle: since(seenMs),
    inactive: since(activeMs),
  }));
}
