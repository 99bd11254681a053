/**
 * Union, intersection and difference of sorted sets. As in Redis, a plain set is treated as a
 * sorted set whose scores are all 1.
 */
import { toFullKey } from "../../../client/request/user-key.ts";
import { COUNTED_KEYS, countedKeys, ONE_KEY } from "../session/command-spec.ts";
import { type RedisCommand, readCommand, type CommandRunner, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CollectionOps, type PartMap } from "./support/collection-ops.ts";
import { listReply, ranked, scoredParts } from "./support/ranked-members.ts";
import { RedisError, SYNTAX_ERROR, WRONG_TYPE } from "../resp/redis-error.ts";
import { STORE_OVERRIDES } from "./support/replacement.ts";
import type { RespReply } from "../resp/reply.ts";
import { queryRequest, KeySnapshot } from "../session/key-snapshot.ts";
import type { RedisSession } from "../session/session.ts";
import { parseChoice, parseDouble, parseLimit, parseScore } from "../resp/arguments.ts";

type SetOperation = "union" | "inter" | "diff";

interface Combination {
  readonly operation: SetOperation;
  readonly keys: CommandArgs;
  weights: readonly number[];
  aggregate: (one: number, other: number) => number;
  hasScores: boolean;
}

const members = new CollectionOps("sorted-set");
const READ = { ...STORE_OVERRIDES, keys: COUNTED_KEYS };
const WRITTEN = { ...STORE_OVERRIDES, keys: { ...ONE_KEY, countAt: 2 } };
/** As in Redis, a sum that is NaN, such as infinity minus infinity, becomes 0. */
const AGGREGATES = {
  SUM: (one: number, other: number) => one + other || 0,
  MIN: Math.min,
  MAX: Math.max,
};

export const COMBINING_COMMANDS: readonly RedisCommand[] = [
  readCommand(
    "zunion",
    -3,
    "Returns the union of sorted sets. Supports WEIGHTS and AGGREGATE.",
    show("union"),
    READ,
  ),
  readCommand(
    "zinter",
    -3,
    "Returns the intersection of sorted sets. Supports WEIGHTS and AGGREGATE.",
    show("inter"),
    READ,
  ),
  readCommand(
    "zdiff",
    -3,
    "Returns the members of the first sorted set that are in none of the others.",
    show("diff"),
    READ,
  ),
  writeCommand(
    "zunionstore",
    -4,
    "Stores the result of ZUNION in the first key.",
    store("union"),
    WRITTEN,
  ),
  writeCommand(
    "zinterstore",
    -4,
    "Stores the result of ZINTER in the first key.",
    store("inter"),
    WRITTEN,
  ),
  writeCommand(
    "zdiffstore",
    -4,
    "Stores the result of ZDIFF in the first key.",
    store("diff"),
    WRITTEN,
  ),
  readCommand(
    "zintercard",
    -3,
    "Returns the size of the intersection. Supports LIMIT.",
    countCommon,
    READ,
  ),
];

function show(operation: SetOperation): CommandRunner {
  return async (session, args) => {
    const combination = parseCombination(operation, args, 1);
    return listReply(ranked(await combined(session, combination)), combination.hasScores, session);
  };
}

function store(operation: SetOperation): CommandRunner {
  return async (session, args) => {
    const combination = parseCombination(operation, args, 2);
    if (combination.hasScores) throw new RedisError(SYNTAX_ERROR);
    return members.replace(session, args[1]!, await combined(session, combination));
  };
}

async function countCommon(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  const end = 2 + countedKeys(args, 1).length;
  const limit = parseLimit(args.slice(end));
  const common = await combined(session, parseCombination("inter", args.slice(0, end), 1));
  return Math.min(limit, common.size);
}

function parseCombination(
  operation: SetOperation,
  args: CommandArgs,
  countAt: number,
): Combination {
  const keys = countedKeys(args, countAt);
  const combination: Combination = {
    operation,
    keys,
    weights: [],
    aggregate: AGGREGATES.SUM,
    hasScores: false,
  };
  for (let at = countAt + 1 + keys.length; at < args.length;) {
    const option = parseChoice(args[at++], ["WITHSCORES", "WEIGHTS", "AGGREGATE"]);
    if (option === "WITHSCORES") combination.hasScores = true;
    else if (operation === "diff") throw new RedisError(SYNTAX_ERROR);
    else if (option === "AGGREGATE") {
      combination.aggregate = AGGREGATES[parseChoice(args[at++], ["SUM", "MIN", "MAX"])];
    } else {
      combination.weights = args.slice(at, (at += keys.length)).map((arg) => parseDouble(arg));
      if (at > args.length) throw new RedisError(SYNTAX_ERROR);
    }
  }
  return combination;
}

async function combined(session: RedisSession, combination: Combination): Promise<PartMap> {
  const { operation, keys, weights, aggregate } = combination;
  const result = await scoresOf(session, keys[0]!, weights[0]);
  for (let index = 1; index < keys.length; index++) {
    const scores = await scoresOf(session, keys[index]!, weights[index]);
    for (const [name, score] of scores) {
      const before = result.get(name);
      if (operation === "diff") result.delete(name);
      else if (before !== undefined) result.set(name, aggregate(before, score));
      else if (operation === "union") result.set(name, score);
    }
    if (operation !== "inter") continue;
    for (const name of result.keys()) if (!scores.has(name)) result.delete(name);
  }
  return scoredParts([...result].map(([name, score]) => ({ name, score })));
}

async function scoresOf(
  session: RedisSession,
  arg: Uint8Array,
  weight = 1,
): Promise<Map<string, number>> {
  const snapshot = new KeySnapshot(
    await session.keyspace.send(queryRequest(toFullKey(session.bucket, arg))),
  );
  const { dataType = "set" } = snapshot;
  if (dataType !== "set" && dataType !== "sorted-set") throw new RedisError(WRONG_TYPE.text);
  const scoreOf = (value: Uint8Array): number =>
    dataType === "set" ? 1 : (parseScore(value) ?? 0);
  return new Map(
    [...snapshot.parts(dataType)].map(([name, value]) => [name, scoreOf(value) * weight || 0]),
  );
}
