/** A node must not stop while it is needed to settle a call that a restarted peer has forgotten. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { newCallId } from "#src/core/protocol/call-id.ts";
import { hello } from "#src/core/protocol/messages.ts";
import { SmallCluster } from "../../support/scenarios/small-cluster.ts";

test("leaving: a node waits only while calls from before the restart of a peer are resent", () => {
  const cluster = new SmallCluster();
  for (const { node } of cluster.members.values()) node.start(cluster.now);
  cluster.runFor(1_000);
  const { node } = cluster.at("b");
  const mayLeave = (): boolean => node.mayLeaveAt <= cluster.now;
  const put = (call = newCallId(cluster.now, 0.5)): void => {
    assert.equal(cluster.put("a", "value", { mode: "overwrite", call }).kind, "stored");
  };
  const old = newCallId(cluster.now, 0.25);
  put();
  assert.ok(mayLeave());

  const clocks = { clockMs: cluster.now, agreedMs: 0 };
  cluster.receive("c", "b", hello(2, node.layout.epoch, node.tombstoneGc.gcEpoch, clocks));
  cluster.runFor(1_000);
  assert.ok(!mayLeave());
  put({ ...old, isResent: true });
  cluster.runFor(1_000);
  assert.ok(!mayLeave());

  put(newCallId(cluster.now, 0.75));
  cluster.runFor(1_000);
  assert.ok(mayLeave());
});
