import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { PAGE, withCommands } from "./redis-page.ts";

test("redis page: it has all commands as they are, else run npm run docs", () => {
  const page = readFileSync(PAGE, "utf8");
  assert.equal(page, withCommands(page));
});
