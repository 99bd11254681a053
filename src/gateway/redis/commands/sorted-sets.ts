/**
 * The commands that operate on one sorted set. Each member is versioned separately, with its score
 * as the value.
 */
import { redisKey } from "../session/redis-key.ts";
import { partPath } from "../../../core/model/crdt/data-type.ts";
import type { MutationStep } from "../../../core/model/crdt/mutation.ts";
import { encodeScore, scoreOf } from "../../../core/model/crdt/score.ts";
import type {
  PartRange,
  NameBound,
  RangeBounds,
  ScoreBound,
} from "../../../core/model/crdt/selection.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import {
  type CommandResult,
  type StoreCall,
  COUNTED_KEYS,
  TWO_KEYS,
} from "../session/command-spec.ts";
import { type DataCommand, type DataRunner, readCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import {
  firstName,
  nameReply,
  uniqueNames,
  CollectionOps,
  parseSampleCount,
  popFirst,
} from "./support/collection-ops.ts";
import { pagedReply, pairElements } from "./support/paged-reply.ts";
import { firstOf, mapPages, type Pages } from "./support/part-pages.ts";
import type { Scored } from "./support/set-algebra.ts";
import { arityError, RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import { DoubleReply, NullArray, type RespReply } from "../resp/reply.ts";
import { floatText } from "../resp/reply-writer.ts";
import { KeySnapshot, mutationRequest, queryRequest } from "../session/key-snapshot.ts";
import type { DataSession } from "../session/data-session.ts";
import {
  parseCount,
  parseDouble,
  parseInteger,
  parseOption,
  parseLenientDouble,
} from "../resp/arguments.ts";
import { ADDED } from "./numbers.ts";
import type { Task } from "../session/task.ts";
import { POP_OVERRIDES, STORE_OVERRIDES } from "./support/concurrency-notes.ts";

type RangeBy = RangeBounds["by"];

const PARENTHESIS = 40;
const BRACKET = 91;

const members = new CollectionOps("sorted-set");
const NEWEST = {
  concurrencyNote: "The newest score of each member wins. An add wins over a concurrent remove.",
};

export const SORTED_SET_COMMANDS: readonly DataCommand[] = [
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
      return increase(session, args, bytesToBinary(args[3]!), parseDouble(args[2]!));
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
    return members.size(session, args);
  }),
  readCommand("zcount", 4, "Counts the members in a score range.", countBetween("score")),
  readCommand("zlexcount", 4, "Counts the members in a lexicographic range.", countBetween("name")),
  readCommand("zrank", -3, "Returns the rank of a member, lowest score first.", rank(false)),
  readCommand("zrevrank", -3, "Returns the rank of a member, highest score first.", rank(true)),
  readCommand(
    "zrange",
    -4,
    "Returns a range of members. Supports BYSCORE, BYLEX, REV and LIMIT.",
    listRange(),
  ),
  readCommand("zrevrange", -4, "Same as ZRANGE with REV.", listRange("rank", true)),
  readCommand("zrangebyscore", -4, "Same as ZRANGE with BYSCORE.", listRange("score")),
  readCommand(
    "zrevrangebyscore",
    -4,
    "Same as ZRANGE with BYSCORE and REV.",
    listRange("score", true),
  ),
  readCommand("zrangebylex", -4, "Same as ZRANGE with BYLEX.", listRange("name")),
  readCommand("zrevrangebylex", -4, "Same as ZRANGE with BYLEX and REV.", listRange("name", true)),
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
    pop("first"),
    POP_OVERRIDES,
  ),
  writeCommand(
    "zpopmax",
    -2,
    "Removes and returns the members with the highest scores.",
    pop("last"),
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
    "Iterates over members and scores. Supports MATCH and COUNT.",
    (session, args) => {
      return members.scan(session, args, (name, value) => {
        return [nameReply(name), floatText(scoreOf(value))];
      });
    },
  ),
];

export function membersReply(
  session: DataSession,
  pages: Pages<Scored>,
  hasScores: boolean,
): Task<RespReply> {
  return pagedReply(session, "array", pages, (member) => {
    return hasScores ? pairElements(session, pairOf(member)) : [nameReply(member[0])];
  });
}

function pairOf([name, score]: Scored): readonly RespReply[] {
  return [nameReply(name), new DoubleReply(score)];
}

function scored(pages: Pages): Pages<Scored> {
  return mapPages(pages, ([name, value]) => [name, scoreOf(value)]);
}

function scoreReply(value: Uint8Array | undefined): RespReply {
  return value === undefined ? null : new DoubleReply(scoreOf(value));
}

function increase(
  session: DataSession,
  args: CommandArgs,
  name: string,
  amount: number,
): CommandResult {
  // A counter cannot hold an infinite increment, so the resulting score is written instead.
  if (!Number.isFinite(amount)) {
    return increaseIf(session, args, [name, amount], new Set());
  }
  const path = partPath("sorted-set", name);
  return members.mutate(
    session,
    args[1]!,
    [{ kind: "add", path, amount, arithmetic: "score" }],
    (before) => {
      const value = before.get(name);
      return new DoubleReply((value === undefined ? 0 : scoreOf(value)) + amount);
    },
  );
}

