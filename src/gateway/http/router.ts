/**
 * Matches a request's method and URL to a route, and parses its path and query parameters.
 *
 * An unknown query parameter is rejected by name, because a silently ignored option is a costly
 * mistake.
 */
import { HttpError } from "./http-error.ts";
import type { RouteRequest, RouteParameter, Route } from "./route.ts";

export interface RouteMatch extends Pick<RouteRequest, "pathParams" | "query"> {
  readonly route: Route;
}

interface CompiledRoute {
  readonly route: Route;
  readonly pattern: RegExp;
  /** The path parameter names, in the order of the pattern's capture groups. */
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

  /** Returns only the route, for use as a metric label. It never throws. */
  routeOf(method: string, url: string): Route | undefined {
    return this.#match(method, pathOf(url))?.route;
  }

  /** Throws an HttpError if no route matches or a parameter is invalid. */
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
    const query = parseQuery(entry.route, url.slice(path.length + 1));
    const pathParams: Record<string, Uint8Array> = {};
    for (const [index, name] of entry.names.entries()) {
      const text = input[index + 1]!;
      const bytes =
        query["path"] === "base64url" ? base64UrlDecode(name, text) : percentDecode(text);
      if (bytes === undefined) {
        const remedy = "Encode a byte as % and two hex digits, and % itself as %25";
        throw new HttpError(
          "MALFORMED",
          `the ${name} in the path has invalid percent-encoding`,
          remedy,
        );
      }
      pathParams[name] = bytes;
    }
    return { route: entry.route, pathParams, query };
  }

  #match(method: string, path: string): CompiledRoute | undefined {
    return this.#compiled.find((entry) => matchesMethod(entry, method) && entry.pattern.test(path));
  }
}

function pathOf(url: string): string {
  const end = url.indexOf("?");
  return end < 0 ? url : url.slice(0, end);
}

/** HEAD matches GET routes. Node.js omits the response body. */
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
      const remedy =
        names === "" ? "This route has no query parameters" : `Supported parameters: ${names}`;
      throw new HttpError("MALFORMED", `unknown query parameter ${quote(name)}`, remedy);
    }
    if (name in query) {
      throw new HttpError("MALFORMED", `the query parameter ${name} is repeated`, "Set it once");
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
      if (!isNumber) throw invalidValue(name, "a non-negative integer", value);
      return Number(value);
    case "flag":
      if (value !== "true" && value !== "false") throw invalidValue(name, "true or false", value);
      return value === "true";
  }
}

function invalidValue(name: string, expected: string, value: string): HttpError {
  return new HttpError(
    "MALFORMED",
    `invalid value ${quote(value)} for ${name}`,
    `Expected ${expected}`,
  );
}

function notFoundError(path: string): HttpError {
  const remedy = path.startsWith("/v1/kv/")
    ? "Use /v1/kv/BUCKET/KEY, and write a / inside a key as %2F"
    : "See /openapi.json";
  return new HttpError("NO_SUCH_ROUTE", `no route matches ${quote(path)}`, remedy);
}

function methodNotAllowedError(method: string, candidates: readonly CompiledRoute[]): HttpError {
  const allow = candidates.map(({ route }) => route.method).join(", ");
  const problem = `method ${quote(method)} is not allowed for this path`;
  return new HttpError("METHOD_NOT_ALLOWED", problem, `Allowed methods: ${allow}`, { allow });
}

function quote(text: string): string {
  return JSON.stringify(text.slice(0, 40));
}

/** This encoding exists for the names `.` and `..`, which clients remove from a path. */
function base64UrlDecode(name: string, text: string): Uint8Array {
  const bytes = Buffer.from(text, "base64url");
  if (bytes.toString("base64url") === text) return new Uint8Array(bytes);
  const remedy = "Encode the bucket and the key as base64url without padding";
  throw new HttpError("MALFORMED", `the ${name} in the path is not valid base64url`, remedy);
}

const PERCENT = "%".charCodeAt(0);

/**
 * Decodes a path segment to bytes, which need not be UTF-8. Returns undefined if a percent sign is
 * not followed by two hex digits.
 */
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
