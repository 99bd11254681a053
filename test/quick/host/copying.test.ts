/** Tests the bulk requests that backup and restore use, sent directly over real sockets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { CatalogueClient } from "#src/client/api/catalogue-client.ts";
import { KeyPages } from "#src/client/scan/key-pages.ts";
import { BucketMoveLeader } from "#src/core/cluster/rebalance/bucket-moves/bucket-move-leader.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { EMPTY_CONTEXT } from "#src/core/model/causality/context.ts";
import { decodeRecord, encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { putDelta, REGISTER, type CausalRecord } from "#src/core/model/causality/record.ts";
import { chunkKeyOf, chunkPrefix, keyOf } from "#src/core/model/keys/key.ts";
import { nodeId, type NodeId } from "#src/core/model/node-id.ts";
import {
  type BulkResponse,
  type BulkRequestBody,
  type KeyRecord,
  encodeBulk,
} from "#src/core/wire/bulk-codec.ts";
import { FRAME_KIND } from "#src/core/wire/frame.ts";
import { copyBackend } from "../../support/copy-backend.ts";
import { done, get, LocalCluster, put, until } from "../../support/clusters/local-cluster.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";
import { RawConnection } from "../../support/raw-connection.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import { partitionBlocks, partitionRows, streamOpen } from "../../support/partition-rows.ts";

const N1 = nodeId("n1");
const TIMEOUT_MS = 5_000;

async function started(
  options: Parameters<typeof LocalCluster.start>[0],
): Promise<{ readonly cluster: LocalCluster; readonly client: RemoteClient }> {
  const cluster = await LocalCluster.start(options);
  return { cluster, client: await RemoteClient.connect(cluster.addresses) };
}

async function sendBulk(
  client: RemoteClient,
  node: NodeId,
  request: BulkRequestBody,
): Promise<BulkResponse> {
  const response = await client.copy(node, request, TIMEOUT_MS);
  assert.notEqual(response.kind, "failed");
  return response as BulkResponse;
}

interface Range {
  readonly partition: number;
  readonly epoch?: number;
}

function rows(client: RemoteClient, node: NodeId, range: Range): Promise<BulkResponse> {
  const defaults = { epoch: 1, message: streamOpen() };
  return sendBulk(client, node, { kind: "rows-request", ...defaults, ...range });
}

function value(low: number, n: number): CausalRecord {
  const payload = Uint8Array.of(0, n);
  return putDelta(EMPTY_CONTEXT, { high: 9, low, epoch: 1, n, kind: REGISTER, path: "", payload });
}

function join(
  client: RemoteClient,
  records: readonly KeyRecord[],
  epoch = 1,
): Promise<BulkResponse> {
  return sendBulk(client, N1, { kind: "merge-request", epoch, records });
}

test("bulk: a stream returns each key once, although responses are lost or corrupt", async () => {
  const { cluster, client } = await started({ count: 1, settings: { partitions: 16 } });
  const { host } = cluster.nodes[0]!;
  const names = Array.from({ length: 200 }, (_, i) => `{a}${i}`);
  for (const name of names) await put(host, name, new Uint8Array(10_000));
  const partition = host.layout().partitioner.of(keyOf("default", "{a}"));
  let [count, opens] = [0, 0];
  const lossy = copyBackend(client, async (node, request, timeoutMs) => {
    if (request.kind === "rows-request" && request.message.kind === "stream-open") opens++;
    const response = await client.copy(node, request, timeoutMs);
    if (response.kind !== "blocks-response") return response;
    const messages = response.messages.filter((message) => {
      if (message.kind !== "stream-block") return true;
      if (++count === 3) message.block[100]! ^= 1;
      return opens !== 2 || message.number !== 3;
    });
    return { ...response, messages };
  });
  const keys = (await partitionRows(lossy, N1, partition)).map(({ key }) => key);
  assert.deepEqual(keys.sort(), names.map((name) => keyOf("default", name)).sort());
  assert.ok(opens >= 3, `${opens} streams`);
  await client.close();
  await cluster.stop();
});

test("bulk: a row larger than a block is returned alone", async () => {
  const { cluster, client } = await started({ count: 1, settings: { partitions: 16 } });
  const { host } = cluster.nodes[0]!;
  for (const name of ["{a}1", "{a}2", "{a}3"]) await put(host, name, new Uint8Array(2_000_000));
  const partition = host.layout().partitioner.of(keyOf("default", "{a}1"));
  const sizes = (await partitionBlocks(client, N1, partition)).map(({ length }) => length);
  assert.deepEqual(
    sizes.filter((size) => size > 0),
    [1, 1, 1],
  );
  await client.close();
  await cluster.stop();
});

test("bulk: the node reads few more rows than it returns, at any row size", async () => {
  for (const valueBytes of [0, 4_000, 50_000]) {
    const { cluster, client } = await started({ count: 1, settings: { partitions: 16 } });
    const { host } = cluster.nodes[0]!;
    for (let i = 0; i < 60; i++) await put(host, `{same}${i}`, new Uint8Array(valueBytes));
    const partition = host.layout().partitioner.of(keyOf("default", "{same}0"));
    const engine = host.rows!;
    const scan = engine.scan.bind(engine);
    let readCount = 0;
    engine.scan = (...args) => {
      // The engine scans a partition by calling this method for each keyspace.
      const before = readCount;
      const slice = scan(...args);
      readCount = Math.max(readCount, before + slice.entries.length);
      return slice;
    };
    const responseCount = (await partitionRows(client, N1, partition)).length;
    assert.equal(responseCount, 60);
    assert.ok(
      readCount <= 1.5 * responseCount,
      `${readCount} rows of ${valueBytes} bytes are read`,
    );
    await client.close();
    await cluster.stop();
  }
});

test("bulk: a listing or backup of one bucket reads no other rows", async () => {
  const { cluster, client } = await started({ count: 1, settings: { partitions: 16 } });
  const { host } = cluster.nodes[0]!;
  for (let i = 0; i < 60; i++) {
    await done(host, { operation: "put", key: keyOf("other", `{same}${i}`) });
  }
  const { epoch, partitioner } = host.layout();
  const plain = keyOf("default", "same");
  const keys = [chunkKeyOf(plain, "1"), tupleKeyOf("default", ["same", 1]), plain];
  const partition = partitioner.of(plain);
  const { record } = (await partitionRows(client, N1, partition))[0]!;
  const records = keys.map((key) => ({ key, record }));
  await sendBulk(client, N1, { kind: "merge-request", epoch, records });
  const engine = host.rows!;
  const scan = engine.scan.bind(engine);
  let readCount = 0;
  engine.scan = (...args) => {
    const slice = scan(...args);
    if (args[0] === partition) readCount += slice.entries.length;
    return slice;
  };
  const range = engine.range.bind(engine);
  engine.range = (...args) => {
    const found = range(...args);
    if (args[0] === partition) readCount += found.length;
    return found;
  };
  const read = async (request: object): Promise<readonly string[]> => {
    const found: string[] = [];
    let position = EMPTY_BYTES;
    do {
      const body = { epoch, position, ...request } as BulkRequestBody;
      const slice = await sendBulk(client, N1, body);
      assert.ok(slice.kind === "rows-response");
      found.push(...slice.records.map(({ key }) => key));
      position = slice.next;
    } while (position.length > 0);
    return found;
  };
  const listing = {
    kind: "keys-request",
    isHinted: false,
    withTuples: true,
    partitions: [partition],
    limit: 1,
  };
  const streamed = await partitionRows(client, N1, partition, "default");
  assert.deepEqual(
    streamed.map(({ key }) => key),
    keys,
  );
  assert.deepEqual(await read({ ...listing, prefix: "default/sa" }), [plain]);
  assert.deepEqual(await read({ ...listing, prefix: tupleKeyOf("default", ["same"]) }), [keys[1]]);
  assert.deepEqual(await read({ ...listing, prefix: "default/x" }), []);
  assert.deepEqual(await read({ ...listing, prefix: "de" }), keys.slice(1));
  assert.deepEqual(await read({ ...listing, prefix: "default/", withTuples: false }), [plain]);
  assert.deepEqual(await read({ ...listing, prefix: chunkPrefix(plain) }), keys.slice(0, 1));
  assert.ok(readCount < 30, `${readCount} rows are read`);
  await client.close();
  await cluster.stop();
});

test("bulk: a node lists no keys of a bucket whose move other nodes may have ended", async (t) => {
  const { cluster, client } = await started({ count: 1, settings: { partitions: 16 } });
  t.after(() => client.close().then(() => cluster.stop()));
  const { host } = cluster.nodes[0]!;
  const [catalogue, bucket, paths] = [new CatalogueClient(client), "default", ["name"]];
  await catalogue.change(bucket, { indexes: { byName: { paths } } });
  await put(host, "a", new Uint8Array(1));
  const query = { bucket, paths, from: "", to: "z", reverse: false, isLinearizable: false };
  const lacking = (): number =>
    host.readIndex({ ...query, epoch: host.layout().epoch, limit: 1 })!.lacking.length;
  await until("the index", () => lacking() === 0);

  const isFenced = (): boolean => host.layout().catalogue.isFenced(bucket);
  const release = patchMethod(BucketMoveLeader.prototype, "next", (next) => {
    return function (this: BucketMoveLeader, now, layout) {
      return layout.catalogue.isFenced(bucket) ? undefined : next.call(this, now, layout);
    };
  });
  const move = catalogue.change(bucket, { group: "one" });
  await until("the fence", isFenced);
  const list = async (prefix: string, isHinted = false): Promise<string> => {
    const selection = { prefix, partitions: [0], limit: 1, withTuples: false, withValues: false };
    const request = { ...selection, epoch: host.layout().epoch, isHinted, position: EMPTY_BYTES };
    return (await sendBulk(client, N1, { kind: "keys-request", ...request })).kind;
  };
  const responses = [await list("default/"), await list("default/", true), await list("other/")];
  const lackingCount = lacking();
  const page = new KeyPages(client).page({ bucket, count: 10 });
  release();
  await move;
  assert.deepEqual((await page).keys, [keyOf(bucket, "a")]);
  assert.deepEqual(responses, ["bulk-rejected", "rows-response", "rows-response"]);
  assert.equal(lackingCount, 16);
});

test("bulk: a client that sends many requests at once does not block others", async (t) => {
  const { cluster, client } = await started({ count: 1, settings: { partitions: 16 } });
  const { host } = cluster.nodes[0]!;
  await put(host, "a", new Uint8Array(1_000));
  const partition = host.layout().partitioner.of(keyOf("default", "a"));
  const greedy = new RawConnection(cluster.addresses[0]!);
  greedy.sendHandshake();
  const request = { kind: "rows-request", epoch: 1, partition } as const;
  // On a busy machine, the node would read the burst in several slices, and serve some in between.
  const [frozenAt, realAt] = [performance.now(), Date.now()];
  t.mock.method(performance, "now", () => frozenAt + (Date.now() < realAt + 10_000 ? 0 : 10_000));
  greedy.send((writer) => {
    for (let id = 1; id <= 300; id++) encodeBulk(writer, { ...request, id, message: streamOpen() });
  });
  const responses = (): number => greedy.frames.filter(({ kind }) => kind !== 0).length;
  await until("most requests are rejected as busy", () => responses() > 280);
  t.mock.restoreAll();
  const rejected = greedy.frames.filter(({ kind }) => kind === FRAME_KIND.bulkRejected);
  assert.ok(rejected.length > 280, `${rejected.length} rejections`);
  assert.equal((await rows(client, N1, { partition })).kind, "blocks-response");
  greedy.close();
  await client.close();
  await cluster.stop();
});

test("bulk: an unowned partition or a stale epoch is rejected", async () => {
  const settings = { partitions: 16, replicas: 2 };
  const { cluster, client } = await started({ count: 3, settings });
  const layout = client.layout();
  const foreign = Array.from({ length: 16 }, (_, partition) => partition).find(
    (partition) => !layout.isOwner(N1, partition),
  )!;
  const own = layout.owners(0)[0]!;
  const reasonOf = async (response: Promise<BulkResponse>): Promise<string> => {
    const rejected = await response;
    return rejected.kind === "bulk-rejected" ? rejected.reason : rejected.kind;
  };
  assert.equal(await reasonOf(rows(client, N1, { partition: foreign })), "not-owner");
  assert.equal(await reasonOf(rows(client, own, { partition: 16 })), "not-owner");
  assert.equal(await reasonOf(rows(client, own, { partition: 0, epoch: 0 })), "stale-epoch");
  const records = [{ key: keyOf("b", "k"), record: encodeRecord(value(1, 1)) }];
  const response = await join(client, records, 0);
  assert.deepEqual(response.kind === "merge-response" && response.results, ["stale-epoch"]);
  await client.close();
  await cluster.stop();
});

test("bulk: records are merged, each with its own result", async () => {
  const settings = { partitions: 16, replicas: 2 };
  const { cluster, client } = await started({ count: 3, settings });
  const layout = client.layout();
  const names = Array.from({ length: 100 }, (_, i) => keyOf("default", `key ${i}`));
  const own = names.find((key) => layout.ownersOf(key).includes(N1))!;
  const foreign = names.find((key) => !layout.ownersOf(key).includes(N1))!;
  const record = encodeRecord(value(1, 1));
  const response = await join(client, [
    { key: own, record },
    { key: foreign, record },
    { key: own, record: Uint8Array.of(1, 2, 3) },
    { key: own, record: encodeRecord(value(2, 1)) },
    { key: keyOf("orders", "17"), record },
  ]);
  assert.equal(response.kind, "merge-response");
  const results = response.kind === "merge-response" ? response.results : [];
  assert.deepEqual(results, ["held", "not-owner", "malformed", "held", "linearizable"]);
  const partition = layout.partitioner.of(own);
  const records = await partitionRows(client, N1, partition);
  const held = records.find(({ key }) => key === own)!;
  assert.deepEqual(decodeRecord(held.record), value(1, 1).join(value(2, 1)));
  await client.close();
  await cluster.stop();
});

test("bulk: a node that receives an unknown dot of its own allocates a new epoch", async () => {
  const { cluster, client } = await started({ count: 1 });
  const { host } = cluster.nodes[0]!;
  await put(host, "a", Uint8Array.of(1));
  const key = keyOf("default", "a");
  const partition = host.layout().partitioner.of(key);
  const records = await partitionRows(client, N1, partition);
  const before = decodeRecord(records[0]!.record)!;
  const { high, low, epoch, n, payload } = before.dots[0]!;
  // Simulates a backup from a time when this node had issued more dots for the key.
  const ahead = putDelta(before.context, { ...before.dots[0]!, n: n + 1, payload });
  await join(client, [{ key, record: encodeRecord(ahead) }]);
  assert.equal(cluster.eventsOf(0, "epoch-allocated").at(-1)!.reason, "replica-ahead");
  await put(host, "a", Uint8Array.of(2));
  assert.deepEqual(await get(host, "a"), Uint8Array.of(2));
  const after = decodeRecord((await partitionRows(client, N1, partition))[0]!.record)!;
  const dot = after.dots.at(-1)!;
  assert.deepEqual([dot.high, dot.low], [high, low]);
  assert.ok(dot.epoch > epoch);
  await client.close();
  await cluster.stop();
});

test("bulk: a replayed tombstone deletes only the values that it covers", async () => {
  const { cluster, client } = await started({ count: 1 });
  const { host } = cluster.nodes[0]!;
  const key = keyOf("default", "a");
  const partition = host.layout().partitioner.of(key);
  await put(host, "a", Uint8Array.of(1));
  const alive = await partitionRows(client, N1, partition);
  await done(host, { operation: "delete", key });
  const dead = await partitionRows(client, N1, partition);
  await join(client, alive);
  assert.equal((await done(host, { operation: "get", key })).kind, "not-found");
  await put(host, "a", Uint8Array.of(2));
  await join(client, dead);
  assert.deepEqual(await get(host, "a"), Uint8Array.of(2));
  await client.close();
  await cluster.stop();
});

test("bulk: every concurrent request is served or rejected as busy", async () => {
  const { cluster, client } = await started({ count: 1, settings: { partitions: 16 } });
  const { host } = cluster.nodes[0]!;
  await put(host, "a", new Uint8Array(1_000));
  const partition = host.layout().partitioner.of(keyOf("default", "a"));
  const responses = await Promise.all(
    Array.from({ length: 600 }, () => rows(client, N1, { partition })),
  );
  const kinds = new Set(
    responses.map((response) =>
      response.kind === "bulk-rejected" ? response.reason : response.kind,
    ),
  );
  assert.deepEqual([...kinds].toSorted(), ["blocks-response", "busy"]);
  assert.equal((await rows(client, N1, { partition })).kind, "blocks-response");
  await client.close();
  await cluster.stop();
});

test("bulk: a request before the handshake or a malformed request closes the connection", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  const address = cluster.addresses[0]!;
  const request = { kind: "rows-request", id: 1, epoch: 1, partition: 0 } as const;
  const outsider = new RawConnection(address);
  outsider.send((writer) => encodeBulk(writer, { ...request, message: streamOpen() }));
  await until("closed", () => outsider.isClosed);
  assert.ok(!outsider.frames.some(({ kind }) => kind === FRAME_KIND.blocksResponse));
  const wrong: readonly BulkResponse[] = [
    { kind: "merge-response", id: 1, results: [] },
    { kind: "bulk-rejected", id: 1, reason: "busy", epoch: 1 },
  ];
  for (const response of wrong) {
    const raw = new RawConnection(address);
    raw.sendHandshake();
    raw.send((writer) => encodeBulk(writer, response));
    await until("closed", () => raw.isClosed);
  }
  const raw = new RawConnection(address);
  raw.sendHandshake();
  raw.send((writer) => encodeBulk(writer, { ...request, message: streamOpen("x".repeat(9_000)) }));
  await until("closed", () => raw.isClosed);
  await cluster.stop();
});
