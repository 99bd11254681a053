/** A Dynamo request ends, and succeeds if its nodes are reachable. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PreparedKeys } from "#src/core/plans/prepare.ts";
import { write } from "#src/core/protocol/messages.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { ReplicaSets } from "#src/core/quorum/replica-set.ts";
import { DynamoCluster } from "../../support/scenarios/dynamo-cluster.ts";
import { KEY, kindOrCode, valuesOf } from "../../support/scenarios/small-cluster.ts";

test("write: one that waits for its keys or for a read ends by its deadline", (t) => {
  let isReading = false;
  t.mock.method(PreparedKeys.prototype, "prepare", function (this: PreparedKeys, now: number) {
    Object.defineProperty(this, "isReading", { value: isReading });
    Object.assign(this, { giveUpAt: () => now + 100, giveUp: () => false });
    return false;
  });
  for (isReading of [false, true]) {
    const cluster = new DynamoCluster();
    const id = cluster.startCommand("a", "incr");
    cluster.runFor(isReading ? 990 : 740);
    assert.equal(cluster.stateOf(id), "open");
    cluster.runFor(10);
    assert.equal(cluster.stateOf(id), isReading ? "QUORUM_NOT_MET" : "OVERLOADED");
  }
});

test("write: a silent replica gets a fallback as soon with a plan as without one", () => {
  const delays = (["newest", "siblings"] as const).map((conflicts) => {
    const cluster = new DynamoCluster({ others: 2, bucket: { conflicts } });
    const [id, startedAt] = [cluster.startPut("a", "x"), cluster.now];
    while (cluster.stateOf(id) === "open") {
      cluster.advance(10);
      cluster.runWithout({ to: "b" }, { to: "c" });
    }
    assert.equal(cluster.stateOf(id), "stored");
    return cluster.now - startedAt;
  });
  assert.equal(delays[0], delays[1]);
});

test("put: a coordinator stores no hint for itself, which no delivery would remove", () => {
  const cluster = new DynamoCluster();
  cluster.at("a").isDiskHeld = true;
  cluster.startPut("a", "x");
  cluster.runFor(1_100);
  cluster.at("a").complete();
  assert.deepEqual(cluster.hints(), []);
});

test("put: a local read level lets it leave a region as soon as no replica there responds", () => {
  const { layout, coordinator } = DynamoCluster.withRegions().at("x").node.subsystems;
  const put = clientRequest({ operation: "put", key: KEY, r: "local-quorum" });
  for (const fault of ["isConnected", "isResponsive"]) {
    const liveness = { isConnected: () => true, isResponsive: () => true };
    const { config, self } = coordinator;
    const sets = new ReplicaSets({ config, self, liveness: liveness as never });
    const coordinators = (): unknown => {
      const set = sets.of(layout, 0, put, layout.catalogue.rulesOf(KEY));
      return "regions" in set && set.regions?.coordinators;
    };
    assert.equal(coordinators(), 0b111);
    Object.assign(liveness, { [fault]: () => false });
    assert.equal(coordinators(), 0b111111);
  }
});

test("get: one that may skip the coordinator leaves an R above N to an operation", () => {
  const cluster = new DynamoCluster({ config: { r: 4 } });
  const { node } = cluster.at("a");
  const row = { partition: node.layout.partitioner.of(KEY), key: KEY };
  assert.equal(node.readLocal(cluster.now, cluster.now, row), undefined);
  assert.equal(kindOrCode(cluster.get("a")), "INVALID_REQUEST");
});

test("session: a read with a majority of the replicas of all regions succeeds", () => {
  const cluster = DynamoCluster.withRegions();
  cluster.putOn("a", "x");
  assert.deepEqual(valuesOf(cluster.get("a", { session: true })), ["x"]);
});

test("replica: the messages that were buffered for one layout take no room from the next", () => {
  const cluster = new DynamoCluster();
  cluster.receive("a", "b", write(99, 2, 0, 1_000, KEY, new Uint8Array(17 * 2 ** 20)));
  cluster.adopt(cluster.ownedBy(2, "abc"));
  cluster.run();
  const layout = cluster.ownedBy(3, "abc");
  cluster.adopt(layout, "ac");
  const id = cluster.startPut("a", "x", { w: 3 });
  cluster.runWithout({ kind: "layout-request" });
  cluster.adopt(layout, "b");
  cluster.run();
  assert.equal(cluster.stateOf(id), "stored");
  cluster.adopt(cluster.ownedBy(4, "abc"), "b");
  assert.equal(cluster.receivers({ kind: "rejected" }), "", "a message was handled twice");
});
