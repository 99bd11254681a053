import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { DirectoryLockedError } from "./directory-error.ts";
import { loadOverlayNodeId } from "./overlay-node-id.ts";
import { temporaryDirectory } from "./temporary-directory.test.ts";

test("a directory keeps the name of its node, for one process at a time", (context) => {
  const dir = join(temporaryDirectory(context), "new");
  const first = loadOverlayNodeId(dir);
  assert.match(first.name, /^[0-9a-f]{40}$/);
  assert.throws(() => loadOverlayNodeId(dir), DirectoryLockedError);
  first.release();
  const second = loadOverlayNodeId(dir);
  second.release();
  assert.equal(second.name, first.name);
});

test("what is no name is drawn anew", (context) => {
  const dir = temporaryDirectory(context);
  writeFileSync(join(dir, "overlay-node"), "");
  const stored = loadOverlayNodeId(dir);
  stored.release();
  assert.equal(readFileSync(join(dir, "overlay-node"), "latin1"), `${stored.name}\n`);
});
