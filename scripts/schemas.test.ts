import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { generateSchemas } from "./schemas.ts";

test("schemas: the generated files match the types (run npm run generate to update them)", () => {
  for (const [path, content] of Object.entries(generateSchemas())) {
    assert.equal(readFileSync(path, "utf8"), content);
  }
});
