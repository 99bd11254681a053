/** Replaces a dead member, which learns of its removal when it restarts and then joins again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { GrowingCluster, output, putAndGet } from "../../support/clusters/growing-cluster.ts";

const FEW: readonly string[] = ["--partitions", "16"];

test("members: a node removed while down exits when it returns, and can be added again", async () => {
  const cluster = await GrowingCluster.start(3, 4, FEW);
  try {
    await putAndGet(cluster.addresses.slice(0, 3), 50);
    await cluster.apply(["--zone", "n0=a,n1=b,n2=c"]);
    await cluster.running(1).stop("SIGKILL");
    void cluster.launch(3);
    await cluster.apply(["--replace", `n1=n3=${cluster.addresses[3]}`]);
    const { code, stdout } = await cluster.layout(["apply", "--remove", "n1"]);
    assert.equal(code, 0);
    assert.match(stdout, /nothing to change/);
    await putAndGet([cluster.addresses[2]!], 50);
    const back = RunningProcess.watch(cluster.argsOf(1));
    assert.equal(await back.ended(), 0, back.stderr);
    assert.match(back.log, /n1 was removed from cluster gramme/m);
    const again = cluster.launch(1);
    await output(again, /n1 is not a member of cluster gramme yet; .* --add n1=/);
    await cluster.apply(["--add", `n1=${cluster.addresses[1]}@d`]);
    await output(again, /the data from before its removal was moved to .*log\.quarantine-1/);
    await output(again, /^ready n1 /m);
    assert.equal(await again.stop(), 0);
    await cluster.start(1);
    assert.match((await cluster.layout(["show"])).stdout, /^n1 .* up$/m);
    const verdict = await gramme(["safe-to-stop", "n1", "--node", cluster.addresses[0]!]);
    assert.match(verdict.stdout, /^n1 is (not )?safe to stop/);
    await cluster.apply(["--remove", "n1"]);
    assert.equal(await cluster.ended(1), 0);
    assert.deepEqual((await cluster.layoutJson(["show"]))["removed"], ["n1", "n1~2"]);
  } finally {
    await cluster.end();
  }
});
