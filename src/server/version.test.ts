import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { VERSION } from "./version.ts";

test("version: the constant equals the version in package.json", () => {
  const manifest = JSON.parse(readFileSync("package.json", "utf8")) as { readonly version: string };
  assert.equal(VERSION, manifest.version);
});
