/** Checks the results that `gramme restore` reports against the data in the cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BackupWriter } from "#src/cli/backup/archive/backup-writer.ts";
import { PartitionCopy } from "#src/cli/backup/archive/partition-copy.ts";
import { restoreBackup } from "#src/cli/backup/archive/restore-backup.ts";
import {
  buildManifest,
  keyRecord,
  newDirectory,
  SMALL_ID,
  valueOf,
} from "#src/cli/backup/archive/small-backup.test.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { RetryingCalls } from "#src/client/scan/retrying-calls.ts";
import { EXPIRING, putDelta } from "#src/core/model/causality/record.ts";
import { expiringPayload } from "#src/core/model/causality/register.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import { open } from "#src/index.ts";
import { gramme } from "../support/cli.ts";
import { done, LocalCluster } from "../support/local-cluster.ts";

const HOUR_MS = 3_600_000;

test("restore: reports changed and deleted keys of every type, and --overwrite rolls them back", async (t) => {
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  const store = await open({ cluster: cluster.addresses });
  t.after(async () => {
    await store.close();
    await cluster.stop();
  });
  const node = ["--node", cluster.addresses[0]!];
  const dir = newDirectory();
  const restore = async (...flags: string[]) => {
    const { code, stdout } = await gramme(["restore", dir, "--json", ...node, ...flags]);
    const { restored, present, skipped, failed } = JSON.parse(stdout);
    assert.equal(failed, 0, stdout);
    return { code, restored, present, ...skipped };
  };
  const none = { restored: 0, present: 0, changed: 0, deleted: 0, expired: 0 };
  const plain = store.bucket<string>("plain");
  const carts = store.bucket<string>("carts", undefined, { mode: "siblings" });
  const locks = store.bucket<string>("locks", undefined, { mode: "linearizable" });
  const snapshot = async () => ({
    plain: await Promise.all(["same", "changed", "deleted", "ttl"].map((key) => plain.get(key))),
    siblings: (await carts.getSiblings("cart")).values,
    count: await plain.counter("count").value(),
    members: await Promise.all(["a", "b"].map((member) => plain.set("set").has(member))),
    locks: [await locks.get("changed"), await locks.get("deleted")],
  });

  for (const key of ["same", "changed", "deleted", "gone"]) await plain.put(key, "old");
  await plain.delete("gone");
  await plain.put("ttl", "old", { ttlMs: HOUR_MS });
  for (const value of ["one", "two"]) await carts.put("cart", value);
  await plain.counter("count").add(5);
  await plain.set("set").add("a");
  for (const key of ["changed", "deleted"]) await locks.put(key, "old", { ttlMs: HOUR_MS });
  const before = await snapshot();
  assert.equal((await gramme(["backup", dir, ...node])).code, 0);
  assert.deepEqual(await restore(), { ...none, code: 0, present: 9 });

  for (const key of ["changed", "gone", "later"]) await plain.put(key, "new");
  await plain.put("ttl", "old");
  await carts.put("cart", "three");
  await plain.counter("count").add(2);
  await plain.set("set").add("b");
  await locks.put("changed", "new");
  const after = await snapshot();
  assert.deepEqual(await restore(), { ...none, code: 7, present: 3, changed: 6 });
  const dryRun = await restore("--overwrite", "--dry-run");
  assert.deepEqual(dryRun, { ...none, code: 0, present: 3, restored: 6 });
  assert.deepEqual(await snapshot(), after);

  // A node that is down prevents tombstone GC, so the cluster still knows these deletes.
  await cluster.nodes[2]!.stop();
  await plain.delete("deleted");
  await locks.delete("deleted");
  const text = await gramme(["restore", dir, "--prefix", "del", ...node]);
  assert.equal(text.code, 7);
  assert.match(text.stdout, /0 restored\n.*\n {2}2 skipped: deleted since the backup/);
  assert.match(text.stderr, /plain\/"deleted" skipped[^]*add --overwrite/);
  assert.deepEqual(await restore("--bucket", "typo"), { ...none, code: 1 });
  const one = await restore("--overwrite", "--bucket", "plain", "--prefix", "del");
  assert.deepEqual(one, { ...none, code: 0, restored: 1 });
  assert.deepEqual(await restore("--overwrite"), { ...none, code: 0, present: 2, restored: 7 });
  assert.deepEqual(await snapshot(), before);
  assert.deepEqual(await restore("--overwrite"), { ...none, code: 0, present: 9 });
  assert.deepEqual([await plain.get("gone"), await plain.get("later")], ["new", "new"]);
  await plain.counter("count").add(1);
  assert.equal(await plain.counter("count").value(), 6);
});

test("restore: merges the entries of one key, and skips expired keys", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(async () => {
    await client.close();
    await cluster.stop();
  });
  const dir = newDirectory();
  const writer = await BackupWriter.create(dir, SMALL_ID);
  // With no buffer, each version of a key becomes an entry of its own.
  const copy = new PartitionCopy(0, writer, 0);
  const expiring = { ...valueOf(1).dots[0]!, kind: EXPIRING };
  const payload = expiringPayload({ ms: 1, tick: 0 }, 2, Uint8Array.of(1));
  for (const entry of [
    keyRecord("twice", valueOf(1, 9)),
    keyRecord("expired", putDelta([], { ...expiring, payload })),
    keyRecord("twice", valueOf(2, 9)),
  ]) {
    copy.add(entry);
    await copy.flushIfFull();
  }
  await copy.end();
  await writer.finish((files) => buildManifest([copy], files));
  const calls = new RetryingCalls(client, { timeoutMs: 5_000 });
  const options = { overwrite: true, onVerified: () => {}, onSent: () => {} };
  const { counts, total } = (await restoreBackup(calls, dir, options)).keys;
  assert.deepEqual([total, counts.restored, counts.expired], [2, 1, 1]);
  const found = await done(client, { operation: "get", key: keyOf("b", "twice") });
  assert.equal(found.kind === "found" && found.siblings.length, 2);
});
