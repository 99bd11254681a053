/**
 * Commands on keys that hold a number: what is added at the same time is all added.
 */
import { keyIn } from "../../../client/request/user-key.ts";
import { numberIn } from "../../../core/model/causality/count.ts";
import { Ask, type Command, writes } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import type { Reply } from "../resp/reply.ts";
import { floatText } from "../resp/reply-writer.ts";
import { changing, SeenKey } from "../session/seen-key.ts";
import type { Session } from "../session/session.ts";
import { floatOf, integerOf } from "../resp/word.ts";

export const ADDED: string =
  "Nothing that is added is lost. The answer is unique while one node is the key's home: no " +
  "source of ids. A client that repeats it after a lost answer may add twice, as with Redis.";
const MORE = { concurrently: ADDED };

export const NUMBER_COMMANDS: readonly Command[] = [
  writes("incr", 2, "Adds 1.", (session, words) => add(session, words, 1), MORE),
  writes("decr", 2, "Takes 1 away.", (session, words) => add(session, words, -1), MORE),
  writes(
    "incrby",
    3,
    "Adds an integer.",
    (session, words) => {
      return add(session, words, integerOf(words[2]));
    },
    MORE,
  ),
  writes(
    "decrby",
    3,
    "Takes an integer away.",
    (session, words) => {
      return add(session, words, -integerOf(words[2]));
    },
    MORE,
  ),
  writes(
    "incrbyfloat",
    3,
    "Adds a number.",
    (session, words) => {
      return add(session, words, floatOf(words[2]!), false);
    },
    MORE,
  ),
];

function add({ bucket }: Session, words: Words, amount: number, isWhole = true): Ask {
  const step = { kind: "add", path: "", amount, isWhole } as const;
  return new Ask(changing(keyIn(bucket, words[1]!), "text", [step]), (done) => {
    return sumOf(new SeenKey(done).text, amount, isWhole);
  });
}

/** What there is now, from what there was before. */
export function sumOf(before: Uint8Array | undefined, amount: number, isWhole: boolean): Reply {
  const sum = (before === undefined ? 0 : (numberIn(before) ?? 0)) + amount;
  return isWhole ? sum : floatText(sum);
}
