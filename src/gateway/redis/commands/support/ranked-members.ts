/**
 * Members of a sorted set in their order, and the parts of it that commands ask for.
 *
 *     by rank      0 -1             places, which may count from the end
 *     by score     (1 +inf          from the first to the second, `(` leaves out the end itself
 *     by name      [a (c            `-` and `+` are before and behind all names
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
  /** A binary string. */
  readonly name: string;
  readonly score: number;
}

export type RangeBy = "rank" | "score" | "name";

/** By score, and where those are equal by the bytes of the names. */
export function ranked(parts: PartMap): ScoredName[] {
  const members = [...parts].map(([name, value]) => ({ name, score: parseScore(value) ?? 0 }));
  return members.sort((one, other) => {
    if (one.score !== other.score) return one.score < other.score ? -1 : 1;
    return one.name < other.name ? -1 : 1;
  });
}

/** The members between two ends, in the order of the list. Throws for ends that cannot be. */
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

/** Whether a name lies on the right side of this end: 1 for behind it, -1 for before it. */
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

/** As they are stored. */
export function scoredParts(members: readonly ScoredName[]): PartMap {
  return new Map(members.map(({ name, score }) => [name, scoreBytes(score)]));
}

export function pairOf({ name, score }: ScoredName): readonly RespReply[] {
  return [nameReply(name), new DoubleReply(score)];
}

/** Pairs are lists of their own in RESP3 alone. */
export function listReply(
  found: readonly ScoredName[],
  hasScores: boolean,
  session: RedisSession,
): RespReply {
  if (!hasScores) return found.map(({ name }) => nameReply(name));
  const pairs = found.map(pairOf);
  return session.protocol === 3 ? pairs : pairs.flat();
}
