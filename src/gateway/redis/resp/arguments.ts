/**
 * What the words of a command say: text, options, numbers.
 */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import { bytesToBinary, fromBinary } from "../../../core/base/utf8.ts";
import { parseNumber } from "../../../core/model/causality/counter.ts";
import { NOT_A_FLOAT, NOT_AN_INTEGER, RedisError, SYNTAX_ERROR } from "./redis-error.ts";

const OPTION_LENGTH_MAX = 64;
const INTEGER = /^(?:0|-?[1-9]\d{0,15})$/;

export function textOf(arg: Uint8Array): string {
  return fromBinary(bytesToBinary(arg));
}

/** In capitals. What is too long for an option is none. */
export function parseOption(arg: Uint8Array | undefined): string {
  if (arg === undefined || arg.length > OPTION_LENGTH_MAX) return "";
  return decodeBinaryString(arg, 0, arg.length).toUpperCase();
}

/** Throws for everything else, and beyond 2^53, from where on JavaScript leaves numbers out. */
export function parseInteger(
  arg: Uint8Array | undefined,
  problem: string = NOT_AN_INTEGER,
): number {
  const text = arg === undefined || arg.length > 20 ? "" : decodeBinaryString(arg, 0, arg.length);
  const value = INTEGER.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(value)) return value;
  throw new RedisError(problem);
}

/** Finite, or `inf` and `-inf` where those are allowed. */
export function parseDouble(arg: Uint8Array, problem: string = NOT_A_FLOAT): number {
  const value = parseScore(arg);
  if (value === undefined) throw new RedisError(problem);
  return value;
}

/** As scores are written and stored. */
export function parseScore(arg: Uint8Array): number | undefined {
  const match = /^([+-]?)inf(?:inity)?$/i.exec(parseOption(arg));
  if (match === null) return parseNumber(arg);
  return match[1] === "-" ? -Infinity : Infinity;
}

/** Of `LIMIT n` at the end of a command; 0 is none. */
export function parseLimit(last: readonly Uint8Array[]): number {
  if (last.length === 0) return Infinity;
  if (last.length !== 2 || parseOption(last[0]) !== "LIMIT") throw new RedisError(SYNTAX_ERROR);
  return parseCount(last[1]) || Infinity;
}

/** An integer from 0 on. */
export function parseCount(arg: Uint8Array | undefined): number {
  const problem = "ERR value is out of range, must be positive";
  const count = parseInteger(arg, problem);
  if (count < 0) throw new RedisError(problem);
  return count;
}

/** Throws for every other word. */
export function parseChoice<const Choice extends string>(
  arg: Uint8Array | undefined,
  choices: readonly Choice[],
): Choice {
  const option = parseOption(arg);
  const choice = choices.find((each) => each === option);
  if (choice === undefined) throw new RedisError(SYNTAX_ERROR);
  return choice;
}

/** The items between two places, both included, which may count from the end. */
export function resolveRange(
  length: number,
  start: number,
  end: number,
): readonly [from: number, to: number] {
  const resolve = (at: number): number => (at < 0 ? length + at : at);
  return [Math.max(0, resolve(start)), Math.max(0, resolve(end) + 1)];
}
