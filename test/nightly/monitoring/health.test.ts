/** Checks the verdict of every surface after combined faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { text } from "gramme/client";
import { gramme } from "../../support/clusters/cli.ts";
import { DurableCluster } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { TroubledCluster } from "../../support/clusters/troubled-cluster.ts";
import { cli, expectVerdict, isSafeToStop, skip } from "../../long/monitoring/verdicts.ts";

test("health: a dead node, alone and with a full disk", { skip }, async () => {
  await using cluster = await TroubledCluster.start();
  await cluster.nodes.kill(2);
  assert.deepEqual(await cluster.probe(), []);
  const { repair } = await expectVerdict(cluster, "degraded", "node-down n2", "hints-waiting n2");
  assert.ok(repair.verified <= repair.pairs / 3 && repair.verifiedMs.every((ms) => ms === null));
  assert.equal(await isSafeToStop(cluster, 0), false);
  assert.match(
    (await cli(cluster, "status")).stdout,
    /node-down +n2 is down.*\n.*100 %.*Start the/,
  );
  await cluster.nodes.start(2);
  await expectVerdict(cluster, "healthy");

  await cluster.nodes.kill(2);
  cluster.fillDisk(1);
  await expectVerdict(cluster, "unavailable", "writes-blocked");
  assert.deepEqual(await cluster.probe(), ["locks put DISK_FULL", "plain put DISK_FULL"]);
});

test("health: two lost disks make linearizable keys wait for an operator", { skip }, async () => {
  await using cluster = await TroubledCluster.start();
  await cluster.loseDisks(1, 2);
  const { problems } = await expectVerdict(cluster, "unavailable", "logs-lost");
  assert.match(problems[0]!.nextStep, /gramme commit-log-recovery force/);
  const failures = await cluster.probe();
  assert.ok(
    failures.length > 0 && failures.every((each) => each.startsWith("locks")),
    failures.join(),
  );
  assert.equal(await isSafeToStop(cluster, 0), false);
  assert.equal((await cli(cluster, "commit-log-recovery", "force", "--yes")).code, 0);
  await expectVerdict(cluster, "healthy");
  assert.deepEqual(await cluster.probe(), []);
});

test("health: a node that restarts with too little memory is not ready, and fails no write", async () => {
  const [http = ""] = (await freePorts(1)).map(at);
  const cluster = await DurableCluster.start({
    ownArgs: (index) => (index === 2 ? ["--http", http] : []),
    dirOf: () => undefined,
  });
  try {
    await using store = await cluster.connect();
    const bucket = store.bucket("large", text);
    const value = "x".repeat(500_000);
    for (let key = 0; key < 14; key++) await bucket.put(`${key}`, value, { timeoutMs: 10_000 });
    assert.equal(await cluster.stop(2), 0);
    await cluster.start(2, ["--max-memory", "16MiB"]);
    // The last values can reach the node's rows a moment after its refill has ended.
    await eventually("the node is not ready", async () => {
      const ready = await fetch(`http://${http}/readyz`);
      assert.equal(ready.status, 503);
      assert.match(await ready.text(), /--max-memory/);
    });
    await using direct = await cluster.connect([2]);
    for (let key = 0; key < 20; key++) await direct.put(`${key}`, "v", { timeoutMs: 10_000 });
    const { stdout } = await gramme(["safe-to-stop", "n1", "--node", cluster.addresses[0]!]);
    assert.match(stdout, /not safe[^]*n2 is out of memory/);
  } finally {
    await cluster.end();
  }
});
