import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import * as gramme from "gramme";
import { GrammeError } from "#src/client/request/gramme-error.ts";

const FOLDER = "dist/bundle";
const COMMAND = "dist/bin/gramme.js";

test("bundle: rebuilding leaves an unchanged executable in place", () => {
  const before = statSync(COMMAND);
  assert.ok(process.platform === "win32" || (before.mode & 0o111) === 0o111, "it can be run");
  execFileSync(process.execPath, ["dist/scripts/bundle.js"]);
  const after = statSync(COMMAND);
  assert.deepEqual([after.ino, after.mtimeMs], [before.ino, before.mtimeMs]);
});

test("bundle: source maps point to the sources, and bundled packages include their license", () => {
  let ofOthers = 0;
  for (const map of readdirSync(FOLDER).filter((name) => name.endsWith(".map"))) {
    const { sources } = JSON.parse(readFileSync(join(FOLDER, map), "utf8")) as {
      readonly sources: readonly string[];
    };
    for (const source of sources) {
      assert.match(source, /^\.\.\/\.\.\/(src\/.*\.ts|node_modules\/|builtin:)/);
    }
    if (!sources.some((source) => source.includes("node_modules/commander"))) continue;
    ofOthers++;
    assert.match(
      readFileSync(join(FOLDER, map.slice(0, -4)), "utf8"),
      /Copyright \(c\) 2011 TJ Holowaychuk/,
    );
  }
  assert.ok(ofOthers > 0);
});

test("bundle: tests get the same classes from the package name and from #src", () => {
  assert.equal(gramme.GrammeError, GrammeError);
});

test("bundle: the entry points load neither the server nor dozens of files", () => {
  for (const entryPoint of ["index.js", "client.js"]) {
    const chunks = staticImports(entryPoint).filter((name) => name.endsWith(".js"));
    const bytes = chunks.reduce((sum, name) => sum + statSync(join(FOLDER, name)).size, 0);
    assert.ok(chunks.length <= 5, `${entryPoint} loads ${chunks.join(", ")}`);
    assert.ok(bytes < 400_000, `${entryPoint} loads ${bytes} bytes`);
  }
});

test("bundle: an embedded node loads few files, and a key command loads none of the large ones", () => {
  const chunksOf = (name: string): string[] =>
    staticImports(name).filter((each) => each.endsWith(".js"));
  assert.ok(chunksOf("open.js").length <= 12, chunksOf("open.js").join(", "));
  assert.doesNotMatch(chunksOf("key-commands.js").join(", "), /(node|tool)-(core|server)/);
  assert.doesNotMatch(chunksOf("status.js").join(", "), /node-(core|server)/);
});

test("bundle: gramme/sim imports no Node.js module and no package", () => {
  assert.deepEqual(
    staticImports("sim.js").filter((name) => !name.endsWith(".js")),
    [],
  );
});

test("bundle: the published types describe each setting, and do not import valibot", () => {
  const folder = "dist/types/server/config";
  const files = ["node-settings", "replication-settings", "server-limits"];
  const code = files.map((name) => readFileSync(`${folder}/${name}.d.ts`, "utf8")).join("");
  assert.doesNotMatch(code, /valibot|ValuesOf|SettingSchema/);
  assert.match(code, /Default: 5 s\. \*\/\n +readonly drainMs: number;/);
  assert.match(code, /on all nodes\. \*\/\n +readonly replicas\?: number;/);
});

/** Returns a chunk, and the chunks and modules that load with it. */
function staticImports(chunk: string): string[] {
  const found = new Set([chunk]);
  for (const name of found) {
    if (!name.endsWith(".js")) continue;
    const code = readFileSync(join(FOLDER, name), "utf8");
    for (const [, path] of code.matchAll(/^import (?:[^"]* from )?"(?:\.\/)?([^"]+)"/gm)) {
      found.add(path!);
    }
  }
  return [...found];
}
