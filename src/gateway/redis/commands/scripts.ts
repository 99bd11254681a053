/** Commands that run scripts, as far as those are known: `known-scripts.ts`. */
import { hash } from "node:crypto";
import { keyIn } from "../../../client/request/user-key.ts";
import { type Command, keyless, keysBehind, NO_KEYS, writes } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { AT_HOME, decide } from "./support/decision.ts";
import { KNOWN_SCRIPTS } from "./support/known-scripts.ts";
import { Refusal } from "../resp/refusal.ts";
import { OK, type Reply } from "../resp/reply.ts";
import type { Session } from "../session/session.ts";
import { optionOf } from "../resp/word.ts";

const RUN = { keys: { ...NO_KEYS, countAt: 2 }, concurrently: AT_HOME };
const UNKNOWN =
  "ERR scripts are not supported, since no node can keep the others out; " +
  "known are those of some libraries for locks and rate limits, with one key";

export const SCRIPT_COMMANDS: readonly Command[] = [
  writes("eval", -3, "Does what a known script does.", byText, RUN),
  writes("evalsha", -3, "The same, by its SHA-1.", byName, RUN),
  keyless("script|load", 3, "The SHA-1 of a known script.", (_session, words) => known(words[2]!)),
  keyless("script|exists", -3, "Which scripts are known.", (_session, words) => {
    return words.slice(2).map((word) => (KNOWN_SCRIPTS.has(nameIn(word)) ? 1 : 0));
  }),
  keyless("script|flush", -2, "Accepted: known scripts stay known.", () => OK),
  keyless("function|flush", -2, "Accepted: there are no functions here.", () => OK),
];

function byText(session: Session, words: Words): Promise<Reply> {
  return run(session, known(words[1]!), words);
}

function byName(session: Session, words: Words): Promise<Reply> {
  return run(session, nameIn(words[1]!), words);
}

function run({ bucket, keyspace }: Session, name: string, words: Words): Promise<Reply> {
  const script = KNOWN_SCRIPTS.get(name);
  if (script === undefined) throw new Refusal("NOSCRIPT No matching script. Please use EVAL.");
  if (keysBehind(words, 2)?.length !== 1) throw new Refusal(UNKNOWN);
  return decide(keyspace, keyIn(bucket, words[3]!), "text", (seen) => script(seen, words.slice(4)));
}

function known(text: Uint8Array): string {
  const name = hash("sha1", text);
  if (KNOWN_SCRIPTS.has(name)) return name;
  throw new Refusal(UNKNOWN);
}

function nameIn(word: Uint8Array): string {
  return optionOf(word).toLowerCase();
}
