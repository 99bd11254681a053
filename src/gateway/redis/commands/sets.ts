/**
 * Commands on keys that hold members.
 */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import {
  ALL_KEYS,
  type Answer,
  type Command,
  COUNTED_KEYS,
  countedKeys,
  reads,
  writes,
} from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { drawn, nameReply, namesIn, PartCommands, type PartMap } from "./support/part-commands.ts";
import { Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import type { Reply } from "../resp/reply.ts";
import type { Session } from "../session/session.ts";
import { integerOf, limitIn } from "../resp/word.ts";
import { decide, inTurnOfBoth, MOVED, POPPED } from "./support/decision.ts";
import { STORED } from "./support/replacement.ts";
import { changing } from "../session/seen-key.ts";

const members = new PartCommands("set");
const ADDED = { concurrently: "A member that is removed and added at the same time is there." };

export const SET_COMMANDS: readonly Command[] = [
  writes(
    "sadd",
    -3,
    "Adds members, and says how many are new.",
    (session, words) => {
      const names = namesIn(words, 2);
      const steps = names.map((name) => members.put(name, EMPTY_BYTES));
      return members.change(session, words[1]!, steps, (before) => names.length - before.size);
    },
    ADDED,
  ),
  writes(
    "srem",
    -3,
    "Removes members, and says how many there were.",
    (session, words) => {
      return members.removeAll(session, words);
    },
    ADDED,
  ),
  reads("smembers", 2, "All members.", (session, words) => {
    return members.look(session, words, (parts) => replyOf(parts.keys()));
  }),
  reads("sismember", 3, "Whether it is a member.", (session, words) => {
    return members.look(session, words, (parts) => parts.size, namesIn(words, 2));
  }),
  reads("smismember", -3, "Which of them are members.", (session, words) => {
    const names = words.slice(2).map((word) => bytesToBinary(word));
    return members.look(
      session,
      words,
      (parts) => names.map((name) => (parts.has(name) ? 1 : 0)),
      names,
    );
  }),
  reads("scard", 2, "How many members there are.", (session, words) => {
    return members.look(session, words, (parts) => parts.size);
  }),
  writes("spop", -2, "Removes some members, drawn, and answers them.", pop, POPPED),
  reads("srandmember", -2, "Some members, drawn.", (session, words) => {
    const count = drawnCount(words);
    return members.look(session, words, (parts) => {
      const names = drawn(parts, count ?? 1).map(nameReply);
      return count === undefined ? (names[0] ?? null) : names;
    });
  }),
  reads("sscan", -3, "All members that match, in one page.", (session, words) => {
    return members.scan(session, words, (name) => [nameReply(name)]);
  }),
  reads("sinter", -2, "Members of all of the sets.", combine(common), { keys: ALL_KEYS }),
  reads("sunion", -2, "Members of any of the sets.", combine(all), { keys: ALL_KEYS }),
  reads("sdiff", -2, "Members of the first set and of none of the others.", combine(rest), {
    keys: ALL_KEYS,
  }),
  writes("sinterstore", -3, "As SINTER, into the first key.", store(common), STORED),
  writes("sunionstore", -3, "As SUNION, into the first key.", store(all), STORED),
  writes("sdiffstore", -3, "As SDIFF, into the first key.", store(rest), STORED),
  reads("sintercard", -3, "How many members SINTER has; with LIMIT.", countCommon, {
    keys: COUNTED_KEYS,
  }),
  writes("smove", 4, "Moves a member into another set.", move, MOVED),
];

function replyOf(names: Iterable<string>): Reply {
  return new Set([...names].map(nameReply));
}

function drawnCount(words: Words): number | undefined {
  if (words.length > 3) throw new Refusal(SYNTAX_ERROR);
  return words[2] && integerOf(words[2]);
}

function pop(session: Session, words: Words): Answer {
  const count = drawnCount(words);
  if (count !== undefined && count < 0) {
    throw new Refusal("ERR value is out of range, must be positive");
  }
  return members.decide(session, words[1]!, (parts) => {
    const names = drawn(parts, count ?? 1);
    const replies = names.map(nameReply);
    const reply = count === undefined ? (replies[0] ?? null) : new Set(replies);
    return { steps: names.map((name) => members.remove(name)), reply };
  });
}

type Combine = (names: Set<string>, other: PartMap) => void;

/** One set after the other: each may be large. */
async function combined(session: Session, keys: Words, made: Combine): Promise<string[]> {
  const names = new Set((await members.lookAt(session, keys[0]!)).keys());
  for (const key of keys.slice(1)) made(names, await members.lookAt(session, key));
  return [...names];
}

function combine(made: Combine): Command["run"] {
  return async (session, words) => replyOf(await combined(session, words.slice(1), made));
}

function store(made: Combine): Command["run"] {
  return async (session, words) => {
    const names = await combined(session, words.slice(2), made);
    return members.replace(session, words[1]!, new Map(names.map((name) => [name, EMPTY_BYTES])));
  };
}

async function countCommon(session: Session, words: Words): Promise<Reply> {
  const keys = countedKeys(words, 1);
  const limit = limitIn(words.slice(2 + keys.length));
  return Math.min(limit, (await combined(session, keys, common)).length);
}

function move(session: Session, words: Words): Promise<Reply> {
  const name = bytesToBinary(words[3]!);
  return inTurnOfBoth(session, words, (held, from, to) => {
    return decide(held, from, "set", async (seen) => {
      const isMember = seen.parts("set").has(name);
      if (!isMember || from === to) return { steps: [], reply: isMember ? 1 : 0 };
      // It stays there when another one was faster: he may have moved it to the same set.
      await held.ask(changing(to, "set", [members.put(name, EMPTY_BYTES)]));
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
