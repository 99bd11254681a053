/** Tests scans, counts, backups and changes of settings across bucket moves on a real cluster. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { Archive } from "#src/backup/archive/archive.ts";
import type { BackupBackend } from "#src/backup/archive/key-client.ts";
import { followBackup } from "#src/backup/archive/take-backup.ts";
import { DirectoryStore } from "#src/backup/storage/directory-store.ts";
import { connectToCluster } from "#src/cli/shared/cluster.ts";
import { listBuckets } from "#src/client/api/key-counts.ts";
import { KeyPages } from "#src/client/scan/key-pages.ts";
import { keyOf, userKeyOf } from "#src/core/model/keys/key.ts";
import type { BulkRequestBody } from "#src/core/wire/bulk-codec.ts";
import { Catalogue } from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";
import { ScanCursors } from "#src/gateway/redis/session/scan-cursors.ts";
import { type Bucket, connect, json } from "#src/index.ts";
import { backUp, declareDynamo, newDirectory, restore } from "../../support/backups.ts";
import { Dev, SMALL_RING } from "../../support/clusters/cli.ts";
import { copyBackend } from "../../support/copy-backend.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { at, freeBasePort } from "../../support/ports.ts";

const KEYS = Array.from({ length: 100 }, (_, index) => `key-${100 + index}`);

const httpPort = await freeBasePort(6);
const grpcPort = httpPort + 3;
const ports = ["--http-port", `${httpPort}`, "--grpc-port", `${grpcPort}`];
const dev = await Dev.start(["--memory", ...SMALL_RING, ...ports]);
const db = await connect(dev.addresses);
const client = await connectToCluster(dev.addresses, undefined);
after(async () => {
  await Promise.all([db.close(), client.close()]);
  await dev.stop();
});

async function filled(name: string): Promise<Bucket<unknown>> {
  const bucket = db.bucket(name, json(), { w: "all" });
  await Promise.all(KEYS.map((key) => bucket.put(key, key)));
  return bucket;
}

function move(bucket: Bucket<unknown>): Promise<unknown> {
  return bucket.configure({ group: !bucket.settings().group && bucket.name });
}

async function keysOf(name: string): Promise<readonly string[]> {
  return (await db.bucket(name, json(), { conflicts: "newest" }).keys().toArray())
    .map(String)
    .sort();
}

/** Returns a backend that moves the bucket before it sends the first request that matches. */
function movingAt(
  bucket: Bucket<unknown>,
  matches: (request: BulkRequestBody) => boolean,
): BackupBackend {
  let moving: Promise<unknown> | undefined;
  return copyBackend(client, async (node, request, timeoutMs) => {
    if (matches(request)) await (moving ??= move(bucket));
    return client.copy(node, request, timeoutMs);
  });
}

test("bucket move: saved cursors continue, and a scan returns each key once", async () => {
  const bucket = await filled("scanned");
  const cursors = new ScanCursors(new KeyPages(client), () => client.layout());
  const query = { bucket: "scanned", prefix: "scanned/" };
  const found: unknown[] = [];
  let cursor: string | undefined;
  for (let moves = 0; moves < 3; moves++) {
    const scan = bucket.keys({ limit: 25, cursor });
    found.push(...(await scan.toArray()));
    cursor = scan.cursor;
    const first = await cursors.page(query, 0, 50);
    await move(bucket);
    const rest = await cursors.page(query, first.cursor, KEYS.length);
    assert.deepEqual(new Set([...first.keys, ...rest.keys].map(userKeyOf)), new Set(KEYS));
  }
  found.push(...(await bucket.keys({ cursor }).toArray()));
  assert.deepEqual(found.map(String).sort(), KEYS);
});

test("bucket move: a page or a count that spans the switch is complete", async () => {
  const bucket = await filled("paged");
  const query = { bucket: "paged", count: 1_000 };
  const pages = new KeyPages(movingAt(bucket, () => true));
  const [{ keys }, count] = await Promise.all([pages.page(query), pages.count(query)]);
  assert.deepEqual([keys.map(userKeyOf), count], [KEYS, KEYS.length]);
  assert.equal(await new KeyPages(movingAt(bucket, () => true)).count(query), KEYS.length);
});

test("bucket move: configure reports progress, and no count includes misplaced rows", async () => {
  const bucket = await filled("counted");
  for (const sharded of [false, true]) {
    const shares: number[] = [];
    const state = { isMoving: true };
    const moving = bucket
      .configure({ group: !sharded && "main" }, { onProgress: (share) => shares.push(share) })
      .finally(() => (state.isMoving = false));
    while (state.isMoving) {
      assert.equal(await bucket.count(), KEYS.length);
      const { buckets } = await listBuckets(client, (replicas) => replicas.toSorted()[0]);
      const listed = buckets.find(({ name }) => name === "counted");
      if (listed?.isExact) assert.equal(listed.keys, KEYS.length);
    }
    await moving;
    assert.equal(shares.at(-1), 1);
  }
});

