/**
 * Parses the bounds of a range of a sorted set.
 *
 *     by rank      0 -1             indexes; negative ones count from the end
 *     by score     (1 +inf          minimum and maximum; `(` makes a bound exclusive
 *     by name      [a (c            `-` and `+` sort before and after all names
 */
import { bytesToBinary } from "../../../../core/base/utf8.ts";
import type { NameBound, RangeBounds, ScoreBound } from "../../../../core/model/crdt/selection.ts";
import { parseInteger, parseLenientDouble } from "../../resp/arguments.ts";
import { RedisError } from "../../resp/redis-error.ts";

export type RangeBy = RangeBounds["by"];

const PARENTHESIS = 40;
const BRACKET = 91;

export function parseBounds(by: RangeBy, from: Uint8Array, to: Uint8Array): RangeBounds {
  if (by === "rank") return { by, start: parseInteger(from), stop: parseInteger(to) };
  if (by === "score") return { by, min: parseScoreBound(from), max: parseScoreBound(to) };
  const [min, max] = [parseNameBound(from), parseNameBound(to)];
  // No name is below the empty one.
  if (min === "+" || max === "-") return { by, max: { name: "", isOpen: true } };
  return { by, ...(min !== "-" && { min }), ...(max !== "+" && { max }) };
}

function parseScoreBound(arg: Uint8Array): ScoreBound {
  const isOpen = arg[0] === PARENTHESIS;
  const score = parseLenientDouble(arg.subarray(isOpen ? 1 : 0), "ERR min or max is not a float");
  return { score, isOpen };
}

function parseNameBound(arg: Uint8Array): NameBound | "-" | "+" {
  const text = bytesToBinary(arg);
  if (text === "-" || text === "+") return text;
  const isOpen = arg[0] === PARENTHESIS;
  if (isOpen || arg[0] === BRACKET) return { name: text.slice(1), isOpen };
  throw new RedisError("ERR min or max not valid string range item");
}
