import assertStrict from "node:assert/strict";
import { test } from "node:test";
import { assert, AssertionFailure, unreachable } from "./assert.ts";

test("assert: a false condition throws an AssertionFailure with the message", () => {
  assert(true, "not thrown");
  assertStrict.throws(
    () => assert(false, "two owners with one dot"),
    (error) =>
      error instanceof AssertionFailure &&
      error.name === "AssertionFailure" &&
      error.message === "two owners with one dot",
  );
});

test("unreachable: reports the case that was reached", () => {
  assertStrict.throws(() => unreachable("surprise" as never), /unreachable case: surprise/);
});
