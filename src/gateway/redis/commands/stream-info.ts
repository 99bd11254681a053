/** XINFO, which describes a stream, its groups and their consumers. */
import {
  decodeId,
  ENTRIES,
  formatId,
  ID_MAX,
} from "../../../client/api/collections/stream-entries.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";
import { parseInteger, parseOption } from "../resp/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError } from "../resp/redis-error.ts";
import type { RespReply } from "../resp/reply.ts";
import type { DataSession } from "../session/data-session.ts";
import { type CommandOverrides, type DataCommand, readCommand } from "./command.ts";
import { noSuchGroup, SUBCOMMAND_KEY, subcommandSyntaxError } from "./stream-groups.ts";
import { BLOCK_ENTRIES } from "./streams.ts";
import { ConsumerGroup, UNKNOWN } from "./support/consumer-group.ts";
import { allOf } from "./support/part-pages.ts";
import { entryReply, idReply, Stream, type StreamHead } from "./support/stream.ts";

const OVERRIDES: CommandOverrides = { ...SUBCOMMAND_KEY, needsIsolation: true };
const FULL_COUNT_DEFAULT = 10;

export const STREAM_INFO_COMMANDS: readonly DataCommand[] = [
  readCommand(
    "xinfo|stream",
    -3,
    "Describes a stream. Supports FULL. The radix tree sizes are estimates.",
    describeStream,
    OVERRIDES,
  ),
  readCommand("xinfo|groups", 3, "Describes the groups of a stream.", describeGroups, OVERRIDES),
  readCommand(
    "xinfo|consumers",
    4,
    "Describes the consumers of a group.",
    describeConsumers,
    OVERRIDES,
  ),
];

type Fields = Record<string, RespReply>;

function mapOf(fields: Fields): RespReply {
  return new Map(Object.entries(fields));
}

async function mapsOf<Item>(
  items: readonly Item[],
  describe: (item: Item) => Promise<Fields>,
): Promise<RespReply> {
  const maps: RespReply[] = [];
  for (const item of items) maps.push(mapOf(await describe(item)));
  return maps;
}

async function open(session: DataSession, args: CommandArgs): Promise<[Stream, StreamHead]> {
  const stream = new Stream(session, args[2]!);
  const head = await stream.head();
  if (!head.exists) throw new RedisError("ERR no such key");
  return [stream, head];
}

async function describeStream(session: DataSession, args: CommandArgs): Promise<RespReply> {
  const [stream, head] = await open(session, args);
  const options = args.slice(3, 5).map(parseOption).join();
  if (options !== ["", "FULL", undefined, "FULL,COUNT"][args.length - 3]) {
    throw subcommandSyntaxError(args);
  }
  const count = args.length === 6 ? parseInteger(args[5]) : -1;
  const first = await stream.firstEntry();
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
      groups: (await stream.groupNames(head)).length,
      "first-entry": first ? entryReply(first) : null,
      "last-entry": head.lastEntry ? entryReply(head.lastEntry) : null,
    });
  }
  const limit = count < 0 ? FULL_COUNT_DEFAULT : count || Infinity;
  return mapOf({
    ...common,
    entries: (await stream.list(ENTRIES, { limit })).map(entryReply),
    groups: await mapsOf(await ConsumerGroup.all(stream, head), (group) => fullGroup(group, limit)),
  });
}

async function fullGroup(group: ConsumerGroup, limit: number): Promise<Fields> {
  return {
    name: binaryToBytes(group.name),
    ...(await positionOf(group)),
    "pel-count": await group.pendingCount(),
    pending: (await allOf(group.pending(0n, ID_MAX, limit))).map((each) => {
      return [idReply(each.entry), binaryToBytes(each.consumer), each.deliveredMs, each.deliveries];
    }),
    consumers: await mapsOf(await group.consumers(), async ({ name, seenMs, activeMs }) => ({
      name: binaryToBytes(name),
      "seen-time": seenMs,
      "active-time": activeMs,
      "pel-count": await group.pendingCount(name),
      pending: (await allOf(group.pendingOf(name, 0n, ID_MAX, limit))).map((each) => {
        return [idReply(each.entry), each.deliveredMs, each.deliveries];
      }),
    })),
  };
}

async function positionOf(group: ConsumerGroup): Promise<Fields> {
  return {
    "last-delivered-id": formatId(group.lastId),
    "entries-read": group.entriesRead === UNKNOWN ? null : group.entriesRead,
    lag: await group.lag(),
  };
}

async function describeGroups(session: DataSession, args: CommandArgs): Promise<RespReply> {
  return mapsOf(await ConsumerGroup.all(...(await open(session, args))), async (group) => ({
    name: binaryToBytes(group.name),
    consumers: (await group.consumers()).length,
    pending: await group.pendingCount(),
    ...(await positionOf(group)),
  }));
}

async function describeConsumers(session: DataSession, args: CommandArgs): Promise<RespReply> {
  await open(session, args);
  const { group = noSuchGroup(args) } = await ConsumerGroup.find(session, args[2]!, args[3]!);
  const since = (ms: number): number => (ms < 0 ? ms : Math.max(0, Date.now() - ms));
  return mapsOf(await group.consumers(), async ({ name, seenMs, activeMs }) => ({
    name: binaryToBytes(name),
    pending: await group.pendingCount(name),
    idle: since(seenMs),
    inactive: since(activeMs),
  }));
}
