/**
 * Commands on keys that hold members with scores, in the order of these.
 */
import type { Condition } from "../../../core/model/crdt/change.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import {
  type Answer,
  type Ask,
  type Command,
  COUNTED_KEYS,
  reads,
  TWO_KEYS,
  writes,
} from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import {
  drawn,
  nameReply,
  namesIn,
  PartCommands,
  type PartMap,
  popFirst,
} from "./support/part-commands.ts";
import {
  between,
  listReply,
  type Order,
  pairOf,
  type Ranked,
  ranked,
  scoreBytes,
  scoredParts,
} from "./support/ranked-members.ts";
import { Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import { Float, type Reply } from "../resp/reply.ts";
import { floatText } from "../resp/reply-writer.ts";
import type { Session } from "../session/session.ts";
import { countOf, floatOf, integerOf, optionOf, scoreIn } from "../resp/word.ts";
import { ADDED } from "./numbers.ts";
import { POPPED } from "./support/decision.ts";
import { STORED } from "./support/replacement.ts";

const members = new PartCommands("sorted-set");
const NEWEST = {
  concurrently:
    "Of scores of one member the newest stays. A member that is removed and added meanwhile is " +
    "there.",
};

export const SORTED_SET_COMMANDS: readonly Command[] = [
  writes("zadd", -4, "Gives members scores; with NX, XX, GT, LT, CH, INCR.", add, NEWEST),
  writes(
    "zincrby",
    4,
    "Adds to the score of a member.",
    (session, words) => {
      return increase(session, words[1]!, bytesToBinary(words[3]!), floatOf(words[2]!));
    },
    { concurrently: ADDED },
  ),
  writes(
    "zrem",
    -3,
    "Removes members, and says how many there were.",
    (session, words) => {
      return members.removeAll(session, words);
    },
    NEWEST,
  ),
  reads("zscore", 3, "The score of a member.", (session, words) => {
    const names = namesIn(words, 2);
    return members.look(session, words, (parts) => scoreReply(parts.get(names[0]!)), names);
  }),
  reads("zmscore", -3, "The scores of several members.", (session, words) => {
    const names = words.slice(2).map((word) => bytesToBinary(word));
    const read = (parts: ReadonlyMap<string, Uint8Array>): Reply => {
      return names.map((name) => scoreReply(parts.get(name)));
    };
    return members.look(session, words, read, names);
  }),
  reads("zcard", 2, "How many members there are.", (session, words) => {
    return members.look(session, words, (parts) => parts.size);
  }),
  reads("zcount", 4, "How many members have scores between two.", countBetween("score")),
  reads("zlexcount", 4, "How many members have names between two.", countBetween("name")),
  reads("zrank", -3, "The place of a member, lowest score first.", rank(false)),
  reads("zrevrank", -3, "The place of a member, highest score first.", rank(true)),
  reads("zrange", -4, "Members between two places; with BYSCORE, BYLEX, REV, LIMIT.", range()),
  reads("zrevrange", -4, "As ZRANGE with REV.", range("rank", true)),
  reads("zrangebyscore", -4, "As ZRANGE with BYSCORE.", range("score")),
  reads("zrevrangebyscore", -4, "As ZRANGE with BYSCORE and REV.", range("score", true)),
  reads("zrangebylex", -4, "As ZRANGE with BYLEX.", range("name")),
  reads("zrevrangebylex", -4, "As ZRANGE with BYLEX and REV.", range("name", true)),
  writes("zremrangebyrank", 4, "Removes members between two places.", removeBetween("rank")),
  writes("zremrangebyscore", 4, "Removes members by their scores.", removeBetween("score")),
  writes("zremrangebylex", 4, "Removes members by their names.", removeBetween("name")),
  writes("zpopmin", -2, "Removes and answers those with the lowest scores.", pop(false), POPPED),
  writes("zpopmax", -2, "Removes and answers those with the highest scores.", pop(true), POPPED),
  writes("zmpop", -4, "The same, of the first of several keys that has any.", popMany, {
    ...POPPED,
    keys: COUNTED_KEYS,
  }),
  writes("zrangestore", -5, "As ZRANGE, into the first key.", storeRange, {
    ...STORED,
    keys: TWO_KEYS,
  }),
  reads("zrandmember", -2, "Some members, drawn.", drawMembers),
  reads("zscan", -3, "All members with their scores that match, in one page.", (session, words) => {
    return members.scan(session, words, (name, value) => {
      return [nameReply(name), floatText(scoreIn(value) ?? 0)];
    });
  }),
];

function scoreReply(value: Uint8Array | undefined): Reply {
  return value === undefined ? null : new Float(scoreIn(value) ?? 0);
}

function increase(session: Session, word: Uint8Array, name: string, amount: number): Answer {
  // What is infinite cannot be counted, only written.
  if (!Number.isFinite(amount)) {
    return addByRules(session, word, new Map([[name, amount]]), new Set(["INCR"]));
  }
  return members.change(session, word, [members.add(name, amount, false)], (before) => {
    const value = before.get(name);
    return new Float((value === undefined ? 0 : (scoreIn(value) ?? 0)) + amount);
  });
}

const ADD_OPTIONS = ["NX", "XX", "GT", "LT", "CH", "INCR"];

function add(session: Session, words: Words): Answer {
  const options = new Set<string>();
  let at = 2;
  while (ADD_OPTIONS.includes(optionOf(words[at]))) options.add(optionOf(words[at++]));
  const scores = new Map<string, number>();
  if ((words.length - at) % 2 !== 0 || at === words.length) throw new Refusal(SYNTAX_ERROR);
  for (; at < words.length; at += 2) scores.set(bytesToBinary(words[at + 1]!), floatOf(words[at]!));
  const limits = ["NX", "GT", "LT"].filter((option) => options.has(option));
  if (limits.length > 1 || (options.has("NX") && options.has("XX"))) {
    throw new Refusal("ERR GT, LT, and/or NX options at the same time are not compatible");
  }
  if (options.has("INCR")) {
    if (scores.size > 1) {
      throw new Refusal("ERR INCR option supports a single increment-element pair");
    }
    const [[name, amount] = ["", 0]] = scores;
    if (limits.length === 0 && !options.has("XX")) {
      return increase(session, words[1]!, name, amount);
    }
  }
  if (limits.length === 0 && !options.has("CH") && !options.has("INCR")) {
    return addAtOnce(session, words[1]!, scores, options.has("XX") ? "if-present" : "always");
  }
  return addByRules(session, words[1]!, scores, options);
}

/** Answers how many members are new. */
function addAtOnce(
  session: Session,
  word: Uint8Array,
  scores: ReadonlyMap<string, number>,
  when: Condition,
): Ask {
  const steps = [...scores].map(([name, score]) => members.put(name, scoreBytes(score), when));
  return members.change(session, word, steps, (before) => {
    return when === "if-present" ? 0 : scores.size - before.size;
  });
}

/** Whether a score is written depends on the one before. */
function addByRules(
  session: Session,
  word: Uint8Array,
  given: ReadonlyMap<string, number>,
  options: ReadonlySet<string>,
): Promise<Reply> {
  return members.decide(session, word, (parts) => {
    const steps = [];
    let newCount = 0;
    let result: Reply = null;
    for (const [name, score] of given) {
      const value = parts.get(name);
      const before = value === undefined ? undefined : (scoreIn(value) ?? 0);
      const after = options.has("INCR") ? (before ?? 0) + score : score;
      if (Number.isNaN(after)) throw new Refusal("ERR resulting score is not a number (NaN)");
      if (!mayFollow(after, before, options)) continue;
      result = new Float(after);
      if (after === before) continue;
      if (before === undefined) newCount++;
      steps.push(members.put(name, scoreBytes(after)));
    }
    const count = options.has("CH") ? steps.length : newCount;
    return { steps, reply: options.has("INCR") ? result : count };
  });
}

function mayFollow(
  after: number,
  before: number | undefined,
  options: ReadonlySet<string>,
): boolean {
  if (before === undefined) return !options.has("XX");
  if (options.has("NX")) return false;
  return !(options.has("GT") && after <= before) && !(options.has("LT") && after >= before);
}

function countBetween(order: Order): Command["run"] {
  return (session, words) => {
    const take = between(order, words[2]!, words[3]!);
    return members.look(session, words, (parts) => take(ranked(parts)).length);
  };
}

function removeBetween(order: Order): Command["run"] {
  return (session, words) => {
    const take = between(order, words[2]!, words[3]!);
    return members.decide(session, words[1]!, (parts) => {
      const steps = take(ranked(parts)).map(({ name }) => members.remove(name));
      return { steps, reply: steps.length };
    });
  };
}

function rank(isReverse: boolean): Command["run"] {
  return (session, words) => {
    const hasScore = words.length === 4 && optionOf(words[3]) === "WITHSCORE";
    if (words.length > 3 && !hasScore) throw new Refusal(SYNTAX_ERROR);
    const name = bytesToBinary(words[2]!);
    return members.look(session, words, (parts) => {
      const all = ranked(parts);
      const place = all.findIndex((member) => member.name === name);
      if (place < 0) return null;
      const shown = isReverse ? all.length - 1 - place : place;
      return hasScore ? [shown, new Float(all[place]!.score)] : shown;
    });
  };
}

interface RangeOptions {
  readonly order: Order;
  readonly isReverse: boolean;
  readonly hasScores: boolean;
  readonly offset: number;
  readonly count: number;
}

/** Without an order it is said by options. */
function range(order?: Order, isReverse = false): Command["run"] {
  return (session, words) => {
    const options = rangeOptions(words, order, isReverse);
    const take = rangeOf(words, options);
    const read = (parts: PartMap): Reply => listReply(take(parts), options.hasScores, session);
    return members.look(session, words, read);
  };
}

async function storeRange(session: Session, [, ...words]: Words): Promise<Reply> {
  const options = rangeOptions(words, undefined, false);
  if (options.hasScores) throw new Refusal(SYNTAX_ERROR);
  const found = rangeOf(words, options)(await members.lookAt(session, words[1]!));
  return members.replace(session, words[0]!, scoredParts(found));
}

function rangeOf(words: Words, options: RangeOptions): (parts: PartMap) => readonly Ranked[] {
  const { order, isReverse, offset, count } = options;
  const isTurned = isReverse && order !== "rank";
  const take = between(order, words[isTurned ? 3 : 2]!, words[isTurned ? 2 : 3]!);
  return (parts) => {
    const all = isReverse ? ranked(parts).reverse() : ranked(parts);
    return offset < 0 ? [] : take(all).slice(offset, count < 0 ? undefined : offset + count);
  };
}

function rangeOptions(words: Words, order: Order | undefined, isReverse: boolean): RangeOptions {
  const given = new Set<string>();
  let [offset, count] = [0, -1];
  for (let at = 4; at < words.length; at++) {
    const option = optionOf(words[at]);
    if (option === "LIMIT") {
      [offset, count] = [integerOf(words[++at]), integerOf(words[++at])];
    } else if (option !== "WITHSCORES") {
      const isKnown = ["BYSCORE", "BYLEX", "REV"].includes(option);
      if (order !== undefined || !isKnown) throw new Refusal(SYNTAX_ERROR);
    }
    given.add(option);
  }
  const chosen = given.has("BYSCORE") ? "score" : given.has("BYLEX") ? "name" : "rank";
  const by = order ?? chosen;
  if (given.has("LIMIT") && by === "rank") {
    throw new Refusal(
      "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
    );
  }
  const hasScores = given.has("WITHSCORES");
  if (hasScores && by === "name") {
    throw new Refusal("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
  }
  return { order: by, isReverse: isReverse || given.has("REV"), hasScores, offset, count };
}

function pop(isHighest: boolean): Command["run"] {
  return async (session, words) => {
    if (words.length > 3) throw new Refusal(SYNTAX_ERROR);
    const count = words[2] && countOf(words[2]);
    const taken = await popped(session, words[1]!, isHighest, count ?? 1);
    return count === undefined ? taken.flatMap(pairOf) : listReply(taken, true, session);
  };
}

function popMany(session: Session, words: Words): Promise<Reply> {
  return popFirst(words, ["MIN", "MAX"], async (key, end, count) => {
    return (await popped(session, key, end === "MAX", count)).map(pairOf);
  });
}

function popped(
  session: Session,
  word: Uint8Array,
  isHighest: boolean,
  count: number,
): Promise<readonly Ranked[]> {
  return members.decide(session, word, (parts) => {
    const reply = (isHighest ? ranked(parts).reverse() : ranked(parts)).slice(0, count);
    return { steps: reply.map(({ name }) => members.remove(name)), reply };
  });
}

function drawMembers(session: Session, words: Words): Answer {
  const hasScores = words.length === 4 && optionOf(words[3]) === "WITHSCORES";
  if (words.length > 3 && !hasScores) throw new Refusal(SYNTAX_ERROR);
  const count = words[2] && integerOf(words[2]);
  return members.look(session, words, (parts) => {
    const found = drawn(parts, count ?? 1).map((name) => ({
      name,
      score: scoreIn(parts.get(name)!) ?? 0,
    }));
    if (count !== undefined) return listReply(found, hasScores, session);
    return found[0] === undefined ? null : nameReply(found[0].name);
  });
}
