/**
 * From the first line of a request to its route, with what its path and its query say.
 *
 * A query that the table does not know is refused by name: one that silently does nothing is the
 * dearest kind of mistake.
 */
import { percentBytes } from "./percent.ts";
import { Problem } from "./problem.ts";
import type { Ask, Parameter, Route } from "./route.ts";

export interface Found extends Pick<Ask, "parts" | "query"> {
  readonly route: Route;
}

interface Line {
  readonly route: Route;
  readonly pattern: RegExp;
  /** Of the segments that are parameters, as the pattern captures them. */
  readonly names: readonly string[];
}

const PARAMETERS = /\{(\w+)\}/g;

export class Router {
  readonly #lines: readonly Line[];

  constructor(routes: readonly Route[]) {
    this.#lines = routes.map((route) => {
      const source = route.path.replaceAll(".", "\\.").replace(PARAMETERS, "([^/]*)");
      const names = Array.from(route.path.matchAll(PARAMETERS), ([, name]) => name!);
      return { route, pattern: new RegExp(`^${source}$`), names };
    });
  }

  /** The route alone, for who only counts; it throws nothing. */
  routeOf(method: string, url: string): Route | undefined {
    return this.#lineOf(method, pathOf(url))?.route;
  }

  /** Throws a Problem when there is none, or when it is asked what it does not know. */
  find(method: string, url: string): Found {
    const path = pathOf(url);
    const line = this.#lineOf(method, path);
    if (line === undefined) {
      const lines = this.#lines.filter(({ pattern }) => pattern.test(path));
      throw lines.length === 0 ? noRoute(path) : noMethod(method, lines);
    }
    const given = line.pattern.exec(path)!;
    const parts: Record<string, Uint8Array> = {};
    for (const [index, name] of line.names.entries()) {
      const bytes = percentBytes(given[index + 1]!);
      if (bytes === undefined) {
        const hint = "Write a byte as % and two hexadecimal digits, and % itself as %25";
        throw new Problem("MALFORMED", `the ${name} in the path is not percent-encoded`, hint);
      }
      parts[name] = bytes;
    }
    return { route: line.route, parts, query: queryOf(line.route, url.slice(path.length + 1)) };
  }

  #lineOf(method: string, path: string): Line | undefined {
    return this.#lines.find((line) => isFor(line, method) && line.pattern.test(path));
  }
}

function pathOf(url: string): string {
  const end = url.indexOf("?");
  return end < 0 ? url : url.slice(0, end);
}

/** Who asks for the head of an answer asks for the answer; Node.js leaves out its body. */
function isFor({ route }: Line, method: string): boolean {
  return route.method === (method === "HEAD" ? "GET" : method);
}

function queryOf(route: Route, text: string): Ask["query"] {
  const query: Record<string, string | number | boolean> = {};
  if (text === "") return query;
  for (const [name, value] of new URLSearchParams(text)) {
    const known = route.parameters.filter((parameter) => parameter.in === "query");
    const parameter = known.find((each) => each.name === name);
    if (parameter === undefined) {
      const names = known.map((each) => each.name).join(", ");
      const hint = names === "" ? "It takes no query" : `It knows ${names}`;
      throw new Problem(
        "MALFORMED",
        `the query has ${shown(name)}, which means nothing here`,
        hint,
      );
    }
    query[name] = valueOf(parameter, value);
  }
  return query;
}

function valueOf({ name, reading, words }: Parameter, value: string): string | number | boolean {
  if (words !== undefined && !words.includes(value)) throw strange(name, words.join(", "), value);
  const isNumber = /^[0-9]{1,15}$/.test(value);
  switch (reading) {
    case "text":
      return value;
    case "count":
      return isNumber ? Number(value) : value;
    case "number":
      if (!isNumber) throw strange(name, "a whole number", value);
      return Number(value);
    case "flag":
      if (value !== "true" && value !== "false") throw strange(name, "true or false", value);
      return value === "true";
  }
}

function strange(name: string, wanted: string, value: string): Problem {
  return new Problem("MALFORMED", `${name} is ${shown(value)}`, `It may be ${wanted}`);
}

function noRoute(path: string): Problem {
  const hint = path.startsWith("/v1/kv/")
    ? "A value is at /v1/kv/BUCKET/KEY; a / inside of a key is written %2F"
    : "See /openapi.json";
  return new Problem("NO_SUCH_ROUTE", `there is nothing at ${shown(path)}`, hint);
}

function noMethod(method: string, lines: readonly Line[]): Problem {
  const allow = lines.map(({ route }) => route.method).join(", ");
  const problem = `this path takes no ${shown(method)}`;
  return new Problem("METHOD_NOT_ALLOWED", problem, `It takes ${allow}`, { allow });
}

function shown(text: string): string {
  return JSON.stringify(text.slice(0, 40));
}
