/** Tests the reads that bypass the leader, while a transaction across partitions is unfinished. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { listBuckets } from "#src/client/api/key-counts.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { binaryToBytes, bytesToBinary } from "#src/core/base/utf8.ts";
import { CommitLogs } from "#src/core/commit-log/commit-logs.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { scopeOf } from "#src/core/model/ring/scope.ts";
import { intentKeyOf } from "#src/core/protocol/transaction-rows.ts";
import { listingPosition } from "#src/core/storage/key-listing.ts";
import { recordBytesOf } from "#src/core/storage/row.ts";
import type { BulkRequestBody, BulkResponse } from "#src/core/wire/bulk-codec.ts";
import { connect, json } from "#src/index.ts";
import { reportSizes } from "#src/server/runtime/node-status.ts";
import { LocalCluster, until } from "../../support/clusters/local-cluster.ts";
import { partitionRows } from "../../support/partition-rows.ts";
import { pauseFinishes } from "../../support/scenarios/paused-finishes.ts";

/** The slot of the first key is the lower one, so it is that of the participant. */
const [LOW, HIGH] = ["b", "a"];
const PARTITIONS = [...Array(16).keys()];
const HELD = "unfinished-transaction";

let cluster: LocalCluster;
let db: Awaited<ReturnType<typeof connect>>;
let client: RemoteClient;

before(async () => {
  cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  [db, client] = await Promise.all([
    connect(cluster.addresses),
    RemoteClient.connect(cluster.addresses),
  ]);
});

after(async () => {
  await Promise.all([db.close(), client.close()]);
  await cluster.stop();
});

function bulk(request: BulkRequestBody): Promise<BulkResponse> {
  return new Promise((respond) => {
    cluster.nodes[0]!.handleBulkRequest({ ...request, id: 0 }, { respond });
  });
}

/**
 * Returns the reason of a rejection, or the keys and the position at which the listing stops.
 * A page also ends when its time is up, which depends on the load of the machine.
 */
async function list(prefix: string, from = "", earlier?: readonly Key[]): Promise<unknown> {
  const { epoch } = client.layout();
  const selection = { partitions: PARTITIONS, prefix, withTuples: true, limit: 100 };
  const request = {
    ...selection,
    epoch,
    position: binaryToBytes(from),
    withValues: false,
    isHinted: false,
  };
  const response = await bulk({ kind: "keys-request", ...request });
  if (response.kind === "bulk-rejected") return earlier ? [earlier, from] : response.reason;
  assert.ok(response.kind === "rows-response");
  const keys = [...(earlier ?? []), ...response.records.map(({ key }) => key)];
  return response.next.length === 0 ? [keys, ""] : list(prefix, bytesToBinary(response.next), keys);
}

function partitionOf(key: Key): number {
  return client.layout().partitioner.of(key);
}

function intentKeyFor(key: Key): Key {
  const { partitioner } = client.layout();
  return intentKeyOf(partitioner, scopeOf(partitioner, key));
}

/** Writes `LOW` in the bucket, with its home in the bucket `homes`. */
async function transfer(name: string, status: string): Promise<Key> {
  await db.transaction(async (tx) => {
    tx.in(db.bucket(name, json())).put(LOW, { status });
    tx.in(db.bucket("homes", json())).put(HIGH, 1);
  });
  return keyOf(name, LOW);
}

/** Applies all intents at once. Their participants would ask for the decision only later. */
function finishAll(): Promise<void> {
  const { host } = cluster.nodes[0]!;
  const held = host.subsystems.logs.watchHolds(() => true);
  host.input(({ subsystems: { logs, coordinator } }, now) => {
    for (const { hold } of PARTITIONS.flatMap((each) => [
      ...(logs.termOf(each)?.holds.all ?? []),
    ])) {
      coordinator.crossPartition.steps.finish(now, "apply", hold, [hold.scope]);
    }
  });
  return until("the finish is in the rows", () => held().length === 0);
}

test("rule X11: scans, counts and index queries wait for the finish of a transaction", async () => {
  const orders = db.bucket("orders", json<{ status: string }>());
  const { byStatus } = await orders.configureIndexes({ byStatus: { paths: ["status"] } });
  await orders.put(LOW, { status: "open" });
  using paused = pauseFinishes();
  const key = await transfer("orders", "paid");
  await db.transaction(async (tx) => {
    tx.in(db.bucket("counted", json())).put("c", 1);
    tx.in(db.bucket("homes", json())).put(HIGH, 1);
  });
  const query = { epoch: client.layout().epoch, bucket: "orders", paths: ["status"] };
  const bounds = { from: "", to: "\xff", reverse: false, isLinearizable: true, limit: 10 };
  const counted = { keyspaces: ["counted/"], partitions: PARTITIONS };
  const reads = Promise.all([
    list("orders/", listingPosition(partitionOf(key))),
    client.admin(cluster.nodes[0]!.host.id, "keys.count", counted),
    orders.scan().toArray(),
    byStatus.count({ prefix: ["paid"] }),
    bulk({ kind: "index-request", ...query, ...bounds }),
  ]);
  await sleep(20);
  paused();
  await finishAll();
  const [listed, count, scanned, paid, positions] = await reads;
  assert.deepEqual(listed, [[key], ""]);
  assert.deepEqual([scanned.map(({ value }) => value), paid], [[{ status: "paid" }], 1]);
  const counts = [{ keyspace: "counted/", keys: 1, isExact: true, expiring: 0, ttlMs: 0 }];
  assert.deepEqual(count, { counts });
  assert.ok(positions.kind === "index-response");
  // The position of the old value would count in the statistics of a queue.
  assert.equal(positions.positions.length, 1);
});

