/** Commands on keys that hold elements in an order: each is a part, named by its place. */
import { keyIn } from "../../../client/request/user-key.ts";
import { bytesEqual, EMPTY_BYTES } from "../../../core/base/bytes.ts";
import type { Step } from "../../../core/model/crdt/change.ts";
import {
  type Answer,
  type Command,
  COUNTED_KEYS,
  reads,
  type Run,
  TWO_KEYS,
  writes,
} from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { AT_HOME, decide, inTurnOfBoth, POPPED } from "./support/decision.ts";
import { claimed, placeBetween } from "./support/list-places.ts";
import { PartCommands, type PartMap, popFirst } from "./support/part-commands.ts";
import { Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import { NoList, OK, type Reply } from "../resp/reply.ts";
import { changing, looking, SeenKey } from "../session/seen-key.ts";
import type { Session } from "../session/session.ts";
import { choiceOf, countOf, integerOf, placesOf } from "../resp/word.ts";

interface Element {
  readonly place: string;
  readonly value: Uint8Array;
}

type List = readonly Element[];

const ENDS = ["LEFT", "RIGHT"] as const;
type End = (typeof ENDS)[number];

const elements = new PartCommands("list");
const PUSHED = {
  concurrently: "All are there, in one order everywhere. Two may answer the same length.",
};
const CLAIM_MS = 60_000;
const CLAIMED = {
  keys: TWO_KEYS,
  concurrently: "One gets it. When its node dies meanwhile it is back after a minute, maybe twice.",
};
const DECIDED = { concurrently: AT_HOME };

export const LIST_COMMANDS: readonly Command[] = [
  writes("lpush", -3, "Puts elements before the first.", push("LEFT", 0), PUSHED),
  writes("rpush", -3, "Puts elements behind the last.", push("RIGHT", 0), PUSHED),
  writes("lpushx", -3, "As LPUSH, if there is a list.", push("LEFT", 1), PUSHED),
  writes("rpushx", -3, "As RPUSH, if there is a list.", push("RIGHT", 1), PUSHED),
  writes("linsert", 5, "Puts an element before or after another.", insert, PUSHED),
  writes("lpop", -2, "Removes and answers the first elements.", pop("LEFT"), POPPED),
  writes("rpop", -2, "Removes and answers the last elements.", pop("RIGHT"), POPPED),
  writes("lmpop", -4, "The same, of the first of several keys that has any.", popMany, {
    ...POPPED,
    keys: COUNTED_KEYS,
  }),
  writes(
    "lmove",
    5,
    "Moves an element from an end of one list to an end of another.",
    move,
    CLAIMED,
  ),
  writes("rpoplpush", 3, "As LMOVE with RIGHT LEFT.", move, CLAIMED),
  writes("lset", 4, "Writes the element at a place.", set, DECIDED),
  writes("lrem", 4, "Removes elements that are equal to one.", remove, DECIDED),
  writes("ltrim", 4, "Removes what is not between two places.", trim, DECIDED),
  reads("llen", 2, "How many elements there are.", (session, words) => {
    return elements.look(session, words, (parts) => parts.size);
  }),
  reads("lindex", 3, "The element at a place.", (session, words) => {
    const index = integerOf(words[2]);
    return elements.look(session, words, (parts) => listOf(parts).at(index)?.value ?? null);
  }),
  reads("lrange", 4, "Elements between two places.", (session, words) => {
    const [start, end] = [integerOf(words[2]), integerOf(words[3])];
    return elements.look(session, words, (parts) => {
      return valuesOf(listOf(parts).slice(...placesOf(parts.size, start, end)));
    });
  }),
  reads("lpos", -3, "Where an element is; with RANK, COUNT, MAXLEN.", find),
];

/** As it is seen from this end. */
function listOf(parts: PartMap, from: End = "LEFT"): List {
  const places = [...parts.keys()].sort();
  if (from === "RIGHT") places.reverse();
  return places.map((place) => ({ place, value: parts.get(place)! }));
}

function valuesOf(list: List): readonly Uint8Array[] {
  return list.map(({ value }) => value);
}

function putting(list: List): readonly Step[] {
  return list.map(({ place, value }) => elements.put(place, value));
}

function removing(list: List): readonly Step[] {
  return list.map(({ place }) => elements.remove(place));
}

/** Steps that do nothing, and make a decision depend on these being there. */
function needing(list: List): readonly Step[] {
  return list.map(({ place }) => elements.put(place, EMPTY_BYTES, "if-absent"));
}

/** One after the other, at this end. */
function placed(seen: SeenKey, end: End, values: Words): List {
  let place = listOf(seen.allElements, end)[0]?.place;
  return values.map((value) => {
    place = end === "LEFT" ? placeBetween(undefined, place) : placeBetween(place, undefined);
    return { place, value };
  });
}

function push(end: End, lengthMin: number): Run {
  return ({ keyspace, bucket }, [, key, ...values]) =>
    decide(keyspace, keyIn(bucket, key!), "list", (seen) => {
      const parts = seen.parts("list");
      if (parts.size < lengthMin) return { steps: [], reply: 0 };
      const needed = lengthMin === 0 ? [] : needing(listOf(parts, end).slice(0, 1));
      return {
        steps: [...needed, ...putting(placed(seen, end, values))],
        reply: parts.size + values.length,
      };
    });
}

function insert(session: Session, [, key, side, pivot, value]: Words): Answer {
  const offset = choiceOf(side, ["BEFORE", "AFTER"]) === "AFTER" ? 1 : 0;
  return elements.decide(session, key!, (parts) => {
    const list = listOf(parts);
    const found = list.findIndex((element) => bytesEqual(element.value, pivot!));
    if (found < 0) return { steps: [], reply: list.length === 0 ? 0 : -1 };
    const place = placeBetween(list[found + offset - 1]?.place, list[found + offset]?.place);
    return {
      steps: [...needing([list[found]!]), elements.put(place, value!)],
      reply: list.length + 1,
    };
  });
}

function pop(end: End): Run {
  return async (session, words) => {
    if (words.length > 3) throw new Refusal(SYNTAX_ERROR);
    const count = words[2] && countOf(words[2]);
    const values = await popped(session, words[1]!, end, count ?? 1);
    return count === undefined ? (values?.[0] ?? null) : (values ?? new NoList());
  };
}

function popMany(session: Session, words: Words): Answer {
  return popFirst(words, ENDS, (key, end, count) => popped(session, key, end, count));
}

/** Nothing where there is no list. */
function popped(
  session: Session,
  key: Uint8Array,
  end: End,
  count: number,
): Promise<Words | undefined> {
  return elements.decide(session, key, (parts) => {
    const taken = listOf(parts, end).slice(0, count);
    return { steps: removing(taken), reply: parts.size === 0 ? undefined : valuesOf(taken) };
  });
}

/** Claimed, copied, removed: one mover gets it, and a node that dies in between loses nothing. */
function move(session: Session, words: Words): Answer {
  const [out = "RIGHT", into = "LEFT"] = words.slice(3).map((word) => choiceOf(word, ENDS));
  return inTurnOfBoth(session, words, async (held, from, to) => {
    const taken = await decide(held, from, "list", (seen) => {
      const [before] = listOf(seen.parts("list"), out);
      if (before === undefined) return { steps: [], reply: undefined };
      const claim = { ...before, place: claimed(before.place, Date.now() + CLAIM_MS) };
      const after = from === to ? placed(seen, into, [before.value]) : [claim];
      return { steps: [...removing([before]), ...putting(after)], reply: { before, after } };
    });
    if (taken === undefined) return null;
    const { before, after } = taken;
    if (from === to) return before.value;
    try {
      const copy = placed(new SeenKey(await held.ask(looking(to, "list"))), into, [before.value]);
      await held.ask(changing(to, "list", putting(copy)));
    } catch (error) {
      const back = [...removing(after), ...putting([before])];
      await decide(held, from, "list", ({ allElements }) => {
        return { steps: allElements.has(after[0]!.place) ? back : [], reply: null };
      });
      throw error;
    }
    await held.ask(changing(from, "list", removing(after)));
    return before.value;
  });
}

function set(session: Session, words: Words): Answer {
  const index = integerOf(words[2]);
  return elements.decide(session, words[1]!, (parts) => {
    const place = listOf(parts).at(index)?.place;
    if (place !== undefined) return { steps: [elements.put(place, words[3]!)], reply: OK };
    throw new Refusal(parts.size === 0 ? "ERR no such key" : "ERR index out of range");
  });
}

function remove(session: Session, words: Words): Answer {
  const count = integerOf(words[2]);
  return elements.decide(session, words[1]!, (parts) => {
    const list = listOf(parts, count < 0 ? "RIGHT" : "LEFT");
    const equal = list.filter(({ value }) => bytesEqual(value, words[3]!));
    const steps = removing(equal.slice(0, Math.abs(count) || undefined));
    return { steps, reply: steps.length };
  });
}

function trim(session: Session, words: Words): Answer {
  const [start, end] = [integerOf(words[2]), integerOf(words[3])];
  return elements.decide(session, words[1]!, (parts) => {
    const [from, to] = placesOf(parts.size, start, end);
    return { steps: removing(listOf(parts).filter((_, at) => at < from || at >= to)), reply: OK };
  });
}

function find(session: Session, words: Words): Answer {
  const given: Partial<Record<"RANK" | "COUNT" | "MAXLEN", number>> = {};
  for (let at = 3; at < words.length; at += 2) {
    const option = choiceOf(words[at], ["RANK", "COUNT", "MAXLEN"]);
    given[option] = option === "RANK" ? integerOf(words[at + 1]) : countOf(words[at + 1]);
  }
  const { RANK: rank = 1, COUNT: count, MAXLEN: looked = 0 } = given;
  if (rank === 0) throw new Refusal("ERR RANK can't be zero");
  return elements.look(session, words, (parts): Reply => {
    const found = listOf(parts, rank < 0 ? "RIGHT" : "LEFT")
      .slice(0, looked || undefined)
      .flatMap(({ value }, at) => (bytesEqual(value, words[2]!) ? [at] : []))
      .map((at) => (rank < 0 ? parts.size - 1 - at : at))
      .slice(Math.abs(rank) - 1);
    return count === undefined ? (found[0] ?? null) : found.slice(0, count || undefined);
  });
}
