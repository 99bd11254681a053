/** Commands on texts that say about how many different things were seen. */
import { ALL_KEYS, type Answer, type Command, reads, writes } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { HyperLogLog } from "./support/hyper-log-log.ts";
import { PartCommands } from "./support/part-commands.ts";
import { rewrite, STORED, WHOLE } from "./support/replacement.ts";
import { OK, type Reply } from "../resp/reply.ts";
import type { Session } from "../session/session.ts";

const texts = new PartCommands("text");

export const ESTIMATE_COMMANDS: readonly Command[] = [
  writes("pfadd", -2, "Notes that things were seen.", add, { concurrently: WHOLE }),
  reads("pfcount", -2, "About how many different ones the keys have seen.", count, {
    keys: ALL_KEYS,
  }),
  writes("pfmerge", -2, "The first key has seen what the others have.", merge, STORED),
];

function add(session: Session, [, key, ...things]: Words): Answer {
  return rewrite(session, key!, (before) => {
    const seen = new HyperLogLog([before]);
    const isChanged = things.filter((thing) => seen.add(thing)).length > 0 || before === undefined;
    return isChanged ? { value: seen.bytes, reply: 1 } : { reply: 0 };
  });
}

async function count(session: Session, words: Words): Promise<Reply> {
  return (await unionOf(session, words.slice(1))).count;
}

async function merge(session: Session, words: Words): Promise<Reply> {
  const { bytes } = await unionOf(session, words.slice(2));
  return rewrite(session, words[1]!, (before) => {
    return { value: new HyperLogLog([before, bytes]).bytes, reply: OK };
  });
}

async function unionOf(session: Session, keys: Words): Promise<HyperLogLog> {
  let union = new HyperLogLog([]);
  for (const key of keys) {
    union = new HyperLogLog([union.bytes, (await texts.lookAt(session, key)).get("")]);
  }
  return union;
}
