/** The journals of a node on which none is on, for the tests of other modules. */
import assert from "node:assert/strict";
import type { JournalWriter } from "./appender.ts";

export const NO_JOURNALS: JournalWriter = {
  covers: () => false,
  persist: () => assert.fail("no journal is on"),
  append: () => assert.fail("no journal is on"),
};
