/** XGROUP, which manages the consumer groups of a stream and their consumers. */
import { section } from "../../../core/model/crdt/stream-entries.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import { parseLong, parseOption, textOf } from "../resp/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError } from "../resp/redis-error.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import type { TransactionSession } from "../session/data-session.ts";
import { type CommandOverrides, type BlockingCommand, isolatedCommand } from "./command.ts";
import { ConsumerGroup, UNKNOWN } from "./support/consumer-group.ts";
import { parseId, parseIdOrEdge } from "./support/stream-id.ts";
import { groupPrefix, GROUPS } from "../../../core/model/crdt/stream-steps.ts";
import { StreamPages } from "./support/stream.ts";
import type { RedisSession } from "../session/session.ts";
import { DECIDED } from "./support/concurrency-notes.ts";
import { mutationRequest } from "../session/key-snapshot.ts";
import { redisKey } from "../session/redis-key.ts";
import { type Task, waitFor } from "../session/task.ts";

export const SUBCOMMAND_KEY: CommandOverrides = { keys: { first: 2, last: 2, step: 1 } };
const OVERRIDES = { ...DECIDED, ...SUBCOMMAND_KEY };
/** A group with more parts than this may not fit in the transaction that destroys it. */
const DESTROYED_PARTS_MAX = 2_048;

export const STREAM_GROUP_COMMANDS: readonly BlockingCommand[] = [
  isolatedCommand(
    "write",
    "xgroup|create",
    -5,
    "Creates a consumer group. Supports MKSTREAM and ENTRIESREAD.",
    create,
    {
      ...OVERRIDES,
      concurrencyNote: "Groups that two coordinators create with the same name become one.",
    },
  ),
  isolatedCommand("write", "xgroup|setid", -5, "Sets the position of a group.", setId, OVERRIDES),
  {
    ...isolatedCommand("write", "xgroup|destroy", 4, "Removes a group.", destroy, OVERRIDES),
    isExclusive: true,
    runBlocking: destroyInSteps,
  },
  isolatedCommand(
    "write",
    "xgroup|createconsumer",
    5,
    "Creates a consumer.",
    createConsumer,
    OVERRIDES,
  ),
  isolatedCommand(
    "write",
    "xgroup|delconsumer",
    5,
    "Removes a consumer and its pending entries.",
    removeConsumer,
    OVERRIDES,
  ),
];

export function subcommandSyntaxError([command, subcommand]: CommandArgs): RedisError {
  return new RedisError(
    `ERR unknown subcommand or wrong number of arguments for '${textOf(subcommand!)}'. ` +
      `Try ${parseOption(command)} HELP.`,
  );
}

export function noSuchGroup([, , key, group]: CommandArgs): never {
  throw new RedisError(
    `NOGROUP No such consumer group '${textOf(group!)}' for key name '${textOf(key!)}'`,
  );
}

function parseOptions(
  args: CommandArgs,
  isCreate: boolean,
): { createsStream: boolean; entriesRead: bigint } {
  const options = { createsStream: false, entriesRead: UNKNOWN };
  for (let at = 5; at < args.length; at++) {
    const option = parseOption(args[at]);
    if (option === "MKSTREAM" && isCreate) options.createsStream = true;
    else if (option !== "ENTRIESREAD" || ++at === args.length) throw subcommandSyntaxError(args);
    else options.entriesRead = parseLong(args[at]);
    if (options.entriesRead < UNKNOWN) {
      throw new RedisError("ERR value for ENTRIESREAD must be positive or -1");
    }
  }
  return options;
}

function find(
  session: TransactionSession,
  args: CommandArgs,
  createsStream = false,
): ReturnType<typeof ConsumerGroup.find> {
  const found = ConsumerGroup.find(session, args[2]!, args[3]!);
  if (found.head.exists || createsStream) return found;
  throw new RedisError(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to " +
      "use the MKSTREAM option to create an empty stream automatically.",
  );
}

function create(session: TransactionSession, args: CommandArgs): RespReply {
  const { createsStream, entriesRead } = parseOptions(args, true);
  const { stream, head, group } = find(session, args, createsStream);
  if (args.length > 8) throw subcommandSyntaxError(args);
  const id = parseOption(args[4]) === "$" ? head.lastId : parseId(args[4]!);
  if (group !== undefined) throw new RedisError("BUSYGROUP Consumer Group name already exists");
  // The metadata keeps an empty stream alive after its last group is destroyed.
  stream.putState(head);
  new ConsumerGroup(stream, head, bytesToBinary(args[3]!)).moveTo(id, entriesRead);
  stream.save();
  return OK;
}

function setId(session: TransactionSession, args: CommandArgs): RespReply {
  const { entriesRead } = parseOptions(args, false);
  const { stream, head, group = noSuchGroup(args) } = find(session, args);
  if (args.length > 7) throw subcommandSyntaxError(args);
  group.moveTo(parseOption(args[4]) === "$" ? head.lastId : parseIdOrEdge(args[4]!), entriesRead);
  stream.save();
  return OK;
}

function destroy(session: TransactionSession, args: CommandArgs): RespReply {
  const { stream, group } = find(session, args);
  if (group === undefined) return 0;
  stream.remove(GROUPS + group.name);
  stream.removeRange(section(groupPrefix(group.name)));
  stream.save();
  return 1;
}

/** Outside of scripts and `MULTI`, a large group is emptied before its transaction. */
function* destroyInSteps(session: RedisSession, args: CommandArgs): Task<RespReply> {
  const range = section(groupPrefix(bytesToBinary(args[3]!)));
  if ((yield* new StreamPages(session, args[2]!).count(range)) > DESTROYED_PARTS_MAX) {
    const key = redisKey(session.bucket, args[2]!);
    yield* session.keyspace.send(mutationRequest(key, "stream", [{ kind: "remove-range", range }]));
  }
  return yield* waitFor(session.isolate(args));
}

function createConsumer(session: TransactionSession, args: CommandArgs): RespReply {
  const { stream, group = noSuchGroup(args) } = find(session, args);
  const name = bytesToBinary(args[4]!);
  if (group.consumer(name) !== undefined) return 0;
  group.touch(name, false);
  stream.save();
  return 1;
}

function removeConsumer(session: TransactionSession, args: CommandArgs): RespReply {
  const { stream, group = noSuchGroup(args) } = find(session, args);
  const count = group.removeConsumer(bytesToBinary(args[4]!));
  stream.save();
  return count;
}
