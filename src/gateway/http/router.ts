/**
 * From the first line of a request to its route, with what its path and its query say.
 *
 * A query that the table does not know is refused by name: one that silently does nothing is the
 * dearest kind of mistake.
 */
import { HttpError } from "./http-error.ts";
import type { RouteRequest, RouteParameter, Route } from "./route.ts";

export interface RouteMatch extends Pick<RouteRequest, "pathParams" | "query"> {
  readonly route: Route;
}

interface CompiledRoute {
  readonly route: Route;
  readonly pattern: RegExp;
  /** Of the segments that are parameters, as the pattern captures them. */
  readonly names: readonly string[];
}

const PARAMETERS = /\{(\w+)\}/g;

export class Router {
  readonly #compiled: readonly CompiledRoute[];

  constructor(routes: readonly Route[]) {
    this.#compiled = routes.map((route) => {
      const source = route.path.replaceAll(".", "\\.").replace(PARAMETERS, "([^/]*)");
      const names = Array.from(route.path.matchAll(PARAMETERS), ([, name]) => name!);
      return { route, pattern: new RegExp(`^${source}$`), names };
    });
  }

  /** The route alone, for who only counts; it throws nothing. */
  routeOf(method: string, url: string): Route | undefined {
    return this.#match(method, pathOf(url))?.route;
  }

  /** Throws a Problem when there is none, or when it is asked what it does not know. */
  find(method: string, url: string): RouteMatch {
    const path = pathOf(url);
    const entry = this.#match(method, path);
    if (entry === undefined) {
      const candidates = this.#compiled.filter(({ pattern }) => pattern.test(path));
      throw candidates.length === 0
        ? notFoundError(path)
        : methodNotAllowedError(method, candidates);
    }
    const input = entry.pattern.exec(path)!;
    const pathParams: Record<string, Uint8Array> = {};
    for (const [index, name] of entry.names.entries()) {
      const bytes = percentDecode(input[index + 1]!);
      if (bytes === undefined) {
        const hint = "Write a byte as % and two hexadecimal digits, and % itself as %25";
        throw new HttpError("MALFORMED", `the ${name} in the path is not percent-encoded`, hint);
      }
      pathParams[name] = bytes;
    }
    return {
      route: entry.route,
      pathParams,
      query: parseQuery(entry.route, url.slice(path.length + 1)),
    };
  }

  #match(method: string, path: string): CompiledRoute | undefined {
    return this.#compiled.find((entry) => matchesMethod(entry, method) && entry.pattern.test(path));
  }
}

function pathOf(url: string): string {
  const end = url.indexOf("?");
  return end < 0 ? url : url.slice(0, end);
}

/** Who asks for the head of an answer asks for the answer; Node.js leaves out its body. */
function matchesMethod({ route }: CompiledRoute, method: string): boolean {
  return route.method === (method === "HEAD" ? "GET" : method);
}

function parseQuery(route: Route, text: string): RouteRequest["query"] {
  const query: Record<string, string | number | boolean> = {};
  if (text === "") return query;
  for (const [name, value] of new URLSearchParams(text)) {
    const known = route.parameters.filter((parameter) => parameter.in === "query");
    const parameter = known.find((each) => each.name === name);
    if (parameter === undefined) {
      const names = known.map((each) => each.name).join(", ");
      const hint = names === "" ? "It takes no query" : `It knows ${names}`;
      throw new HttpError(
        "MALFORMED",
        `the query has ${quote(name)}, which means nothing here`,
        hint,
      );
    }
    query[name] = valueOf(parameter, value);
  }
  return query;
}

function valueOf(
  { name, valueType, allowedValues }: RouteParameter,
  value: string,
): string | number | boolean {
  if (allowedValues !== undefined && !allowedValues.includes(value)) {
    throw invalidValue(name, allowedValues.join(", "), value);
  }
  const isNumber = /^[0-9]{1,15}$/.test(value);
  switch (valueType) {
    case "text":
      return value;
    case "count":
      return isNumber ? Number(value) : value;
    case "number":
      if (!isNumber) throw invalidValue(name, "a whole number", value);
      return Number(value);
    case "flag":
      if (value !== "true" && value !== "false") throw invalidValue(name, "true or false", value);
      return value === "true";
  }
}

function invalidValue(name: string, expected: string, value: string): HttpError {
  return new HttpError("MALFORMED", `${name} is ${quote(value)}`, `It may be ${expected}`);
}

function notFoundError(path: string): HttpError {
  const hint = path.startsWith("/v1/kv/")
    ? "A value is at /v1/kv/BUCKET/KEY; a / inside of a key is written %2F"
    : "See /openapi.json";
  return new HttpError("NO_SUCH_ROUTE", `there is nothing at ${quote(path)}`, hint);
}

function methodNotAllowedError(method: string, candidates: readonly CompiledRoute[]): HttpError {
  const allow = candidates.map(({ route }) => route.method).join(", ");
  const problem = `this path takes no ${quote(method)}`;
  return new HttpError("METHOD_NOT_ALLOWED", problem, `It takes ${allow}`, { allow });
}

function quote(text: string): string {
  return JSON.stringify(text.slice(0, 40));
}

/**
 * Bytes in a path: as they are, or as `%2F`. What comes out need not be text.
 */

const PERCENT = "%".charCodeAt(0);

/** Nothing when a percent sign has not two hexadecimal digits behind it. */
function percentDecode(text: string): Uint8Array | undefined {
  const bytes = new Uint8Array(text.length);
  let length = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code !== PERCENT) {
      bytes[length++] = code;
      continue;
    }
    const digits = text.slice(at + 1, at + 3);
    if (!/^[0-9A-Fa-f]{2}$/.test(digits)) return undefined;
    bytes[length++] = Number.parseInt(digits, 16);
    at += 2;
  }
  return length === bytes.length ? bytes : bytes.slice(0, length);
}
