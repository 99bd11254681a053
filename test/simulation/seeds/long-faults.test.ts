/** Runs the real client library through single faults that outlast the retries of a call. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";
import { differencesBetween } from "../../support/simulator/runner/determinism.ts";
import { runSeed } from "../../support/simulator/runner/run.ts";
import { drawRunOf } from "../../support/simulator/runner/run-kinds.ts";

/** Every third seed uses the bucket `default`. */
const SEEDS = Math.max(3, scaled(20));

test("long faults: every call is served, and acts once in a linearizable bucket", () => {
  let layoutChanges = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { findings, checked, faults } = runSeed(seed, drawRunOf(seed, ["long-faults"]));
    assert.deepEqual(findings, [], `seed ${seed}`);
    for (const checker of ["served-calls", seed % 3 === 0 ? "collections" : "serializability"]) {
      assert.ok(
        checked.get(checker)! > (checker === "collections" ? 0 : 100),
        `seed ${seed}: ${checker}`,
      );
    }
    layoutChanges += faults.get("members-changed") ?? 0;
  }
  assert.ok(layoutChanges > 0);
});

test("long faults: a seed gives the same run with the client library, and restores the globals", () => {
  const globals = (): unknown[] => [setTimeout, setImmediate, Math.random, Date.now];
  const before = globals();
  const options = { ...drawRunOf(2, ["long-faults"]), safetyMs: 15_000 };
  assert.deepEqual(differencesBetween(runSeed(2, options), runSeed(2, options)), []);
  assert.deepEqual(globals(), before);
});
