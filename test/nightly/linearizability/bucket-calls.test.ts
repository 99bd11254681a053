/** A short version of `npm run test:bucket-calls`, which also checks the durations. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runFaults } from "../../long/linearizability/exactly-once/run-faults.ts";

for (const nodes of [3, 5]) {
  test(`no scan, index query, feed or declaration fails when one of ${nodes} nodes does`, async (t) => {
    const lines: string[] = [];
    const { failed, wrong } = await runFaults({
      nodes,
      faults: ["kill", "pause", "partition", "replace"].map((kind) => ({ kind, ms: 3_000 })),
      callsPerFault: 0,
      concurrency: Infinity,
      clients: ["buckets"],
      isControl: false,
      print: (line) => lines.push(line),
    });
    assert.equal(failed.length + wrong.length, 0, lines.join("\n"));
    t.diagnostic(lines.join("\n"));
  });
}
