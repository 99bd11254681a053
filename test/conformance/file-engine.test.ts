/** Checks the example engine with the exported suite, as a user would check theirs. */
import { testStorageEngine } from "gramme/conformance";

testStorageEngine(new URL("../../examples/file-engine.js", import.meta.url), "fileEngine");
