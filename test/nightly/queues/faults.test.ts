/** A short version of `npm run test:queues`, with real processes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runJobs } from "../../long/queues/run-jobs.ts";

const PLAN = { nodes: 3, jobs: 2_000, print: () => {} };

test("queues: every committed job completes once through faults and a rolling deploy", async () => {
  const faults = ["kill", "pause-worker", "kill-worker"].map((kind) => ({ kind, ms: 1_000 }));
  assert.deepEqual((await runJobs({ ...PLAN, faults, isControl: false })).wrong, []);
});
