/** The set commands. A set is an add-wins CRDT in which each member is versioned separately. */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import { ALL_KEYS, COUNTED_KEYS, countedKeys } from "../session/command-spec.ts";
import { type DataCommand, type DataRunner, readCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import {
  firstName,
  nameElements,
  nameReply,
  uniqueNames,
  CollectionOps,
} from "./support/collection-ops.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import type { RespReply } from "../resp/reply.ts";
import type { DataSession } from "../session/data-session.ts";
import { parseBetween, parseCount, parseLimit } from "../resp/arguments.ts";
import { pagedReply } from "./support/paged-reply.ts";
import { mapPages } from "./support/part-pages.ts";
import { combine, countMembers, type SetOperation } from "./support/set-algebra.ts";
import { KeySnapshot, mutationRequest, queryRequest } from "../session/key-snapshot.ts";
import type { Task } from "../session/task.ts";
import { MOVE_OVERRIDES, POP_OVERRIDES, STORE_OVERRIDES } from "./support/concurrency-notes.ts";
import { redisKey } from "../session/redis-key.ts";

const members = new CollectionOps("set");
const ADDED = { concurrencyNote: "An add wins over a concurrent remove." };

export const SET_COMMANDS: readonly DataCommand[] = [
  writeCommand(
    "sadd",
    -3,
    "Adds members and returns the number of new members.",
    (session, args) => {
      const names = uniqueNames(args, 2);
      const steps = names.map((name) => members.putMember(name, EMPTY_BYTES));
      return members.mutate(session, args[1]!, steps, (before) => names.length - before.size);
    },
    ADDED,
  ),
  writeCommand(
    "srem",
    -3,
    "Removes members and returns the number removed.",
    (session, args) => {
      return members.removeAll(session, args);
    },
    ADDED,
  ),
  readCommand("smembers", 2, "Returns all members.", (session, args) => {
    return pagedReply(session, "set", members.pages(session, args[1]!).all(), nameElements);
  }),
  readCommand("sismember", 3, "Checks whether a value is a member.", (session, args) => {
    return members.query(session, args, (parts) => parts.size, uniqueNames(args, 2));
  }),
  readCommand(
    "smismember",
    -3,
    "Checks whether each of several values is a member.",
    (session, args) => {
      const names = args.slice(2).map((arg) => bytesToBinary(arg));
      return members.query(
        session,
        args,
        (parts) => names.map((name) => (parts.has(name) ? 1 : 0)),
        names,
      );
    },
  ),
  readCommand("scard", 2, "Returns the number of members.", (session, args) => {
    return members.size(session, args);
  }),
  writeCommand("spop", -2, "Removes and returns random members.", pop, POP_OVERRIDES),
  readCommand("srandmember", -2, "Returns random members.", (session, args) => {
    const count = parseRandomCount(args, parseBetween);
    const pages = members.pages(session, args[1]!).random(count ?? 1);
    return count === undefined
      ? firstName(pages)
      : pagedReply(session, "array", pages, nameElements);
  }),
  readCommand("sscan", -3, "Iterates over members. Supports MATCH and COUNT.", (session, args) => {
    return members.scan(session, args, (name) => [nameReply(name)]);
  }),
  readCommand("sinter", -2, "Returns the intersection of sets.", show("inter"), {
    keys: ALL_KEYS,
  }),
  readCommand("sunion", -2, "Returns the union of sets.", show("union"), { keys: ALL_KEYS }),
  readCommand(
    "sdiff",
    -2,
    "Returns the members of the first set that are in none of the others.",
    show("diff"),
    {
      keys: ALL_KEYS,
    },
  ),
  writeCommand(
    "sinterstore",
    -3,
    "Stores the result of SINTER in the first key.",
    store("inter"),
    STORE_OVERRIDES,
  ),
  writeCommand(
    "sunionstore",
    -3,
    "Stores the result of SUNION in the first key.",
    store("union"),
    STORE_OVERRIDES,
  ),
  writeCommand(
    "sdiffstore",
    -3,
    "Stores the result of SDIFF in the first key.",
    store("diff"),
    STORE_OVERRIDES,
  ),
  readCommand(
    "sintercard",
    -3,
    "Returns the size of the intersection. Supports LIMIT.",
    countCommon,
    {
      keys: COUNTED_KEYS,
    },
  ),
  writeCommand("smove", 4, "Moves a member to another set.", move, MOVE_OVERRIDES),
];

function parseRandomCount(
  args: CommandArgs,
  parse: (arg: Uint8Array) => number,
): number | undefined {
  if (args.length > 3) throw new RedisError(SYNTAX_ERROR);
  return args[2] && parse(args[2]);
}

function pop(session: DataSession, args: CommandArgs): Task<RespReply> {
  const count = parseRandomCount(args, parseCount);
  const pages = members.pages(session, args[1]!).pop("random", count ?? 1);
  return count === undefined ? firstName(pages) : pagedReply(session, "set", pages, nameElements);
}

function show(operation: SetOperation): DataRunner {
  return (session, [, ...keys]) => {
    return pagedReply(session, "set", combine(session, { operation, keys }), nameElements);
  };
}

function store(operation: SetOperation): DataRunner {
  return (session, [, destination, ...keys]) => {
    const result = combine(session, { operation, keys });
    return members.replace(
      session,
      destination!,
      mapPages(result, ([name]) => [name, EMPTY_BYTES] as const),
    );
  };
}

function countCommon(session: DataSession, args: CommandArgs): Task<RespReply> {
  const keys = countedKeys(args, 1, "ERR Number of keys can't be greater than number of args");
  const limit = parseLimit(args.slice(2 + keys.length));
  return countMembers(combine(session, { operation: "inter", keys }), limit);
}

function move(session: DataSession, args: CommandArgs): Task<RespReply> {
  const name = bytesToBinary(args[3]!);
  const { bucket, keyspace } = session;
  const [from, to] = [redisKey(bucket, args[1]!), redisKey(bucket, args[2]!)];
  return session.tryIsolate(args, [from, to], function* () {
    const source = new KeySnapshot(yield* keyspace.send(queryRequest(from, "set", [name])));
    const isMember = source.parts("set").has(name);
    // Redis checks the type of the destination whenever the source exists.
    if (!isMember && source.dataType !== undefined) {
      yield* keyspace.send(queryRequest(to, "set", [name]));
    }
    if (!isMember || from === to) return Number(isMember);
    // The copy stays even if this client loses a race, because the winner may have moved the member
    // to the same set.
    yield* keyspace.send(mutationRequest(to, "set", [members.putMember(name, EMPTY_BYTES)]));
    const removed = yield* keyspace.send(mutationRequest(from, "set", [members.remove(name)]));
    return new KeySnapshot(removed).parts("set").size;
  });
}
