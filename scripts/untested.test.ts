import assert from "node:assert/strict";
import { test } from "node:test";
import type { Usage } from "../test/support/usage.ts";
import { findUntested } from "./untested.ts";

const ALL = findUntested([]);

function usedBy(usage: Usage): readonly string[] {
  const untested = findUntested([usage]);
  return ALL.filter((name) => !untested.includes(name));
}

test("untested: a flag counts only for the command that received it", () => {
  const used = (line: string): readonly string[] => usedBy({ args: line.split(" "), names: [] });
  assert.deepEqual(used("del key -b carts"), ["delete --bucket"]);
  assert.deepEqual(used("layout plan --add n3"), ["layout plan --add"]);
  assert.deepEqual(used("layout --json"), ["layout show --json"]);
  assert.deepEqual(used("dev --partitions 16"), ["start --partitions"]);
  assert.deepEqual(used("put --ttl 1s --help"), []);
});

test("untested: a setting counts by its key, its variable or its field in the core", () => {
  const args = ["start", "--set", "hints.windowMs"];
  assert.deepEqual(usedBy({ args, names: [] }), ["start --set", "hints.windowMs"]);
  for (const name of ["hints.windowMs", "GRAMME_HINTS_WINDOW_MS", "hintWindowMs"]) {
    assert.deepEqual(usedBy({ names: [name] }), ["hints.windowMs"]);
  }
});
