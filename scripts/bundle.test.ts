import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const FOLDER = "dist/bin";
const COMMAND = join(FOLDER, "gramme.js");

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
    for (const source of sources) assert.match(source, /^\.\.\/\.\.\/(src\/.*\.ts|node_modules\/)/);
    if (!sources.some((source) => source.includes("node_modules/commander"))) continue;
    ofOthers++;
    assert.match(
      readFileSync(join(FOLDER, map.slice(0, -4)), "utf8"),
      /Copyright \(c\) 2011 TJ Holowaychuk/,
    );
  }
  assert.ok(ofOthers > 0);
});
