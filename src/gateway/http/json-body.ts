/** Reads and validates JSON request bodies. One valibot schema checks a body and documents it. */
import { type JsonSchema, toJsonSchema } from "@valibot/to-json-schema";
import * as v from "valibot";
import { HttpError } from "./http-error.ts";
import type { RouteRequest } from "./route.ts";

const DEPTH_MAX = 8;
/**
 * Limit on arrays and objects. Once parsed, each uses far more memory than its two bytes of JSON.
 */
const CONTAINERS_MAX = 500_000;

/** Error wording by valibot issue type. Other types use valibot's list of expected values. */
const EXPECTED: Readonly<Record<string, string>> = {
  string: "a string",
  boolean: "a boolean",
  array: "an array",
  strict_object: "an object",
  number: "an integer",
  safe_integer: "an integer",
};

/** A key or value: UTF-8 text, or base64. */
export const BYTES: v.GenericSchema<unknown, Uint8Array> = v.pipe(
  v.union(
    [
      v.pipe(v.string(), v.description("UTF-8 text")),
      v.strictObject({ base64: v.pipe(v.string(), v.base64()) }),
    ],
    'a string or { "base64": "…" }',
  ),
  v.transform((input) =>
    typeof input === "string"
      ? new TextEncoder().encode(input)
      : new Uint8Array(Buffer.from(input.base64, "base64")),
  ),
);

export async function readJsonBody<Body>(
  request: RouteRequest,
  schema: v.GenericSchema<unknown, Body>,
): Promise<Body> {
  const type = request.header("content-type") ?? "";
  if (!/^application\/json *(;|$)/i.test(type)) {
    const hint = "Set the header Content-Type: application/json";
    throw new HttpError("NOT_JSON", "the content type must be application/json", hint);
  }
  return parseJsonBody(await request.body(), schema);
}

/** Throws a MALFORMED error that names the first invalid field. */
export function parseJsonBody<Body>(
  bytes: Uint8Array,
  schema: v.GenericSchema<unknown, Body>,
): Body {
  const document = parseJson(bytes);
  // Valibot accepts an array in place of an object that has no required fields.
  if (Array.isArray(document)) throw malformed("body must be an object");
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

function parseJson({ buffer, byteOffset, length }: Uint8Array): unknown {
  const text = Buffer.from(buffer, byteOffset, length).toString("utf8");
  assertJsonLimits(text);
  try {
    return JSON.parse(text) as unknown;
  } catch {
    throw malformed("body is not valid JSON");
  }
}

/** Checks the nesting depth and container count before parsing. */
function assertJsonLimits(text: string): void {
  let [depth, containers, isQuoted] = [0, 0, false];
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') isQuoted = !isQuoted;
    else if (isQuoted) at += character === "\\" ? 1 : 0;
    else if (character === "]" || character === "}") depth--;
    else if (character === "[" || character === "{") {
      if (++depth <= DEPTH_MAX && ++containers <= CONTAINERS_MAX) continue;
      throw malformed(
        `body may contain at most ${CONTAINERS_MAX} arrays and objects, nested at most ` +
          `${DEPTH_MAX} deep`,
      );
    }
  }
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
