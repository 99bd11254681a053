/**
 * Redis glob patterns: `*` matches any text, `?` one character, `[a-z]` one character in a class,
 * `[^a]` one character outside it, and `\*` a literal character.
 *
 * The matcher backtracks only to the most recent star, and has a step budget. Matching time is
 * therefore linear in the input size, even for a malicious pattern.
 */
import { CommandFailure } from "./command-failure.ts";

/** A byte, `ANY`, `STAR`, or one bit for each byte of a class. */
type Piece = number | readonly number[];

const ANY = -1;
const STAR = -2;
const PATTERN_BYTES_MAX = 16_384;
const STEPS_PER_BYTE = 32;
/** The bytes of a text beyond this length add only two steps each. */
const BUDGETED_BYTES_MAX = 64 * 1024;

export class Glob {
  /** The literal prefix that every matching string starts with. */
  readonly prefix: string;
  readonly #pieces: readonly Piece[];
  /** As in Redis, several stars do not match the empty text. */
  readonly #matchesEmpty: boolean;

  /**
   * The pattern is a binary string (one character per byte), as is the text that it is matched
   * against.
   */
  constructor(pattern: string) {
    if (pattern.length > PATTERN_BYTES_MAX) {
      throw new CommandFailure(
        `ERR the glob pattern has ${pattern.length} bytes; shorten it to ${PATTERN_BYTES_MAX}`,
      );
    }
    this.prefix = /^[^*?[\\]*/.exec(pattern)![0];
    this.#pieces = piecesOf(pattern);
    this.#matchesEmpty = pattern === "" || pattern === "*";
  }

  /** Tests the text against the pattern. Throws if the step budget runs out. */
  matches(text: string): boolean {
    const verdict = this.tryMatch(text);
    if (verdict === undefined) {
      throw new CommandFailure(
        "ERR the glob pattern takes too long to match; shorten the text after each *",
      );
    }
    return verdict;
  }

  /** Like `matches`, but returns undefined if the step budget runs out. */
  tryMatch(text: string): boolean | undefined {
    if (text === "") return this.#matchesEmpty;
    const pieces = this.#pieces;
    let at = 0;
    let next = 0;
    let starAt = -1;
    let starNext = 0;
    const budget =
      2 * text.length + (STEPS_PER_BYTE - 2) * Math.min(text.length, BUDGETED_BYTES_MAX);
    for (let steps = budget + pieces.length; at < text.length; steps--) {
      if (steps === 0) return undefined;
      const piece = pieces[next];
      if (piece === STAR) {
        if (next === pieces.length - 1) return true;
        starAt = at;
        starNext = ++next;
      } else if (piece !== undefined && matchesUnit(piece, text.charCodeAt(at))) {
        at++;
        next++;
      } else if (starAt >= 0) {
        at = ++starAt;
        next = starNext;
      } else return false;
    }
    while (pieces[next] === STAR) next++;
    return next === pieces.length;
  }
}

function piecesOf(pattern: string): Piece[] {
  const pieces: Piece[] = [];
  for (let at = 0; at < pattern.length; at++) {
    const character = pattern[at]!;
    if (character === "*") {
      if (pieces.at(-1) !== STAR) pieces.push(STAR);
    } else if (character === "?") {
      pieces.push(ANY);
    } else if (character === "[") {
      const end = classEnd(pattern, at + 1);
      pieces.push(oneOf(pattern.slice(at + 1, end)));
      at = end;
    } else {
      if (character === "\\" && at + 1 < pattern.length) at++;
      pieces.push(pattern.charCodeAt(at));
    }
  }
  return pieces;
}

/**
 * Returns the index of the closing bracket. An unclosed class extends to the end of the pattern.
 */
function classEnd(pattern: string, start: number): number {
  let at = start;
  while (at < pattern.length && pattern[at] !== "]") at += pattern[at] === "\\" ? 2 : 1;
  return Math.min(at, pattern.length);
}

function oneOf(list: string): Piece {
  const isInverted = list.startsWith("^");
  // One bit for each byte, so that the time of a step does not depend on the length of the class.
  const bits = [0, 0, 0, 0, 0, 0, 0, 0];
  for (let at = isInverted ? 1 : 0; at < list.length; at++) {
    if (list[at] === "\\" && at + 1 < list.length) at++;
    const low = list.charCodeAt(at);
    const isRange = list[at + 1] === "-" && at + 2 < list.length;
    const high = isRange ? list.charCodeAt(at + 2) : low;
    for (let unit = Math.min(low, high); unit <= Math.max(low, high); unit++) {
      bits[unit >>> 5]! |= 1 << (unit & 31);
    }
    if (isRange) at += 2;
  }
  return isInverted ? bits.map((word) => ~word) : bits;
}

function matchesUnit(piece: Piece, unit: number): boolean {
  if (typeof piece === "number") return piece === unit || piece === ANY;
  return (piece[unit >>> 5]! & (1 << (unit & 31))) !== 0;
}
