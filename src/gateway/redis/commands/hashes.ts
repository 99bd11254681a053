/**
 * Commands on keys that hold fields with values. Each field is for itself: who writes one does not
 * touch the others.
 */
import { bytesToBinary } from "../../../core/base/utf8.ts";
import { type Answer, type Ask, type Command, reads, writes } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { drawn, nameReply, PartCommands } from "./support/part-commands.ts";
import { Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import { OK, type Reply } from "../resp/reply.ts";
import type { Session } from "../session/session.ts";
import { floatOf, integerOf, optionOf } from "../resp/word.ts";
import { ADDED, sumOf } from "./numbers.ts";

const hash = new PartCommands("hash");
const NEWEST = {
  concurrently: "Of values of one field the newest stays. A field that is deleted meanwhile stays.",
};
const SEEN = { concurrently: "It deletes what it sees: a field that is written meanwhile stays." };
const MORE = { concurrently: ADDED };

export const HASH_COMMANDS: readonly Command[] = [
  writes("hset", -4, "Writes fields, and says how many are new.", setFields, NEWEST),
  writes("hmset", -4, "As HSET.", (session, words) => setFields(session, words, true), NEWEST),
  writes("hsetnx", 4, "Writes a field if it is not there.", setNewField, {
    concurrently: "The key's home decides. While nodes cannot reach each other there may be two.",
  }),
  reads("hget", 3, "The value of a field.", (session, words) => {
    return lookAtOne(session, words, (value) => value ?? null);
  }),
  reads("hmget", -3, "The values of several fields.", (session, words) => {
    const names = words.slice(2).map((word) => bytesToBinary(word));
    return hash.look(
      session,
      words,
      (parts) => names.map((name) => parts.get(name) ?? null),
      names,
    );
  }),
  reads("hgetall", 2, "All fields with their values.", (session, words) => {
    return hash.look(session, words, (parts) => {
      return new Map([...parts].map(([name, value]) => [nameReply(name), value]));
    });
  }),
  writes(
    "hdel",
    -3,
    "Deletes fields, and says how many there were.",
    (session, words) => {
      return hash.removeAll(session, words);
    },
    SEEN,
  ),
  reads("hlen", 2, "How many fields there are.", (session, words) => {
    return hash.look(session, words, (parts) => parts.size);
  }),
  reads("hexists", 3, "Whether a field is there.", (session, words) => {
    return lookAtOne(session, words, (value) => (value === undefined ? 0 : 1));
  }),
  reads("hstrlen", 3, "How many bytes the value of a field has.", (session, words) => {
    return lookAtOne(session, words, (value) => value?.length ?? 0);
  }),
  reads("hkeys", 2, "The names of all fields.", (session, words) => {
    return hash.look(session, words, (parts) => [...parts.keys()].map(nameReply));
  }),
  reads("hvals", 2, "The values of all fields.", (session, words) => {
    return hash.look(session, words, (parts) => [...parts.values()]);
  }),
  writes(
    "hincrby",
    4,
    "Adds an integer to a field.",
    (session, words) => {
      return add(session, words, integerOf(words[3]), true);
    },
    MORE,
  ),
  writes(
    "hincrbyfloat",
    4,
    "Adds a number to a field.",
    (session, words) => {
      return add(session, words, floatOf(words[3]!), false);
    },
    MORE,
  ),
  reads("hrandfield", -2, "Some fields, drawn.", drawFields),
  reads("hscan", -3, "All fields with their values that match, in one page.", (session, words) => {
    return hash.scan(session, words, (name, value) => [nameReply(name), value]);
  }),
];

function lookAtOne(
  session: Session,
  words: Words,
  read: (value: Uint8Array | undefined) => Reply,
): Ask {
  const name = bytesToBinary(words[2]!);
  return hash.look(session, words, (parts) => read(parts.get(name)), [name]);
}

function setFields(session: Session, words: Words, isOld = false): Ask {
  if (words.length % 2 !== 0) {
    const name = isOld ? "hmset" : "hset";
    throw new Refusal(`ERR wrong number of arguments for '${name}' command`);
  }
  const fields = new Map<string, Uint8Array>();
  for (let at = 2; at < words.length; at += 2) {
    fields.set(bytesToBinary(words[at]!), words[at + 1]!);
  }
  const steps = [...fields].map(([name, value]) => hash.put(name, value));
  return hash.change(session, words[1]!, steps, (before) => {
    return isOld ? OK : fields.size - before.size;
  });
}

function setNewField(session: Session, words: Words): Ask {
  const step = hash.put(bytesToBinary(words[2]!), words[3]!, "if-absent");
  return hash.change(session, words[1]!, [step], (before) => (before.size === 0 ? 1 : 0));
}

function add(session: Session, words: Words, amount: number, isWhole: boolean): Ask {
  const name = bytesToBinary(words[2]!);
  return hash.change(session, words[1]!, [hash.add(name, amount, isWhole)], (before) => {
    return sumOf(before.get(name), amount, isWhole);
  });
}

function drawFields(session: Session, words: Words): Answer {
  if (words.length === 2) {
    return hash.look(session, words, (parts) => {
      const [name] = drawn(parts, 1);
      return name === undefined ? null : nameReply(name);
    });
  }
  const count = integerOf(words[2]);
  const hasValues = words.length === 4 && optionOf(words[3]) === "WITHVALUES";
  if (words.length > 3 && !hasValues) throw new Refusal(SYNTAX_ERROR);
  return hash.look(session, words, (parts) => {
    const fields = drawn(parts, count).map((name) => [name, parts.get(name)!] as const);
    if (!hasValues) return fields.map(([name]) => nameReply(name));
    return pairsReply(fields, session);
  });
}

/** Pairs are lists of their own in RESP3 alone. */
function pairsReply(fields: readonly (readonly [string, Uint8Array])[], session: Session): Reply {
  const pairs = fields.map(([name, value]) => [nameReply(name), value]);
  return session.protocol === 3 ? pairs : pairs.flat();
}
