/**
 * Grows and shrinks a cluster of real processes under continuous reads and writes, none of which
 * may fail.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Bucket, connect, text } from "gramme/client";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { GrowingCluster } from "../../support/clusters/growing-cluster.ts";
import { VerifiedLoad } from "../../support/clusters/verified-load.ts";
import { partitionRows } from "../../support/partition-rows.ts";

const PARTITIONS = 32;
const LISTED_EVERY_MS = 300;

/** Checks that a scan lists every existing key exactly once, despite concurrent writes. */
async function assertListed(bucket: Bucket<string>, known: readonly string[]): Promise<void> {
  const listed = await bucket.keys().toArray();
  const keys = new Set(listed);
  assert.equal(keys.size, listed.length, "a key is listed twice");
  for (const key of known) assert.ok(keys.has(key), `${key} is not listed`);
}

test(
  "cluster resize: growing from three nodes to five and back fails no request",
  { timeout: 100_000 },
  async (t) => {
    const startedAt = performance.now();
    const stage = (name: string): void => {
      t.diagnostic(`${Math.round(performance.now() - startedAt)} ms: ${name}`);
    };
    const cluster = await GrowingCluster.start(3, 5, ["--partitions", `${PARTITIONS}`]);
    const store = await connect(cluster.addresses.slice(0, 3));
    const bucket = store.bucket("steady", text, { quorums: "strict" });
    const load = new VerifiedLoad(bucket);
    load.repeat(LISTED_EVERY_MS, () => assertListed(bucket, [...load.last.keys()]));
    try {
      await sleep(1_000);
      stage(`${load.last.size} keys`);
      cluster.launch(3);
      cluster.launch(4);
      await cluster.apply(["--add", `n3=${cluster.addresses[3]},n4=${cluster.addresses[4]}`]);
      stage("five nodes");
      await cluster.apply(["--remove", "n1"]);
      assert.equal(await cluster.ended(1), 0);
      stage("four nodes");
      await cluster.apply(["--remove", "n4"]);
      assert.equal(await cluster.ended(4), 0);
      stage("three nodes");
      await sleep(500);
      await load.stop();
      assert.deepEqual(load.failures, []);
      await assertReplicated(cluster.addresses[0]!, load.last);
      stage("all replicas verified");
    } finally {
      await load.stop();
      await store.close();
      await cluster.end();
    }
  },
);

/** Reads each value from all replicas, and checks that each replica stores a row for it. */
async function assertReplicated(
  address: string,
  values: ReadonlyMap<string, string>,
): Promise<void> {
  const store = await connect([address]);
  const bucket = store.bucket("steady", text, { quorums: "strict" });
  for (const [key, value] of values) assert.equal(await bucket.get(key, { r: "all" }), value);
  await store.close();
  const client = await RemoteClient.connect([address]);
  const layout = client.layout();
  assert.deepEqual(
    layout.nodes.map(({ id }) => id as string),
    ["n0", "n2", "n3"],
  );
  const held = new Map<string, NodeId[]>();
  for (let partition = 0; partition < PARTITIONS; partition++) {
    for (const owner of layout.owners(partition)) {
      for (const { key } of await partitionRows(client, owner, partition)) {
        held.set(key, [...(held.get(key) ?? []), owner]);
      }
    }
  }
  for (const name of values.keys()) {
    const key = keyOf("steady", name);
    const owners = layout.ownersOf(key).toSorted();
    assert.deepEqual(held.get(key)?.toSorted(), owners, `the replicas of ${name} store it`);
  }
  await client.close();
}
