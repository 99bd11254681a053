/**
 * Scripted situations of a handover. `test/simulation/consistency/handover.test.ts` has busy
 * clients.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "#src/core/base/deadlines.ts";
import { Random } from "#src/core/base/random.ts";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import { tupleKeyOf } from "#src/core/model/ring/tuple.ts";
import { decodeRangeResult, RANGE_END } from "#src/core/protocol/range.ts";
import { Handover } from "#src/core/replication/handover/handover.ts";
import {
  bytesOf,
  kindOrCode,
  SmallCluster,
  textOf,
  valuesOf,
} from "../../support/scenarios/small-cluster.ts";

test("handover: a request before the first connection does not waive a grant", () => {
  const { layout } = new SmallCluster().at("a").node;
  const handover = new Handover({
    self: nodeId("a"),
    config: { requestTimeoutMs: 1_000 },
    effects: { send: () => {} },
    deadlines: new DeadlineWheel(),
    random: new Random(1),
    layout: () => layout,
    latencyMs: () => 1,
    busyRoles: () => new Set(),
  });
  const waiter = { needs: (peer: string) => peer === "b", asks: () => false, onGrant: () => {} };
  assert.equal(handover.claim(600, 0, waiter), -Infinity);
  handover.onPeerUp(700, nodeId("c"));
  assert.equal(handover.claim(701, 0, waiter), 700, "b may still be the coordinator");
});

test("handover: a read of the previous coordinator shows nothing of an overwrite that the replicas refuse", () => {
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

test("handover: a read of all replicas shows nothing of an overwrite that the replicas refuse", () => {
  const cluster = new SmallCluster();
  cluster.putWithoutA("old");
  cluster.submit("a", { operation: "put", value: bytesOf("new") });
  cluster.deliver({ from: "a" });
  assert.deepEqual(valuesOf(cluster.get("b", { r: "all" })), ["old"]);
  assert.deepEqual(valuesOf(cluster.get("b", { r: "all" })), ["new"]);
});

test("handover: a range shows nothing of an overwrite that the replicas refuse", () => {
  const cluster = new SmallCluster();
  const key = tupleKeyOf("orders", ["ada", 1]);
  cluster.putWithoutA("old", key);
  cluster.submit("a", { operation: "put", key, value: bytesOf("new") });
  const body = { from: "", to: RANGE_END, reverse: false, limit: 10 };
  const outcome = cluster.do("a", {
    operation: "range",
    key: tupleKeyOf("orders", ["ada"]),
    body,
  });
  assert.ok(outcome.kind === "result");
  assert.deepEqual(decodeRangeResult(outcome.result)!.entries[0]!.values.map(textOf), ["old"]);
});

test("handover: a write with a short timeout does not replace a coordinator that pauses", () => {
  const cluster = new SmallCluster();
  const id = cluster.submit("b", { operation: "put", timeoutMs: 50, forwarded: true });
  cluster.runFor(100, "a");
  assert.equal(kindOrCode(cluster.reply(id)), "OVERLOADED");
});
