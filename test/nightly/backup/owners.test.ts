/** Tests how a backup reads replicas: all or one, with corrupt rows, and across restarts. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { sumOf } from "#src/backup/archive/manifest.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { EMPTY_CONTEXT } from "#src/core/model/causality/context.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { putDelta, REGISTER } from "#src/core/model/causality/record.ts";
import { keyOf, userKeyOf } from "#src/core/model/keys/key.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import { backUp, declareDynamo, newDirectory, restore } from "../../support/backups.ts";
import { copyBackend } from "../../support/copy-backend.ts";
import {
  done,
  get,
  LocalCluster,
  put,
  QUICK_LIMITS,
} from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { withRows } from "../../support/partition-rows.ts";

const TIMEOUT_MS = 2_000;

test("backup: includes a record that only one replica has, unless it reads a single replica", async () => {
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  const key = keyOf("default", "lonely");
  const last = client.layout().ownersOf(key)[2]!;
  const dot = { high: 9, low: 9, epoch: 1, n: 1, kind: REGISTER, path: "" };
  const record = encodeRecord(putDelta(EMPTY_CONTEXT, { ...dot, payload: Uint8Array.of(0, 5) }));
  const records = [{ key, record }];
  const response = await client.copy(
    last,
    { kind: "merge-request", epoch: 1, records },
    TIMEOUT_MS,
  );
  assert.equal(response.kind, "merge-response");
  assert.equal((await backUp(client, "one")).keys, 0);
  const { dir, manifest } = await backUp(client);
  assert.equal(sumOf(manifest, "keys"), 1);
  const other = await LocalCluster.start({ settings: { partitions: 16 } });
  const target = await RemoteClient.connect(other.addresses);
  const report = await restore(target, dir);
  assert.deepEqual(report.byReplicaCount, [0, 0, 0, 1]);
  assert.equal((await done(target, { operation: "get", key, r: "all" })).kind, "found");
  await target.close();
  await other.stop();
  await client.close();
  await cluster.stop();
});

test("backup: unreadable rows are counted and listed", async () => {
  const dataDir = newDirectory();
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16, dataDir } });
  const { host } = cluster.nodes[0]!;
  for (const name of ["a", "b", "c"]) await put(host, name, Buffer.from(`the value of ${name}`));
  await cluster.stop();
  const path = join(dataDir, "log", "segment-0000000001.log");
  const bytes = fs.readFileSync(path);
  bytes[bytes.indexOf("the value of b")]! ^= 1;
  fs.writeFileSync(path, bytes);
  await cluster.startNode(0);
  const client = await RemoteClient.connect(cluster.addresses);
  const { manifest } = await backUp(client);
  assert.equal(sumOf(manifest, "keys"), 2);
  assert.equal(sumOf(manifest, "damaged"), 1);
  const { partition: _, ...row } = manifest.damagedRows[0]!;
  const key = { bucket: "default", key: "b", encoding: "utf8" };
  assert.deepEqual(row, { node: "n1", ...key, isSaved: false });
  await client.close();
  await cluster.stop();
});

test("backup: continues a partition if its node restarts midway", async () => {
  const dataDir = newDirectory();
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16, dataDir } });
  const { host } = cluster.nodes[0]!;
  for (let i = 0; i < 30; i++) await put(host, `{same}${i}`, new Uint8Array(100_000));
  const client = await RemoteClient.connect(cluster.addresses);
  let restarts = 0;
  const gateway = copyBackend(client, async (node, request, timeoutMs) => {
    const isMidway =
      request.kind === "rows-request" &&
      request.message.kind === "stream-credit" &&
      request.message.storedCount > 0;
    if (isMidway && restarts === 0) {
      restarts++;
      await cluster.nodes[0]!.stop();
      await cluster.startNode(0);
    }
    return client.copy(node, request, timeoutMs);
  });
  const { manifest } = await backUp(gateway);
  assert.equal(restarts, 1);
  assert.equal(sumOf(manifest, "keys"), 30);
  await client.close();
  await cluster.stop();
});

test("backup: siblings too large for one request are restored in fragments", async () => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  const { host } = cluster.nodes[0]!;
  await declareDynamo(client, "default", "siblings");
  const key = keyOf("default", "long");
  const value = new Uint8Array(9 * 1024 * 1024);
  for (let i = 0; i < 3; i++) {
    value[0] = i;
    const request = { operation: "put", key, value: value.slice() } as const;
    assert.equal((await done(host, request)).kind, "stored");
  }
  await put(host, "short", Uint8Array.of(1));
  const { dir, manifest } = await backUp(client);
  assert.equal(sumOf(manifest, "keys"), 2);
  const other = await LocalCluster.start({ count: 1 });
  const restored = await RemoteClient.connect(other.addresses);
  await declareDynamo(restored, "default", "siblings");
  assert.deepEqual((await restore(restored, dir)).byReplicaCount, [0, 2]);
  const found = await done(restored, { operation: "get", key, timeoutMs: 30_000 });
  assert.equal(found.kind === "found" ? found.siblings.length : found, 3);
  assert.deepEqual(await get(restored, "short"), Uint8Array.of(1));
  for (const each of [client, restored]) await each.close();
  for (const each of [cluster, other]) await each.stop();
});

test("backup: lost rows are listed even when the list of unreadable rows is full", async () => {
  const cluster = await LocalCluster.start({ count: 2, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  await declareDynamo(client, "default");
  const layout = client.layout();
  const keys = Array.from({ length: 2_000 }, (_, i) => keyOf("default", `key ${i}`));
  for (let i = 0; i < keys.length; i++) await put(client, `key ${i}`, Uint8Array.of(1));
  // Partitions are read in order, so the list is full before this key is reached.
  const lost = keys.find((key) => layout.partitioner.of(key) === 15)!;
  const gateway = copyBackend(client, async (node, request, timeoutMs) => {
    const response = await client.copy(node, request, timeoutMs);
    if (response.kind !== "blocks-response") return response;
    return withRows(response, (row) =>
      node === "n1" || row.key === lost ? { ...row, record: new Uint8Array() } : row,
    );
  });
  const { dir, manifest } = await backUp(gateway);
  const rows = manifest.damagedRows;
  assert.equal(sumOf(manifest, "damaged"), 2_001);
  assert.equal(rows.length, 1_000);
  const named = rows.filter(({ isSaved }) => !isSaved);
  assert.deepEqual(new Set(named.map(({ key }) => key)), new Set([userKeyOf(lost)]));
  assert.deepEqual(new Set(named.map(({ node }) => node)), new Set(["n1", "n2"]));
  // The backup does not have the key, but that is no reason to delete it.
  const { skippedKeys, counts } = (await restore(client, dir, { exact: true })).keys;
  assert.deepEqual([counts.present, counts.removed], [1_999, 0]);
  assert.deepEqual(
    skippedKeys.map(({ key, reason }) => [key, reason]),
    [[userKeyOf(lost), "unreadable"]],
  );
  await client.close();
  await cluster.stop();
});

test("backup: a value too large for the target cluster does not affect other records", async () => {
  const from = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const source = await RemoteClient.connect(from.addresses);
  for (let i = 0; i < 500; i++) await put(source, `{same}${i}`, new Uint8Array(2_000));
  const dot = { high: 9, low: 9, epoch: 1, n: 1, kind: REGISTER, path: "" };
  const payload = new Uint8Array(19 * 1024 * 1024);
  const record = encodeRecord(putDelta(EMPTY_CONTEXT, { ...dot, payload }));
  const long = { key: keyOf("default", "{same}/long"), record };
  // Simulate a source node with a larger `request.valueBytesMax`.
  const gateway = copyBackend(source, async (node, request, timeoutMs) => {
    const response = await source.copy(node, request, timeoutMs);
    if (response.kind !== "blocks-response") return response;
    return withRows(response, (row) =>
      row.key === keyOf("default", "{same}0") ? [long, row] : row,
    );
  });
  const { dir } = await backUp(gateway, "one");
  const to = await LocalCluster.start({ count: 2 });
  const target = await RemoteClient.connect(to.addresses);
  await declareDynamo(target, "default");
  const report = await restore(target, dir);
  assert.deepEqual(report.byReplicaCount, [1, 0, 500]);
  for (const problem of report.unresponsive.values()) {
    assert.match(
      problem,
      /a record of 199229\d\d bytes, which may exceed its request.valueBytesMax/,
    );
  }
  assert.equal(report.unresponsive.size, 2);
  for (const each of [source, target]) await each.close();
  for (const each of [from, to]) await each.stop();
});

test("backup: no key is lost when partitions move during backup and restore", async () => {
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  await declareDynamo(client, "default");
  const gateway = cluster.nodes[0]!.host;
  const keys = Array.from({ length: 300 }, (_, number) => `key ${number}`);
  for (const key of keys) await put(gateway, key, Uint8Array.from(Buffer.from(key)));
  const added: RunningNode[] = [];
  const add = async (id: string): Promise<void> => {
    const [port = 0] = await freePorts(1);
    const joinSettings = { join: [cluster.addresses[0]!], autoJoin: true, limits: QUICK_LIMITS };
    added.push(await startNode({ id, listen: at(port), ...joinSettings }));
  };
  const isSettled = (): boolean => gateway.layout().change === undefined;
  try {
    await add("n4");
    const during = [];
    while (!isSettled() || during.length === 0) during.push(await backUp(client));
    for (const { manifest } of during) assert.equal(sumOf(manifest, "keys"), keys.length);
    await add("n5");
    const { dir } = during[0]!;
    let restores = 0;
    while (!isSettled() || restores === 0) {
      for (const key of keys) await put(client, key, Uint8Array.of(0));
      const report = await restore(client, dir, { overwrite: true });
      assert.equal(report.keys.restored, 300, JSON.stringify(report.keys.failedKeys));
      restores++;
    }
    for (const key of keys) assert.equal(Buffer.from(await get(gateway, key)).toString(), key);
  } finally {
    await Promise.all(added.map((node) => node.stop()));
    await client.close();
    await cluster.stop();
  }
});

test("backup: an interrupted backup resumes with the partitions that it lacks", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close().then(() => cluster.stop()));
  for (let i = 0; i < 160; i++) await put(client, `key ${i}`, new Uint8Array(100_000));
  const [dir, read] = [newDirectory(), new Set<number>()];
  let failsAt = 15;
  const gateway = copyBackend(client, (node, request, timeoutMs) => {
    if (request.kind === "rows-request") read.add(request.partition);
    if (read.has(failsAt)) throw new Error("interrupted");
    return client.copy(node, request, timeoutMs);
  });
  await assert.rejects(backUp(gateway, "all", dir), /interrupted/);
  await assert.rejects(restore(client, dir), /the backup is unfinished/);
  failsAt = -1;
  read.clear();
  const { keys, manifest } = await backUp(gateway, "all", dir);
  assert.deepEqual([keys, sumOf(manifest, "keys")], [160, 160]);
  assert.ok(read.size < 16, `${read.size} partitions were read again`);
  await assert.rejects(backUp(client, "all", dir), /already contains a backup/);
});

test("backup: a restore compares further keys while its first reads are open", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close().then(() => cluster.stop()));
  await Promise.all(Array.from({ length: 300 }, (_, i) => put(client, `${i}`, Uint8Array.of(1))));
  const { dir } = await backUp(client);
  const backend = copyBackend(client, client.copy.bind(client));
  let [open, openMax] = [0, 0];
  const submit: typeof backend.submit = (request, settle) => {
    openMax = Math.max(openMax, ++open);
    return client.submit(request, (outcome) => {
      open--;
      settle(outcome);
    });
  };
  const { keys } = await restore({ ...backend, submit }, dir, { bucket: "default", as: "copy" });
  assert.equal(keys.restored, 300);
  assert.equal(openMax, 256);
});
