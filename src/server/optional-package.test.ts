import assert from "node:assert/strict";
import { test } from "node:test";
import { importOptional, MissingPackageError } from "./optional-package.ts";

test("optional package: the error names the missing package and the install command", async () => {
  const missing = "a-package-that-is-not-there";
  const loading = importOptional(missing);
  await assert.rejects(loading, (error) => {
    assert.ok(error instanceof MissingPackageError);
    assert.equal(error.packageName, missing);
    assert.match(error.message, /npm install a-package-that-is-not-there/);
    return true;
  });
});
