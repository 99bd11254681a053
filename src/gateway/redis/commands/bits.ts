/** Commands that take a text for bits. */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { bitCount } from "../../../core/replication/coordinator/quorum.ts";
import { bitAt, BitField, offsetOf, type Overflow, setBit } from "./support/bit-field.ts";
import { type Answer, type Command, reads, writes } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { PartCommands } from "./support/part-commands.ts";
import { NOT_AN_INTEGER, Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import { grown, rewrite, STORED, WHOLE } from "./support/replacement.ts";
import type { Reply } from "../resp/reply.ts";
import type { Session } from "../session/session.ts";
import { choiceOf, integerOf, optionOf } from "../resp/word.ts";

const texts = new PartCommands("text");
const REWRITTEN = { concurrently: WHOLE };
const ONES = Uint8Array.from({ length: 256 }, (_, byte) => bitCount(byte));

export const BIT_COMMANDS: readonly Command[] = [
  reads("getbit", 3, "The bit at a place.", (session, words) => {
    const offset = offsetOf(words[2]);
    return texts.look(session, words, (parts) => bitAt(parts.get("") ?? EMPTY_BYTES, offset));
  }),
  writes("setbit", 4, "Writes a bit, and answers the one before.", set, REWRITTEN),
  reads("bitcount", -2, "How many bits are 1, perhaps between two places.", count),
  reads("bitpos", -3, "Where the first 1 or 0 is, perhaps between two places.", find),
  writes("bitop", -4, "AND, OR, XOR or NOT of values, into a key.", combine, {
    ...STORED,
    keys: { first: 2, last: -1, step: 1 },
  }),
  writes("bitfield", -2, "Reads, writes and adds to integers of some bits.", fields, REWRITTEN),
  reads("bitfield_ro", -2, "Reads them.", (session, words) => fields(session, words, ["GET"])),
];

function bitOf(word: Uint8Array | undefined): number {
  return Number(choiceOf(word, ["0", "1"]));
}

function set(session: Session, words: Words): Answer {
  const [offset, bit] = [offsetOf(words[2]), bitOf(words[3])];
  return rewrite(session, words[1]!, (before = EMPTY_BYTES) => {
    const value = grown(session, before, Math.floor(offset / 8) + 1);
    setBit(value, offset, bit);
    return { value, reply: bitAt(before, offset) };
  });
}

/** From a bit up to another, by a start, an end and their unit. */
function rangeOf([first, last, unit, ...more]: Words): (value: Uint8Array) => [number, number] {
  if (more.length > 0) throw new Refusal(SYNTAX_ERROR);
  const [start, end] = [first ? integerOf(first) : 0, last ? integerOf(last) : -1];
  const bits = unit !== undefined && choiceOf(unit, ["BYTE", "BIT"]) === "BIT" ? 1 : 8;
  return ({ length }) => {
    const place = (at: number): number => Math.max(0, at * bits + (at < 0 ? length * 8 : 0));
    return [place(start), Math.min(length * 8, place(end) + bits)];
  };
}

function count(session: Session, words: Words): Answer {
  if (words.length === 3) throw new Refusal(SYNTAX_ERROR);
  const range = rangeOf(words.slice(2));
  const [start = 0, end = 0] = words.slice(2, 4).map((word) => integerOf(word));
  return texts.look(session, words, (parts) => {
    const value = parts.get("");
    if (value === undefined || (start < 0 && start > end)) return 0;
    const [from, to] = range(value);
    let ones = 0;
    for (let at = from; at < to;) {
      const isByte = at % 8 === 0 && at + 8 <= to;
      ones += isByte ? ONES[value[at / 8]!]! : bitAt(value, at);
      at += isByte ? 8 : 1;
    }
    return ones;
  });
}

function find(session: Session, words: Words): Answer {
  const [bit, range] = [bitOf(words[2]), rangeOf(words.slice(3))];
  const without = bit === 1 ? 0 : 0xff;
  return texts.look(session, words, (parts) => {
    const value = parts.get("");
    if (value === undefined) return bit === 1 ? -1 : 0;
    const [from, to] = range(value);
    for (let at = from; at < to; at += at % 8 === 0 && value[at / 8] === without ? 8 : 1) {
      if (bitAt(value, at) === bit) return at;
    }
    // Unless an end is said, zeros follow the value.
    return bit === 0 && words.length < 5 && from < to ? to : -1;
  });
}

const OPERATIONS = {
  AND: (one: number, other: number) => one & other,
  OR: (one: number, other: number) => one | other,
  XOR: (one: number, other: number) => one ^ other,
};

/** One value after the other: each may be large. */
async function combine(session: Session, [, word, into, first, ...others]: Words): Promise<Reply> {
  const name = choiceOf(
    word,
    others.length === 0 ? ["AND", "OR", "XOR", "NOT"] : ["AND", "OR", "XOR"],
  );
  const valueOf = async (key: Uint8Array): Promise<Uint8Array> =>
    (await texts.lookAt(session, key)).get("") ?? EMPTY_BYTES;
  let result = await valueOf(first!);
  if (name === "NOT") result = result.map((byte) => ~byte);
  else {
    const operation = OPERATIONS[name];
    for (const key of others) {
      const value = await valueOf(key);
      result = grown(session, result, value.length).map((byte, at) =>
        operation(byte, value[at] ?? 0),
      );
    }
  }
  await texts.replace(session, into!, new Map(result.length === 0 ? [] : [["", result]]));
  return result.length;
}

const VERBS = ["GET", "SET", "INCRBY"] as const;

interface FieldStep {
  readonly verb: (typeof VERBS)[number];
  readonly field: BitField;
  readonly number: bigint;
  readonly overflow: Overflow;
}

function fields(
  session: Session,
  words: Words,
  verbs: readonly FieldStep["verb"][] = VERBS,
): Answer {
  const steps = fieldSteps(words, verbs);
  const written = steps.filter(({ verb }) => verb !== "GET");
  const length = written.reduce((most, { field }) => Math.max(most, field.bytesNeeded), 0);
  return rewrite(session, words[1]!, (before = EMPTY_BYTES) => {
    const value = grown(session, before, length);
    const reply = steps.map(({ verb, field, number, overflow }) => {
      const old = field.read(value);
      if (verb === "GET") return old;
      if (!field.write(value, verb === "SET" ? number : old + number, overflow)) return null;
      return verb === "SET" ? old : field.read(value);
    });
    return written.length === 0 ? { reply } : { value, reply };
  });
}

function fieldSteps(words: Words, verbs: readonly FieldStep["verb"][]): readonly FieldStep[] {
  const steps: FieldStep[] = [];
  let overflow: Overflow = "WRAP";
  for (let at = 2; at < words.length;) {
    const verb = choiceOf(words[at++], [...verbs, "OVERFLOW"]);
    if (verb === "OVERFLOW") {
      overflow = choiceOf(words[at++], ["WRAP", "SAT", "FAIL"]);
      continue;
    }
    const field = new BitField(words[at++] ?? EMPTY_BYTES, words[at++] ?? EMPTY_BYTES);
    const digits = verb === "GET" ? "0" : optionOf(words[at++]);
    if (!/^-?\d{1,19}$/.test(digits)) throw new Refusal(NOT_AN_INTEGER);
    steps.push({ verb, field, number: BigInt(digits), overflow });
  }
  return steps;
}
