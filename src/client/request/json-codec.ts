/** The JSON codec, with optional validation by any library that implements Standard Schema. */
import { allocTransient } from "../../core/base/bytes.ts";
import { checkNames } from "./call-options.ts";
import type { Codec } from "./codec.ts";
import {
  CodecRejection,
  isDiscardedPromise,
  kindOf,
  LONE_SURROGATE,
  SELF_CHECKING,
  textOf,
  UNTYPED,
} from "./codec.ts";
import { GrammeError, type SchemaIssue } from "./gramme-error.ts";
import { JSON_STEPS } from "./unknown-fields.ts";

/**
 * The subset of Standard Schema version 1 (https://standardschema.dev) that {@link json} uses. Zod,
 * Valibot and ArkType schemas implement it.
 */
export interface StandardSchema<Input = unknown, Output = Input> {
  /** The validator and metadata of the schema. */
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/**
 * The result of validating with a {@link StandardSchema}: the output value, or a list of issues.
 */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/** The type of the values that a schema outputs. */
export type OutputOf<Schema extends StandardSchema> = NonNullable<
  Schema["~standard"]["types"]
>["output"];

/** The type of the values that a schema accepts. */
export type InputOf<Schema extends StandardSchema> = NonNullable<
  Schema["~standard"]["types"]
>["input"];

/** Options for {@link json}. */
export interface JsonOptions<V = unknown> {
  /**
   * Converts a stored value to the current form. It runs on every read, before the schema, so it
   * must return a current value unchanged. The stored value stays as it is until the next write.
   */
  upgrade(stored: unknown): V;
}

/** How a codec maps its values to JSON values. */
export interface JsonFormat {
  readonly name: string;
  toJson(value: unknown): unknown;
  fromJson(stored: unknown): unknown;
  /** Throws unless `read`, which a read of `value` would return, is equivalent to it. */
  checkReadBack(value: unknown, read: unknown): void;
}

const OPTIONS: ReadonlySet<string> = new Set<keyof JsonOptions>(["upgrade"]);
const RICH_REMEDY =
  'For dates, maps, sets, big integers and bytes, use richJson from "gramme/rich-json"';
const ENCODER = new TextEncoder();
const PATHS_SHOWN_MAX = 3;

/**
 * Returns a codec that stores values as JSON. The type `V` is not checked at run time. It rejects a
 * value that JSON would change, such as a `Date`.
 *
 * @example
 * ```ts
 * const carts = db.bucket("carts", json<Cart>());
 * ```
 */
export function json<V = unknown>(options?: JsonOptions<V>): Codec<V>;
/**
 * Returns a JSON codec that validates values with a schema, and infers their type from it.
 *
 * A write stores the schema's output, with defaults filled in. A read validates the stored value,
 * which another program may have written. A write fails if that read would fail or return another
 * value. The schema must be synchronous. An update keeps the stored fields that the schema drops.
 *
 * @example
 * ```ts
 * const users = db.bucket("users", json(z.object({ name: z.string() })));
 * ```
 */
export function json<Schema extends StandardSchema>(
  schema: Schema,
  options?: JsonOptions,
): Codec<OutputOf<Schema>, InputOf<Schema>>;
export function json(first?: StandardSchema | JsonOptions, options?: JsonOptions): Codec<unknown> {
  return first === undefined && options === undefined ? PLAIN : jsonCodec(FORMAT, first, options);
}

/** Takes the arguments of {@link json}. Each write is read back before it is sent. */
export function jsonCodec(
  format: JsonFormat,
  first: StandardSchema | JsonOptions | undefined,
  second: JsonOptions | undefined,
): Codec<unknown> {
  const standard = (first as Partial<StandardSchema> | null | undefined)?.["~standard"];
  const hasSchema = typeof standard?.validate === "function";
  const options = hasSchema ? second : (first as JsonOptions | undefined);
  if (
    options === undefined
      ? !hasSchema && second !== undefined
      : typeof options?.upgrade !== "function"
  ) {
    const problem = `${format.name}() takes a Standard Schema, { upgrade: function }, or both`;
    throw new GrammeError("INVALID_ARGUMENT", problem);
  }
  if (options !== undefined) checkNames(format.name, options, OPTIONS);
  const validate = (value: unknown): unknown => (hasSchema ? checked(standard, value) : value);
  const parse = (stored: Uint8Array): unknown => format.fromJson(parseStored(stored));
  const upgrade = (value: unknown): unknown => (options ? upgraded(options, value) : value);
  const write = (value: unknown): Uint8Array => stringify(format.toJson(value));
  const decode = (stored: Uint8Array): unknown => validate(upgrade(parse(stored)));
  const encode = (input: unknown): Uint8Array => {
    const value = validate(input);
    const encoded = write(value);
    format.checkReadBack(value, readBack(decode, encoded));
    return encoded;
  };
  const codec = {
    name: hasSchema ? `${format.name} (${standard.vendor})` : format.name,
    encode,
    decode,
  };
  SELF_CHECKING.add(codec);
  if (!hasSchema) UNTYPED.add(codec);
  const text = (value: unknown): string => JSON.stringify(format.toJson([value]));
  if (hasSchema || options) JSON_STEPS.set(codec, { parse, upgrade, write, text });
  return codec;
}

const FORMAT: JsonFormat = {
  name: "json",
  toJson: (value) => value,
  fromJson: (stored) => stored,
  checkReadBack: (value, read) => {
    checkLossless(value, read);
    if (isSameJson(value, read)) return;
    const remedy = "Make the schema and the upgrade function leave their own output unchanged";
    throw new CodecRejection("it would be read back as another value", remedy);
  },
};

const PLAIN: Codec<unknown> = {
  name: "json",
  encode: (value) => {
    const encoded = stringify(value);
    checkLossless(value, undefined);
    return encoded;
  },
  decode: parseStored,
};

function stringify(value: unknown): Uint8Array {
  let written: string | undefined;
  try {
    written = JSON.stringify(value);
  } catch {
    // The error is dropped, because its message quotes the names of fields.
    throw new CodecRejection("JSON cannot represent a big integer or a cycle", RICH_REMEDY);
  }
  // The result is undefined for undefined, functions and symbols, despite its declared type.
  if (written !== undefined) return ENCODER.encode(written);
  throw new CodecRejection(`a value of type ${kindOf(value)} has no JSON representation`);
}

function parseStored(stored: Uint8Array): unknown {
  const written = textOf(stored);
  try {
    return JSON.parse(written) as unknown;
  } catch {
    // The parser's error is dropped, because its message quotes the value.
    throw new CodecRejection(`found ${stored.length} bytes that are not JSON`);
  }
}

function upgraded(options: JsonOptions, stored: unknown): unknown {
  const value = options.upgrade(stored);
  if (value !== undefined && !isDiscardedPromise(value)) return value;
  const remedy = "Return every value, also a current one, without async";
  throw new CodecRejection("upgrade returned nothing or a promise", remedy);
}

function readBack(decode: (stored: Uint8Array) => unknown, encoded: Uint8Array): unknown {
  try {
    return decode(encoded);
  } catch (error) {
    if (!(error instanceof CodecRejection) || error.issues === undefined) throw error;
    const remedy = `Use a schema that accepts its own output after it was stored. ${RICH_REMEDY}`;
    throw new CodecRejection(`a read would fail, because ${error.message}`, remedy, error.issues);
  }
}

/** Ignores the order of fields, and fields that are undefined. */
export function isSameJson(one: unknown, other: unknown): boolean {
  if (!isObject(one) || !isObject(other)) return one === other;
  if (hasToJson(one)) return JSON.stringify(one) === JSON.stringify(other);
  const names = [...Object.keys(one), ...Object.keys(other).filter((name) => !(name in one))];
  return (
    Array.isArray(one) === Array.isArray(other) &&
    names.every((name) => isSameJson(one[name], other[name]))
  );
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null;
}

function hasToJson(value: unknown): boolean {
  return isObject(value) && typeof value["toJSON"] === "function";
}

/** Matches the start of every JSON text. It saves most plain text a slow, failing parse. */
const JSON_START = /^\s*(?:[-\d"[{]|true|false|null)/;
const NOT_JSON: unique symbol = Symbol("not JSON");

/**
 * The codec of the default bucket, which the CLI and the gateways fill with plain text. A string is
 * quoted only if it would otherwise be read back as another value.
 */
export const JSON_OR_TEXT: Codec<unknown> = {
  name: "json",
  encode: (value) => {
    const isText =
      typeof value === "string" && !LONE_SURROGATE.test(value) && tryParse(value) === NOT_JSON;
    if (!isText) return PLAIN.encode(value);
    // ASCII text fits these bytes, which cost much less than the new buffer of `encode`.
    const ascii = allocTransient(value.length);
    return ENCODER.encodeInto(value, ascii).read === value.length ? ascii : ENCODER.encode(value);
  },
  decode: (stored) => {
    const written = textOf(stored);
    const value = tryParse(written);
    return value === NOT_JSON ? written : value;
  },
};

SELF_CHECKING.add(PLAIN).add(JSON_OR_TEXT);
UNTYPED.add(PLAIN);

function tryParse(written: string): unknown {
  try {
    return JSON_START.test(written) ? JSON.parse(written) : NOT_JSON;
  } catch {
    return NOT_JSON;
  }
}

/**
 * Rejects the parts that `stringify` drops or replaces with `{}` or `null`. An undefined property
 * is allowed, because it reads back as undefined. `stringify` has already rejected any cycle.
 *
 * An object with `toJSON`, such as a `Date`, is allowed only if a schema has restored it in `read`.
 */
function checkLossless(value: unknown, read: unknown): void {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return;
  if (typeof value === "number") {
    if (Number.isFinite(value)) return;
    throw new CodecRejection("JSON cannot represent NaN or an infinite number", RICH_REMEDY);
  }
  const twin = isObject(read) ? read : undefined;
  if (hasToJson(value)) {
    if (twin?.constructor === (value as object).constructor) return;
    const problem = "an object with toJSON, such as a Date, would be read back as another type";
    throw new CodecRejection(problem, RICH_REMEDY);
  }
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) checkLossless(value[index], twin?.[index]);
    return;
  }
  const tag = Object.prototype.toString.call(value);
  if (tag !== "[object Object]") {
    const type = tag.slice("[object ".length, -1);
    throw new CodecRejection(`JSON cannot represent a value of type ${type}`, RICH_REMEDY);
  }
  for (const name of Object.keys(value as object)) {
    const item = (value as Record<string, unknown>)[name];
    if (item !== undefined) checkLossless(item, twin?.[name]);
  }
}

function checked(standard: StandardSchema["~standard"], value: unknown): unknown {
  const result = standard.validate(value);
  if (isDiscardedPromise(result)) {
    throw new GrammeError("INVALID_ARGUMENT", `the ${standard.vendor} schema is asynchronous`, {
      remedy: "Use a schema without asynchronous checks",
    });
  }
  if (result.issues === undefined) return result.value;
  const problem = `the schema rejected the value${formatIssuePaths(result.issues)}`;
  throw new CodecRejection(problem, undefined, result.issues);
}

/**
 * Formats the paths of the issues. Their messages are omitted, because they may quote the value.
 */
function formatIssuePaths(issues: readonly SchemaIssue[]): string {
  const paths = issues.map(({ path = [] }) =>
    path.map((step) => String(typeof step === "object" ? step.key : step)).join("."),
  );
  const named = [...new Set(paths.filter((path) => path !== ""))];
  if (named.length === 0) return "";
  const more = named.length > PATHS_SHOWN_MAX ? ` and ${named.length - PATHS_SHOWN_MAX} more` : "";
  return ` at ${named.slice(0, PATHS_SHOWN_MAX).join(", ")}${more}`;
}
