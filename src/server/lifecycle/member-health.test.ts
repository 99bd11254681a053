import assert from "node:assert/strict";
import { test } from "node:test";
import { parseMemberHealth } from "./member-health.ts";

test("member health: the status fields of release 0.1.0 are sufficient", () => {
  // Never add to this document. A node must accept the status of a member that is not upgraded yet.
  const latency = { count: 0, totalMs: 0 };
  const status = {
    id: "n1",
    state: "running",
    notReady: [],
    hasVote: true,
    isRecoveringLogs: false,
    hints: 0,
    quorum: 2,
    refill: { remaining: 0 },
    storage: {},
    bytes: 0,
    requests: { reads: 0, writes: 0, failed: 0, readLatency: latency, writeLatency: latency },
    log: { memoryReads: 0, diskReads: 0 },
    peers: [{ id: "n2", lastSeenMs: 0 }],
  };
  assert.equal(parseMemberHealth(JSON.stringify({ ...status, laterField: 1 })).id, "n1");
});
