import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import { bytesOf, kindOrCode, SmallCluster } from "../../support/scenarios/small-cluster.ts";

/** Returns a cluster with the strongest stall on `a`: one write per millisecond at three nodes. */
function stalledCluster(inFlightMax = 4_096, owners = 3): SmallCluster {
  const cluster = new SmallCluster({ owners, config: { inFlightMax } });
  const { node } = cluster.at("a");
  for (let level = 1; level <= 5; level++) {
    node.subsystems.background.job("storage").setBacklog(level);
    cluster.runFor(1_000);
    node.subsystems.load.report(cluster.now);
  }
  return cluster;
}

function submitPuts(cluster: SmallCluster, count: number): number[] {
  return Array.from({ length: count }, (_, index) => {
    const key = keyOf("default", `k${index}`);
    return cluster.submit("a", { operation: "put", key, value: bytesOf("v"), timeoutMs: 100 });
  });
}

test("write stall: writes wait their turn, and reads do not", () => {
  const cluster = stalledCluster();
  const puts = submitPuts(cluster, 50);
  assert.equal(kindOrCode(cluster.get("a")), "not-found");
  cluster.runFor(20);
  const done = puts.filter((id) => cluster.replies.has(id)).length;
  assert.ok(done > 10 && done < 30, `${done} writes in 20 ms`);
  cluster.runFor(40);
  for (const id of puts) assert.equal(kindOrCode(cluster.reply(id)), "stored");
  cluster.finish();
});

test("write stall: a write that cannot meet its deadline is rejected and has no effect", () => {
  const cluster = stalledCluster();
  const last = cluster.reply(submitPuts(cluster, 100).at(-1)!);
  assert.ok(last.kind === "failed" && last.code === "OVERLOADED");
  assert.match(last.detail, /background work/);
  cluster.runFor(200);
  assert.deepEqual(cluster.at("a").values(keyOf("default", "k99")), []);
  cluster.finish();
});

test("write stall: waiting writes leave half of the in-flight limit for reads", () => {
  const cluster = stalledCluster(20);
  const last = cluster.reply(submitPuts(cluster, 50).at(-1)!);
  assert.equal(kindOrCode(last), "OVERLOADED");
  assert.equal(kindOrCode(cluster.get("a")), "not-found");
  cluster.runFor(200);
  cluster.finish();
});

test("write stall: a waiting write is dropped when its client disconnects", () => {
  const cluster = stalledCluster();
  const id = submitPuts(cluster, 50).at(-1)!;
  cluster.at("a").node.abandon(cluster.now, new Set([id]));
  cluster.runFor(200);
  assert.deepEqual(cluster.at("a").values(keyOf("default", "k49")), []);
  cluster.finish();
});

test("write stall: reads and writes that no longer wait do not keep a write from waiting", () => {
  const cluster = stalledCluster(20);
  for (let round = 0; round < 5; round++) {
    cluster.at("a").node.abandon(cluster.now, new Set(submitPuts(cluster, 8)));
    cluster.runFor(200);
    for (let count = 0; count < 12; count++) {
      cluster.submit("a", { operation: "get", key: keyOf("default", "absent") });
    }
    const puts = submitPuts(cluster, 6);
    cluster.runFor(200);
    for (const id of puts) assert.equal(kindOrCode(cluster.reply(id)), "stored");
  }
  cluster.finish();
});

test("write stall: each node of a larger cluster admits fewer writes", () => {
  const [three, six] = [3, 6].map((owners) => {
    const cluster = stalledCluster(4_096, owners);
    for (let count = 0; count < 10; count++) {
      cluster.at("a").node.subsystems.background.onClientWrite(cluster.now, 0);
    }
    return cluster.at("a").node.subsystems.background.writeDelayMs(cluster.now);
  });
  assert.deepEqual([three, six], [9, 19]);
});
