import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { DirectoryLockedError } from "./directory-error.ts";
import { loadOverlayNodeId } from "./overlay-node-id.ts";
import { temporaryDirectory } from "./temporary-directory.test.ts";

test("overlay node ID: persists across starts and locks the directory", async (context) => {
  const dir = join(temporaryDirectory(context), "new");
  const first = await loadOverlayNodeId(dir);
  assert.match(first.name, /^[0-9a-f]{40}$/);
  await assert.rejects(loadOverlayNodeId(dir), DirectoryLockedError);
  first.release();
  const second = await loadOverlayNodeId(dir);
  second.release();
  assert.equal(second.name, first.name);
});

test("overlay node ID: an invalid file is replaced with a new ID", async (context) => {
  const dir = temporaryDirectory(context);
  writeFileSync(join(dir, "overlay-node"), "");
  const stored = await loadOverlayNodeId(dir);
  stored.release();
  assert.equal(readFileSync(join(dir, "overlay-node"), "latin1"), `${stored.name}\n`);
});