test("rule X11: a hold that stays refuses only the listings of its bucket, and no backup", async () => {
  await db.bucket("others", json()).put(LOW, 1);
  using resume = pauseFinishes();
  const key = await transfer("stuck", "new");
  const partition = partitionOf(key);
  const start = listingPosition(partition);
  const [first, continued, byName, earlier, other, buckets, counted, rows] = await Promise.all([
    list("stuck/", start),
    list("stuck/", listingPosition(partition, "stuck/a")),
    list("st", start),
    list("stuck/"),
    list("others/", start),
    listBuckets(client),
    client.admin(cluster.nodes[0]!.host.id, "keys.count", { partitions: [partition + 1] }),
    partitionRows(client, cluster.nodes[0]!.host.id, partition),
  ]);
  assert.deepEqual([first, continued, byName], [HELD, HELD, HELD]);
  assert.deepEqual(earlier, [[], start]);
  assert.deepEqual(other, [[keyOf("others", LOW)], ""]);
  const inexact = buckets.buckets.filter(({ isExact }) => !isExact);
  assert.deepEqual(inexact, [{ name: "stuck", keys: 0, isExact: false }]);
  assert.deepEqual(counted, { counts: [] });
  assert.ok(rows.some((row) => row.key === intentKeyFor(key)));
  const keys = db.bucket("stuck").keys().toArray();
  await sleep(10);
  resume();
  await finishAll();
  assert.deepEqual(await keys, [LOW]);
});

test("rule X11: a listing does not wait for a hold that is taken after its arrival", async () => {
  const { logs } = cluster.nodes[0]!.host.subsystems;
  const watch = () => logs.watchHolds((bucket) => bucket === "busy");
  using paused = pauseFinishes();
  const key = await transfer("busy", "first");
  const earlier = watch();
  paused();
  await finishAll();
  using resume = pauseFinishes();
  await transfer("busy", "second");
  const later = watch()().map(({ partition, bucket }) => [partition, bucket]);
  assert.deepEqual([earlier(), later], [[], [[partitionOf(key), "busy"]]]);
  resume();
  await finishAll();
});

test("rule X14: a scan asks again if a replica has skipped entries since its request", async (t) => {
  const bucket = db.bucket("skipped", json<number>());
  await bucket.put("k", 1);
  let skipCount = 3;
  t.mock.method(CommitLogs.prototype, "msSinceSkip", () => (skipCount-- > 0 ? 0 : 60_000));
  const keys: unknown[] = [];
  for await (const key of bucket.keys()) keys.push(key);
  assert.deepEqual(keys, ["k"]);
  assert.ok(skipCount < 0, "the scan has counted a response from before a skip");
});

test("intents and decisions: no client lists, counts, reads or writes them", async () => {
  const { host } = cluster.nodes[0]!;
  const key = intentKeyFor(await transfer("orders", "sent"));
  await finishAll();
  const { epoch } = client.layout();
  const record = Uint8Array.from(recordBytesOf(host.row(key) as Uint8Array));
  for (const prefix of ["_", "_transactions", "_transactions/", "_transactions/decision"]) {
    assert.deepEqual(await list(prefix), [[], ""]);
  }
  assert.deepEqual(await bulk({ kind: "record-request", epoch, key }), {
    kind: "rows-response",
    id: 0,
    next: EMPTY_BYTES,
    damaged: [],
    records: [],
  });
  const merged = await bulk({ kind: "merge-request", epoch, records: [{ key, record }] });
  assert.deepEqual(merged, { kind: "merge-response", id: 0, results: ["linearizable"] });
  const named = { keyspaces: ["_transactions/"], partitions: PARTITIONS };
  assert.deepEqual(await client.admin(host.id, "keys.count", named), { counts: [] });
  const { buckets } = await listBuckets(client);
  const { largeKeys } = await host.keySurveys.largeKeys(100);
  assert.ok(!JSON.stringify([buckets, largeKeys]).includes("_transactions"));
  const total = buckets.reduce((sum, { keys }) => sum + keys, 0);
  const held = reportSizes(host).sizes.reduce((sum, [, keys]) => sum + keys, 0);
  assert.deepEqual([host.stats().keys, held], [total, total]);
  const reserved = db.bucket("_transactions");
  await assert.rejects(reserved.get("any"), { code: "INVALID_REQUEST" });
  await assert.rejects(async () => reserved.changes()[Symbol.asyncIterator]().next(), /internal/);
});
