import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { PAGE, withFlags } from "./cli-page.ts";
import { FLAGS } from "./commands.ts";

const page = readFileSync(PAGE, "utf8");

test("cli page: the tables match the commands (run npm run docs to update them)", () => {
  assert.equal(page, withFlags(page));
});

test("cli page: every flag is on the page", () => {
  const named = new Set(page.match(/--[a-z][a-z-]*/g));
  for (const [command, flags] of FLAGS) {
    for (const { long } of flags) assert.ok(named.has(long!), `${command} ${long}`);
  }
});
