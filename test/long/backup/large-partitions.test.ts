/** A backup reads a partition in sections, and continues inside it after an interruption. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Archive } from "#src/backup/archive/archive.ts";
import type { BackupBackend } from "#src/backup/archive/key-client.ts";
import { isIncomplete, sumOf } from "#src/backup/archive/manifest.ts";
import { Snapshot } from "#src/backup/archive/snapshot.ts";
import { takeBackup } from "#src/backup/archive/take-backup.ts";
import { DirectoryStore } from "#src/backup/storage/directory-store.ts";
import { bytes, connect } from "#src/client/index.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { EMPTY_CONTEXT } from "#src/core/model/causality/context.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { putDelta, REGISTER } from "#src/core/model/causality/record.ts";
import { siblingsOf } from "#src/core/model/causality/register.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { BulkRequestBody } from "#src/core/wire/bulk-codec.ts";
import { backUp, declareDynamo, newDirectory } from "../../support/backups.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { copyBackend } from "../../support/copy-backend.ts";

/** These keys have one partition, which has about five sections and three packs. */
const NAMES = Array.from({ length: 100 }, (_, index) => `{one}${100 + index}`);
const VALUE = new Uint8Array(100_000);
const REFILLING = { kind: "bulk-rejected", id: 0, reason: "refilling", epoch: 1 } as const;

async function started(t: TestContext, count: number): Promise<[LocalCluster, RemoteClient]> {
  const cluster = await LocalCluster.start({ count, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close().then(() => cluster.stop()));
  return [cluster, client];
}

/** Returns the key at which the request opens a stream, or else the empty text. */
function cursorOf(request: BulkRequestBody): string {
  const isOpen = request.kind === "rows-request" && request.message.kind === "stream-open";
  return isOpen ? request.message.cursor : "";
}

async function archiveOf(backend: BackupBackend, dir: string): Promise<Archive> {
  return Archive.openOrCreate(new DirectoryStore(dir), { clusterId: backend.layout().clusterId });
}

test("backup: continues inside a partition, and has all of a transaction around its cursor", async (t) => {
  const [cluster, client] = await started(t, 1);
  await using store = await connect(cluster.addresses);
  const bucket = store.group("main").bucket("rows", bytes);
  for (const name of NAMES) await bucket.put(name, VALUE);
  const archive = await archiveOf(client, newDirectory());
  const options = { owners: "all", needs: "one", timeoutMs: 10_000 } as const;
  const interrupted = copyBackend(client, (node, request, timeoutMs) => {
    if (cursorOf(request) > keyOf("rows", NAMES[55]!)) throw new Error("interrupted");
    return client.copy(node, request, timeoutMs);
  });
  const counts = new Set<number>();
  const onProgress = (keys: number): void => void counts.add(keys);
  await assert.rejects(takeBackup(interrupted, archive, { ...options, onProgress }), /interrupted/);
  assert.ok(counts.size >= 3, "the count of keys grows inside the partition");

  const changed = [NAMES[0]!, NAMES.at(-1)!];
  await bucket.atomicBatch(changed.map((key) => ({ type: "put", key, value: Uint8Array.of(1) })));
  let [resumedKeys, readBytes] = [0, 0];
  const manifest = await takeBackup(client, archive, {
    ...options,
    onResume: (keys) => (resumedKeys = keys),
    onProgress: (_keys, read) => (readBytes = read),
  });
  assert.ok(resumedKeys >= 40, `${resumedKeys} keys were kept`);
  assert.ok(
    readBytes < (NAMES.length - resumedKeys) * VALUE.length,
    `${readBytes} bytes were read`,
  );
  assert.deepEqual([sumOf(manifest, "keys"), isIncomplete(manifest)], [NAMES.length, false]);
  await using snapshot = await Snapshot.load(archive, {});
  const lengths = new Map<string, number>();
  for await (const { key, record } of snapshot.keys()) {
    lengths.set(key, siblingsOf(record, 0)[0]!.value.length);
  }
  assert.deepEqual(
    NAMES.map((name) => lengths.get(keyOf("rows", name))),
    NAMES.map((name) => (changed.includes(name) ? 1 : VALUE.length)),
  );
});

test("backup: has each key once if replicas differ, and is only as good as its worst section", async (t) => {
  const [, client] = await started(t, 3);
  await declareDynamo(client, "default");
  const owners = client.layout().ownersOf(keyOf("default", NAMES[0]!));
  const dot = { high: 9, low: 9, epoch: 1, n: 1, kind: REGISTER, path: "", payload: VALUE };
  const record = encodeRecord(putDelta(EMPTY_CONTEXT, dot));
  // The sections of the replicas end at different keys.
  for (const [at, name] of NAMES.entries()) {
    const node = owners[at % 4 === 0 ? 1 : at % 25 === 1 ? 2 : 0]!;
    const records = [{ key: keyOf("default", name), record }];
    const request = { kind: "merge-request", epoch: client.layout().epoch, records } as const;
    assert.equal((await client.copy(node, request, 10_000)).kind, "merge-response");
  }
  const { keys, manifest } = await backUp(client);
  assert.deepEqual([keys, sumOf(manifest, "keys")], [NAMES.length, NAMES.length]);

  let second: string | undefined;
  const isCutOff = (node: NodeId, cursor: string): boolean =>
    cursor !== "" && cursor === (second ??= cursor) && node !== owners[0];
  const flaky = copyBackend(client, async (node, request, timeoutMs) => {
    if (isCutOff(node, cursorOf(request))) return REFILLING;
    return client.copy(node, request, timeoutMs);
  });
  const weak = (await backUp(flaky)).manifest;
  const belowQuorum = weak.partitions.filter(({ hasQuorum }) => !hasQuorum);
  assert.deepEqual(
    [belowQuorum.map(({ read }) => read), isIncomplete(weak)],
    [[[owners[0]]], true],
  );
});
