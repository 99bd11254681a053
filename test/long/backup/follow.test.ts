/** Runs `gramme backup --follow` and `gramme restore --at` as real processes. */
import assert from "node:assert/strict";
import { cpSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Archive } from "#src/backup/archive/archive.ts";
import { lostRows } from "#src/backup/archive/manifest.ts";
import { followBackup } from "#src/backup/archive/take-backup.ts";
import { DirectoryStore } from "#src/backup/storage/directory-store.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { backupAgeMs } from "#src/core/node/reports/journal-totals.ts";
import { open } from "gramme";
import { connect } from "gramme/client";
import { newDirectory } from "../../support/backups.ts";
import { gramme, grammeJson } from "../../support/clusters/cli.ts";
import { copyBackend } from "../../support/copy-backend.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster, put } from "../../support/clusters/local-cluster.ts";
import { withRows } from "../../support/partition-rows.ts";
import { follow, type Period, periodsOf, WITHIN_MS } from "./follower.ts";

/** GC aborts a request that lasts for two epochs, so an epoch is as long as the default timeout. */
const QUICK_GC = { partitions: 16, tombstones: { gcEpochMs: 1_000, gcIntervalMs: 50 } };

test("follow: a gap ends a period, and the retention prunes old periods", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  const [dir, node] = [newDirectory(), ["--node", cluster.addresses[0]!]];
  const cli = (...args: string[]) => grammeJson([...args, ...node]);
  await cli("put", "a", "1");
  const first = await follow(t, dir, ...node);
  await cli("bucket", "set", "default", "--ttl", "1h");
  const early = await eventually("the settings are archived", async () => {
    const { moment, settings } = await cli("restore", dir, "--dry-run");
    assert.deepEqual(settings, [{ bucket: "default", result: "present" }]);
    return String(moment);
  });
  await cli("put", "b", "2");
  await cli("bucket", "set", "default", "--ttl", "2h");
  assert.equal(await first.stop(), 0, first.stderr);
  assert.equal((await grammeJson(["verify", dir]))["keys"], 2);

  // The node keeps its data in memory, so the restart loses its journal.
  await cluster.nodes[0]!.stop();
  const during = new Date().toISOString();
  await cluster.startNode(0);
  const second = await follow(t, dir, ...node);
  assert.equal(await second.stop(), 0, second.stderr);
  assert.match(second.stderr, /the journal has a gap/);
  const periods = (await periodsOf(dir)).map(({ from, to }) => `${from} to ${to}`);
  assert.equal(periods.length, 2);
  for (const at of [during, "2020-01-01T00:00Z", "2200-01-01 00:00+01:00"]) {
    const { code, stderr } = await gramme(["restore", dir, "--at", at, ...node]);
    assert.equal(code, 2, stderr);
    assert.ok(stderr.includes(`recoverable period: ${periods.join(", ")}`), stderr);
  }
  const newest = await gramme(["restore", dir, ...node]);
  assert.match(newest.stderr, /has 1 keys before its last gap, and 0 after it.*--at/s);
  for (const at of ["2026-03-01T14:30:00", "2026-02-30T00:00Z", "yesterday"]) {
    assert.match((await gramme(["verify", dir, "--at", at])).stderr, /a time with a zone/);
  }
  assert.equal((await grammeJson(["verify", dir, "--at", early]))["keys"], 1);
  assert.equal((await cli("restore", dir, "--at", early))["restored"], 1);
  assert.deepEqual((await cli("bucket", "show", "default"))["settings"], {
    kind: "dynamo",
    ttlMs: 3_600_000,
  });

  // Only verify reads a period other than the one that is restored.
  rmSync(join(dir, "00000001-journal-00000001"));
  assert.match((await gramme(["verify", dir])).stdout, /00000001-journal-00000001 is missing/);

  const third = await follow(t, dir, "--base-interval", "1s", "--retention", "1s", ...node);
  await eventually("the pruning of a base in the current chain", async () => {
    const names = readdirSync(dir);
    assert.ok(!names.some((name) => /^00000001|^00000002-journal-00000001/.test(name)));
  });
  assert.equal(await third.stop(), 0, third.stderr);
  const { keys, periods: kept } = await grammeJson(["verify", dir]);
  assert.deepEqual([keys, (kept as Period[]).length], [1, 1]);
  assert.equal((await gramme(["backup", newDirectory(), "--retention", "1d", ...node])).code, 2);
});

