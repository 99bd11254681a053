/** A short version of `npm run test:exactly-once`, with real processes and default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  DEFAULT_CLIENTS,
  DEFAULT_FAULTS,
  runFaults,
} from "../../long/linearizability/exactly-once/run-faults.ts";

const PLAN = {
  nodes: 3,
  callsPerFault: 0,
  concurrency: Infinity,
  clients: DEFAULT_CLIENTS,
};

test("exactly once: no call fails or acts twice when one node fails", async (t) => {
  const lines: string[] = [];
  const { failed, wrong } = await runFaults({
    ...PLAN,
    faults: DEFAULT_FAULTS.map((kind) => ({ kind, ms: 1_500 })),
    isControl: false,
    print: (line) => lines.push(line),
  });
  assert.equal(failed.length + wrong.length, 0, lines.join("\n"));
  t.diagnostic(lines.join("\n"));
});

test("exactly once: the control, whose nodes run a resent write again, gets wrong replies", async () => {
  // The run ends at the first fault that loses the response to a committed write.
  const faults = Array.from({ length: 20 }, () => ({ kind: "kill", ms: 0 }));
  const { failed, wrong } = await runFaults({ ...PLAN, faults, isControl: true, print: () => {} });
  assert.ok(wrong.length > 0, `no reply was wrong, and these calls failed: ${failed.join("\n")}`);
});
