/**
 * Injects faults into real nodes, and requires that every surface gives the same verdict, and that
 * the verdict and `safe-to-stop` predict what clients get.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import { FRAGILE_KEY, TroubledCluster } from "../../support/clusters/troubled-cluster.ts";
import { cli, expectVerdict, isSafeToStop, skip, statusOf } from "./verdicts.ts";

async function expectLogged(cluster: TroubledCluster, kind: string, code: string): Promise<void> {
  const count = (): number =>
    cluster.nodes.running(0).entries.filter((each) => each.kind === kind && each["code"] === code)
      .length;
  await eventually(`${kind} ${code}`, async () => assert.ok(count() > 0));
  assert.equal(count(), 1);
}

test("health: full disks", { skip }, async () => {
  await using cluster = await TroubledCluster.start();
  await expectVerdict(cluster, "healthy");
  assert.ok(await isSafeToStop(cluster, 0));

  cluster.fillDisk(2);
  await expectVerdict(cluster, "degraded", "disk-full n2");
  assert.deepEqual(await cluster.probe(), []);
  assert.deepEqual(
    [await statusOf(cluster, "readyz"), await statusOf(cluster, "readyz", 2)],
    [200, 503],
  );
  assert.deepEqual([await isSafeToStop(cluster, 0), await isSafeToStop(cluster, 2)], [false, true]);
  await expectLogged(cluster, "problem-started", "disk-full");

  for (const index of [0, 1]) cluster.fillDisk(index);
  const { nodes } = await expectVerdict(
    cluster,
    "unavailable",
    "writes-blocked",
    "disk-full n0",
    "disk-full n1",
  );
  assert.deepEqual(
    nodes.map(({ stats }) => stats?.disk?.freeBytes),
    [0, 0, 0],
  );
  assert.deepEqual(await cluster.probe(), ["locks put DISK_FULL", "plain put DISK_FULL"]);
  assert.equal(await isSafeToStop(cluster, 0), false);
  assert.equal(await statusOf(cluster, "readyz"), 200, "a load balancer can still send deletes");
  assert.equal((await cli(cluster, "delete", "-b", "plain", "key 0")).code, 0);
  await expectLogged(cluster, "problem-started", "writes-blocked");

  for (const index of [0, 1, 2]) cluster.freeDisk(index);
  await expectVerdict(cluster, "healthy");
  assert.deepEqual(await cluster.probe(), []);
  await expectLogged(cluster, "problem-ended", "writes-blocked");
});

test("health: a key that is damaged on all replicas", { skip }, async () => {
  await using cluster = await TroubledCluster.start();
  await cluster.damageKey();
  await expectVerdict(cluster, "unavailable", "keys-damaged", "rows-damaged n1");
  assert.deepEqual((await cluster.nodes.status(0)).damagedKeys, [`plain/${FRAGILE_KEY}`]);
  const read = await cli(cluster, "get", "-b", "plain", FRAGILE_KEY);
  assert.match(read.stderr, /DAMAGED.*damaged on the disk of .*--discard-damaged/);
  const located = await cli(cluster, "locate", "-b", "plain", FRAGILE_KEY);
  assert.equal(located.stdout.match(/ \? +\? +damaged; /g)?.length, 3, located.stdout);
  const repaired = await cli(cluster, "repair", "--discard-damaged");
  assert.match(repaired.stderr, /discarded 1 key/);
  assert.equal(repaired.code, 0, repaired.stderr);
  const written = await cli(cluster, "put", "-b", "plain", FRAGILE_KEY, "again");
  assert.equal(written.code, 0, written.stderr);
  await expectVerdict(cluster, "healthy");
});
