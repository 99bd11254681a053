/** A body that is a JSON document, and what may stand in it. */
import { Problem } from "./problem.ts";
import type { Ask } from "./route.ts";
import type { Schema } from "./schema.ts";

const DEPTH_MAX = 8;
/** Each takes many times the memory of its two bytes. */
const CONTAINERS_MAX = 500_000;

export async function jsonIn(ask: Ask): Promise<unknown> {
  const type = ask.header("content-type") ?? "";
  if (!/^application\/json *(;|$)/i.test(type)) {
    const hint = "Send it with content-type: application/json";
    throw new Problem("NOT_JSON", "the body is a JSON document, and says so", hint);
  }
  return documentIn(await ask.body());
}

export function documentIn({ buffer, byteOffset, length }: Uint8Array): unknown {
  const text = Buffer.from(buffer, byteOffset, length).toString("utf8");
  refuseTangled(text);
  try {
    return JSON.parse(text) as unknown;
  } catch {
    throw malformed("the body is no JSON document");
  }
}

/** Before it is parsed. */
function refuseTangled(text: string): void {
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
export function refuseUnlike(at: string, given: unknown, schema: Schema): void {
  const { type, properties, required = [], items } = schema;
  if (properties !== undefined) {
    const fields = fieldsOf(at, given);
    for (const name of new Set([...required, ...Object.keys(fields)])) {
      if (!Object.hasOwn(properties, name)) refuseOthers(at, { [name]: true });
      refuseUnlike(`${at}.${name}`, fields[name], properties[name]!);
    }
  } else if (items !== undefined && Array.isArray(given)) {
    for (const [index, item] of given.entries()) refuseUnlike(`${at}[${index}]`, item, items);
  } else if (type === "integer" ? !isCount(given) : typeof given !== type) {
    throw malformed(`${at} is no ${String(type)}`);
  } else if (schema.enum?.includes(given as string) === false) {
    throw malformed(`${at} is none of ${schema.enum.join(", ")}`);
  }
}

function isCount(given: unknown): boolean {
  return Number.isSafeInteger(given) && (given as number) >= 0;
}

export function fieldsOf(at: string, given: unknown): Record<string, unknown> {
  if (typeof given === "object" && given !== null && !Array.isArray(given)) return { ...given };
  throw malformed(given === undefined ? `${at} is not there` : `${at} is not an object`);
}

export function refuseOthers(at: string, others: object): void {
  const [name] = Object.keys(others);
  if (name === undefined) return;
  throw malformed(`${at} has no field ${JSON.stringify(name.slice(0, 40))}`);
}

export function malformed(problem: string): Problem {
  return new Problem("MALFORMED", problem, "See /openapi.json");
}
