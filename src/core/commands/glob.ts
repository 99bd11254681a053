/**
 * Redis glob patterns: `*` matches any text, `?` one character, `[a-z]` one character in a class,
 * `[^a]` one character outside it, and `\*` a literal character.
 *
 * The matcher backtracks only to the most recent star, and has a step budget. Matching time is
 * therefore linear in the input size, even for a malicious pattern.
 */
import { CommandFailure } from "./command-failure.ts";

interface Piece {
  readonly matches: (unit: number) => boolean;
}

const STAR = "star";
const PATTERN_BYTES_MAX = 16_384;
const STEPS_PER_BYTE = 32;

export class Glob {
  /** The literal prefix that every matching string starts with. */
  readonly prefix: string;
  readonly #pieces: readonly (Piece | typeof STAR)[];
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
    for (let steps = STEPS_PER_BYTE * text.length + pieces.length; at < text.length; steps--) {
      if (steps === 0) return undefined;
      const piece = pieces[next];
      if (piece === STAR) {
        starAt = at;
        starNext = ++next;
      } else if (piece?.matches(text.charCodeAt(at)) === true) {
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

function piecesOf(pattern: string): (Piece | typeof STAR)[] {
  const pieces: (Piece | typeof STAR)[] = [];
  for (let at = 0; at < pattern.length; at++) {
    const character = pattern[at]!;
    if (character === "*") {
      if (pieces.at(-1) !== STAR) pieces.push(STAR);
    } else if (character === "?") {
      pieces.push({ matches: () => true });
    } else if (character === "[") {
      const end = classEnd(pattern, at + 1);
      pieces.push(oneOf(pattern.slice(at + 1, end)));
      at = end;
    } else {
      if (character === "\\" && at + 1 < pattern.length) at++;
      const unit = pattern.charCodeAt(at);
      pieces.push({ matches: (other) => other === unit });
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
  return {
    matches: (unit) => ((bits[unit >>> 5]! & (1 << (unit & 31))) !== 0) !== isInverted,
  };
}
