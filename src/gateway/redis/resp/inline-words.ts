/**
 * The words of a command that somebody typed, with quotes as in Redis.
 *
 *     SET motto "every node\nwill do"     three words, the last with a line feed in it
 *     SET path 'C:\temp'                  in single quotes only \' means something else
 */

const SPACE = 32;
const QUOTE = 34;
const APOSTROPHE = 39;
const BACKSLASH = 92;
const SMALL_X = 120;

const ESCAPES: ReadonlyMap<number, number> = new Map(
  Object.entries({ n: 10, r: 13, t: 9, b: 8, a: 7 }).map(([letter, byte]) => [
    letter.charCodeAt(0),
    byte,
  ]),
);

/** Undefined when a quote is not closed, or a word goes on behind one. */
export function inlineWords(line: Uint8Array): Uint8Array[] | undefined {
  const words: Uint8Array[] = [];
  let at = 0;
  for (;;) {
    while (isSpace(line[at])) at++;
    if (at >= line.length) return words;
    const word: number[] = [];
    while (at < line.length && !isSpace(line[at])) {
      const byte = line[at]!;
      if (byte !== QUOTE && byte !== APOSTROPHE) {
        word.push(byte);
        at++;
        continue;
      }
      at = readQuoted(line, at, word);
      if (at < 0 || (at < line.length && !isSpace(line[at]))) return undefined;
    }
    words.push(Uint8Array.from(word));
  }
}

/** Answers where the quoted part ends, behind its last quote; -1 when it does not. */
function readQuoted(line: Uint8Array, start: number, word: number[]): number {
  const quote = line[start]!;
  let at = start + 1;
  while (at < line.length) {
    const byte = line[at]!;
    if (byte === quote) return at + 1;
    if (byte !== BACKSLASH || at + 1 >= line.length) {
      word.push(byte);
      at++;
      continue;
    }
    const next = line[at + 1]!;
    const hex = next === SMALL_X ? hexAt(line, at + 2) : undefined;
    if (quote === APOSTROPHE) {
      const isEscaped = next === APOSTROPHE;
      word.push(isEscaped ? next : byte);
      at += isEscaped ? 2 : 1;
    } else if (hex !== undefined) {
      word.push(hex);
      at += 4;
    } else {
      word.push(ESCAPES.get(next) ?? next);
      at += 2;
    }
  }
  return -1;
}

function hexAt(line: Uint8Array, at: number): number | undefined {
  const text = String.fromCharCode(line[at] ?? SPACE, line[at + 1] ?? SPACE);
  return /^[0-9a-f]{2}$/i.test(text) ? Number.parseInt(text, 16) : undefined;
}

function isSpace(byte: number | undefined): boolean {
  return byte === SPACE || (byte !== undefined && byte >= 9 && byte <= 13) || byte === 0;
}
