import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as client from "./index.ts";

test("gramme/client loads no server code", () => {
  const loaded = new Set<string>();
  const load = (url: URL): void => {
    if (loaded.has(url.href)) return;
    loaded.add(url.href);
    for (const [, path] of readFileSync(url, "utf8").matchAll(/\bfrom "(\.[^"]+)"/g)) {
      load(new URL(path!, url));
    }
  };
  load(new URL("index.js", import.meta.url));
  const server = [...loaded].filter((path) =>
    /\/(server|gateway|cli|sim)\/|\/core\/node\/node\./.test(path),
  );
  assert.deepEqual(server, []);
  assert.ok(loaded.size > 20, "the imports were found");
});

test("gramme/client exports exactly these values", () => {
  assert.deepEqual(Object.keys(client).sort(), [
    "Context",
    "DELETE",
    "GrammeError",
    "JobError",
    "bytes",
    "connect",
    "json",
    "resolver",
    "text",
  ]);
});
