/** Commands on all that a key holds: to copy it, to give it another name, to say how it is kept. */
import { isDeepStrictEqual } from "node:util";
import { BEFORE_ANY_END } from "../../../client/api/collections/parts.ts";
import { keyIn } from "../../../client/request/user-key.ts";
import { bytesEqual } from "../../../core/base/bytes.ts";
import { recordBytes } from "../../../core/model/causality/record-codec.ts";
import type { Condition, Step } from "../../../core/model/crdt/change.ts";
import type { Shape } from "../../../core/model/crdt/shape.ts";
import { markOf } from "../../../core/model/crdt/look.ts";
import { partsShown } from "../../../core/model/crdt/view.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { Ask, type Command, reads, type Run, TWO_KEYS, writes } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { AT_HOME, decide, inTurnOfBoth, MOVED } from "./support/decision.ts";
import { bucketOf, DATABASES, type Keyspace } from "../session/keyspace.ts";
import { Refusal } from "../resp/refusal.ts";
import { replacingSteps } from "./support/replacement.ts";
import { OK, type Reply } from "../resp/reply.ts";
import { changing, looking, SeenKey } from "../session/seen-key.ts";
import type { Session } from "../session/session.ts";
import { choiceOf, countOf } from "../resp/word.ts";

const STAYS = "OVERLOADED others write these keys meanwhile: it was copied, and stays";
const RENAMES_MAX = 100;
/** What Redis calls the general form of each. */
const ENCODINGS: Readonly<Record<Shape, string>> = {
  text: "raw",
  hash: "hashtable",
  set: "hashtable",
  "sorted-set": "skiplist",
  list: "quicklist",
};

export const WHOLE_KEY_COMMANDS: readonly Command[] = [
  writes("rename", 3, "Gives a key another name, wherever that is.", rename("always"), MOVED),
  writes("renamenx", 3, "The same, if there is no such key.", rename("if-absent"), MOVED),
  writes("copy", -3, "Copies a key; with DB, REPLACE.", copy, {
    keys: TWO_KEYS,
    concurrently: AT_HOME,
  }),
  about("memory|usage", -3, "Bytes of the key's record, at each owner.", ({ record }) =>
    recordBytes(record),
  ),
  about("object|encoding", 3, "One word for each type.", ({ shape }) => ENCODINGS[shape!]),
  about("object|refcount", 3, "1: nothing is shared.", () => 1),
];

function about(
  name: string,
  arity: number,
  summary: string,
  tell: (seen: SeenKey) => Reply,
): Command {
  const run: Run = ({ bucket }, words) =>
    new Ask(looking(keyIn(bucket, words[2]!)), (done) => {
      const seen = new SeenKey(done);
      return seen.shape === undefined ? null : tell(seen);
    });
  return reads(name, arity, summary, run, { keys: { first: 2, last: 2, step: 1 } });
}

/**
 * It is copied over what was there before it was read, and goes only when it is as it was copied:
 * what others write to either key meanwhile is not lost.
 */
function rename(when: Condition): Run {
  const [done, undone] = when === "always" ? [OK, OK] : [1, 0];
  return (session, words) =>
    inTurnOfBoth(session, words, async (held, from, to) => {
      let own: SeenKey | undefined = undefined;
      for (let round = 0; round < RENAMES_MAX; round++) {
        const seen: SeenKey | undefined = await decide(held, to, undefined, async (there) => {
          const source = new SeenKey(await held.ask(looking(from)));
          if (source.shape === undefined) throw new Refusal("ERR no such key");
          if (own !== undefined && !isCopy(there, own)) throw new Refusal(STAYS);
          const isFree = when === "always" || there.shape === undefined || own !== undefined;
          if (from === to || !isFree) return { steps: [], reply: undefined };
          return { steps: copyingSteps(source), reply: source };
        });
        if (seen === undefined) return undone;
        if (await cleared(held, from, seen)) return done;
        own = seen;
      }
      throw new Refusal(STAYS);
    });
}

function isCopy(there: SeenKey, of: SeenKey): boolean {
  return isDeepStrictEqual(there.parts(of.shape!), of.parts(of.shape!));
}

/** False when it is not as it was seen any more. */
async function cleared(keyspace: Keyspace, key: Key, { record }: SeenKey): Promise<boolean> {
  const seen = markOf(record);
  const request = changing(key, undefined, [{ kind: "still", seen }, { kind: "clear" }]);
  return bytesEqual(markOf(new SeenKey(await keyspace.ask(request)).record), seen);
}

/** With the elements of a list that are claimed: their mover may have died. */
function copyingSteps({ record, shape, endMs }: SeenKey): readonly Step[] {
  return replacingSteps(shape!, partsShown(record, shape!, BEFORE_ANY_END), endMs);
}

async function copy({ bucket, keyspace }: Session, words: Words): Promise<Reply> {
  let when: Condition = "if-absent";
  let into = bucket;
  for (let at = 3; at < words.length; at++) {
    if (choiceOf(words[at], ["DB", "REPLACE"]) === "REPLACE") when = "always";
    else if (countOf(words[++at]) < DATABASES) into = bucketOf(countOf(words[at]));
    else throw new Refusal("ERR DB index is out of range");
  }
  const [from, to] = [keyIn(bucket, words[1]!), keyIn(into, words[2]!)];
  if (from === to) throw new Refusal("ERR source and destination objects are the same");
  const seen = new SeenKey(await keyspace.ask(looking(from)));
  if (seen.shape === undefined) return 0;
  const request = changing(to, undefined, [{ kind: "only", when }, ...copyingSteps(seen)]);
  const before = new SeenKey(await keyspace.ask(request));
  return when === "always" || before.shape === undefined ? 1 : 0;
}
