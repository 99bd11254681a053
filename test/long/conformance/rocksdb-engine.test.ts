import { testStorageEngine } from "#src/conformance/index.ts";

testStorageEngine(new URL("./libraries.js", import.meta.url), "rocksDb");
