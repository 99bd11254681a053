import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { parseSettings } from "#src/server/config/settings-file.ts";
import { SETTINGS } from "#src/server/config/process-settings.ts";
import { PAGE, withSettings } from "./settings-page.ts";

const page = readFileSync(PAGE, "utf8");

test("settings page: the tables match the schema (run npm run docs to update them)", () => {
  assert.equal(page, withSettings(page));
  for (const { name } of SETTINGS) {
    assert.ok(page.includes(`| \`${name}\` |`), `${name}: the page has no table for its section`);
  }
});

test("settings page: the YAML examples are valid configuration files", async () => {
  const examples = [...page.matchAll(/```yaml\n(.*?)```/gs)].map(([, example]) => example!);
  assert.ok(examples.length > 0);
  for (const example of examples) {
    assert.ok((await parseSettings(example, SETTINGS)).size > 0);
  }
});
