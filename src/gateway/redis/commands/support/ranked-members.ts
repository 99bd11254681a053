/**
 * Sorts the members of a sorted set and selects ranges of them.
 *
 *     by rank      0 -1             indexes; negative ones count from the end
 *     by score     (1 +inf          minimum and maximum; `(` makes a bound exclusive
 *     by name      [a (c            `-` and `+` sort before and after all names
 */
import { bytesToBinary, utf8Encode } from "../../../../core/base/utf8.ts";
import { nameReply, type PartMap } from "./collection-ops.ts";
import { RedisError } from "../../resp/redis-error.ts";
import { parseInteger, resolveRange, parseScore } from "../../resp/arguments.ts";
import { encodeNumber } from "../../../../core/model/causality/counter.ts";
import { DoubleReply, type RespReply } from "../../resp/reply.ts";
import { floatText } from "../../resp/reply-writer.ts";
import type { RedisSession } from "../../session/session.ts";

export interface ScoredName {
  /** The member, as a binary string. */
  readonly name: string;
  readonly score: number;
}

export type RangeBy = "rank" | "score" | "name";

/** Sorts members by score, and members with equal scores by the bytes of their names. */
export function ranked(parts: PartMap): ScoredName[] {
  const members = [...parts].map(([name, value]) => ({ name, score: parseScore(value) ?? 0 }));
  return members.sort((one, other) => {
    if (one.score !== other.score) return one.score < other.score ? -1 : 1;
    return one.name < other.name ? -1 : 1;
  });
}

/**
 * Returns a function that selects the members within a range, keeping their order. Throws if a
 * bound is invalid.
 */
export function between(
  order: RangeBy,
  from: Uint8Array,
  to: Uint8Array,
): (members: readonly ScoredName[]) => readonly ScoredName[] {
  if (order === "rank") {
    const [start, end] = [parseInteger(from), parseInteger(to)];
    return (members) => members.slice(...resolveRange(members.length, start, end));
  }
  const isIn = order === "score" ? scoresBetween(from, to) : namesBetween(from, to);
  return (members) => members.filter(isIn);
}

const PARENTHESIS = 40;
const BRACKET = 91;

function scoresBetween(from: Uint8Array, to: Uint8Array): (member: ScoredName) => boolean {
  const [low, high] = [parseScoreBound(from), parseScoreBound(to)];
  return ({ score }) => {
    const isBehind = low.isOpen ? score > low.score : score >= low.score;
    return isBehind && (high.isOpen ? score < high.score : score <= high.score);
  };
}

function parseScoreBound(arg: Uint8Array): { readonly score: number; readonly isOpen: boolean } {
  const isOpen = arg[0] === PARENTHESIS;
  const score = parseScore(isOpen ? arg.subarray(1) : arg);
  if (score === undefined) throw new RedisError("ERR min or max is not a float");
  return { score, isOpen };
}

function namesBetween(from: Uint8Array, to: Uint8Array): (member: ScoredName) => boolean {
  const [isBehind, isBefore] = [parseLexBound(from, 1), parseLexBound(to, -1)];
  return ({ name }) => isBehind(name) && isBefore(name);
}

/**
 * Parses a lexicographic bound into a predicate. `side` is 1 for a minimum and -1 for a maximum.
 */
function parseLexBound(arg: Uint8Array, side: 1 | -1): (name: string) => boolean {
  const text = bytesToBinary(arg);
  if (text === "-" || text === "+") return () => (text === "-") === (side === 1);
  const end = text.slice(1);
  const isOpen = arg[0] === PARENTHESIS;
  if (!isOpen && arg[0] !== BRACKET) {
    throw new RedisError("ERR min or max not valid string range item");
  }
  return (name) => (name === end ? !isOpen : name > end === (side === 1));
}

export function scoreBytes(score: number): Uint8Array {
  return Number.isFinite(score) ? encodeNumber(score) : utf8Encode(floatText(score));
}

/** Encodes members and scores in their stored form. */
export function scoredParts(members: readonly ScoredName[]): PartMap {
  return new Map(members.map(({ name, score }) => [name, scoreBytes(score)]));
}

export function pairOf({ name, score }: ScoredName): readonly RespReply[] {
  return [nameReply(name), new DoubleReply(score)];
}

/** RESP3 nests each member and score in an array of its own. RESP2 uses one flat array. */
export function listReply(
  found: readonly ScoredName[],
  hasScores: boolean,
  session: RedisSession,
): RespReply {
  if (!hasScores) return found.map(({ name }) => nameReply(name));
  const pairs = found.map(pairOf);
  return session.protocol === 3 ? pairs : pairs.flat();
}
