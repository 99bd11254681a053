import assert from "node:assert/strict";
import { test } from "node:test";
import {
  bytesOf,
  SmallCluster,
  valuesOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";

test("liveness: a request does not wait for a disconnected replica", () => {
  const cluster = new SmallCluster();
  cluster.disconnect("a", "c");
  assert.equal(kindOrCode(cluster.put("a", "v")), "stored");
  assert.equal(cluster.at("a").node.openRequests, 0);
  assert.equal(cluster.at("a").node.nextDeadline, undefined);
});

test("liveness: reads avoid a stalled replica long before it is declared dead", () => {
  const cluster = new SmallCluster();
  for (let count = 0; count < 10; count++) {
    cluster.put("a", `${count}`);
    cluster.get("a");
  }
  let silent = 0;
  for (let count = 0; count < 40; count++) {
    cluster.submit("a", { operation: "get" });
    silent += cluster.drop({ kind: "read", to: "b" }).length;
    cluster.run();
    cluster.advance(1);
    cluster.run();
  }
  assert.ok(silent < 15, `${silent} of 40 reads waited for the stalled replica`);
  cluster.finish();
});

test("liveness: a previously stalled replica is used again once it is the faster one", () => {
  const cluster = new SmallCluster();
  for (let count = 0; count < 30; count++) {
    cluster.submit("a", { operation: "put", value: bytesOf(`${count}`) });
    cluster.drop({ to: "b" });
    cluster.run();
  }
  // The requests that were waiting for b time out.
  cluster.finish();
  for (let count = 0; count < 100; count++) {
    cluster.submit("a", { operation: "put", value: bytesOf(`${count}`) });
    const slow = cluster.drop({ to: "c" });
    cluster.run();
    cluster.advance(5);
    cluster.transit.push(...slow);
    cluster.run();
  }
  cluster.submit("a", { operation: "get" });
  assert.deepEqual(
    cluster.waiting({ kind: "read" }).map(({ to }) => to),
    ["b"],
  );
  cluster.finish();
});

test("liveness: replica health changes which nodes are queried, but not ownership", () => {
  const cluster = new SmallCluster();
  const owners = cluster.at("a").node.layout.owners(0);
  cluster.put("a", "v");
  cluster.disconnect("a", "b");
  assert.deepEqual(valuesOf(cluster.get("a")), ["v"]);
  assert.equal(cluster.at("a").node.layout.owners(0), owners);
  const stored = cluster.put("a", "w");
  assert.ok(stored.kind === "stored" && stored.receipt.stored === 0b101);
  cluster.finish();
});
