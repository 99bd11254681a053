import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { parseSettings } from "#src/server/config/settings-file.ts";
import { SETTINGS } from "#src/server/config/process-settings.ts";
import { PAGE, withSettings } from "./settings-page.ts";

const page = readFileSync(PAGE, "utf8");

test("settings page: it says what the table says, else run npm run docs", () => {
  assert.equal(page, withSettings(page));
  for (const { name } of SETTINGS) {
    assert.ok(page.includes(`| \`${name}\` |`), `${name}: its room has no place on the page`);
  }
});

test("settings page: its examples are files that a node takes", async () => {
  const examples = [...page.matchAll(/```yaml\n(.*?)```/gs)].map(([, example]) => example!);
  assert.ok(examples.length > 0);
  for (const example of examples) assert.ok((await parseSettings(example)).size > 0);
});
