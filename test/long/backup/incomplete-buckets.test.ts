/** A continuous backup goes on without a node that may have the only copy of a write. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Archive } from "#src/backup/archive/archive.ts";
import { Snapshot } from "#src/backup/archive/snapshot.ts";
import { followBackup } from "#src/backup/archive/take-backup.ts";
import { DirectoryStore } from "#src/backup/storage/directory-store.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { connect } from "gramme/client";
import { newDirectory, restore } from "../../support/backups.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { WITHIN_MS } from "./follower.ts";

test("incomplete buckets: a restore names them and keeps their keys, until a new base", async (t) => {
  const cluster = await LocalCluster.start({ settings: { partitions: 16, request: { w: "one" } } });
  const client = await RemoteClient.connect(cluster.addresses);
  await using db = await connect(cluster.addresses, { requestTimeoutMs: 10_000 });
  const [dir, stop, bases] = [newDirectory(), new AbortController(), new Array<unknown>()];
  const archive = await Archive.openOrCreate(new DirectoryStore(dir), { clusterId: "test" });
  await db.bucket("stock").configure({ kind: "dynamo", quorums: "strict", w: "quorum" });
  const running = followBackup(client, archive, {
    timeoutMs: 10_000,
    baseIntervalMs: 10 * WITHIN_MS,
    retentionMs: 10 * WITHIN_MS,
    signal: stop.signal,
    onBase: ({ incompleteBuckets }) => bases.push(incompleteBuckets),
    onGap: () => bases.push("gap"),
  });
  t.after(async () => {
    stop.abort();
    try {
      await running;
    } finally {
      await client.close();
      await cluster.stop();
    }
  });
  const expectAt = (at: number, names: readonly string[]): Promise<void> =>
    eventually(`the incomplete buckets are [${names.join()}]`, async () => {
      await using snapshot = await Snapshot.load(archive, { at });
      assert.deepEqual(snapshot.incompleteBuckets, names);
    });
  await eventually("the first base", async () => assert.equal(bases.length, 1));
  const before = Date.now();
  await expectAt(before, []);

  await cluster.nodes[2]!.stop();
  await db.bucket("orders").put("during", 1);
  const during = Date.now() + 1_000;
  await expectAt(during, ["default"]);
  await db.bucket("orders").put("later", 1);
  await eventually("a write to default", () => db.put("later", 1, { w: 2 }));
  const { counts, skippedKeys } = (await restore(client, dir, { at: during, exact: true })).keys;
  assert.deepEqual([counts.present, counts.removed], [1, 1]);
  assert.deepEqual(
    skippedKeys.map(({ bucket, reason }) => [bucket, reason]),
    [["default", "unreadable"]],
  );

  // The node keeps its data in memory, so its journal has a hole up to its return.
  await cluster.startNode(2);
  const isComplete = async (): Promise<void> => assert.deepEqual(bases.slice(1).at(-1), []);
  await eventually("a complete base", isComplete, WITHIN_MS);
  await expectAt(Date.now(), []);
  await expectAt(during, ["default"]);
  await expectAt(before, []);
  assert.ok(!bases.includes("gap"));
});
