/** The bitmap commands, which treat a string value as an array of bits. */
import { bytesEqual, EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import type { Part } from "../../../core/model/crdt/answer.ts";
import { bitCount } from "../../../core/base/bit-count.ts";
import { optionValue, parseInteger, parseLong, parseChoice } from "../resp/arguments.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import type { RespReply } from "../resp/reply.ts";
import type { CommandResult } from "../session/command-spec.ts";
import type { DataSession, TransactionSession } from "../session/data-session.ts";
import { type DataCommand, readCommand, writeCommand, isolatedCommand } from "./command.ts";
import { CollectionOps } from "./support/collection-ops.ts";
import { inPages } from "./support/part-pages.ts";
import { growValue, readText, rewrite } from "./support/replacement.ts";
import type { Task } from "../session/task.ts";
import { STORE_OVERRIDES, WHOLE_VALUE } from "./support/concurrency-notes.ts";

const texts = new CollectionOps("text");
const ONES = Uint8Array.from({ length: 256 }, (_, byte) => bitCount(byte));

export const BIT_COMMANDS: readonly DataCommand[] = [
  readCommand("getbit", 3, "Returns the bit at an offset.", (session, args) => {
    const offset = parseBitOffset(args[2]);
    return texts.query(session, args, (parts) => bitAt(parts.get("") ?? EMPTY_BYTES, offset));
  }),
  isolatedCommand(
    "write",
    "setbit",
    4,
    "Sets the bit at an offset and returns its previous value.",
    set,
    WHOLE_VALUE,
  ),
  readCommand("bitcount", -2, "Counts the set bits, optionally within a range.", count),
  readCommand("bitpos", -3, "Finds the first set or clear bit, optionally within a range.", find),
  writeCommand(
    "bitop",
    -4,
    "Stores the bitwise AND, OR, XOR or NOT of strings in a key.",
    combine,
    {
      ...STORE_OVERRIDES,
      keys: { first: 2, last: -1, step: 1 },
    },
  ),
  writeCommand(
    "bitfield",
    -2,
    "Reads, sets and increments integer bit fields.",
    fields,
    WHOLE_VALUE,
  ),
  readCommand("bitfield_ro", -2, "Reads integer bit fields.", (session, args) =>
    fields(session, args, true),
  ),
];

function set(session: TransactionSession, args: CommandArgs): RespReply {
  const offset = parseBitOffset(args[2]);
  const bit = parseChoice(args[3], ["0", "1"], "ERR bit is not an integer or out of range");
  return rewrite(session, args[1]!, (before = EMPTY_BYTES) => {
    const value = growValue(session, before, Math.floor(offset / 8) + 1);
    setBit(value, offset, Number(bit));
    const reply = bitAt(before, offset);
    return bytesEqual(value, before) ? { reply } : { value, reply };
  });
}

/** Parses `start end [BYTE|BIT]` into a half-open range of the value's bits. */
function rangeOf(
  [first, last, unit, ...more]: CommandArgs,
  { length }: Uint8Array,
): [number, number] {
  if (more.length > 0) throw new RedisError(SYNTAX_ERROR);
  const start = first ? parseInteger(first) : 0;
  const bits = unit !== undefined && parseChoice(unit, ["BYTE", "BIT"]) === "BIT" ? 1 : 8;
  const end = last ? parseInteger(last) : -1;
  const toBitIndex = (at: number): number => Math.max(0, at * bits + (at < 0 ? length * 8 : 0));
  return [toBitIndex(start), Math.min(length * 8, toBitIndex(end) + bits)];
}

function count(session: DataSession, args: CommandArgs): CommandResult {
  return texts.query(session, args, (parts) => {
    const value = parts.get("");
    if (value === undefined) return 0;
    if (args.length === 3 || args.length > 5) throw new RedisError(SYNTAX_ERROR);
    const [start = 0n, end = 0n] = args.slice(2, 4).map((arg) => parseLong(arg));
    if (start < 0 && start > end) return 0;
    const [from, to] = rangeOf(args.slice(2), value);
    let ones = 0;
    for (let at = from; at < to;) {
      const isByte = at % 8 === 0 && at + 8 <= to;
      ones += isByte ? ONES[value[at / 8]!]! : bitAt(value, at);
      at += isByte ? 8 : 1;
    }
    return ones;
  });
}

function find(session: DataSession, args: CommandArgs): CommandResult {
  const bit = parseInteger(args[2]);
  if (bit !== 0 && bit !== 1) throw new RedisError("ERR The bit argument must be 1 or 0.");
  const without = bit === 1 ? 0 : 0xff;
  return texts.query(session, args, (parts) => {
    const value = parts.get("");
    if (value === undefined) return bit === 1 ? -1 : 0;
    const [from, to] = rangeOf(args.slice(3), value);
    for (let at = from; at < to; at += at % 8 === 0 && value[at / 8] === without ? 8 : 1) {
      if (bitAt(value, at) === bit) return at;
    }
    // Without an explicit end, the value is treated as padded with zeros on the right.
    return bit === 0 && args.length < 5 && from < to ? to : -1;
  });
}

const OPERATIONS = {
  AND: (one: number, other: number) => one & other,
  OR: (one: number, other: number) => one | other,
  XOR: (one: number, other: number) => one ^ other,
};

/** Implements `BITOP`. It reads the source values one at a time, because each may be large. */
function* combine(
  session: DataSession,
  [, arg, into, first, ...others]: CommandArgs,
): Task<RespReply> {
  const name = parseChoice(arg, ["AND", "OR", "XOR", "NOT"]);
  if (name === "NOT" && others.length > 0) {
    throw new RedisError("ERR BITOP NOT must be called with a single source key.");
  }
  let result = (yield* readText(session, first!)) ?? EMPTY_BYTES;
  if (name === "NOT") result = result.map((byte) => ~byte);
  else {
    const operation = OPERATIONS[name];
    for (const key of others) {
      const value = (yield* readText(session, key)) ?? EMPTY_BYTES;
      result = growValue(session, result, value.length).map((byte, at) =>
        operation(byte, value[at] ?? 0),
      );
    }
  }
  yield* texts.replace(session, into!, inPages<Part>(result.length === 0 ? [] : [["", result]]));
  return result.length;
}

const SUBCOMMANDS = ["GET", "SET", "INCRBY"] as const;

interface FieldStep {
  readonly subcommand: (typeof SUBCOMMANDS)[number];
  readonly field: BitField;
  readonly number: bigint;
  readonly overflow: Overflow;
}

function fields(session: DataSession, args: CommandArgs, isReadOnly = false): CommandResult {
  const steps = parseFieldSteps(args);
  const written = steps.filter(({ subcommand }) => subcommand !== "GET");
  if (isReadOnly && written.length > 0) {
    throw new RedisError("ERR BITFIELD_RO only supports the GET subcommand");
  }
  const length = written.reduce((most, { field }) => Math.max(most, field.bytesNeeded), 0);
  const compute = (before: Uint8Array = EMPTY_BYTES): { value?: Uint8Array; reply: RespReply } => {
    const value = growValue(session, before, length);
    const reply = steps.map(({ subcommand, field, number, overflow }) => {
      const old = field.read(value);
      if (subcommand === "GET") return old;
      const requested = subcommand === "SET" ? field.cast(number) : old + number;
      if (!field.write(value, requested, overflow)) return null;
      return subcommand === "SET" ? old : field.read(value);
    });
    return bytesEqual(value, before) ? { reply } : { value, reply };
  };
  if (written.length === 0) {
    return texts.query(session, args, (parts) => compute(parts.get("")).reply);
  }
  return session.isolate(args, (transaction) => rewrite(transaction, args[1]!, compute));
}

function parseFieldSteps(args: CommandArgs): readonly FieldStep[] {
  const steps: FieldStep[] = [];
  let overflow: Overflow = "WRAP";
  for (let at = 2; at < args.length;) {
    const subcommand = parseChoice(args[at++], [...SUBCOMMANDS, "OVERFLOW"]);
    if (subcommand === "OVERFLOW") {
      const problem = "ERR Invalid OVERFLOW type specified";
      overflow = parseChoice(optionValue(args, at++), ["WRAP", "SAT", "FAIL"], problem);
      continue;
    }
    optionValue(args, at + (subcommand === "GET" ? 1 : 2));
    const field = new BitField(args[at++]!, args[at++]!);
    const number = subcommand === "GET" ? 0n : parseLong(args[at++]);
    steps.push({ subcommand, field, number, overflow });
  }
  return steps;
}

/** The `BITFIELD` policy for a result that does not fit in its field. */

type Overflow = "WRAP" | "SAT" | "FAIL";

const BAD_OFFSET = "ERR bit offset is not an integer or out of range";
const NUMBER_SIGN = 35;

/** An integer field at any bit offset of a value, written as `u8 #2` or `i5 100` in `BITFIELD`. */
class BitField {
  readonly #isSigned: boolean;
  readonly #width: number;
  readonly #offset: number;

  constructor(type: Uint8Array, offsetArg: Uint8Array) {
    const [, sign, width] = /^([iu])([1-9]\d?)$/.exec(bytesToBinary(type.subarray(0, 4))) ?? [];
    this.#isSigned = sign === "i";
    this.#width = Number(width);
    if (!(this.#width <= (this.#isSigned ? 64 : 63))) {
      throw new RedisError(
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported " +
          "but i64 is.",
      );
    }
    const isNumbered = offsetArg[0] === NUMBER_SIGN;
    this.#offset = isNumbered
      ? parseBitOffset(offsetArg.subarray(1), this.#width)
      : parseBitOffset(offsetArg);
  }

  /** The minimum length of a value that contains this field. */
  get bytesNeeded(): number {
    return Math.ceil((this.#offset + this.#width) / 8);
  }

  /** As in Redis, a negative number is too large for an unsigned field. */
  cast(number: bigint): bigint {
    return this.#isSigned ? number : BigInt.asUintN(64, number);
  }

  read(value: Uint8Array): bigint {
    let number = 0n;
    for (let bit = 0; bit < this.#width; bit++) {
      number = (number << 1n) | BigInt(bitAt(value, this.#offset + bit));
    }
    return this.#wrapped(number);
  }

  /** Returns false, and writes nothing, if the number does not fit and `overflow` is `FAIL`. */
  write(value: Uint8Array, requested: bigint, overflow: Overflow): boolean {
    let number = this.#wrapped(requested);
    if (number !== requested && overflow === "FAIL") return false;
    if (number !== requested && overflow === "SAT") {
      const highest = (1n << BigInt(this.#width - (this.#isSigned ? 1 : 0))) - 1n;
      number = requested > highest ? highest : this.#wrapped(highest + 1n);
    }
    for (let bit = this.#width - 1; bit >= 0; bit--, number >>= 1n) {
      setBit(value, this.#offset + bit, Number(number & 1n));
    }
    return true;
  }

  #wrapped(number: bigint): bigint {
    return this.#isSigned
      ? BigInt.asIntN(this.#width, number)
      : BigInt.asUintN(this.#width, number);
  }
}

function parseBitOffset(arg: Uint8Array | undefined, unitBits = 1): number {
  const offset = parseInteger(arg, BAD_OFFSET) * unitBits;
  if (offset < 0 || offset >= 2 ** 32) throw new RedisError(BAD_OFFSET);
  return offset;
}

/** Bit 0 is the most significant bit of the first byte. Bits past the end of the value are 0. */
function bitAt(value: Uint8Array, offset: number): number {
  return ((value[Math.floor(offset / 8)] ?? 0) >> (7 - (offset % 8))) & 1;
}

function setBit(value: Uint8Array, offset: number, bit: number): void {
  if (bitAt(value, offset) !== bit) value[Math.floor(offset / 8)]! ^= 0x80 >> (offset % 8);
}
