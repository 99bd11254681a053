/** Reads and validates JSON request bodies. One valibot schema checks a body and documents it. */
import { isUtf8 } from "node:buffer";
import { type JsonSchema, toJsonSchema } from "@valibot/to-json-schema";
import * as v from "valibot";
import { LONE_SURROGATE } from "../../client/request/codec.ts";
import { HttpError } from "./http-error.ts";
import { endOfJson, INVALID, skipSpace, unquote, VALUE_DEPTH_MAX } from "./json-text.ts";
import type { RouteRequest } from "./route.ts";

const DEPTH_MAX = 8;
/**
 * Limit on arrays and objects. Once parsed, each uses far more memory than its two bytes of JSON.
 */
const CONTAINERS_MAX = 500_000;
/** Limit on the elements of all arrays and objects, for the same reason. */
const ELEMENTS_MAX = 2_000_000;

/** Error wording by valibot issue type. Other types use valibot's list of expected values. */
const EXPECTED: Readonly<Record<string, string>> = {
  string: "a string",
  boolean: "a boolean",
  array: "an array",
  strict_object: "an object",
  number: "an integer",
  safe_integer: "an integer",
  base64: "padded base64",
};

interface BodyOptions {
  /** Whether the schema uses `withValue`. Each field named `value` is then read as JSON text. */
  readonly hasValues?: boolean;
}

const TEXT = v.pipe(v.string(), v.description("UTF-8 text"));
const BASE64 = v.pipe(v.string(), v.base64());

/** A key: UTF-8 text, or base64. */
export const BYTES: v.GenericSchema<unknown, Uint8Array> = v.pipe(
  v.union([TEXT, v.strictObject({ base64: BASE64 })], 'a string or { "base64": "…" }'),
  v.transform((input) => (typeof input === "string" ? fromText(input) : fromBase64(input.base64))),
);

const VALUE_FIELDS = {
  value: v.exactOptional(
    v.pipe(v.unknown(), v.description("Any JSON. Set exactly one of value, text and base64")),
  ),
  text: v.exactOptional(TEXT),
  base64: v.exactOptional(BASE64),
};

type WithValue<Entries extends v.ObjectEntries> = v.SchemaWithPipe<
  readonly [
    v.StrictObjectSchema<Entries, undefined>,
    v.TransformAction<
      v.InferOutput<v.StrictObjectSchema<Entries, undefined>>,
      v.InferOutput<v.StrictObjectSchema<Entries, undefined>> & { value: Uint8Array }
    >,
  ]
>;

/** An object with `entries` and one of `value`, `text` and `base64`, whose bytes become `value`. */
export function withValue<Entries extends v.ObjectEntries>(entries: Entries): WithValue<Entries> {
  const fields: v.ObjectEntries = { ...entries, ...VALUE_FIELDS };
  return v.pipe(
    v.strictObject(fields),
    v.transform(({ value, text, base64, ...rest }) => {
      const [given, other] = [value, text, base64].filter((each) => each !== undefined) as string[];
      if (given === undefined || other !== undefined) {
        const remedy = "Use value for JSON, text for plain text, or base64 for bytes";
        const problem = "a write must have exactly one of the fields value, text and base64";
        throw new HttpError("MALFORMED", problem, remedy);
      }
      return { ...rest, value: base64 === undefined ? fromText(given) : fromBase64(given) };
    }),
  ) as never;
}

function fromText(text: string): Uint8Array {
  if (LONE_SURROGATE.test(text)) throw malformed("body has a lone surrogate, which is not text");
  return new TextEncoder().encode(text);
}

function fromBase64(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, "base64"));
}

export async function readJsonBody<Body>(
  request: RouteRequest,
  schema: v.GenericSchema<unknown, Body>,
  options: BodyOptions = {},
): Promise<Body> {
  const type = request.header("content-type") ?? "";
  if (!/^application\/json *(;|$)/i.test(type)) {
    const remedy = "Set the header Content-Type: application/json";
    throw new HttpError("NOT_JSON", "the content type must be application/json", remedy);
  }
  return parseJsonBody(await request.body(), schema, options);
}

