import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { PAGE, withCommands } from "./redis-page.ts";

test("the Redis reference lists the current commands (run `npm run docs` to update it)", () => {
  const page = readFileSync(PAGE, "utf8");
  assert.equal(page, withCommands(page));
});
