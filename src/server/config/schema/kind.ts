/**
 * What a setting may be: in words, for editors, and as it is read from a word and from a file.
 *
 * A word, of the command line or the environment, is only taken for what it looks like: how large
 * a number may be is judged by whoever takes it, with the same bounds. A file is judged here, since
 * it may say "20 min" where others say 1200000, and should be answered in its own words.
 */
import { REPLICAS_MAX } from "../../../core/model/ring/layout.ts";
import { DURATION, parseQuantity, formatQuantity, SIZE, type Units } from "./quantity.ts";

export type SettingJsonSchema = Readonly<Record<string, unknown>>;

export interface SettingKind {
  /** It completes "must be …". */
  readonly allowed: string;
  readonly schema: SettingJsonSchema;
  /** For a flag or a variable. Nothing when it cannot be. */
  readonly ofWord: (word: string) => unknown;
  /** For a value in a file. Nothing when it cannot be. */
  readonly ofFile: (value: unknown) => unknown;
  /** What a number is counted in, if not in pieces. */
  readonly units?: Units;
}

interface Bound {
  readonly min: number;
  readonly max: number;
}

const WORDS = ["one", "quorum", "all"];

export function whole({ min, max }: Bound, what = "a whole number"): SettingKind {
  return {
    allowed: `${what} from ${min} to ${max}`,
    schema: { type: "integer", minimum: min, maximum: max },
    ofWord: wholeWord,
    ofFile: (value) => (Number.isInteger(value) && isWithin(value, min, max) ? value : undefined),
  };
}

/** A part of everything, from 0 to 1. */
export function share({ min, max }: Bound): SettingKind {
  return {
    allowed: `a number from ${min} to ${max}`,
    schema: { type: "number", minimum: min, maximum: max },
    ofWord: (word) => (/^-?\d+(\.\d+)?$/.test(word) ? Number(word) : undefined),
    ofFile: (value) => (isWithin(value, min, max) ? value : undefined),
  };
}

export function duration(bound: Bound): SettingKind {
  return quantity(bound, DURATION, "500 ms");
}

export function size(bound: Bound): SettingKind {
  return quantity(bound, SIZE, "64 MiB");
}

function quantity({ min, max }: Bound, units: Units, example: string): SettingKind {
  const names = units.map(([name]) => name).join("|");
  const amountOf = (value: unknown): unknown =>
    typeof value === "string" ? parseQuantity(value, units) : value;
  return {
    allowed:
      `from ${formatQuantity(min, units)} to ${formatQuantity(max, units)}, ` +
      `as a number of ${units === SIZE ? "bytes" : "milliseconds"} or like "${example}"`,
    schema: {
      anyOf: [
        { type: "integer", minimum: min, maximum: max },
        { type: "string", pattern: `^[0-9]+(\\.[0-9]+)? ?(${names})$` },
      ],
    },
    ofWord: wholeWord,
    ofFile: (value) => {
      const amount = amountOf(value);
      return Number.isInteger(amount) && isWithin(amount, min, max) ? amount : undefined;
    },
    units,
  };
}

/** How many owners: a number, or a word that means one for any number of replicas. */
export const LEVEL: SettingKind = {
  allowed: `one, quorum, all, or a number from 1 to ${REPLICAS_MAX}`,
  schema: { anyOf: [{ enum: WORDS }, { type: "integer", minimum: 1, maximum: REPLICAS_MAX }] },
  ofWord: (word) => levelOf(/^\d{1,2}$/.test(word) ? Number(word) : word),
  ofFile: levelOf,
};

function levelOf(value: unknown): unknown {
  if (WORDS.includes(value as string)) return value;
  return Number.isInteger(value) && isWithin(value, 1, REPLICAS_MAX) ? value : undefined;
}

export const YES: SettingKind = {
  allowed: "true or false",
  schema: { type: "boolean" },
  ofWord: (word) => ({ true: true, 1: true, false: false, 0: false })[word],
  ofFile: (value) => (typeof value === "boolean" ? value : undefined),
};

export function oneOf(choices: readonly string[]): SettingKind {
  const known = (value: unknown): unknown =>
    choices.includes(value as string) ? value : undefined;
  return {
    allowed: `${choices.slice(0, -1).join(", ")} or ${choices.at(-1)!}`,
    schema: { enum: choices },
    ofWord: known,
    ofFile: known,
  };
}

/** `what` completes "must be", with an example: the exact form is judged by whoever takes it. */
export function text(what: string): SettingKind {
  return {
    allowed: what,
    schema: { type: "string", minLength: 1 },
    ofWord: (word) => word,
    ofFile: (value) => (typeof value === "string" && value !== "" ? value : undefined),
  };
}

/**
 * With commas between its items on a command line. Of each word `itemOf` makes an item, or nothing
 * when it cannot be.
 */
export function listOf(what: string, itemOf: (word: string) => unknown): SettingKind {
  const all = (words: readonly unknown[]): unknown => {
    const items = words.map((word) => (typeof word === "string" ? itemOf(word) : undefined));
    return items.includes(undefined) ? undefined : items;
  };
  return {
    allowed: what,
    schema: { type: "array", items: { type: "string", minLength: 1 } },
    ofWord: (word) => all(word.split(",").map((part) => part.trim())),
    ofFile: (value) => (Array.isArray(value) ? all(value) : undefined),
  };
}

function wholeWord(word: string): number | undefined {
  return /^-?[0-9]{1,15}$/.test(word) ? Number(word) : undefined;
}

function isWithin(value: unknown, min: number, max: number): boolean {
  return typeof value === "number" && value >= min && value <= max;
}
