import assert from "node:assert/strict";
import { test } from "node:test";
import { ProgressReporter } from "./progress-reporter.ts";

test("tellings: what is new is told at once, what was said before when it is due again", () => {
  const progressReporter = new ProgressReporter(250);
  progressReporter.scheduleRepeat(1_000);
  assert.equal(progressReporter.nextAt, 1_000, "nothing was ever said");
  progressReporter.onReported(1_000, false);
  assert.equal(progressReporter.nextAt, Number.POSITIVE_INFINITY);
  progressReporter.scheduleRepeat(1_010);
  progressReporter.scheduleRepeat(1_020);
  assert.equal(progressReporter.nextAt, 1_250);
  progressReporter.scheduleNow(1_030);
  assert.equal(progressReporter.nextAt, 1_030);
});
