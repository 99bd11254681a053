import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { PAGE, withMetrics } from "./metrics-page.ts";

test("metrics page: the table lists the registered metrics (run npm run docs to update it)", () => {
  const page = readFileSync(PAGE, "utf8");
  assert.match(page, /<!-- metrics -->\n.*<!-- \/metrics -->/s);
  assert.equal(page, withMetrics(page));
});
