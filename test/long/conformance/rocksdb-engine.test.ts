import { test } from "node:test";
import { testStorageEngine } from "#src/conformance/index.ts";
import { enginePackage } from "../../support/programs.ts";

const { skip } = enginePackage("rocksdb");

if (skip === false) testStorageEngine(new URL("./libraries.js", import.meta.url), "rocksDb");
else test("rocksDb: passes the conformance suite", { skip });
