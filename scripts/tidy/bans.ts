/**
 * Language features that are banned in the core and the simulator, each with its alternative.
 *
 * These layers must produce the same trace for the same seed in every JavaScript engine. The
 * compiler already keeps Node.js APIs out. This rule bans the built-ins that read a clock, schedule
 * work, or depend on garbage collection, the locale or the engine's math library.
 */
import type { Finding } from "./finding.ts";
import { isTest } from "./finding.ts";
import type { SourceText } from "./source-text.ts";
import { lineOf } from "./source-text.ts";

interface Ban {
  readonly pattern: RegExp;
  readonly instead: string;
}

const PURE = /^(src\/(core|sim)|test\/support\/simulator\/(bugs|checks|runner))\//;

const TIME = "time is an argument: take `now: Instant`";
const INPUT = "inputs run to completion: emit an effect and continue when its result arrives";
const COLLECTED = "garbage collection differs between runs: release the object explicitly";
const LOCALE = "the result depends on the locale: compare code units or bytes";
const ROUNDED = "engines round this differently: use integers or a lookup table";

const PURE_BANS: readonly Ban[] = [
  { pattern: /\bDate\b/, instead: TIME },
  { pattern: /\bMath\s*\.\s*random\b/, instead: "use the seeded Random of core/base/random.ts" },
  { pattern: /\bPromise\b/, instead: INPUT },
  { pattern: /\basync\b/, instead: INPUT },
  { pattern: /\bawait\b/, instead: INPUT },
  { pattern: /\bSymbol\s*\.\s*asyncIterator\b/, instead: INPUT },
  { pattern: /\bAtomics\b|\bSharedArrayBuffer\b/, instead: "a node is single-threaded" },
  { pattern: /\bWeakRef\b|\bFinalizationRegistry\b/, instead: COLLECTED },
  { pattern: /\bIntl\b|\blocaleCompare\b|\btoLocale\w+/, instead: LOCALE },
  {
    pattern:
      /\bMath\s*\.\s*(?:log(?:2|10|1p)?|exp|expm1|pow|a?sinh?|a?cosh?|a?tanh?|atan2|cbrt|hypot)\b/,
    instead: ROUNDED,
  },
  {
    pattern: /(?<!\b\d[\d_]*\s*)\*\*|\*\*(?!=?\s*\d)/,
    instead: `${ROUNDED}; only literals may be raised`,
  },
  {
    pattern: /\bBuffer\b/,
    instead: "use Uint8Array, with the readers and writers of core/base/bytes.ts",
  },
  {
    pattern: /\bglobalThis\b|\beval\b|\bnew Function\b/,
    instead: "pass the dependency as an argument",
  },
];

export function findBannedWords(source: SourceText): Finding[] {
  if (!PURE.test(source.path) || isTest(source.path)) return [];
  return PURE_BANS.flatMap(({ pattern, instead }) =>
    [...source.code.matchAll(new RegExp(pattern, "g"))].map((match) => ({
      path: source.path,
      line: lineOf(source.code, match.index),
      message: `\`${match[0]}\` is banned in the pure layers; ${instead}`,
    })),
  );
}
