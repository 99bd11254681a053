import assert from "node:assert/strict";
import { test } from "node:test";
import { Glob } from "./glob.ts";

test("glob: matches patterns as Redis does", () => {
  const cases: readonly [string, readonly string[], readonly string[]][] = [
    ["*", ["", "a", "a\nb"], []],
    ["**", ["a"], [""]],
    ["h?llo", ["hello", "hxllo"], ["hllo", "heello"]],
    ["h*llo*", ["hllo", "heeello!"], ["ello"]],
    ["h[ae]llo", ["hello", "hallo"], ["hillo"]],
    ["h[^e]llo", ["hallo"], ["hello"]],
    ["h[a-c-]llo", ["hbllo", "h-llo"], ["hdllo"]],
    ["h[c-a]llo", ["hbllo"], []],
    ["a\\*b", ["a*b"], ["axb"]],
    ["a[\\]]b", ["a]b"], ["a\\b"]],
    ["user:*:x", ["user::x", "user:1:x:x"], ["user:1:y"]],
    ["[", [], ["["]],
    ["", [""], ["a"]],
  ];
  for (const [pattern, yes, no] of cases) {
    const glob = new Glob(pattern);
    for (const text of yes) assert.ok(glob.matches(text), `${pattern} ${text}`);
    for (const text of no) assert.ok(!glob.matches(text), `${pattern} ${text}`);
  }
});

test("glob: finishes quickly on a pathological pattern", () => {
  assert.equal(new Glob(`${"*a".repeat(5_000)}b`).matches("a".repeat(5_000)), false);
});

test("glob: the length of a class does not multiply the matching time", () => {
  const glob = new Glob(`*[${"b".repeat(16_000)}]`);
  const start = process.cpuUsage();
  assert.equal(glob.matches("a".repeat(200_000)), false);
  assert.ok(process.cpuUsage(start).user < 1_000_000);
});
