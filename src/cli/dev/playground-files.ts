/**
 * Collects the files of the playground, for `gramme dev` and for a static folder. Its thread runs
 * the chunks of the package itself, so the package contains the core only once.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { extname } from "node:path";

const PAGE = "gramme-playground/";
const IMPORT = /^(?:import|export) [^;]*?"\.\/([\w.-]+\.js)";/gm;
const MEDIA_TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".svg": "image/svg+xml",
};

export function mediaTypeOf(name: string): string {
  return MEDIA_TYPES[extname(name)] ?? "application/octet-stream";
}

/** Returns the content of each file by its path relative to the page. */
export function readPlaygroundFiles(): ReadonlyMap<string, string> {
  // This module runs from dist/bundle/ or from dist/cli/dev/.
  const parent = new URL("../", import.meta.url);
  const dist = existsSync(new URL(PAGE, parent)) ? parent : new URL("../", parent);
  const read = (path: string): string => readFileSync(new URL(path, dist), "utf8");
  const files = new Map(readdirSync(new URL(PAGE, dist)).map((name) => [name, read(PAGE + name)]));
  const chunks = new Set(["bundle/playground-thread.js"]);
  for (const path of chunks) {
    const code = read(path).replace(/^\/\/# sourceMappingURL=.*$/m, "");
    files.set(path, code);
    for (const [, name] of code.matchAll(IMPORT)) chunks.add(`bundle/${name}`);
  }
  return files;
}
