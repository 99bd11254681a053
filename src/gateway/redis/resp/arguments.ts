/** Parses command arguments as text, options and numbers. */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import { bytesToBinary, fromBinary } from "../../../core/base/utf8.ts";
import { parseScore } from "../../../core/model/crdt/score.ts";
import { NOT_A_FLOAT, NOT_AN_INTEGER, RedisError, SYNTAX_ERROR } from "./redis-error.ts";

const OPTION_LENGTH_MAX = 64;
const INTEGER = /^(?:0|-?[1-9]\d{0,15})$/;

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

/**
 * Parses a decimal integer. Throws for anything else, and for magnitudes of 2^53 or more, which
 * JavaScript numbers cannot all represent.
 */
export function parseInteger(
  arg: Uint8Array | undefined,
  problem: string = NOT_AN_INTEGER,
): number {
  const text = arg === undefined || arg.length > 20 ? "" : decodeBinaryString(arg, 0, arg.length);
  const value = INTEGER.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(value)) return value;
  throw new RedisError(problem);
}

/** Parses a floating-point number, including `inf` and `-inf`. Throws for anything else. */
export function parseDouble(arg: Uint8Array, problem: string = NOT_A_FLOAT): number {
  const value = parseScore(arg);
  if (value === undefined) throw new RedisError(problem);
  return value;
}

/** Parses an optional trailing `LIMIT n`. Returns Infinity if it is absent or `n` is 0. */
export function parseLimit(last: readonly Uint8Array[]): number {
  if (last.length === 0) return Infinity;
  if (last.length !== 2 || parseOption(last[0]) !== "LIMIT") throw new RedisError(SYNTAX_ERROR);
  return parseCount(last[1]) || Infinity;
}

/** Parses a non-negative integer. */
export function parseCount(arg: Uint8Array | undefined): number {
  const problem = "ERR value is out of range, must be positive";
  const count = parseInteger(arg, problem);
  if (count < 0) throw new RedisError(problem);
  return count;
}

/** Matches one of `choices`, ignoring case. Throws a syntax error for any other argument. */
export function parseChoice<const Choice extends string>(
  arg: Uint8Array | undefined,
  choices: readonly Choice[],
): Choice {
  const option = parseOption(arg);
  const choice = choices.find((each) => each === option);
  if (choice === undefined) throw new RedisError(SYNTAX_ERROR);
  return choice;
}
