/** Tests layout changes with members that lose their state or die. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RunningProcess } from "../../support/clusters/cli.ts";
import { GrowingCluster, putAndGet, output } from "../../support/clusters/growing-cluster.ts";

const FEW: readonly string[] = ["--partitions", "16"];

test("members: an in-memory member learns the current members after a restart", async () => {
  const cluster = await GrowingCluster.start(3, 4, [...FEW], { isDurable: false });
  try {
    void cluster.launch(3);
    await cluster.apply(["--add", `n3=${cluster.addresses[3]}`]);
    await putAndGet(cluster.addresses.slice(0, 3), 50);
    assert.equal(await cluster.running(1).stop(), 0);
    await cluster.start(1);
    await output(cluster.running(1), /The cluster has 4 nodes/);
    assert.equal(await cluster.running(3).stop(), 0);
    await output(cluster.launch(3), /^ready n3/m);
    await putAndGet([cluster.addresses[1]!], 50);
  } finally {
    await cluster.end();
  }
});

test("members: layout apply stops waiting when all nodes are down", async () => {
  const cluster = await GrowingCluster.start(1, 2, FEW);
  try {
    const add = ["--add", `n1=${cluster.addresses[1]!}`];
    await cluster.apply([...add, "--no-wait"]);
    const node = ["--node", cluster.addresses[0]!];
    const watching = RunningProcess.watch(["layout", "apply", ...add, ...node]);
    await output(watching, /0 of 0 keys; blocked/);
    await cluster.running(0).stop("SIGKILL");
    assert.equal(await watching.ended(), 3);
    assert.match(watching.stderr, /all nodes stopped responding/);
  } finally {
    await cluster.end();
  }
});
