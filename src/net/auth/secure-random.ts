/** Random numbers that nobody can predict from earlier ones, unlike those of `Math.random`. */

/** One call of `getRandomValues` costs microseconds, so it fills this for many numbers. */
const WORDS = new Uint32Array(1_024);
let usedWords: number = WORDS.length;

/** Returns a uniform number in [0, 1), with 53 random bits. */
export function secureRandom(): number {
  if (usedWords === WORDS.length) {
    crypto.getRandomValues(WORDS);
    usedWords = 0;
  }
  const high = WORDS[usedWords++]! >>> 11;
  return (high * 2 ** 32 + WORDS[usedWords++]!) / 2 ** 53;
}
