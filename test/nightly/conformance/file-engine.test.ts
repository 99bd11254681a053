/** Checks the example engine with the exported suite, as a user would check theirs. */
import { testStorageEngine } from "gramme/conformance";

// The example replays its whole file at every start, so each cycle is slower than the last.
process.env["CRASH_CYCLES"] ??= "3";

testStorageEngine(new URL("../../../examples/file-engine.js", import.meta.url), "fileEngine");
