/**
 * What the words of a command say: text, options, numbers.
 */
import { binaryOf } from "../../../core/base/bytes.ts";
import { bytesToBinary, fromBinary } from "../../../core/base/utf8.ts";
import { numberIn } from "../../../core/model/causality/count.ts";
import { NOT_A_FLOAT, NOT_AN_INTEGER, Refusal, SYNTAX_ERROR } from "./refusal.ts";

const OPTION_LENGTH_MAX = 64;
const INTEGER = /^(?:0|-?[1-9]\d{0,15})$/;

export function textOf(word: Uint8Array): string {
  return fromBinary(bytesToBinary(word));
}

/** In capitals. What is too long for an option is none. */
export function optionOf(word: Uint8Array | undefined): string {
  if (word === undefined || word.length > OPTION_LENGTH_MAX) return "";
  return binaryOf(word, 0, word.length).toUpperCase();
}

/** Throws for everything else, and beyond 2^53, from where on JavaScript leaves numbers out. */
export function integerOf(word: Uint8Array | undefined, problem: string = NOT_AN_INTEGER): number {
  const text = word === undefined || word.length > 20 ? "" : binaryOf(word, 0, word.length);
  const value = INTEGER.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(value)) return value;
  throw new Refusal(problem);
}

/** Finite, or `inf` and `-inf` where those are allowed. */
export function floatOf(word: Uint8Array, problem: string = NOT_A_FLOAT): number {
  const value = scoreIn(word);
  if (value === undefined) throw new Refusal(problem);
  return value;
}

/** As scores are written and stored. */
export function scoreIn(word: Uint8Array): number | undefined {
  const match = /^([+-]?)inf(?:inity)?$/i.exec(optionOf(word));
  if (match === null) return numberIn(word);
  return match[1] === "-" ? -Infinity : Infinity;
}

/** Of `LIMIT n` at the end of a command; 0 is none. */
export function limitIn(last: readonly Uint8Array[]): number {
  if (last.length === 0) return Infinity;
  if (last.length !== 2 || optionOf(last[0]) !== "LIMIT") throw new Refusal(SYNTAX_ERROR);
  return countOf(last[1]) || Infinity;
}

/** An integer from 0 on. */
export function countOf(word: Uint8Array | undefined): number {
  const problem = "ERR value is out of range, must be positive";
  const count = integerOf(word, problem);
  if (count < 0) throw new Refusal(problem);
  return count;
}

/** Throws for every other word. */
export function choiceOf<const Choice extends string>(
  word: Uint8Array | undefined,
  choices: readonly Choice[],
): Choice {
  const option = optionOf(word);
  const choice = choices.find((each) => each === option);
  if (choice === undefined) throw new Refusal(SYNTAX_ERROR);
  return choice;
}

/** The items between two places, both included, which may count from the end. */
export function placesOf(
  length: number,
  start: number,
  end: number,
): readonly [from: number, to: number] {
  const place = (at: number): number => (at < 0 ? length + at : at);
  return [Math.max(0, place(start)), Math.max(0, place(end) + 1)];
}
