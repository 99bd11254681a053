/** Tests the reads that bypass the coordinator, while a direct commit waits for the disk. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import type { BulkResponse } from "#src/core/wire/bulk-codec.ts";
import { connect, json } from "#src/index.ts";
import { done, LocalCluster, until } from "../../support/clusters/local-cluster.ts";
import { partitionRows } from "../../support/partition-rows.ts";

const KEY = keyOf("orders", "{a}deleted");

/** The delete of `KEY` is in the rows, but the node learns of its durability only in `sync`. */
async function withPendingDelete(t: TestContext) {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const db = await connect(cluster.addresses);
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(async () => {
    await Promise.all([db.close(), client.close()]);
    await cluster.stop();
  });
  const node = cluster.nodes[0]!;
  const { host } = node;
  const orders = db.bucket("orders", json<{ status: string }>());
  await orders.configure({ kind: "linearizable" });
  const { byStatus } = await orders.configureIndexes({ byStatus: { paths: ["status"] } });
  await orders.put("{a}deleted", { status: "open" });
  assert.equal(await byStatus.count(), 1);
  const held = t.mock.method(host, "completed", () => {});
  void done(host, { operation: "delete", key: KEY });
  await until(
    "the delete is in the rows",
    () => host.input(({ subsystems }) => subsystems.logs.direct.isDurable(KEY)) === false,
  );
  const sync = (): void => {
    const { calls } = held.mock;
    held.mock.restore();
    for (const call of calls) {
      host.completed(...(call.arguments as Parameters<typeof host.completed>));
    }
  };
  const readRecord = (): Promise<BulkResponse> =>
    new Promise((respond) => {
      const { epoch } = host.layout();
      node.handleBulkRequest({ kind: "record-request", id: 0, epoch, key: KEY }, { respond });
    });
  return { node, host, client, orders, byStatus, sync, readRecord };
}

test("rule L38: no scan, count or bulk read shows a direct commit that is not durable", async (t) => {
  const { host, client, orders, byStatus, sync, readRecord } = await withPendingDelete(t);
  const partition = host.layout().partitioner.of(KEY);
  const reads = {
    keys: orders.keys().toArray(),
    scan: orders.scan().toArray(),
    count: orders.count(),
    index: byStatus.range().toArray(),
    indexCount: byStatus.count(),
    survey: client.admin(host.id, "keys.count", { partitions: [partition] }, 5_000),
    record: readRecord(),
    stream: partitionRows(client, host.id, partition),
  };
  const ended: string[] = [];
  const all = Object.entries(reads).map(([name, read]) => read.then(() => ended.push(name)));
  await sleep(200);
  const early = [...ended];
  sync();
  await Promise.all(all);
  assert.deepEqual(early, []);
  assert.deepEqual([await reads.keys, await reads.indexCount], [[], 0]);
});

test("rule L38: a read that waits for a direct commit is rejected if the node stops", async (t) => {
  const { node, readRecord } = await withPendingDelete(t);
  const read = readRecord();
  await sleep(20);
  await node.stop();
  assert.equal((await read).kind, "bulk-rejected");
});
