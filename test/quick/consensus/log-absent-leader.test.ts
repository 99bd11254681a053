/** A partition moves while an earlier leader is away. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "#src/core/model/node-id.ts";
import { type LogCluster, logCluster, ROUNDS_MS } from "../../support/scenarios/log-cluster.ts";

const SPARE = "n4" as NodeId;
const WITH_SPARE = { nodes: 4, members: 3 };

test("rule L33: a new owner leads a log whose only tail is on an absent owner", () => {
  const cluster = logCluster(WITH_SPARE);
  const { sim, key, first, second, third, put, get, hold, lead, check } = cluster;
  // The first node wins three elections with the third, but no other log gets its entry.
  const held = hold({ kind: "log-accept" }, { to: second, kind: "log-prepare" });
  for (let term = 0; term < 3; term++) {
    if (term > 0) sim.node(first).restart();
    sim.runFor(ROUNDS_MS);
    lead(first);
    sim.node(first).crash();
  }
  held.stop();
  sim.changeMembers([first, second, SPARE], second, () => {});
  awaitMoveFrom(cluster, third);

  // Under a lower ballot, the tail with this write would lose against that of the first node.
  const leader = sim.replicas(key).find((node) => node !== first)!;
  assert.equal(put(leader, "1"), "ok");
  sim.node(leader).crash();
  sim.node(first).restart();
  sim.runFor(ROUNDS_MS);
  assert.deepEqual(get(first), ["1"]);
  check();
});

test("rule L26: a new owner that has lost its disk completes no quorum of an earlier epoch", () => {
  const cluster = logCluster(WITH_SPARE);
  const { sim, partition, first, second, third, put, startPut, hold, logOf, check } = cluster;
  const epochOf = (node: NodeId): number => sim.layoutOf(node).epochOf(partition);
  assert.equal(put(first, "1"), "ok");
  const reports = hold({
    from: SPARE,
    where: (message) =>
      message.kind === "rebalance" &&
      message.payload.kind === "progress-report" &&
      message.payload.transferred.includes(partition),
  });
  sim.changeMembers([second, third, SPARE], second, () => {});
  assert.ok(sim.runUntil(() => logOf(SPARE).tail !== undefined, { within: 30_000 }));

  // The first node leads during the transfer. Its last entry lacks the vote of one new owner.
  assert.equal(put(first, "2"), "ok");
  const accepts = hold({ to: third, kind: "log-accept" }, { to: SPARE, kind: "log-accept" });
  startPut(first, "3");
  const { tail } = logOf(first);
  assert.deepEqual(logOf(second).tail, tail);
  const cut = sim.network.partition([first]);
  accepts.stop();

  // The move ends without that node, and the other two new owners replace its entry.
  hold({ from: second, kind: "log-prepare" }, { from: second, kind: "log-promised" });
  reports.release();
  awaitMoveFrom(cluster, first);
  sim.node(second).crash();
  assert.equal(put(third, "4"), "ok");

  // The new owner returns with an empty disk, and gets the old layout from the first node.
  sim.node(SPARE).crash();
  sim.network.partition([first, SPARE]);
  cut.heal();
  sim.node(SPARE).restart("lost");
  sim.runFor(1_000);
  assert.equal(epochOf(SPARE), epochOf(first));
  assert.deepEqual(logOf(first).tail, tail);
  check();
});

function awaitMoveFrom({ sim, key }: LogCluster, node: NodeId): void {
  assert.ok(sim.runUntil(() => !sim.holders(key).all.includes(node), { within: 30_000 }));
  sim.runFor(ROUNDS_MS);
}
