/** The JSON codec, with optional validation by any library that implements Standard Schema. */
import type { Codec } from "./codec.ts";
import { CodecRejection, kindOf, LONE_SURROGATE, textOf } from "./codec.ts";
import { GrammeError } from "./gramme-error.ts";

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

/** One validation problem reported by a {@link StandardSchema}. */
export interface SchemaIssue {
  /** The schema's description. It is left out of error messages, because it may quote the value. */
  readonly message: string;
  /** The location of the problem within the value. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The type of the values that a schema outputs. */
export type OutputOf<Schema extends StandardSchema> = NonNullable<
  Schema["~standard"]["types"]
>["output"];

/** The type of the values that a schema accepts. */
export type InputOf<Schema extends StandardSchema> = NonNullable<
  Schema["~standard"]["types"]
>["input"];

const ENCODER = new TextEncoder();
const PATHS_SHOWN_MAX = 3;

/**
 * Returns a codec that stores values as JSON. The type `V` is not checked at run time.
 *
 * @example
 * ```ts
 * const carts = db.bucket("carts", json<Cart>());
 * ```
 */
export function json<V = unknown>(): Codec<V>;
/**
 * Returns a JSON codec that validates values with a schema, and infers their type from it.
 *
 * A write stores the schema's output, with defaults filled in. A read validates the stored value,
 * which another program may have written. The schema must therefore accept its own output, and it
 * must be synchronous.
 *
 * @example
 * ```ts
 * const users = db.bucket("users", json(z.object({ name: z.string() })));
 * ```
 */
export function json<Schema extends StandardSchema>(
  schema: Schema,
): Codec<OutputOf<Schema>, InputOf<Schema>>;
export function json(schema?: StandardSchema): Codec<unknown> {
  if (schema === undefined) return PLAIN;
  const standard = (schema as Partial<StandardSchema> | null)?.["~standard"];
  if (typeof standard?.validate !== "function") {
    const hint = "Pass a schema with a ~standard property, or use json<Type>() without validation";
    throw new GrammeError("INVALID_ARGUMENT", "the argument of json() is not a Standard Schema", {
      hint,
    });
  }
  return {
    name: `json (${standard.vendor})`,
    encode: (value) => PLAIN.encode(checked(standard, value)),
    decode: (stored) => checked(standard, PLAIN.decode(stored)),
  };
}

const PLAIN: Codec<unknown> = {
  name: "json",
  encode: (value) => {
    // `stringify` returns undefined for undefined, functions and symbols, despite its declared
    // type.
    const written = JSON.stringify(value) as string | undefined;
    if (written === undefined) {
      throw new CodecRejection(`a value of type ${kindOf(value)} has no JSON representation`);
    }
    checkLossless(value);
    return ENCODER.encode(written);
  },
  decode: (stored) => {
    const written = textOf(stored);
    try {
      return JSON.parse(written) as unknown;
    } catch {
      // The parser's error is dropped, because its message quotes the value.
      throw new CodecRejection(`found ${stored.length} bytes that are not JSON`);
    }
  },
};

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
      typeof value === "string" && !LONE_SURROGATE.test(value) && parse(value) === NOT_JSON;
    return isText ? ENCODER.encode(value) : PLAIN.encode(value);
  },
  decode: (stored) => {
    const written = textOf(stored);
    const value = parse(written);
    return value === NOT_JSON ? written : value;
  },
};

function parse(written: string): unknown {
  try {
    return JSON_START.test(written) ? JSON.parse(written) : NOT_JSON;
  } catch {
    return NOT_JSON;
  }
}

/**
 * Rejects the parts that `stringify` drops or replaces with `{}` or `null`. An undefined property
 * is allowed, because it reads back as undefined. `stringify` has already rejected any cycle.
 */
function checkLossless(value: unknown): void {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return;
  if (typeof value === "number") {
    if (Number.isFinite(value)) return;
    throw new CodecRejection("JSON cannot represent NaN or an infinite number");
  }
  if (typeof value === "object" && "toJSON" in value && typeof value.toJSON === "function") return;
  if (Array.isArray(value)) {
    for (const item of value) checkLossless(item);
    return;
  }
  const tag = Object.prototype.toString.call(value);
  if (tag !== "[object Object]") {
    const type = tag.slice("[object ".length, -1);
    throw new CodecRejection(`JSON cannot represent a value of type ${type}`);
  }
  for (const item of Object.values(value as object)) if (item !== undefined) checkLossless(item);
}

function checked(standard: StandardSchema["~standard"], value: unknown): unknown {
  const result = standard.validate(value);
  if (result instanceof Promise) {
    // The result is discarded, so a rejection must not become an unhandled one.
    result.catch(() => undefined);
    throw new GrammeError("INVALID_ARGUMENT", `the ${standard.vendor} schema is asynchronous`, {
      hint: "Use a schema without asynchronous checks",
    });
  }
  if (result.issues === undefined) return result.value;
  throw new CodecRejection(`the schema rejected the value${formatIssuePaths(result.issues)}`);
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
