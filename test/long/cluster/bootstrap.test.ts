/**
 * Tests nodes that differ only in their id and address, like StatefulSet pods. They bootstrap a
 * cluster once enough have connected, and later nodes join it.
 */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { test } from "node:test";
import { gramme } from "../../support/clusters/cli.ts";
import { putAndGet, output } from "../../support/clusters/growing-cluster.ts";
import { Pods } from "./pods.ts";

test("bootstrap: three identically configured nodes form a cluster, and a fourth joins it", async () => {
  const pods = await Pods.of(4);
  try {
    const late = pods.start(3);
    await output(late, /present: none; 3 missing: db-0, db-1, db-2/);
    const two = [pods.start(2), pods.start(0)];
    for (const pod of two) await output(pod, /present: db-0, db-2; 1 missing: db-1 /);
    const status = await gramme(["status", "--node", pods.addresses[0]!]);
    assert.equal(status.code, 3, "there is no cluster yet");
    for (const pod of [...two, pods.start(1), late]) await output(pod, /^ready db-\d/m);
    await putAndGet(pods.addresses.slice(3), 50);
    // A node with a data directory starts without waiting. A node without one finds the existing
    // cluster.
    await Promise.all([0, 1, 2, 3].map((number) => pods.kill(number)));
    for (const pod of [1, 2, 3].map((number) => pods.start(number))) {
      await output(pod, /^ready db-\d/m);
      assert.doesNotMatch(pod.stderr, /initial members/);
    }
    await putAndGet(pods.addresses.slice(1, 2), 50);
    rmSync(pods.dirOf(0), { recursive: true });
    await output(pods.start(0), /^ready db-0/m);
    await putAndGet(pods.addresses.slice(0, 1), 50);
  } finally {
    await pods.end();
  }
});
