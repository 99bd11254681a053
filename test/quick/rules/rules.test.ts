/** Keeps the list of safety rules, the comments in the code and the scenarios in step. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";

function rulesIn(paths: readonly string[], pattern: RegExp): readonly string[] {
  const texts = paths.map((path) => readFileSync(path, "utf8"));
  const rules = texts.flatMap((text) => [...text.matchAll(pattern)].map((match) => match[1]!));
  return [...new Set(rules)].toSorted();
}

function sourcesIn(folder: string): readonly string[] {
  const names = readdirSync(folder, { recursive: true, encoding: "utf8" });
  return names.filter((name) => name.endsWith(".ts")).map((name) => `${folder}/${name}`);
}

test("safety rules: each one has a comment in the code and a scenario, and no other is named", () => {
  const listed = rulesIn(["docs/internals/safety-rules.md"], /^\| ([A-Z]\d+) \|/gm);
  assert.ok(listed.length > 0);
  const sources = sourcesIn("src");
  assert.deepEqual(rulesIn(sources, /\/\/ Rule ([A-Z]\d+):/g), listed);
  const tests = [...sources, ...sourcesIn("test/quick")];
  assert.deepEqual(rulesIn(tests, /test\(["`]rule ([A-Z]\d+): /g), listed);
});
