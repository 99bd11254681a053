/** XINFO, which describes a stream, its groups and their consumers. */
import { binaryToBytes } from "../../base/utf8.ts";
import type { KeyView } from "../../model/crdt/key-view.ts";
import { decodeId, ENTRIES, formatId, ID_MAX, section } from "../../model/crdt/stream-entries.ts";
import { parseInteger, parseOption } from "../arguments.ts";
import { CommandFailure } from "../command-failure.ts";
import { type CommandContext, type Operands, type RedisCommand, redisCommand } from "../command.ts";
import type { RespReply } from "../reply.ts";
import { ConsumerGroup, UNKNOWN } from "./consumer-group.ts";
import { BLOCK_ENTRIES } from "./entries.ts";
import { noSuchGroup, subcommandSyntaxError } from "./groups.ts";
import { idReply, StreamEditor } from "./stream-editor.ts";

const FULL_COUNT_DEFAULT = 10;

export const STREAM_INFO_COMMANDS: readonly RedisCommand[] = [
  redisCommand(
    {
      name: "xinfo|stream",
      arity: -3,
      effect: "read",
      summary: "Describes a stream. Supports FULL. The radix tree sizes are estimates.",
      takesAllArgs: true,
    },
    describeStream,
  ),
  redisCommand(
    {
      name: "xinfo|groups",
      arity: 3,
      effect: "read",
      summary: "Describes the groups of a stream.",
    },
    describeGroups,
  ),
  redisCommand(
    {
      name: "xinfo|consumers",
      arity: 4,
      effect: "read",
      summary: "Describes the consumers of a group.",
      takesAllArgs: true,
    },
    describeConsumers,
  ),
];

type Fields = Record<string, RespReply>;

function mapOf(fields: Fields): RespReply {
  return new Map(Object.entries(fields));
}

function mapsOf<Item>(items: readonly Item[], describe: (item: Item) => Fields): RespReply {
  return items.map((item) => mapOf(describe(item)));
}

function open(view: KeyView, context: CommandContext): StreamEditor {
  const stream = new StreamEditor(view, context);
  if (!stream.head.exists) throw new CommandFailure("ERR no such key");
  return stream;
}

function describeStream(view: KeyView, args: Operands, context: CommandContext): RespReply {
  const stream = open(view, context);
  const { head } = stream;
  const options = args.slice(3, 5).map(parseOption).join();
  if (options !== ["", "FULL", undefined, "FULL,COUNT"][args.length - 3]) {
    throw subcommandSyntaxError(args);
  }
  const count = args.length === 6 ? parseInteger(args[5]) : -1;
  const first = stream.entryAt(0);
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
      groups: stream.groupNames().length,
      "first-entry": first ? stream.reply(first) : null,
      "last-entry": stream.lastEntry ? stream.reply(stream.lastEntry) : null,
    });
  }
  const limit = count < 0 ? FULL_COUNT_DEFAULT : count || Infinity;
  return mapOf({
    ...common,
    entries: Array.from(stream.parts(ENTRIES, { limit, ...section(ENTRIES) }), (entry) =>
      stream.reply(entry),
    ),
    groups: mapsOf(ConsumerGroup.all(stream), (group) => fullGroup(group, limit)),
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

function describeGroups(view: KeyView, _: Operands, context: CommandContext): RespReply {
  return mapsOf(ConsumerGroup.all(open(view, context)), (group) => ({
    name: binaryToBytes(group.name),
    consumers: group.consumers().length,
    pending: group.pendingCount(),
    ...positionOf(group),
  }));
}

function describeConsumers(view: KeyView, args: Operands, context: CommandContext): RespReply {
  const group = ConsumerGroup.find(open(view, context), args[3]!) ?? noSuchGroup(args);
  const since = (ms: number): number => (ms < 0 ? ms : Math.max(0, group.stream.wallMs - ms));
  return mapsOf(group.consumers(), ({ name, seenMs, activeMs }) => ({
    name: binaryToBytes(name),
    pending: group.pendingCount(name),
    idle: since(seenMs),
    inactive: since(activeMs),
  }));
}
