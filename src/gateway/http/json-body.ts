/** A body that is a JSON document, and what may stand in it. */
import { HttpError } from "./http-error.ts";
import type { RouteRequest, OpenApiSchema } from "./route.ts";

const DEPTH_MAX = 8;
/** Each takes many times the memory of its two bytes. */
const CONTAINERS_MAX = 500_000;

export async function readJsonBody(request: RouteRequest): Promise<unknown> {
  const type = request.header("content-type") ?? "";
  if (!/^application\/json *(;|$)/i.test(type)) {
    const hint = "Send it with content-type: application/json";
    throw new HttpError("NOT_JSON", "the body is a JSON document, and says so", hint);
  }
  return parseJson(await request.body());
}

export function parseJson({ buffer, byteOffset, length }: Uint8Array): unknown {
  const text = Buffer.from(buffer, byteOffset, length).toString("utf8");
  assertJsonLimits(text);
  try {
    return JSON.parse(text) as unknown;
  } catch {
    throw malformed("the body is no JSON document");
  }
}

/** Before it is parsed. */
function assertJsonLimits(text: string): void {
  let [depth, containers, isQuoted] = [0, 0, false];
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') isQuoted = !isQuoted;
    else if (isQuoted) at += character === "\\" ? 1 : 0;
    else if (character === "]" || character === "}") depth--;
    else if (character === "[" || character === "{") {
      if (++depth <= DEPTH_MAX && ++containers <= CONTAINERS_MAX) continue;
      throw malformed(`a body has at most ${CONTAINERS_MAX} lists and objects, ${DEPTH_MAX} deep`);
    }
  }
}

/** Throws unless it is what the OpenAPI document says: objects, lists, texts, flags, counts. */
export function assertMatchesSchema(at: string, input: unknown, schema: OpenApiSchema): void {
  const { type, properties, required = [], items } = schema;
  if (properties !== undefined) {
    const fields = fieldsOf(at, input);
    for (const name of new Set([...required, ...Object.keys(fields)])) {
      if (!Object.hasOwn(properties, name)) assertNoExtraFields(at, { [name]: true });
      assertMatchesSchema(`${at}.${name}`, fields[name], properties[name]!);
    }
  } else if (items !== undefined && Array.isArray(input)) {
    for (const [index, item] of input.entries()) {
      assertMatchesSchema(`${at}[${index}]`, item, items);
    }
  } else if (type === "integer" ? !isCount(input) : typeof input !== type) {
    throw malformed(`${at} is no ${String(type)}`);
  } else if (schema.enum?.includes(input as string) === false) {
    throw malformed(`${at} is none of ${schema.enum.join(", ")}`);
  }
}

function isCount(input: unknown): boolean {
  return Number.isSafeInteger(input) && (input as number) >= 0;
}

export function fieldsOf(at: string, input: unknown): Record<string, unknown> {
  if (typeof input === "object" && input !== null && !Array.isArray(input)) return { ...input };
  throw malformed(input === undefined ? `${at} is not there` : `${at} is not an object`);
}

export function assertNoExtraFields(at: string, others: object): void {
  const [name] = Object.keys(others);
  if (name === undefined) return;
  throw malformed(`${at} has no field ${JSON.stringify(name.slice(0, 40))}`);
}

export function malformed(problem: string): HttpError {
  return new HttpError("MALFORMED", problem, "See /openapi.json");
}
