/** Tests which nodes a backup must read to be consistent. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, json, open } from "gramme";
import type { BackupBackend } from "#src/backup/archive/key-client.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { backUp } from "../../support/backups.ts";
import { copyBackend } from "../../support/copy-backend.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { withRows } from "../../support/partition-rows.ts";
import { at, freePorts } from "../../support/ports.ts";

/** The `unread` nodes refuse at once, which saves the retries. The owners return damaged rows. */
function without(client: RemoteClient, unread: readonly string[]): BackupBackend {
  return copyBackend(client, async (node, request, timeoutMs) => {
    if (request.kind !== "rows-request") return client.copy(node, request, timeoutMs);
    if (unread.includes(node)) {
      return { kind: "bulk-rejected", id: 0, reason: "refilling", epoch: request.epoch };
    }
    const response = await client.copy(node, request, timeoutMs);
    if (response.kind !== "blocks-response" || request.isHinted === true) return response;
    return withRows(response, (row) => ({ ...row, record: new Uint8Array() }));
  });
}

test("backup: reads the hints of a sloppy bucket while an owner is down", async (t) => {
  const cluster = await LocalCluster.start({ count: 4, settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close());
  await using db = await connect(cluster.addresses, { requestTimeoutMs: 10_000 });
  const carts = db.bucket("carts", json(), { conflicts: "newest" });
  await carts.configure({ quorums: "sloppy" });
  const key = keyOf("carts", "ada");
  const owners = client.layout().ownersOf(key);
  await cluster.nodes.find(({ host }) => host.id === owners[2])!.stop();
  await eventually("a write with a hint", () => carts.put("ada", 1, { w: 3 }));
  const { keys, manifest } = await backUp(without(client, [owners[2]!]));
  assert.deepEqual([keys, manifest.end !== undefined, manifest.incompleteBuckets], [1, true, []]);

  const fallback = client.layout().nodes.find(({ id }) => !owners.includes(id))!.id;
  const { partitions } = (await backUp(without(client, [owners[2]!, fallback]))).manifest;
  assert.equal(partitions[client.layout().partitioner.of(key)]!.unreadNodes, 2);
});

test("backup: names the bucket default without two nodes, before any write to it is known", async (t) => {
  const ports = await freePorts(6);
  const peers = ports.map((port, index) => {
    return { id: `n${index}`, address: at(port), zone: `z${index % 3}` };
  });
  const stores = await Promise.all(
    peers.map(({ id, address }) => open({ node: { id, listen: address, peers, partitions: 16 } })),
  );
  t.after(() => Promise.all(stores.map((store) => store.close())));
  const client = await RemoteClient.connect(peers.map(({ address }) => address));
  t.after(() => client.close());
  await eventually("a consistent backup", async () => {
    await stores[0]!.bucket("stock").configure({ kind: "dynamo", quorums: "strict" });
    // These two may have acknowledged the bucket's first write, of which no other member knows.
    const { manifest } = await backUp(without(client, ["n0", "n3"]));
    assert.deepEqual([manifest.end !== undefined, manifest.incompleteBuckets], [true, ["default"]]);
  });
});

test("backup: does without one of three regions, and names a bucket with local writes", async (t) => {
  const addresses = (await freePorts(3)).map(at);
  const peers = ["ap", "eu", "us"].map((id, index) => ({
    id,
    address: addresses[index]!,
    region: id,
  }));
  const stores = await Promise.all(
    peers.map(({ id, address }) =>
      open({ node: { id, listen: address, peers, replicas: 1, partitions: 16 } }),
    ),
  );
  t.after(() => Promise.all(stores.map((store) => store.close())));
  const client = await RemoteClient.connect(addresses);
  t.after(() => client.close());
  for (const w of ["quorum", "local-quorum"] as const) {
    await eventually(`a backup with ${w}`, async () => {
      await stores[0]!.bucket("carts").configure({ kind: "dynamo", w });
      const { manifest } = await backUp(without(client, ["us"]));
      assert.notEqual(manifest.end, undefined);
      assert.deepEqual(manifest.incompleteBuckets, w === "quorum" ? [] : ["carts"]);
    });
  }
});
