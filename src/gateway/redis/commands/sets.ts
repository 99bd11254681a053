/** The set commands. A set is an add-wins CRDT in which each member is versioned separately. */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import {
  ALL_KEYS,
  type CommandResult,
  COUNTED_KEYS,
  countedKeys,
} from "../session/command-spec.ts";
import { type RedisCommand, readCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import {
  pickRandom,
  nameReply,
  uniqueNames,
  CollectionOps,
  type PartMap,
} from "./support/collection-ops.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import type { RespReply } from "../resp/reply.ts";
import type { RedisSession } from "../session/session.ts";
import { parseInteger, parseLimit } from "../resp/arguments.ts";
import {
  readModifyWrite,
  withBothKeysLocked,
  MOVE_OVERRIDES,
  POP_OVERRIDES,
} from "./support/read-modify-write.ts";
import { STORE_OVERRIDES } from "./support/replacement.ts";
import { mutationRequest } from "../session/key-snapshot.ts";

const members = new CollectionOps("set");
const ADDED = { concurrencyNote: "An add wins over a concurrent remove." };

export const SET_COMMANDS: readonly RedisCommand[] = [
  writeCommand(
    "sadd",
    -3,
    "Adds members and returns the number of new members.",
    (session, args) => {
      const names = uniqueNames(args, 2);
      const steps = names.map((name) => members.put(name, EMPTY_BYTES));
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
    return members.query(session, args, (parts) => replyOf(parts.keys()));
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
    return members.query(session, args, (parts) => parts.size);
  }),
  writeCommand("spop", -2, "Removes and returns random members.", pop, POP_OVERRIDES),
  readCommand("srandmember", -2, "Returns random members.", (session, args) => {
    const count = parseRandomCount(args);
    return members.query(session, args, (parts) => {
      const names = pickRandom(parts, count ?? 1).map(nameReply);
      return count === undefined ? (names[0] ?? null) : names;
    });
  }),
  readCommand("sscan", -3, "Returns all matching members in a single page.", (session, args) => {
    return members.scan(session, args, (name) => [nameReply(name)]);
  }),
  readCommand("sinter", -2, "Returns the intersection of sets.", combine(common), {
    keys: ALL_KEYS,
  }),
  readCommand("sunion", -2, "Returns the union of sets.", combine(all), { keys: ALL_KEYS }),
  readCommand(
    "sdiff",
    -2,
    "Returns the members of the first set that are in none of the others.",
    combine(rest),
    {
      keys: ALL_KEYS,
    },
  ),
  writeCommand(
    "sinterstore",
    -3,
    "Stores the result of SINTER in the first key.",
    store(common),
    STORE_OVERRIDES,
  ),
  writeCommand(
    "sunionstore",
    -3,
    "Stores the result of SUNION in the first key.",
    store(all),
    STORE_OVERRIDES,
  ),
  writeCommand(
    "sdiffstore",
    -3,
    "Stores the result of SDIFF in the first key.",
    store(rest),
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

function replyOf(names: Iterable<string>): RespReply {
  return new Set([...names].map(nameReply));
}

function parseRandomCount(args: CommandArgs): number | undefined {
  if (args.length > 3) throw new RedisError(SYNTAX_ERROR);
  return args[2] && parseInteger(args[2]);
}

function pop(session: RedisSession, args: CommandArgs): CommandResult {
  const count = parseRandomCount(args);
  if (count !== undefined && count < 0) {
    throw new RedisError("ERR value is out of range, must be positive");
  }
  return members.readModifyWrite(session, args[1]!, (parts) => {
    const names = pickRandom(parts, count ?? 1);
    const replies = names.map(nameReply);
    const reply = count === undefined ? (replies[0] ?? null) : new Set(replies);
    return { steps: names.map((name) => members.remove(name)), reply };
  });
}

type Combine = (names: Set<string>, other: PartMap) => void;

/** Reads and combines the sets one at a time, because each may be large. */
async function combined(
  session: RedisSession,
  keys: CommandArgs,
  combiner: Combine,
): Promise<string[]> {
  const names = new Set((await members.readAll(session, keys[0]!)).keys());
  for (const key of keys.slice(1)) combiner(names, await members.readAll(session, key));
  return [...names];
}

function combine(combiner: Combine): RedisCommand["run"] {
  return async (session, args) => replyOf(await combined(session, args.slice(1), combiner));
}

function store(combiner: Combine): RedisCommand["run"] {
  return async (session, args) => {
    const names = await combined(session, args.slice(2), combiner);
    return members.replace(session, args[1]!, new Map(names.map((name) => [name, EMPTY_BYTES])));
  };
}

async function countCommon(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  const keys = countedKeys(args, 1);
  const limit = parseLimit(args.slice(2 + keys.length));
  return Math.min(limit, (await combined(session, keys, common)).length);
}

function move(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  const name = bytesToBinary(args[3]!);
  return withBothKeysLocked(session, args, (locked, from, to) => {
    return readModifyWrite(locked, from, "set", async (snapshot) => {
      const isMember = snapshot.parts("set").has(name);
      if (!isMember || from === to) return { steps: [], reply: isMember ? 1 : 0 };
      // The copy stays even if this client loses the race, because the winner may have moved the
      // member to the same set.
      await locked.send(mutationRequest(to, "set", [members.put(name, EMPTY_BYTES)]));
      return { steps: [members.remove(name)], reply: 1 };
    });
  });
}

function common(names: Set<string>, other: PartMap): void {
  for (const name of names) if (!other.has(name)) names.delete(name);
}

function all(names: Set<string>, other: PartMap): void {
  for (const name of other.keys()) names.add(name);
}

function rest(names: Set<string>, other: PartMap): void {
  for (const name of other.keys()) names.delete(name);
}
