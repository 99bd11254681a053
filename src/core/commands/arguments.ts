/** Parses command arguments as text, options and numbers. */
import { decodeBinaryString } from "../base/bytes.ts";
import { parseDecimal } from "../base/decimal.ts";
import { bytesToBinary, fromBinary } from "../base/utf8.ts";
import { parseScore } from "../model/crdt/score.ts";
import { NOT_A_FLOAT, NOT_AN_INTEGER, CommandFailure, SYNTAX_ERROR } from "./command-failure.ts";

const OPTION_LENGTH_MAX = 64;
const INTEGER = /^(?:0|-?[1-9]\d{0,18})$/;
const SAFE_DIGITS_MAX = 15;
export const LONG_MAX: bigint = (1n << 63n) - 1n;
/** Matches a finite number whose significand is not zero. */
const NONZERO = /^[+-]?[0.]*[1-9]/;

export function textOf(arg: Uint8Array): string {
  return fromBinary(bytesToBinary(arg));
}

/**
 * Returns the argument in uppercase, or an empty string if it is missing or too long for an option.
 */
export function parseOption(arg: Uint8Array | undefined): string {
  if (arg === undefined || arg.length > OPTION_LENGTH_MAX) return "";
  return decodeBinaryString(arg, 0, arg.length).toUpperCase();
}

/** Parses a 64-bit integer without leading zeros or a plus sign. */
export function parseLong(arg: Uint8Array | undefined, problem: string = NOT_AN_INTEGER): bigint {
  const value = BigInt(integerText(arg, problem));
  if (value !== BigInt.asIntN(64, value)) throw new CommandFailure(problem);
  return value;
}

/** Like `parseLong`, for indexes and counts. Beyond the safe integers, they all mean the same. */
export function parseInteger(
  arg: Uint8Array | undefined,
  problem: string = NOT_AN_INTEGER,
): number {
  if ((arg?.length ?? 0) <= SAFE_DIGITS_MAX) return Number(integerText(arg, problem));
  const value = Number(parseLong(arg, problem));
  return Math.max(Number.MIN_SAFE_INTEGER, Math.min(value, Number.MAX_SAFE_INTEGER));
}

function integerText(arg: Uint8Array | undefined, problem: string): string {
  const text = arg === undefined || arg.length > 20 ? "" : decodeBinaryString(arg, 0, arg.length);
  if (!INTEGER.test(text)) throw new CommandFailure(problem);
  return text;
}

/** Parses an integer from `min` to `max`. By default, it accepts those that can be negated. */
export function parseBetween(
  arg: Uint8Array | undefined,
  min: bigint = -LONG_MAX,
  max: bigint = LONG_MAX,
): number {
  const value = parseLong(arg);
  if (value >= min && value <= max) return parseInteger(arg);
  throw new CommandFailure(`ERR value is out of range, value must between ${min} and ${max}`);
}

/** Parses an integer of at least `min`. */
export function parseCount(
  arg: Uint8Array | undefined,
  problem = "ERR value is out of range, must be positive",
  min = 0,
): number {
  const count = parseInteger(arg, problem);
  if (count < min) throw new CommandFailure(problem);
  return count;
}

/** Parses a floating-point number, including `inf` and `-inf`. Throws for anything else. */
export function parseDouble(arg: Uint8Array, problem: string = NOT_A_FLOAT): number {
  const value = doubleOf(arg);
  if (value === undefined || isOutOfRange(arg, value)) throw new CommandFailure(problem);
  return value;
}

/** Parses a number like C's `strtod`, which skips leading space and reads an empty text as 0. */
export function parseLenientDouble(arg: Uint8Array, problem: string): number {
  const start = arg.findIndex((byte) => byte !== 32 && (byte < 9 || byte > 13));
  const value = arg.length === 0 ? 0 : doubleOf(start === 0 ? arg : arg.subarray(start));
  if (value === undefined) throw new CommandFailure(problem);
  return value;
}

/** Returns true if the argument has overflowed or underflowed to this value. */
export function isOutOfRange(arg: Uint8Array, value: number): boolean {
  return (value === 0 || !Number.isFinite(value)) && NONZERO.test(bytesToBinary(arg));
}

function doubleOf(arg: Uint8Array): number | undefined {
  const value = Number(parseScore(arg) ?? parseDecimal(arg));
  return Number.isNaN(value) ? undefined : value;
}

/** Parses trailing `LIMIT n` options. Returns Infinity if there are none or `n` is 0. */
export function parseLimit(options: readonly Uint8Array[]): number {
  let limit = 0;
  for (let at = 0; at < options.length; at += 2) {
    parseChoice(options[at], ["LIMIT"]);
    limit = parseCount(optionValue(options, at + 1), "ERR LIMIT can't be negative");
  }
  return limit || Infinity;
}

/** Returns an argument that an option requires. */
export function optionValue(args: readonly Uint8Array[], at: number): Uint8Array {
  if (at >= args.length) throw new CommandFailure(SYNTAX_ERROR);
  return args[at]!;
}

/** Matches one of `choices`, ignoring case. Throws for any other argument. */
export function parseChoice<const Choice extends string>(
  arg: Uint8Array | undefined,
  choices: readonly Choice[],
  problem: string = SYNTAX_ERROR,
): Choice {
  const option = parseOption(arg);
  const choice = choices.find((each) => each === option);
  if (choice === undefined) throw new CommandFailure(problem);
  return choice;
}
