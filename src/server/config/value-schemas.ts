/**
 * The types of value that a setting can have. Each is a valibot schema with our own error message,
 * and with the metadata that flags, environment variables and the documentation need.
 */
import * as v from "valibot";
import { parseAddress } from "../../net/tcp/address.ts";
import { DURATION, formatQuantity, parseQuantity, SIZE, type Units } from "./quantity.ts";
import {
  NAMED_LEVELS,
  NAMED_LEVELS_TEXT,
  type NamedLevel,
} from "../../core/model/buckets/level.ts";

export type SettingSchema<Value> = v.GenericSchema<unknown, Value>;

export type ValueMetadata = {
  /** The allowed values, as a phrase that completes "must be". */
  readonly allowed: string;
  /** Converts the text of a flag or variable to a value. The schema then validates that value. */
  readonly fromText: (input: string) => unknown;
  readonly choices?: readonly string[];
  readonly units?: Units;
};

export const KIB = 1024;
export const MIB: number = 1024 * KIB;
export const GIB: number = 1024 * MIB;
export const MINUTE = 60_000;
export const DAY: number = 24 * 60 * MINUTE;

export const BOOLEAN: SettingSchema<boolean> = valueType(v.boolean(), "true or false", {
  fromText: (input) => (/^(true|false|1|0)$/.test(input) ? /^(true|1)$/.test(input) : input),
});

export const RATIO: SettingSchema<number> = valueType(
  v.pipe(v.number(), v.minValue(0), v.maxValue(1)),
  "a number from 0 to 1",
  { fromText: toNumber },
);

/** An address to listen on. Port 0 selects a free port. */
export const ADDRESS: SettingSchema<string> = checkedText("host:port, like db1:7400", (input) =>
  problemOf(parseAddress(input)),
);

/** The address of another process. */
export const REMOTE_ADDRESS: SettingSchema<string> = checkedText(
  "host:port, like db1:7400",
  (input) => {
    const address = parseAddress(input);
    if ("problem" in address) return address.problem;
    return address.port === 0 ? "cannot connect to port 0" : undefined;
  },
);

/** Web origins, each exactly as a browser sends it. */
export const ORIGINS: SettingSchema<readonly string[]> = listOf(
  checkedText("an origin, like https://shop.example", (input) => {
    const { origin = "null" } = URL.canParse(input) ? new URL(input) : {};
    if (origin === "null" || input.includes("*")) return "is not the origin of one site";
    return origin === input ? undefined : `a browser sends this origin as ${origin}`;
  }),
  "https://shop.example, http://localhost:5173",
);

export function integer(min: number, max: number): SettingSchema<number> {
  const allowed = `an integer from ${min} to ${max}`;
  return valueType(integerIn(min, max), allowed, { fromText: toNumber });
}

export function powerOfTwo(min: number, max: number): SettingSchema<number> {
  const schema = v.pipe(
    integerIn(min, max),
    v.check((count) => (count & (count - 1)) === 0),
  );
  return valueType(schema, `a power of two from ${min} to ${max}`, { fromText: toNumber });
}

export function duration(minMs: number, maxMs: number): SettingSchema<number> {
  return quantity(minMs, maxMs, DURATION, 'milliseconds or like "500 ms"');
}

export function size(minBytes: number, maxBytes: number): SettingSchema<number> {
  return quantity(minBytes, maxBytes, SIZE, 'bytes or like "64 MiB"');
}

export function consistencyLevel(max: number): SettingSchema<number | NamedLevel> {
  const schema = v.union([v.picklist(NAMED_LEVELS), integerIn(1, max)]);
  const allowed = `${NAMED_LEVELS_TEXT}, or an integer from 1 to ${max}`;
  return valueType(schema, allowed, { fromText: toNumber });
}

export function oneOf<Choice extends string>(choices: readonly Choice[]): SettingSchema<Choice> {
  const allowed = `${choices.slice(0, -1).join(", ")} or ${choices.at(-1)!}`;
  return valueType(v.picklist(choices), allowed, { choices });
}

export function text(allowed: string, pattern: RegExp = /./): SettingSchema<string> {
  return valueType(v.pipe(v.string(), v.regex(pattern)), allowed);
}

/** A string that `findProblem` validates. Its result becomes part of the error message. */
export function checkedText(
  allowed: string,
  findProblem: (input: string) => string | undefined,
): SettingSchema<string> {
  const check = v.check(
    (input: string) => findProblem(input) === undefined,
    ({ input }) => `${findProblem(input)!}; expected ${allowed}`,
  );
  return valueType(v.pipe(v.string(), check), allowed);
}

/** In a flag or variable, commas separate the items. */
export function listOf<Item>(
  item: SettingSchema<Item>,
  example: string,
  lengthMax?: number,
): SettingSchema<readonly Item[]> {
  const fromText = (input: string): unknown => input.split(",").map((part) => part.trim());
  if (lengthMax === undefined) {
    return valueType(v.array(item), `a list like ${example}`, { fromText });
  }
  const schema = v.pipe(v.array(item), v.maxLength(lengthMax));
  return valueType(schema, `a list like ${example}, with up to ${lengthMax} items`, { fromText });
}

export function problemOf(parsed: object): string | undefined {
  return "problem" in parsed ? String(parsed.problem) : undefined;
}

function valueType<Value>(
  schema: SettingSchema<Value>,
  allowed: string,
  more: Partial<ValueMetadata> = {},
): SettingSchema<Value> {
  const metadata: ValueMetadata = { allowed, fromText: (input) => input, ...more };
  return v.pipe(v.message(schema, `must be ${allowed}`), v.metadata(metadata));
}

function quantity(min: number, max: number, units: Units, forms: string): SettingSchema<number> {
  const names = units.map(([name]) => name).join("|");
  const withUnit = v.pipe(
    v.string(),
    v.regex(new RegExp(`^[0-9]+(\\.[0-9]+)? ?(${names})$`)),
    v.transform((input) => parseQuantity(input, units) ?? Number.NaN),
    integerIn(min, max),
  );
  const range = `from ${formatQuantity(min, units)} to ${formatQuantity(max, units)}`;
  const allowed = `${range}, as a number of ${forms}`;
  return valueType(v.union([integerIn(min, max), withUnit]), allowed, {
    fromText: toNumber,
    units,
  });
}

function integerIn(min: number, max: number): v.GenericSchema<number> {
  return v.pipe(v.number(), v.integer(), v.minValue(min), v.maxValue(max));
}

function toNumber(input: string): number | string {
  return /^-?\d{1,15}(\.\d+)?$/.test(input) ? Number(input) : input;
}
