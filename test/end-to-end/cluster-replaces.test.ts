/** Replaces a dead member, which learns of its removal when it restarts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RunningProcess } from "../support/cli.ts";
import { GrowingCluster, putAndGet } from "../support/growing-cluster.ts";

const FEW: readonly string[] = ["--partitions", "16"];

test("members: a node removed while down exits when it returns, and cannot start again", async () => {
  const cluster = await GrowingCluster.start(3, 4, FEW);
  try {
    await putAndGet(cluster.addresses.slice(0, 3), 50);
    await cluster.apply(["--zone", "n0=a,n1=b,n2=c"]);
    await cluster.running(1).stop("SIGKILL");
    void cluster.join(3);
    await cluster.apply(["--replace", `n1=n3=${cluster.addresses[3]}`]);
    const { code, stdout } = await cluster.layout(["apply", "--remove", "n1"]);
    assert.equal(code, 0);
    assert.match(stdout, /nothing to change/);
    await putAndGet([cluster.addresses[2]!], 50);
    const back = RunningProcess.watch(cluster.argsOf(1));
    assert.equal(await back.ended(), 0, back.stderr);
    assert.match(back.stdout, /^removed n1 from cluster gramme/m);
    const again = RunningProcess.watch(cluster.argsOf(1));
    assert.equal(await again.ended(), 2);
    assert.match(again.stderr, /n1 was removed from cluster gramme.*\n.*ids cannot be reused/);
  } finally {
    await cluster.end();
  }
});
