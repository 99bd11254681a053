/** A node that believes that the cluster has no logs treats its lost votes as harmless. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SteppedLogs } from "../../support/scenarios/stepped-logs.ts";

test("log recovery: a node knows that logs are in use from its own log, or from any peer's", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  assert.equal(a.write("x"), "chosen");
  assert.ok(a.logs.recovery.usesLogs);
  cluster.hold({ kind: "log-state-response", from: "a" });
  b.loseDisk();
  assert.ok(!b.logs.recovery.usesLogs);
  const refill = { without: [a.id], hasLogs: false };
  b.endRefill(refill);
  assert.ok(b.logs.recovery.usesLogs && !b.logs.hasLogs, "c has reported its log");
  cluster.hold({ kind: "log-state-response" });
  b.endRefill(refill);
  assert.ok(b.logs.recovery.usesLogs, "a later refill does not undo that");
});
