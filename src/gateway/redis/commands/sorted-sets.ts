/**
 * The commands that operate on one sorted set. Each member is versioned separately, with its score
 * as the value. Members are sorted when they are read.
 */
import type { MutationCondition } from "../../../core/model/crdt/mutation.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import {
  type CommandResult,
  type StoreCall,
  COUNTED_KEYS,
  TWO_KEYS,
} from "../session/command-spec.ts";
import { type RedisCommand, readCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import {
  pickRandom,
  nameReply,
  uniqueNames,
  CollectionOps,
  type PartMap,
  popFirst,
} from "./support/collection-ops.ts";
import {
  between,
  listReply,
  type RangeBy,
  pairOf,
  type ScoredName,
  ranked,
  scoreBytes,
  scoredParts,
} from "./support/ranked-members.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import { DoubleReply, type RespReply } from "../resp/reply.ts";
import { floatText } from "../resp/reply-writer.ts";
import type { RedisSession } from "../session/session.ts";
import {
  parseCount,
  parseDouble,
  parseInteger,
  parseOption,
  parseScore,
} from "../resp/arguments.ts";
import { ADDED } from "./numbers.ts";
import { POP_OVERRIDES } from "./support/read-modify-write.ts";
import { STORE_OVERRIDES } from "./support/replacement.ts";

const members = new CollectionOps("sorted-set");
const NEWEST = {
  concurrencyNote: "The newest score of each member wins. An add wins over a concurrent remove.",
};

export const SORTED_SET_COMMANDS: readonly RedisCommand[] = [
  writeCommand(
    "zadd",
    -4,
    "Adds members or updates scores. Supports NX, XX, GT, LT, CH and INCR.",
    add,
    NEWEST,
  ),
  writeCommand(
    "zincrby",
    4,
    "Increments the score of a member.",
    (session, args) => {
      return increase(session, args[1]!, bytesToBinary(args[3]!), parseDouble(args[2]!));
    },
    { concurrencyNote: ADDED },
  ),
  writeCommand(
    "zrem",
    -3,
    "Removes members and returns the number removed.",
    (session, args) => {
      return members.removeAll(session, args);
    },
    NEWEST,
  ),
  readCommand("zscore", 3, "Returns the score of a member.", (session, args) => {
    const names = uniqueNames(args, 2);
    return members.query(session, args, (parts) => scoreReply(parts.get(names[0]!)), names);
  }),
  readCommand("zmscore", -3, "Returns the scores of several members.", (session, args) => {
    const names = args.slice(2).map((arg) => bytesToBinary(arg));
    const read = (parts: ReadonlyMap<string, Uint8Array>): RespReply => {
      return names.map((name) => scoreReply(parts.get(name)));
    };
    return members.query(session, args, read, names);
  }),
  readCommand("zcard", 2, "Returns the number of members.", (session, args) => {
    return members.query(session, args, (parts) => parts.size);
  }),
  readCommand("zcount", 4, "Counts the members in a score range.", countBetween("score")),
  readCommand("zlexcount", 4, "Counts the members in a lexicographic range.", countBetween("name")),
  readCommand("zrank", -3, "Returns the rank of a member, lowest score first.", rank(false)),
  readCommand("zrevrank", -3, "Returns the rank of a member, highest score first.", rank(true)),
  readCommand(
    "zrange",
    -4,
    "Returns a range of members. Supports BYSCORE, BYLEX, REV and LIMIT.",
    range(),
  ),
  readCommand("zrevrange", -4, "Same as ZRANGE with REV.", range("rank", true)),
  readCommand("zrangebyscore", -4, "Same as ZRANGE with BYSCORE.", range("score")),
  readCommand("zrevrangebyscore", -4, "Same as ZRANGE with BYSCORE and REV.", range("score", true)),
  readCommand("zrangebylex", -4, "Same as ZRANGE with BYLEX.", range("name")),
  readCommand("zrevrangebylex", -4, "Same as ZRANGE with BYLEX and REV.", range("name", true)),
  writeCommand("zremrangebyrank", 4, "Removes the members in a rank range.", removeBetween("rank")),
  writeCommand(
    "zremrangebyscore",
    4,
    "Removes the members in a score range.",
    removeBetween("score"),
  ),
  writeCommand(
    "zremrangebylex",
    4,
    "Removes the members in a lexicographic range.",
    removeBetween("name"),
  ),
  writeCommand(
    "zpopmin",
    -2,
    "Removes and returns the members with the lowest scores.",
    pop(false),
    POP_OVERRIDES,
  ),
  writeCommand(
    "zpopmax",
    -2,
    "Removes and returns the members with the highest scores.",
    pop(true),
    POP_OVERRIDES,
  ),
  writeCommand("zmpop", -4, "Pops members from the first non-empty sorted set.", popMany, {
    ...POP_OVERRIDES,
    keys: COUNTED_KEYS,
  }),
  writeCommand("zrangestore", -5, "Stores the result of ZRANGE in the first key.", storeRange, {
    ...STORE_OVERRIDES,
    keys: TWO_KEYS,
  }),
  readCommand("zrandmember", -2, "Returns random members.", randomMembers),
  readCommand(
    "zscan",
    -3,
    "Returns all matching members and scores in a single page.",
    (session, args) => {
      return members.scan(session, args, (name, value) => {
        return [nameReply(name), floatText(parseScore(value) ?? 0)];
      });
    },
  ),
];

function scoreReply(value: Uint8Array | undefined): RespReply {
  return value === undefined ? null : new DoubleReply(parseScore(value) ?? 0);
}

function increase(
  session: RedisSession,
  arg: Uint8Array,
  name: string,
  amount: number,
): CommandResult {
  // A counter cannot hold an infinite increment, so the resulting score is written instead.
  if (!Number.isFinite(amount)) {
    return addConditionally(session, arg, new Map([[name, amount]]), new Set(["INCR"]));
  }
  return members.mutate(session, arg, [members.add(name, amount, false)], (before) => {
    const value = before.get(name);
    return new DoubleReply((value === undefined ? 0 : (parseScore(value) ?? 0)) + amount);
  });
}

const ADD_OPTIONS = ["NX", "XX", "GT", "LT", "CH", "INCR"];

function add(session: RedisSession, args: CommandArgs): CommandResult {
  const options = new Set<string>();
  let at = 2;
  while (ADD_OPTIONS.includes(parseOption(args[at]))) options.add(parseOption(args[at++]));
  const scores = new Map<string, number>();
  if ((args.length - at) % 2 !== 0 || at === args.length) throw new RedisError(SYNTAX_ERROR);
  for (; at < args.length; at += 2) {
    scores.set(bytesToBinary(args[at + 1]!), parseDouble(args[at]!));
  }
  const limits = ["NX", "GT", "LT"].filter((option) => options.has(option));
  if (options.has("NX") && options.has("XX")) {
    throw new RedisError("ERR XX and NX options at the same time are not compatible");
  }
  if (limits.length > 1) {
    throw new RedisError("ERR GT, LT, and/or NX options at the same time are not compatible");
  }
  if (options.has("INCR")) {
    if (scores.size > 1) {
      throw new RedisError("ERR INCR option supports a single increment-element pair");
    }
    const [[name, amount] = ["", 0]] = scores;
    if (limits.length === 0 && !options.has("XX")) {
      return increase(session, args[1]!, name, amount);
    }
  }
  if (limits.length === 0 && !options.has("CH") && !options.has("INCR")) {
    return addUnconditionally(
      session,
      args[1]!,
      scores,
      options.has("XX") ? "if-present" : "always",
    );
  }
  return addConditionally(session, args[1]!, scores, options);
}

/**
 * Handles `ZADD` in a single write, without reading the old scores. Replies with the number of new
 * members.
 */
function addUnconditionally(
  session: RedisSession,
  arg: Uint8Array,
  scores: ReadonlyMap<string, number>,
  when: MutationCondition,
): StoreCall {
  const steps = [...scores].map(([name, score]) => members.put(name, scoreBytes(score), when));
  return members.mutate(session, arg, steps, (before) => {
    return when === "if-present" ? 0 : scores.size - before.size;
  });
}

/** Handles the forms of `ZADD` that depend on the old scores, as a read-modify-write. */
function addConditionally(
  session: RedisSession,
  arg: Uint8Array,
  provided: ReadonlyMap<string, number>,
  options: ReadonlySet<string>,
): Promise<RespReply> {
  return members.readModifyWrite(session, arg, (parts) => {
    const steps = [];
    let newCount = 0;
    let result: RespReply = null;
    for (const [name, score] of provided) {
      const value = parts.get(name);
      const before = value === undefined ? undefined : (parseScore(value) ?? 0);
      const after = options.has("INCR") ? (before ?? 0) + score : score;
      if (Number.isNaN(after)) throw new RedisError("ERR resulting score is not a number (NaN)");
      if (!allowsUpdate(after, before, options)) continue;
      result = new DoubleReply(after);
      if (after === before) continue;
      if (before === undefined) newCount++;
      steps.push(members.put(name, scoreBytes(after)));
    }
    const count = options.has("CH") ? steps.length : newCount;
    return { steps, reply: options.has("INCR") ? result : count };
  });
}

function allowsUpdate(
  after: number,
  before: number | undefined,
  options: ReadonlySet<string>,
): boolean {
  if (before === undefined) return !options.has("XX");
  if (options.has("NX")) return false;
  return !(options.has("GT") && after <= before) && !(options.has("LT") && after >= before);
}

function countBetween(order: RangeBy): RedisCommand["run"] {
  return (session, args) => {
    const take = between(order, args[2]!, args[3]!);
    return members.query(session, args, (parts) => take(ranked(parts)).length);
  };
}

function removeBetween(order: RangeBy): RedisCommand["run"] {
  return (session, args) => {
    const take = between(order, args[2]!, args[3]!);
    return members.readModifyWrite(session, args[1]!, (parts) => {
      const steps = take(ranked(parts)).map(({ name }) => members.remove(name));
      return { steps, reply: steps.length };
    });
  };
}

function rank(isReverse: boolean): RedisCommand["run"] {
  return (session, args) => {
    const hasScore = args.length === 4 && parseOption(args[3]) === "WITHSCORE";
    if (args.length > 3 && !hasScore) throw new RedisError(SYNTAX_ERROR);
    const name = bytesToBinary(args[2]!);
    return members.query(session, args, (parts) => {
      const all = ranked(parts);
      const index = all.findIndex((member) => member.name === name);
      if (index < 0) return null;
      const position = isReverse ? all.length - 1 - index : index;
      return hasScore ? [position, new DoubleReply(all[index]!.score)] : position;
    });
  };
}

interface RangeOptions {
  readonly order: RangeBy;
  readonly isReverse: boolean;
  readonly hasScores: boolean;
  readonly offset: number;
  readonly count: number;
}

/**
 * Builds a range command. If `order` is omitted, the `BYSCORE`, `BYLEX` and `REV` options set it.
 */
function range(order?: RangeBy, isReverse = false): RedisCommand["run"] {
  return (session, args) => {
    const options = parseRangeOptions(args, order, isReverse);
    const take = rangeOf(args, options);
    const read = (parts: PartMap): RespReply => listReply(take(parts), options.hasScores, session);
    return members.query(session, args, read);
  };
}

async function storeRange(session: RedisSession, [, ...args]: CommandArgs): Promise<RespReply> {
  const options = parseRangeOptions(args, undefined, false);
  if (options.hasScores) throw new RedisError(SYNTAX_ERROR);
  const found = rangeOf(args, options)(await members.readAll(session, args[1]!));
  return members.replace(session, args[0]!, scoredParts(found));
}

function rangeOf(
  args: CommandArgs,
  options: RangeOptions,
): (parts: PartMap) => readonly ScoredName[] {
  const { order, isReverse, offset, count } = options;
  const isSwapped = isReverse && order !== "rank";
  const take = between(order, args[isSwapped ? 3 : 2]!, args[isSwapped ? 2 : 3]!);
  return (parts) => {
    const all = isReverse ? ranked(parts).reverse() : ranked(parts);
    return offset < 0 ? [] : take(all).slice(offset, count < 0 ? undefined : offset + count);
  };
}

function parseRangeOptions(
  args: CommandArgs,
  order: RangeBy | undefined,
  isReverse: boolean,
): RangeOptions {
  const provided = new Set<string>();
  let [offset, count] = [0, -1];
  for (let at = 4; at < args.length; at++) {
    const option = parseOption(args[at]);
    if (option === "LIMIT") {
      [offset, count] = [parseInteger(args[++at]), parseInteger(args[++at])];
    } else if (option !== "WITHSCORES") {
      const isKnown = ["BYSCORE", "BYLEX", "REV"].includes(option);
      if (order !== undefined || !isKnown) throw new RedisError(SYNTAX_ERROR);
    }
    provided.add(option);
  }
  const chosen = provided.has("BYSCORE") ? "score" : provided.has("BYLEX") ? "name" : "rank";
  const by = order ?? chosen;
  if (provided.has("LIMIT") && by === "rank") {
    throw new RedisError(
      "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
    );
  }
  const hasScores = provided.has("WITHSCORES");
  if (hasScores && by === "name") {
    throw new RedisError("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
  }
  return { order: by, isReverse: isReverse || provided.has("REV"), hasScores, offset, count };
}

function pop(isHighest: boolean): RedisCommand["run"] {
  return async (session, args) => {
    if (args.length > 3) throw new RedisError(SYNTAX_ERROR);
    const count = args[2] && parseCount(args[2]);
    const taken = await popped(session, args[1]!, isHighest, count ?? 1);
    return count === undefined ? taken.flatMap(pairOf) : listReply(taken, true, session);
  };
}

function popMany(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  return popFirst(args, ["MIN", "MAX"], async (key, end, count) => {
    return (await popped(session, key, end === "MAX", count)).map(pairOf);
  });
}

function popped(
  session: RedisSession,
  arg: Uint8Array,
  isHighest: boolean,
  count: number,
): Promise<readonly ScoredName[]> {
  return members.readModifyWrite(session, arg, (parts) => {
    const reply = (isHighest ? ranked(parts).reverse() : ranked(parts)).slice(0, count);
    return { steps: reply.map(({ name }) => members.remove(name)), reply };
  });
}

function randomMembers(session: RedisSession, args: CommandArgs): CommandResult {
  const hasScores = args.length === 4 && parseOption(args[3]) === "WITHSCORES";
  if (args.length > 3 && !hasScores) throw new RedisError(SYNTAX_ERROR);
  const count = args[2] && parseInteger(args[2]);
  return members.query(session, args, (parts) => {
    const found = pickRandom(parts, count ?? 1).map((name) => ({
      name,
      score: parseScore(parts.get(name)!) ?? 0,
    }));
    if (count !== undefined) return listReply(found, hasScores, session);
    return found[0] === undefined ? null : nameReply(found[0].name);
  });
}
