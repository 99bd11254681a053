/** Corrupts the files of an ordered database while its node is down. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { text } from "gramme/client";
import { corruptText, noise } from "../../support/faults/corrupt-files.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";

const VALUES = Array.from({ length: 200 }, (_, index) => noise(`${index}`, 1_000));

/** The keys share a partition, so the block of a row in the middle contains only rows. */
async function fill(cluster: DurableCluster): Promise<void> {
  await using store = await cluster.connect();
  for (const [index, value] of VALUES.entries()) {
    await store.bucket("b", text, { quorums: "strict" }).put(["p", index], value, { w: "all" });
  }
}

test("durable: rocksdb: a corrupt log record after a kill is reported", async (t) => {
  const args = ["--engine", "rocksdb", ...SMALL_RESERVE];
  const cluster = await DurableCluster.start({ count: 1, args });
  t.after(() => cluster.end());
  await fill(cluster);
  await cluster.kill(0);
  corruptText(join(cluster.directory(0), "rocksdb"), VALUES[100]!);
  await cluster.start(0);
  const { keys, storage } = await cluster.status(0);
  assert.deepEqual([keys, storage!.boot], [100, "restored"]);
  assert.match(storage!.findings, /the database has lost its last 1\d\d commits/);
});

test("durable: lmdb: a row that a corrupt page hides is damaged, not absent", async (t) => {
  const args = ["--engine", "lmdb", ...SMALL_RESERVE];
  const cluster = await DurableCluster.start({ count: 1, args });
  t.after(() => cluster.end());
  {
    await using store = await cluster.connect();
    await store.bucket("b", text, { quorums: "strict" }).put("hidden", "value");
  }
  assert.equal(await cluster.stop(0), 0);
  // This is the end of the row's key in the database. Its leaf entry has other bytes there.
  corruptText(join(cluster.directory(0), "lmdb"), "b/hidden", "\x01");
  await cluster.start(0);
  await eventually("the scrub finds the row", async () => {
    assert.deepEqual((await cluster.status(0)).damagedKeys, ["b/hidden"]);
  });
  await using store = await cluster.connect();
  await assert.rejects(store.bucket("b", text, { quorums: "strict" }).get("hidden"), {
    code: "DAMAGED",
  });
});

for (const engine of ["lmdb", "rocksdb"]) {
  test(`durable: ${engine}: a corrupt row is repaired without a read`, async (t) => {
    const args = ["--engine", engine, "--set", "antiEntropy.intervalMs=5000", ...SMALL_RESERVE];
    const cluster = await DurableCluster.start({ args });
    t.after(() => cluster.end());
    await fill(cluster);
    assert.equal(await cluster.stop(0), 0);
    corruptText(join(cluster.directory(0), engine), VALUES[100]!);
    await cluster.start(0);
    const isRepaired = async (): Promise<void> => {
      const { storage, damagedKeys } = await cluster.status(0);
      assert.ok(storage!.scrub!.damagedRows > 0);
      assert.deepEqual(damagedKeys, []);
    };
    await eventually("the scrub finds the row, and it is repaired", isRepaired, 60_000, 500);
    // Only the repaired node can answer now.
    await cluster.kill(1, 2);
    await using store = await cluster.connect([0]);
    for (const [index, value] of VALUES.entries()) {
      assert.equal(
        await store.bucket("b", text, { quorums: "strict" }).get(["p", index], { r: 1, pr: 1 }),
        value,
      );
    }
  });
}