const ADD_OPTIONS = ["NX", "XX", "GT", "LT", "CH", "INCR"];

function add(session: DataSession, args: CommandArgs): CommandResult {
  const options = new Set<string>();
  let at = 2;
  while (ADD_OPTIONS.includes(parseOption(args[at]))) options.add(parseOption(args[at++]));
  if ((args.length - at) % 2 !== 0 || at === args.length) throw new RedisError(SYNTAX_ERROR);
  const limits = ["NX", "GT", "LT"].filter((option) => options.has(option));
  if (options.has("NX") && options.has("XX")) {
    throw new RedisError("ERR XX and NX options at the same time are not compatible");
  }
  if (limits.length > 1) {
    throw new RedisError("ERR GT, LT, and/or NX options at the same time are not compatible");
  }
  if (options.has("INCR") && args.length - at > 2) {
    throw new RedisError("ERR INCR option supports a single increment-element pair");
  }
  const scores: Scored[] = [];
  for (; at < args.length; at += 2) {
    scores.push([bytesToBinary(args[at + 1]!), parseDouble(args[at]!)]);
  }
  if (!options.has("INCR")) return setScores(session, args[1]!, scores, options);
  return limits.length === 0 && !options.has("XX")
    ? increase(session, args, ...scores[0]!)
    : increaseIf(session, args, scores[0]!, options);
}

/** The coordinator evaluates the conditions. The reply repeats that on the previous scores. */
export function setScores(
  session: DataSession,
  arg: Uint8Array,
  scores: readonly Scored[],
  options: ReadonlySet<string>,
): StoreCall {
  const when = options.has("NX") ? "if-absent" : options.has("XX") ? "if-present" : "always";
  const only = options.has("GT") ? "greater" : options.has("LT") ? "less" : undefined;
  const steps = scores.map(([name, score]): MutationStep => {
    const value = encodeScore(score);
    if (only === undefined) return members.putMember(name, value, when);
    return { kind: "put-score", path: partPath("sorted-set", name), value, when, only };
  });
  return members.mutate(session, arg, steps, (parts) => {
    const current = new Map([...parts].map(([name, value]) => [name, scoreOf(value)]));
    let count = 0;
    for (const [name, score] of scores) {
      const before = current.get(name);
      if (!allowsUpdate(score, before, options)) continue;
      if (before === undefined || (options.has("CH") && score !== before)) count++;
      current.set(name, score);
    }
    return count;
  });
}