/** Throws a MALFORMED error that names the first invalid field. */
export function parseJsonBody<Body>(
  bytes: Uint8Array,
  schema: v.GenericSchema<unknown, Body>,
  { hasValues = false }: BodyOptions = {},
): Body {
  const document = parseJson(bytes, hasValues);
  // Valibot accepts an array in place of an object that has no required fields.
  if (Array.isArray(document) && schema.type !== "array") throw malformed("body must be an object");
  const result = v.safeParse(schema, document, {
    // Collecting every issue of a large body would take unbounded memory.
    abortEarly: true,
    message: ({ type, expected }) => EXPECTED[type] ?? expected ?? "valid",
  });
  if (result.success) return result.output;
  throw malformed(formatIssue(result.issues[0]));
}

/** Returns the JSON Schema of a request body for the OpenAPI document. */
export function bodySchemaOf(schema: v.GenericSchema): JsonSchema {
  const { $schema: _, ...jsonSchema } = toJsonSchema(schema, {
    target: "draft-2020-12",
    typeMode: "input",
  });
  return jsonSchema;
}

function parseJson(bytes: Uint8Array, hasValues: boolean): unknown {
  if (!isUtf8(bytes)) throw malformed("body is not valid UTF-8");
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("utf8");
  const prepared = prepareJson(text, hasValues);
  try {
    return JSON.parse(prepared) as unknown;
  } catch {
    throw malformed("body is not valid JSON");
  }
}

/**
 * Checks the nesting depth and container count before parsing. With `hasValues`, it replaces the
 * JSON of each field named `value` with a string that holds it.
 */
function prepareJson(text: string, hasValues: boolean): string {
  let [depth, containers, elements, copied, prepared] = [0, 0, 0, 0, ""];
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') {
      let end = endOfJson(text, at);
      if (end === INVALID) throw malformed("body is not valid JSON");
      const colon = skipSpace(text, end);
      if (hasValues && text[colon] === ":" && unquote(text.slice(at, end)) === "value") {
        const start = skipSpace(text, colon + 1);
        end = endOfJson(text, start);
        if (end === INVALID) {
          throw malformed(`a value must be valid JSON, nested at most ${VALUE_DEPTH_MAX} deep`);
        }
        prepared += text.slice(copied, start) + JSON.stringify(text.slice(start, end));
        copied = end;
        // The pieces of `prepared` take about as much memory as a container.
        containers++;
      }
      at = end - 1;
    } else if (character === "]" || character === "}") depth--;
    else if (character === "[" || character === "{") {
      depth++;
      containers++;
    } else if (character === "," && ++elements > ELEMENTS_MAX) {
      throw malformed(`body may contain at most ${ELEMENTS_MAX} elements and fields`);
    }
    if (depth <= DEPTH_MAX && containers <= CONTAINERS_MAX) continue;
    throw malformed(
      `body may contain at most ${CONTAINERS_MAX} arrays, objects and values, nested at most ` +
        `${DEPTH_MAX} deep`,
    );
  }
  return prepared + text.slice(copied);
}

function formatIssue({ path, input, expected, message }: v.GenericIssue): string {
  const steps = (path ?? []).map(({ key }) =>
    typeof key === "number" ? `[${key}]` : `.${String(key)}`,
  );
  if (expected === "never") {
    const name = JSON.stringify(String(input).slice(0, 40));
    return `body${steps.slice(0, -1).join("")} has no field ${name}`;
  }
  return `body${steps.join("")} ${input === undefined ? "is required" : `must be ${message}`}`;
}

function malformed(problem: string): HttpError {
  return new HttpError("MALFORMED", problem, "See /openapi.json");
}
