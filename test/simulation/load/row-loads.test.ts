/** A node whose reads are slow holds back each input until its rows are loaded. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import {
  bytesOf,
  kindOrCode,
  SmallCluster,
  valuesOf,
} from "../../support/scenarios/small-cluster.ts";

const OTHER = keyOf("default", "other");

/** Returns a cluster with two keys, of which node `a` has cached none. */
function coldCluster(owners: number): SmallCluster {
  const cluster = new SmallCluster({ owners });
  cluster.put("a", "old");
  cluster.put("a", "other", { key: OTHER });
  cluster.at("a").slowDownReads();
  return cluster;
}

test("row loads: a read of an uncached row does not delay a read of a cached row", () => {
  const cluster = coldCluster(3);
  cluster.submit("a", { operation: "get", key: OTHER });
  cluster.at("a").finishLoads();
  cluster.run();
  for (const coordinator of ["a", "b"]) {
    const [cold, cached] = cluster.submitAll(coordinator, [
      { operation: "get", r: "all", key: keyOf("default", coordinator) },
      { operation: "get", r: "all", key: OTHER },
    ]);
    cluster.run();
    assert.deepEqual(valuesOf(cluster.reply(cached!)), ["other"]);
    assert.ok(!cluster.replies.has(cold!));
    cluster.at("a").finishLoads();
    cluster.run();
    assert.equal(kindOrCode(cluster.reply(cold!)), "not-found");
  }
  cluster.finish();
});

test("row loads: requests of one key keep their order", () => {
  const cluster = coldCluster(1);
  const before = cluster.submit("a", { operation: "get" });
  cluster.submit("a", { operation: "put", value: bytesOf("new") });
  const after = cluster.submit("a", { operation: "get" });
  cluster.runFor(60);
  assert.ok(!cluster.replies.has(after));
  cluster.at("a").finishLoads();
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(before)), ["old"]);
  assert.ok(valuesOf(cluster.reply(after)).includes("new"));
  cluster.finish();
});

test("row loads: a write whose load is late is rejected within its timeout", () => {
  for (const timeoutMs of [200, 0]) {
    const cluster = coldCluster(3);
    const put = cluster.submit("a", { operation: "put", value: bytesOf("new"), timeoutMs });
    cluster.runFor(0.6 * (timeoutMs || 1_000));
    assert.equal(kindOrCode(cluster.reply(put)), "OVERLOADED");
    cluster.at("a").finishLoads();
    cluster.run();
    assert.deepEqual(cluster.at("a").values(), ["old"]);
    cluster.finish();
  }
});

test("row loads: an overloaded disk goes on doing useful work", () => {
  const [loadsPerStep, steps] = [8, 600];
  const cluster = coldCluster(1);
  let keyCount = 0;
  const outcomes: Record<string, number> = {};
  let open: number[] = [];
  for (let step = 0; step < steps; step++) {
    // Cold requests arrive at three times the disk's rate.
    for (let count = 0; count < 3 * loadsPerStep; count++) {
      open.push(cluster.submit("a", { operation: "get", key: keyOf("default", `${keyCount++}`) }));
    }
    cluster.runFor(10);
    cluster.at("a").finishLoads(loadsPerStep);
    cluster.run();
    for (const id of open.filter((each) => cluster.replies.has(each))) {
      const outcome = kindOrCode(cluster.reply(id));
      outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
    }
    open = open.filter((each) => !cluster.replies.has(each));
  }
  assert.deepEqual(Object.keys(outcomes), ["not-found", "OVERLOADED"]);
  const served = outcomes["not-found"]! / (loadsPerStep * steps);
  assert.ok(served > 0.9 && served <= 1, `${served} of the loads served a request`);
  const cached = cluster.submit("a", { operation: "get", key: keyOf("default", "0") });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(cached)), "not-found");
  cluster.at("a").finishLoads();
  cluster.finish();
});