test("follow: an unreadable key does not discard a base backup", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close().then(() => cluster.stop()));
  for (const name of ["good", "bad"]) await put(client, name, Uint8Array.of(1));
  const gateway = copyBackend(client, async (node, request, timeoutMs) => {
    const response = await client.copy(node, request, timeoutMs);
    if (response.kind !== "blocks-response") return response;
    const bad = { key: keyOf("default", "bad"), record: new Uint8Array() };
    return withRows(response, (row) => (row.key === bad.key ? bad : row));
  });
  const [dir, stop, lost] = [newDirectory(), new AbortController(), new Array<string>()];
  const archive = await Archive.openOrCreate(new DirectoryStore(dir), { clusterId: "test" });
  await followBackup(gateway, archive, {
    timeoutMs: 10_000,
    baseIntervalMs: WITHIN_MS,
    retentionMs: WITHIN_MS,
    signal: stop.signal,
    onBase: (manifest) => {
      lost.push(...lostRows(manifest).map(({ key }) => key));
      stop.abort();
    },
  });
  assert.deepEqual(lost, ["bad"]);
  const { code, stdout } = await gramme(["verify", dir]);
  assert.equal(code, 0);
  assert.match(stdout, /recoverable from [^]*1 key,[^]*lacks 1 row that no replica could read/);
});

test("follow: the node expects a backup that is stopped before its first base", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close().then(() => cluster.stop()));
  const store = new DirectoryStore(newDirectory());
  await followBackup(client, await Archive.openOrCreate(store, { clusterId: "test" }), {
    timeoutMs: 10_000,
    baseIntervalMs: WITHIN_MS,
    retentionMs: WITHIN_MS,
    signal: AbortSignal.abort(),
    onBase: () => assert.fail(),
  });
  assert.notEqual(backupAgeMs(cluster.nodes[0]!.status().journals), null);
});

test("follow: archives a key that is restored after its tombstone is gone", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: QUICK_GC });
  t.after(() => cluster.stop());
  const [dir, node] = [newDirectory(), ["--node", cluster.addresses[0]!]];
  await using db = await connect(cluster.addresses);
  await db.configure({ journal: { retentionMs: WITHIN_MS } });
  await db.put("ada", 1);
  const running = await follow(t, dir, ...node);
  const [{ to: at }] = (await periodsOf(dir)) as [Period];
  await db.delete("ada");
  using feed = db.changes({ consumer: "indexer" });
  await feed.start();
  await eventually("tombstone GC", async () => {
    assert.equal(cluster.nodes[0]!.host.row(keyOf("default", "ada")), undefined);
  });
  const restored = await grammeJson(["restore", dir, "--at", at, ...node]);
  assert.equal(restored["restored"], 1);
  assert.equal(await running.stop(), 0, running.stderr);
  assert.equal((await grammeJson(["verify", dir]))["keys"], 1);

  await grammeJson(["restore", dir, "--at", at, "--exact", ...node]);
  assert.equal(await db.removeConsumer("indexer"), true, "the restore has kept the consumer");
});

test("follow: a new cluster gets the dead letters, but not the cursor, of a consumer", async (t) => {
  const [lost, spare] = [
    await LocalCluster.start({ count: 1 }),
    await LocalCluster.start({ count: 1 }),
  ];
  t.after(() => Promise.all([lost.stop(), spare.stop()]));
  await using store = await connect(lost.addresses);
  const db = store.bucket("jobs");
  await db.configure({ journal: { retentionMs: WITHIN_MS } });
  const options = { untilCaughtUp: true, retries: 0, onError: () => {} };
  const failAt = async (key: string, length: number): Promise<void> => {
    await db.put(key, "x".repeat(length));
    await db.consume("worker", () => assert.fail(), { ...options, snapshot: true });
  };
  const dir = newDirectory();
  await failAt("in the base", 1);
  const running = await follow(t, dir, "--node", lost.addresses[0]!);
  await failAt("in the journal", 300_000);
  assert.equal(await running.stop(), 0, running.stderr);
  await grammeJson(["restore", dir, "--node", spare.addresses[0]!]);

  await using other = await connect(spare.addresses);
  const restored = other.bucket("jobs");
  const queue = await restored.consumerQueue("worker");
  for await (const { key } of queue.list("dead")) await queue.replay(key);
  // The restored markers are those of the old consumer, so they hide no key from the new one.
  const seen: number[] = [];
  await restored.consume("worker", ({ value }) => seen.push((value as string).length), {
    ...options,
    snapshot: true,
  });
  assert.deepEqual(
    seen.toSorted((a, b) => a - b),
    [1, 1, 300_000, 300_000],
  );
  for await (const { key } of queue.list("dead")) assert.fail(String(key));
});

test("follow: a location refuses another embedded store", async (t) => {
  const [dir, first, second] = [newDirectory(), newDirectory(), newDirectory()];
  for (const dataDir of [first, second]) {
    await using db = await open({ dataDir });
    await db.put("a", dataDir);
  }
  await grammeJson(["backup", dir, "--data-dir", first]);
  const { code, stderr } = await gramme(["backup", dir, "--follow", "--data-dir", second]);
  assert.equal(code, 5);
  assert.match(stderr, /holds a backup of another data directory/);
  const moved = newDirectory();
  cpSync(first, moved, { recursive: true });
  const running = await follow(t, dir, "--data-dir", moved);
  assert.equal(await running.stop(), 0, running.stderr);
});
