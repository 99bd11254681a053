import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { FORMAT_INITIAL, FORMAT_MAX } from "../../../core/wire/format-version.ts";
import { openDataDirectory } from "./data-directory.ts";
import { DirectoryError } from "./directory-error.ts";
import { readFormatVersion, writeFormatVersion } from "./format-marker.ts";
import { temporaryDirectory } from "../temporary-directory.fixture.ts";

test("format marker: a directory without a marker has the initial version", (context) => {
  const path = temporaryDirectory(context);
  writeFileSync(join(path, "format-9.txt"), "");
  assert.equal(readFormatVersion(path), FORMAT_INITIAL);
});

test("format marker: a newer directory is rejected and left unchanged", async (context) => {
  const path = temporaryDirectory(context);
  for (const version of [FORMAT_MAX + 10, FORMAT_MAX]) writeFormatVersion(path, version);
  const files = readdirSync(path);
  for (const mode of ["read-write", "read-only"] as const) {
    await assert.rejects(openDataDirectory(path, mode), {
      name: "DirectoryError",
      message: RegExp(`format version ${FORMAT_MAX + 10}, .* use the newer release`),
    });
  }
  // The lock file of macOS and Windows stays.
  assert.deepEqual(
    readdirSync(path).filter((name) => name !== ".lock"),
    files,
  );
});

test("format marker: a failed write is a DirectoryError", (context) => {
  const missing = join(temporaryDirectory(context), "missing");
  assert.throws(() => writeFormatVersion(missing, 2), DirectoryError);
});
