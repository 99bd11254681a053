/**
 * Serves the web console, which the build writes to dist/gramme-console/. Its files hold no data,
 * so they need no token. Each one is read and compressed when it is first requested.
 */
import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { HttpError } from "./http-error.ts";
import { type HttpResponse, JSON_TYPE } from "./response.ts";
import type { Route } from "./route.ts";

interface ConsoleFile {
  readonly plain: Uint8Array;
  readonly gzipped: Uint8Array;
}

const TYPES: ReadonlyMap<string, string> = new Map([
  ["index.html", "text/html; charset=utf-8"],
  ["console.js", "text/javascript; charset=utf-8"],
  ["console.css", "text/css; charset=utf-8"],
  ["icon.svg", "image/svg+xml"],
  ["runbook.json", JSON_TYPE],
]);

/** Trusted Types make the browser reject any attempt to parse a string as markup. */
const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
  "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

const files = new Map<string, Promise<ConsoleFile>>();

export const CONSOLE_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: "/",
    auth: "none",
    name: "getConsole",
    description: "Returns the web console",
    parameters: [],
    responses: { 200: { type: "text/html", description: "The page of the console" } },
    handle: (request) => consoleFile("index.html", request.header("accept-encoding")),
  },
  {
    method: "GET",
    path: "/console/{file}",
    auth: "none",
    name: "getConsoleFile",
    description: "Returns the script, style sheet, icon or runbook of the web console",
    parameters: [{ name: "file", in: "path", valueType: "text", description: "The file name" }],
    responses: { 200: { type: "*/*", description: "The file" } },
    handle: (request) => {
      const name = Buffer.from(request.pathParams["file"]!).toString();
      return consoleFile(name, request.header("accept-encoding"));
    },
  },
];

/** Rejects with an HttpError if the name is unknown or the console is not installed. */
export async function consoleFile(name: string, acceptEncoding = ""): Promise<HttpResponse> {
  const type = TYPES.get(name);
  if (type === undefined) {
    throw new HttpError("NO_SUCH_ROUTE", "the console has no such file", "Open / instead");
  }
  if (!files.has(name)) files.set(name, load(name));
  const { plain, gzipped } = await files.get(name)!.catch((error: unknown) => {
    files.delete(name);
    throw error;
  });
  // Over plain HTTP, `Referer` shows the gateway that a watch comes from its own console.
  const headers = { "content-security-policy": POLICY, "referrer-policy": "same-origin" };
  return /\bgzip\b(?!;\s*q=0(\.0*)?\s*(,|$))/.test(acceptEncoding)
    ? { status: 200, type, headers: { ...headers, "content-encoding": "gzip" }, body: gzipped }
    : { status: 200, type, headers, body: plain };
}

async function load(name: string): Promise<ConsoleFile> {
  const plain = await read(name);
  const { gzip } = await import("node:zlib");
  return { plain, gzipped: await promisify(gzip)(plain) };
}

async function read(name: string): Promise<Uint8Array> {
  // This module runs from dist/bundle/ or from dist/gateway/http/.
  for (const dist of ["..", "../.."]) {
    try {
      return await readFile(new URL(`${dist}/gramme-console/${name}`, import.meta.url));
    } catch (error) {
      // `import.meta.url` is empty in an application's CommonJS bundle.
      const { code } = error as NodeJS.ErrnoException;
      if (code !== "ENOENT" && code !== "ERR_INVALID_URL") throw error;
    }
  }
  throw new HttpError(
    "NOT_IMPLEMENTED",
    "the files of the console are missing, probably because Gramme is part of a bundle",
    "Mark the package gramme as external in your bundler, or open the console of another node",
  );
}