/** Handles an increment that depends on the old score. */
function increaseIf(
  session: DataSession,
  args: CommandArgs,
  [name, amount]: Scored,
  options: ReadonlySet<string>,
): CommandResult {
  return session.isolate(args, (transaction) => {
    const key = redisKey(session.bucket, args[1]!);
    const found = new KeySnapshot(transaction.step(queryRequest(key, "sorted-set", [name])));
    const value = found.parts("sorted-set").get(name);
    const before = value && scoreOf(value);
    const after = (before ?? 0) + amount;
    if (!allowsUpdate(after, before, options)) return null;
    if (Number.isNaN(after)) throw new RedisError("ERR resulting score is not a number (NaN)");
    if (after !== before) {
      transaction.step(mutationRequest(key, "sorted-set", [members.put(name, encodeScore(after))]));
    }
    return new DoubleReply(after);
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

function countBetween(order: RangeBy): DataRunner {
  return (session, args) => {
    const range = { ...parseBounds(order, args[2]!, args[3]!), limit: 0 };
    return members.select(session, args, { kind: "range", range }, ({ summary }) => summary.count);
  };
}

function removeBetween(order: RangeBy): DataRunner {
  return (session, args) => {
    const step = { kind: "remove-range", range: parseBounds(order, args[2]!, args[3]!) } as const;
    return members.mutate(session, args[1]!, [step], (_, summary) => summary.count);
  };
}

function rank(isReverse: boolean): DataRunner {
  return (session, args) => {
    if (args.length > 4) throw arityError(isReverse ? "zrevrank" : "zrank");
    const hasScore = args.length === 4 && parseOption(args[3]) === "WITHSCORE";
    if (args.length > 3 && !hasScore) throw new RedisError(SYNTAX_ERROR);
    const name = bytesToBinary(args[2]!);
    return members.select(session, args, { kind: "rank", name }, (snapshot) => {
      const { size, rank: index } = snapshot.summary;
      if (index < 0) return hasScore ? new NullArray() : null;
      const position = isReverse ? size - 1 - index : index;
      return hasScore ? [position, scoreReply(snapshot.parts("sorted-set").get(name))] : position;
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
function listRange(order?: RangeBy, isReverse = false): DataRunner {
  return (session, args) => {
    const options = parseRangeOptions(args, order, isReverse);
    const pages = members.pages(session, args[1]!).range(rangeOf(args, options));
    return membersReply(session, scored(pages), options.hasScores);
  };
}

function storeRange(session: DataSession, [, ...args]: CommandArgs): Task<RespReply> {
  const options = parseRangeOptions(args, undefined, false, true);
  const pages = members.pages(session, args[1]!).range(rangeOf(args, options));
  return members.replace(session, args[0]!, pages);
}

function rangeOf(args: CommandArgs, { order, isReverse, offset, count }: RangeOptions): PartRange {
  const isSwapped = isReverse && order !== "rank";
  const bounds = parseBounds(order, args[isSwapped ? 3 : 2]!, args[isSwapped ? 2 : 3]!);
  const limit = offset < 0 ? 0 : count < 0 ? Infinity : count;
  // V8 is slow to add fields to the copy that a leading spread makes.
  return { reverse: isReverse, offset: Math.max(0, offset), limit, ...bounds };
}

function parseRangeOptions(
  args: CommandArgs,
  order: RangeBy | undefined,
  isReverse: boolean,
  isStored = false,
): RangeOptions {
  const provided = new Set<string>();
  let [offset, count] = [0, -1];
  for (let at = 4; at < args.length; at++) {
    const option = parseOption(args[at]);
    if (option === "LIMIT" && at + 2 < args.length) {
      [offset, count] = [parseInteger(args[++at]), parseInteger(args[++at])];
    } else if (option !== "WITHSCORES" || isStored) {
      const rivals = option === "REV" ? ["REV"] : ["BYSCORE", "BYLEX"];
      const isNew = rivals.includes(option) && !rivals.some((each) => provided.has(each));
      if (order !== undefined || !isNew) throw new RedisError(SYNTAX_ERROR);
    }
    provided.add(option);
  }
  const chosen = provided.has("BYSCORE") ? "score" : provided.has("BYLEX") ? "name" : "rank";
  const by = order ?? chosen;
  if (count !== -1 && by === "rank") {
    throw new RedisError(
      "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
    );
  }
  if (by === "rank") offset = 0;
  const hasScores = provided.has("WITHSCORES");
  if (hasScores && by === "name") {
    throw new RedisError("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
  }
  return { order: by, isReverse: isReverse || provided.has("REV"), hasScores, offset, count };
}

function pop(from: "first" | "last"): DataRunner {
  return function* (session, args) {
    if (args.length > 3) throw new RedisError(SYNTAX_ERROR);
    const count = args[2] && parseCount(args[2]);
    const pages = scored(members.pages(session, args[1]!).pop(from, count ?? 1));
    if (count !== undefined) return yield* membersReply(session, pages, true);
    const member = yield* firstOf(pages);
    return member === undefined ? [] : pairOf(member);
  };
}

function popMany(session: DataSession, args: CommandArgs): Task<RespReply> {
  return popFirst(args, ["MIN", "MAX"], (key, end, count) => {
    const pages = members.pages(session, key).pop(end === "MIN" ? "first" : "last", count);
    return pagedReply(session, "array", scored(pages), (member) => [pairOf(member)]);
  });
}

function randomMembers(session: DataSession, args: CommandArgs): Task<RespReply> {
  const hasScores = args.length === 4;
  const count = args[2] && parseSampleCount(args, "WITHSCORES");
  const pages = members.pages(session, args[1]!).random(count ?? 1);
  return count === undefined ? firstName(pages) : membersReply(session, scored(pages), hasScores);
}

/**
 * Parses the bounds of a range of a sorted set.
 *
 *     by rank      0 -1             indexes; negative ones count from the end
 *     by score     (1 +inf          minimum and maximum; `(` makes a bound exclusive
 *     by name      [a (c            `-` and `+` sort before and after all names
 */
function parseBounds(by: RangeBy, from: Uint8Array, to: Uint8Array): RangeBounds {
  if (by === "rank") return { by, start: parseInteger(from), stop: parseInteger(to) };
  if (by === "score") return { by, min: parseScoreBound(from), max: parseScoreBound(to) };
  const [min, max] = [parseNameBound(from), parseNameBound(to)];
  // No name is below the empty one.
  if (min === "+" || max === "-") return { by, max: { name: "", isOpen: true } };
  return { by, ...(min !== "-" && { min }), ...(max !== "+" && { max }) };
}

function parseScoreBound(arg: Uint8Array): ScoreBound {
  const isOpen = arg[0] === PARENTHESIS;
  const score = parseLenientDouble(arg.subarray(isOpen ? 1 : 0), "ERR min or max is not a float");
  return { score, isOpen };
}

function parseNameBound(arg: Uint8Array): NameBound | "-" | "+" {
  const text = bytesToBinary(arg);
  if (text === "-" || text === "+") return text;
  const isOpen = arg[0] === PARENTHESIS;
  if (isOpen || arg[0] === BRACKET) return { name: text.slice(1), isOpen };
  throw new RedisError("ERR min or max not valid string range item");
}
