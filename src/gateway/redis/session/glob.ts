/**
 * Patterns of names as in Redis: `*` any text, `?` one character, `[a-z]` one of these, `[^a]` none
 * of these, `\*` the character itself.
 *
 * A star that turns out wrong is taken up again at the last one only, and not too often: the time
 * is bounded by the length of the text, whatever a client thinks of.
 */
import { RedisError } from "../resp/redis-error.ts";

interface Piece {
  readonly matches: (unit: number) => boolean;
}

const STAR = "star";
const PATTERN_BYTES_MAX = 16_384;
const STEPS_PER_BYTE = 32;

export class Glob {
  /** With it everything begins that matches. */
  readonly prefix: string;
  readonly #pieces: readonly (Piece | typeof STAR)[];

  /** Of a binary string, one character a byte, as what it is compared with. */
  constructor(pattern: string) {
    if (pattern.length > PATTERN_BYTES_MAX) {
      throw new RedisError(
        `ERR the pattern has ${pattern.length} bytes, at most ${PATTERN_BYTES_MAX}`,
      );
    }
    this.prefix = /^[^*?[\\]*/.exec(pattern)![0];
    this.#pieces = piecesOf(pattern);
  }

  /** Throws when it would take too long to find out. */
  matches(text: string): boolean {
    const verdict = this.tryMatch(text);
    if (verdict === undefined) throw new RedisError("ERR the pattern takes too long to match");
    return verdict;
  }

  /** Nothing when it would take too long to find out. */
  tryMatch(text: string): boolean | undefined {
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

/** Where its bracket closes; one that does not close goes to the end. */
function classEnd(pattern: string, start: number): number {
  let at = start;
  while (at < pattern.length && pattern[at] !== "]") at += pattern[at] === "\\" ? 2 : 1;
  return Math.min(at, pattern.length);
}

function oneOf(list: string): Piece {
  const isInverted = list.startsWith("^");
  const ranges: { readonly low: number; readonly high: number }[] = [];
  for (let at = isInverted ? 1 : 0; at < list.length; at++) {
    if (list[at] === "\\" && at + 1 < list.length) at++;
    const low = list.charCodeAt(at);
    const isRange = list[at + 1] === "-" && at + 2 < list.length;
    const high = isRange ? list.charCodeAt(at + 2) : low;
    ranges.push({ low: Math.min(low, high), high: Math.max(low, high) });
    if (isRange) at += 2;
  }
  return {
    matches: (unit) => ranges.some(({ low, high }) => unit >= low && unit <= high) !== isInverted,
  };
}