test("bucket move: a node hides misplaced rows, and delays a restore while closed", async (t) => {
  const cluster = await LocalCluster.start({ count: 1 });
  const store = await connect(cluster.addresses);
  const rows = await connectToCluster(cluster.addresses, undefined);
  t.after(() => Promise.all([store.close(), rows.close()]).then(() => cluster.stop()));
  const { host } = cluster.nodes[0]!;
  const { partitioner } = host.layout();
  await Promise.all(["kept", "old"].map((key) => store.put(key, 1)));
  // A real move erases its misplaced rows too soon to examine them.
  const old = keyOf("default", "old");
  t.mock.method(partitioner, "isMisplaced", (_: number, key: string) => key === old);
  assert.deepEqual(await store.keys().toArray(), ["kept"]);
  await eventually("the survey", async () => {
    const { buckets } = await listBuckets(rows);
    assert.deepEqual(buckets, [{ name: "default", keys: 1, isExact: true }]);
    assert.equal((await host.keySurveys.largeKeys(10)).largeKeys.length, 1);
  });
  const { dir, keys } = await backUp(rows);
  assert.equal(keys, 1);
  await declareDynamo(rows, "copy");

  const moveOf = t.mock.method(host.layout().catalogue, "moveOf", () => ({
    stage: "closed",
    stageAt: 1,
  }));
  const responses: string[] = [];
  const backend = copyBackend(rows, async (node, request, timeoutMs) => {
    const response = await rows.copy(node, request, timeoutMs);
    if (request.kind !== "merge-request") return response;
    responses.push(response.kind);
    moveOf.mock.restore();
    return response;
  });
  await restore(backend, dir, { bucket: "default", as: "copy" });
  assert.deepEqual(responses, ["bulk-rejected", "merge-response"]);
  assert.equal(await store.bucket("copy", json(), { conflicts: "newest" }).get("kept"), 1);
});

test("bucket move: a backup or an exact restore that spans the switch is complete", async () => {
  const bucket = await filled("saved");
  for (const as of ["first-copy", "second-copy"]) {
    const { dir, manifest } = await backUp(
      movingAt(bucket, (request) => request.kind === "rows-request" && request.partition >= 14),
    );
    assert.ok(manifest.end !== undefined);
    await declareDynamo(client, as);
    await restore(client, dir, { bucket: "saved", as });
    assert.deepEqual(await keysOf(as), KEYS);
  }
  const { dir } = await backUp(client);
  for (const kind of ["keys-request", "merge-request"]) {
    await Promise.all(KEYS.flatMap((key) => [bucket.delete(key), bucket.put(`new-${key}`, 1)]));
    const backend = movingAt(bucket, (request) => {
      return request.kind === kind && (!("partitions" in request) || request.partitions[0] === 15);
    });
    await restore(backend, dir, { bucket: "saved", exact: true });
    assert.deepEqual(await keysOf("saved"), KEYS);
  }
});

test("bucket move: a continuous backup restores the moments before and after it", async () => {
  const bucket = await filled("followed");
  const [dir, stop] = [newDirectory(), new AbortController()];
  const source = { clusterId: client.layout().clusterId, bucket: "followed" };
  const archive = await Archive.openOrCreate(new DirectoryStore(dir), source);
  let bases = 0;
  const following = followBackup(client, archive, {
    timeoutMs: 10_000,
    baseIntervalMs: 3_600_000,
    retentionMs: 3_600_000,
    signal: stop.signal,
    onBase: () => bases++,
  });
  await eventually("the base backup", async () => assert.equal(bases, 1));
  const before = Date.now() + 500;
  await eventually("a later time", async () => assert.ok(Date.now() > before + 500));
  await Promise.all([move(bucket), bucket.delete(KEYS[0]!)]);
  await bucket.delete(KEYS[1]!);
  await bucket.put("later", 1);
  stop.abort();
  await following;
  assert.equal(bases, 1);
  await declareDynamo(client, "newest");
  await restore(client, dir, { bucket: "followed", as: "newest" });
  assert.deepEqual(await keysOf("newest"), [...KEYS.slice(2), "later"]);

  const { code, stderr } = await dev.run([
    "restore",
    dir,
    "--exact",
    "--at",
    new Date(before).toISOString(),
  ]);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /settings move the keys of followed/);
  assert.deepEqual(await keysOf("followed"), KEYS);
  assert.deepEqual(await bucket.configure({}), { kind: "dynamo", w: "all" });

  const { stdout } = await dev.run(["restore", dir]);
  assert.match(stdout, /settings of bucket followed skipped/);
  assert.deepEqual(await bucket.configure({}), { kind: "dynamo", w: "all" });
});

test("bucket move: only a call that names the group starts one", async () => {
  const bucket = await filled("kept");
  await dev.json(["bucket", "set", "kept", "--group", "kept"]);
  const grpc = createClient(Catalogue, createGrpcTransport({ baseUrl: `http://${at(grpcPort)}` }));
  const removals = [
    () => dev.json(["bucket", "unset", "kept"]),
    () => fetch(`http://${at(httpPort)}/v1/buckets/kept/settings`, { method: "DELETE" }),
    () => grpc.setBucketSettings({ bucket: "kept", settings: {} }),
    () => bucket.drop(),
  ];
  for (const remove of removals) {
    await bucket.configure({ group: "kept", maxKeys: 1_000, w: null });
    await remove();
    assert.deepEqual(await bucket.configure({}), { kind: "dynamo", group: "kept" });
  }
  assert.deepEqual((await dev.json(["bucket", "unset", "kept", "group"]))["settings"], {
    kind: "dynamo",
  });
});
