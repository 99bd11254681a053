/** Scripted situations of a handover. `test/scenarios/handover.test.ts` has busy clients. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "#src/core/base/deadlines.ts";
import { Random } from "#src/core/base/random.ts";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import { Handover } from "#src/core/replication/handover/handover.ts";
import { bytesOf, SmallCluster, valuesOf } from "../support/small-cluster.ts";

test("handover: a request before the first connection does not waive a grant", () => {
  const { layout } = new SmallCluster().at("a").node;
  const handover = new Handover({
    self: nodeId("a"),
    config: { requestTimeoutMs: 1_000 },
    effects: { send: () => {} },
    deadlines: new DeadlineWheel(),
    random: new Random(1),
    layout: () => layout,
    busyRoles: () => new Set(),
  });
  const waiter = { needs: (peer: string) => peer === "b", onGrant: () => {} };
  assert.equal(handover.claim(600, 0, waiter), -Infinity);
  handover.onPeerUp(700, nodeId("c"));
  assert.equal(handover.claim(701, 0, waiter), 700, "b may still be the coordinator");
});

test("handover: a read of the previous coordinator shows no incomplete overwrite", () => {
  const cluster = new SmallCluster();
  cluster.failOver();
  cluster.put("b", "old");
  const id = cluster.submit("b", { operation: "get" });
  const reads = cluster.drop({ from: "b", to: "c" });
  cluster.connect("a", "b");
  cluster.submit("a", { operation: "put", value: bytesOf("new") });
  while (cluster.deliver({ kind: "handover" }) > 0);
  cluster.deliver({ from: "a" });
  cluster.transit.unshift(...reads);
  cluster.runFor(100);
  assert.equal(valuesOf(cluster.reply(id)).length, 1);
});
