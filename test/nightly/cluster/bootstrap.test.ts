/** Tests the cases in which nodes must not bootstrap a cluster. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { test } from "node:test";
import { connect } from "gramme/client";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { GrowingCluster, putAndGet, output } from "../../support/clusters/growing-cluster.ts";
import { Pods } from "../../long/cluster/pods.ts";

test("bootstrap: mismatched settings block the bootstrap and are reported", async () => {
  const pods = await Pods.of(3);
  try {
    const first = pods.start(0);
    pods.start(1);
    pods.start(2, ["--replicas", "2"]);
    await output(
      first,
      /db-2 has "3 initial members, 2 replicas of 16 partitions, placed balanced"/,
    );
    await pods.kill(2);
    pods.start(2);
    await output(first, /^ready db-0/m);
  } finally {
    await pods.end();
  }
});

test("bootstrap: a cluster created from a peer list is joined, not bootstrapped again", async () => {
  const args = ["--partitions", "16"];
  const cluster = await GrowingCluster.start(3, 3, args, { isDurable: false });
  let again: RunningProcess | undefined;
  try {
    assert.equal(await cluster.running(1).stop(), 0);
    const [seed = "", listen = ""] = cluster.addresses;
    const own = ["start", "--id", "n1", "--listen", listen];
    again = RunningProcess.watch([...own, "--bootstrap-expect", "3", "--seeds", seed, ...args]);
    await output(again, /^ready n1 /m);
    await putAndGet([listen], 50);
  } finally {
    await again?.stop();
    await cluster.end();
  }
});

test("bootstrap: a busy member still counts as an existing cluster", async () => {
  const pods = await Pods.of(2);
  const alone = ["--bootstrap-expect", "1"];
  try {
    await output(pods.start(0, alone), /^ready db-0/m);
    const crowded = pods.start(1, [...alone, "--set", "limits.clientConnectionsMax=1"]);
    await output(crowded, /^ready db-1/m);
    await pods.kill(0);
    rmSync(pods.dirOf(0), { recursive: true });
    const only = await connect(pods.addresses.slice(1));
    const again = pods.start(0, alone);
    await output(again, /cannot fetch the layout from any member: .*BUSY/);
    await only.close();
    await output(again, /^ready db-0/m);
    assert.match((await gramme(["layout", "--node", pods.addresses[0]!])).stdout, /^db-1 /m);
  } finally {
    await pods.end();
  }
});
