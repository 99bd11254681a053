import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { DirectoryHeldError } from "./directory-error.ts";
import { keptName } from "./kept-name.ts";
import { temporaryDirectory } from "./temporary-directory.test.ts";

test("a directory keeps the name of its node, for one process at a time", (context) => {
  const dir = join(temporaryDirectory(context), "new");
  const first = keptName(dir);
  assert.match(first.name, /^[0-9a-f]{40}$/);
  assert.throws(() => keptName(dir), DirectoryHeldError);
  first.release();
  const second = keptName(dir);
  second.release();
  assert.equal(second.name, first.name);
});

test("what is no name is drawn anew", (context) => {
  const dir = temporaryDirectory(context);
  writeFileSync(join(dir, "overlay-node"), "");
  const kept = keptName(dir);
  kept.release();
  assert.equal(readFileSync(join(dir, "overlay-node"), "latin1"), `${kept.name}\n`);
});
