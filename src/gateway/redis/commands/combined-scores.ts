/** Commands that make one sorted set of several. A plain set counts as one whose scores are 1. */
import { keyIn } from "../../../client/request/user-key.ts";
import {
  type Command,
  COUNTED_KEYS,
  countedKeys,
  ONE_KEY,
  reads,
  type Run,
  writes,
} from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { PartCommands, type PartMap } from "./support/part-commands.ts";
import { listReply, ranked, scoredParts } from "./support/ranked-members.ts";
import { Refusal, SYNTAX_ERROR, WRONG_TYPE } from "../resp/refusal.ts";
import { STORED } from "./support/replacement.ts";
import type { Reply } from "../resp/reply.ts";
import { looking, SeenKey } from "../session/seen-key.ts";
import type { Session } from "../session/session.ts";
import { choiceOf, floatOf, limitIn, scoreIn } from "../resp/word.ts";

type Way = "union" | "inter" | "diff";

interface Combination {
  readonly way: Way;
  readonly keys: Words;
  weights: readonly number[];
  aggregate: (one: number, other: number) => number;
  hasScores: boolean;
}

const members = new PartCommands("sorted-set");
const READ = { ...STORED, keys: COUNTED_KEYS };
const WRITTEN = { ...STORED, keys: { ...ONE_KEY, countAt: 2 } };
/** What is no number, as infinity less infinity, is 0. */
const AGGREGATES = {
  SUM: (one: number, other: number) => one + other || 0,
  MIN: Math.min,
  MAX: Math.max,
};

export const COMBINING_COMMANDS: readonly Command[] = [
  reads("zunion", -3, "Members of any of the keys; with WEIGHTS, AGGREGATE.", show("union"), READ),
  reads("zinter", -3, "Members of all of the keys; with WEIGHTS, AGGREGATE.", show("inter"), READ),
  reads("zdiff", -3, "Members of the first key and of none of the others.", show("diff"), READ),
  writes("zunionstore", -4, "As ZUNION, into the first key.", store("union"), WRITTEN),
  writes("zinterstore", -4, "As ZINTER, into the first key.", store("inter"), WRITTEN),
  writes("zdiffstore", -4, "As ZDIFF, into the first key.", store("diff"), WRITTEN),
  reads("zintercard", -3, "How many members ZINTER has; with LIMIT.", countCommon, READ),
];

function show(way: Way): Run {
  return async (session, words) => {
    const combination = combinationIn(way, words, 1);
    return listReply(ranked(await combined(session, combination)), combination.hasScores, session);
  };
}

function store(way: Way): Run {
  return async (session, words) => {
    const combination = combinationIn(way, words, 2);
    if (combination.hasScores) throw new Refusal(SYNTAX_ERROR);
    return members.replace(session, words[1]!, await combined(session, combination));
  };
}

async function countCommon(session: Session, words: Words): Promise<Reply> {
  const end = 2 + countedKeys(words, 1).length;
  const limit = limitIn(words.slice(end));
  const common = await combined(session, combinationIn("inter", words.slice(0, end), 1));
  return Math.min(limit, common.size);
}

function combinationIn(way: Way, words: Words, countAt: number): Combination {
  const keys = countedKeys(words, countAt);
  const said: Combination = { way, keys, weights: [], aggregate: AGGREGATES.SUM, hasScores: false };
  for (let at = countAt + 1 + keys.length; at < words.length;) {
    const option = choiceOf(words[at++], ["WITHSCORES", "WEIGHTS", "AGGREGATE"]);
    if (option === "WITHSCORES") said.hasScores = true;
    else if (way === "diff") throw new Refusal(SYNTAX_ERROR);
    else if (option === "AGGREGATE") {
      said.aggregate = AGGREGATES[choiceOf(words[at++], ["SUM", "MIN", "MAX"])];
    } else {
      said.weights = words.slice(at, (at += keys.length)).map((word) => floatOf(word));
      if (at > words.length) throw new Refusal(SYNTAX_ERROR);
    }
  }
  return said;
}

async function combined(session: Session, combination: Combination): Promise<PartMap> {
  const { way, keys, weights, aggregate } = combination;
  const result = await scoresOf(session, keys[0]!, weights[0]);
  for (let index = 1; index < keys.length; index++) {
    const scores = await scoresOf(session, keys[index]!, weights[index]);
    for (const [name, score] of scores) {
      const before = result.get(name);
      if (way === "diff") result.delete(name);
      else if (before !== undefined) result.set(name, aggregate(before, score));
      else if (way === "union") result.set(name, score);
    }
    if (way !== "inter") continue;
    for (const name of result.keys()) if (!scores.has(name)) result.delete(name);
  }
  return scoredParts([...result].map(([name, score]) => ({ name, score })));
}

async function scoresOf(
  session: Session,
  word: Uint8Array,
  weight = 1,
): Promise<Map<string, number>> {
  const seen = new SeenKey(await session.keyspace.ask(looking(keyIn(session.bucket, word))));
  const { shape = "set" } = seen;
  if (shape !== "set" && shape !== "sorted-set") throw new Refusal(WRONG_TYPE.text);
  const scoreOf = (value: Uint8Array): number => (shape === "set" ? 1 : (scoreIn(value) ?? 0));
  return new Map(
    [...seen.parts(shape)].map(([name, value]) => [name, scoreOf(value) * weight || 0]),
  );
}
