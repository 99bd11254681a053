/**
 * The arithmetic of increments. The coordinator rounds the result as requested, and stores
 * the exact difference in the counter. One client therefore gets the results of that arithmetic,
 * and concurrent increments add up without further rounding, in any order.
 */
import {
  addDecimals,
  addExtended,
  type Decimal,
  parseDecimal,
  decimalText,
} from "../../base/decimal.ts";
import { decodeBinaryString } from "../../base/bytes.ts";
import { utf8Encode } from "../../base/utf8.ts";
import { encodeScore, parseInfinity } from "./score.ts";

/**
 * How an increment is rounded and checked.
 *
 *     double     rounds to a double, which must be finite
 *     integer    requires the value and the result to be 64-bit integers without leading zeros
 *     extended   rounds like Redis's `INCRBYFLOAT`
 *     score      rounds to a double, which may be infinite
 *     exact      does not round
 */
export type Arithmetic = "double" | "integer" | "extended" | "score" | "exact";

export interface Addition {
  readonly path: string;
  readonly amount: Decimal;
  readonly arithmetic: Arithmetic;
}

export interface IncrementError {
  readonly code: "NOT_A_NUMBER";
  readonly detail: string;
}

/** The details of `NOT_A_NUMBER`. The Redis gateway matches on them. */
export const INCREMENT_PROBLEMS = {
  notInteger: "the value is not a 64-bit integer",
  fieldNotInteger: "the field is not a 64-bit integer",
  notNumber: "the value is not a number",
  fieldNotNumber: "the field is not a number",
  overflow: "the result does not fit in a 64-bit integer",
  notFinite: "the result is not finite",
} as const;
const INTEGER = /^(?:0|-?[1-9]\d*)$/;

/**
 * Returns the value after the addition. Only a score can become infinite. A value that `isMerged`
 * from concurrent increments may exceed 64 bits, and an integer amount can bring it back.
 */
export function incremented(
  text: Uint8Array | undefined,
  { path, amount, arithmetic }: Addition,
  isMerged: boolean,
): Decimal | IncrementError {
  const before = text === undefined ? 0 : parseDecimal(text);
  if (arithmetic === "integer") {
    const isInteger = text === undefined || INTEGER.test(decodeBinaryString(text, 0, text.length));
    if (before === undefined || !isInteger || !(isMerged || isInt64(before))) {
      return incrementError(path === "" ? "notInteger" : "fieldNotInteger");
    }
    const after = addDecimals(before, amount);
    return isInt64(after) ? after : incrementError("overflow");
  }
  const double = Number(before ?? parseInfinity(text!)) + Number(amount);
  if (Number.isNaN(double)) return incrementError(path === "" ? "notNumber" : "fieldNotNumber");
  if (arithmetic === "score") return double;
  if (!Number.isFinite(double)) return incrementError("notFinite");
  // Beyond the safe integers, rounding could undo earlier increments of a 64-bit counter.
  const isSafe = Math.max(Math.abs(Number(before)), Math.abs(double)) <= Number.MAX_SAFE_INTEGER;
  if (before === undefined || (arithmetic === "double" && isSafe)) return double;
  return arithmetic === "extended" ? addExtended(before, amount) : addDecimals(before, amount);
}

/** The new value of a counter, and the exact difference. A score outside a counter has none. */
interface Increment {
  readonly value: Uint8Array;
  readonly amount: Decimal | undefined;
}

export function increment(
  text: Uint8Array | undefined,
  addition: Addition,
  isMerged: boolean,
): Increment | IncrementError {
  const after = incremented(text, addition, isMerged);
  if (typeof after === "object") return after;
  const { arithmetic } = addition;
  if (arithmetic === "integer" || arithmetic === "exact") {
    return { value: utf8Encode(decimalText(after)), amount: addition.amount };
  }
  const before = text === undefined ? 0 : parseDecimal(text);
  if (before === undefined || !Number.isFinite(Number(after))) {
    return { value: encodeScore(Number(after)), amount: undefined };
  }
  return { value: utf8Encode(decimalText(after)), amount: addDecimals(after, before, -1) };
}

export function incrementError(problem: keyof typeof INCREMENT_PROBLEMS): IncrementError {
  return { code: "NOT_A_NUMBER", detail: INCREMENT_PROBLEMS[problem] };
}

function isInt64(value: Decimal): boolean {
  if (Number.isSafeInteger(value)) return true;
  const text = `${value}`;
  return INTEGER.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text);
}
