import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { describeUnknownVariable } from "./variables.ts";

test("variables: a misspelled name gets a suggestion", () => {
  assert.match(describeUnknownVariable("GRAMME_DIR")!, /did you mean GRAMME_DATA_DIR\?/);
  assert.match(describeUnknownVariable("GRAMME_BUKET")!, /did you mean GRAMME_BUCKET\?/);
  assert.match(describeUnknownVariable("GRAMME_SOMETHING")!, /gramme config explain/);
});

test("variables: every variable that a command reads is known", () => {
  const root = new URL("../", import.meta.url);
  const names = readdirSync(root, { recursive: true, encoding: "utf8" })
    .filter((path) => /(?<!\.test|\.fixture)\.js$/.test(path))
    .flatMap(
      (path) => readFileSync(new URL(path, root), "utf8").match(/(?<=")GRAMME_\w+(?=")/g) ?? [],
    );
  assert.ok(names.includes("GRAMME_NODE"));
  for (const name of names) assert.equal(describeUnknownVariable(name), undefined);
});
