/** The tests that need the RocksDB package are in test/long/conformance. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { open } from "../../../index.ts";
import { temporaryDirectory } from "../temporary-directory.fixture.ts";

test("rocksdb engine: the error on an unsupported Node.js names the required version", async (t) => {
  const { node } = process.versions;
  t.after(() => Object.defineProperty(process.versions, "node", { value: node }));
  for (const value of ["20.19.0", "22.17.1", "23.11.0"]) {
    Object.defineProperty(process.versions, "node", { value });
    await assert.rejects(open({ dataDir: temporaryDirectory(t), engine: "rocksdb" }), {
      code: "OPEN_FAILED",
      message: new RegExp(`needs Node.js 22.18 or later, or 24, and this is ${value}; upgrade`),
    });
  }
});
