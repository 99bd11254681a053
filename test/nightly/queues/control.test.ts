/** Shows that the checks of `npm run test:queues` find a completion that acts twice. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runJobs } from "../../long/queues/run-jobs.ts";

test("queues: the control, whose completions do not check their claim, acts twice", async () => {
  const faults = Array.from({ length: 6 }, () => ({ kind: "pause-worker", ms: 2_000 }));
  const plan = { nodes: 3, jobs: 5_000, faults, isControl: true, print: () => {} };
  assert.match((await runJobs(plan)).wrong.join("\n"), /completed twice/);
});
