/**
 * Hedged reads: one extra replica is queried when the first takes longer than its typical latency.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeConfig } from "#src/core/protocol/config.ts";
import { SmallCluster, valuesOf, kindOrCode } from "../../support/scenarios/small-cluster.ts";

/** Returns a cluster in which every replica has responded to reads from `a` in the given time. */
function clusterWith(typicalMs: number, config: Partial<NodeConfig> = {}): SmallCluster {
  const cluster = new SmallCluster({ config: { speculativeReadDelayMs: 50, ...config } });
  cluster.put("a", "x");
  answerAll(cluster, typicalMs, 80);
  return cluster;
}

/** Runs `count` reads to which every replica responds after `afterMs`. */
function answerAll(cluster: SmallCluster, afterMs: number, count: number): void {
  for (let round = 0; round < count; round++) {
    cluster.submit("a", { operation: "get", r: "all" });
    cluster.deliver({ kind: "read" });
    cluster.advance(afterMs);
    cluster.run();
  }
}

/** Starts a read that gets no responses, and returns the times at which extra reads are sent. */
function extraReadTimes(cluster: SmallCluster, withinMs: number): number[] {
  cluster.submit("a", { operation: "get" });
  cluster.drop({ kind: "read" });
  const times: number[] = [];
  for (let ms = 1; ms <= withinMs; ms++) {
    cluster.advance(1);
    for (const _read of cluster.drop({ kind: "read" })) times.push(ms);
  }
  return times;
}

test("hedge: queries one more replica shortly after the typical latency", () => {
  const cluster = clusterWith(4);
  const times = extraReadTimes(cluster, 100);
  assert.equal(times.length, 1, times.join());
  assert.ok(times[0]! >= 4 && times[0]! <= 6, times.join());
  assert.equal(cluster.at("a").eventsOf("hedge-sent").length, 1);
  assert.equal(cluster.at("a").eventsOf("speculative-read-sent").length, 0);
});

test("hedge: with five replicas, hedges to one and queries the rest at speculativeReadDelayMs", () => {
  const cluster = new SmallCluster({ owners: 5, config: { speculativeReadDelayMs: 50 } });
  answerAll(cluster, 4, 80);
  const [first, ...rest] = extraReadTimes(cluster, 100);
  assert.ok(first! >= 4 && first! <= 6, `${first}`);
  assert.deepEqual(rest, [50]);
});

test("hedge: its response counts and is reported as a win", () => {
  const cluster = clusterWith(4);
  const id = cluster.submit("a", { operation: "get" });
  const [slow] = cluster.drop({ kind: "read" });
  cluster.advance(10);
  const [hedge] = cluster.waiting({ kind: "read" });
  assert.notEqual(hedge!.to, slow!.to);
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  const won = cluster.at("a").eventsOf("hedge-won");
  assert.deepEqual(
    won.map(({ peer }) => peer),
    [hedge!.to],
  );
  cluster.transit.push(slow!);
  cluster.finish();
});

test("hedge: is not reported as a win when the first replica responds first", () => {
  const cluster = clusterWith(4);
  const id = cluster.submit("a", { operation: "get" });
  const [slow] = cluster.drop({ kind: "read" });
  cluster.advance(10);
  const [hedge] = cluster.drop({ kind: "read" });
  cluster.transit.push(slow!);
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  cluster.transit.push(hedge!);
  cluster.finish();
  assert.equal(cluster.at("a").eventsOf("hedge-won").length, 0);
});

test("hedge: waits at least 1 ms, or speculativeReadDelayMs if the latency is unknown", () => {
  assert.deepEqual(extraReadTimes(clusterWith(0), 100), [1]);
  assert.deepEqual(
    extraReadTimes(new SmallCluster({ config: { speculativeReadDelayMs: 50 } }), 100),
    [50],
  );
});

test("hedge: waits for speculativeReadDelayMs if hedgeRatio is 0 or the budget is spent", () => {
  assert.deepEqual(extraReadTimes(clusterWith(4, { hedgeRatio: 0 }), 100), [50]);
  const cluster = clusterWith(4, { hedgeRatio: 0.001, requestTimeoutMs: 60 });
  const all = Array.from({ length: 30 }, () => {
    const [first] = extraReadTimes(cluster, 100);
    answerAll(cluster, 4, 20);
    return first!;
  });
  assert.ok(all.slice(0, 20).every((ms) => ms < 50));
  assert.deepEqual(all.slice(20), Array(10).fill(50));
  assert.equal(cluster.at("a").eventsOf("hedge-sent").length, 20);
});

test("hedge: a node under load does not hedge", () => {
  const cluster = clusterWith(4, { inFlightMax: 4 });
  for (let count = 0; count < 3; count++) cluster.submit("a", { operation: "get" });
  cluster.drop();
  cluster.advance(49);
  assert.equal(cluster.waiting({ kind: "read" }).length, 0);
  cluster.advance(1);
  assert.equal(cluster.waiting({ kind: "read" }).length, 3);
});

test("hedge: is not sent when all replicas were already queried", () => {
  const cluster = clusterWith(4);
  assert.equal(kindOrCode(cluster.get("a", { r: "all" })), "found");
  cluster.submit("a", { operation: "get", r: "all" });
  cluster.drop();
  cluster.advance(40);
  assert.equal(cluster.at("a").eventsOf("hedge-sent").length, 0);
});
