/** Tests that scans and backups find every linearizable key, and that restoring them is safe. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { Backend } from "#src/client/request/backend.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import { connect, text } from "gramme/client";
import { backUp, restore, type TakenBackup } from "../../support/backups.ts";
import { CLI, Dev } from "../../support/clusters/cli.ts";
import {
  done,
  get,
  LocalCluster,
  put,
  QUICK_LIMITS,
  until,
} from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { partitionRows } from "../../support/partition-rows.ts";

/** Runs `use` with a cluster and a client, and always closes both. */
async function withCluster<T>(
  options: Parameters<typeof LocalCluster.start>[0],
  use: (client: RemoteClient, cluster: LocalCluster) => Promise<T>,
): Promise<T> {
  const cluster = await LocalCluster.start(options);
  const client = await RemoteClient.connect(cluster.addresses);
  try {
    return await use(client, cluster);
  } finally {
    await client.close();
    await cluster.stop();
  }
}

type Submitter = Pick<Backend, "submit">;

const LOCK = { timeoutMs: 10_000 } as const;

async function lock(gateway: Submitter, name: string, owner: string): Promise<void> {
  const request = { ...LOCK, key: keyOf("locks", name), value: Buffer.from(owner) };
  const outcome = await done(gateway, { operation: "put", ...request });
  assert.equal(outcome.kind, "stored", JSON.stringify(outcome));
}

async function unlock(gateway: Submitter, name: string): Promise<void> {
  const request = { ...LOCK, key: keyOf("locks", name) };
  assert.equal((await done(gateway, { operation: "delete", ...request })).kind, "deleted");
}

async function ownerOf(gateway: Submitter, name: string): Promise<string | undefined> {
  const request = { ...LOCK, key: keyOf("locks", name) };
  const outcome = await done(gateway, { operation: "get", ...request });
  if (outcome.kind === "not-found") return undefined;
  assert.equal(outcome.kind, "found");
  return Buffer.from(outcome.siblings[0]!.value).toString();
}

async function lockMany(gateway: Submitter, count: number): Promise<readonly string[]> {
  const names = Array.from({ length: count }, (_, number) => `lock ${number}`);
  for (let from = 0; from < count; from += 50) {
    const some = names.slice(from, from + 50);
    await Promise.all(some.map((name) => lock(gateway, name, `owner of ${name}`)));
  }
  return names;
}

test("backup: linearizable keys are restored into clusters with different node and partition counts", async () => {
  const settings = { partitions: 16 };
  const { dir, names } = await withCluster({ settings }, async (client) => {
    const locks = await lockMany(client, 300);
    await lock(client, "lock 1", "another");
    await lock(client, "empty", "");
    await unlock(client, "lock 2");
    await put(client, "ordinary", Uint8Array.of(1));
    const taken = await backUp(client);
    assert.equal(taken.keys, 301);
    return { dir: taken.dir, names: locks.slice(3) };
  });
  for (const [count, partitions] of [
    [1, 64],
    [5, 32],
  ] as const) {
    await withCluster({ count, settings: { partitions } }, async (client) => {
      const { restored, total } = (await restore(client, dir)).keys;
      assert.deepEqual([restored, total], [301, 301]);
      assert.equal(await ownerOf(client, "lock 1"), "another");
      assert.equal(await ownerOf(client, "lock 2"), undefined);
      assert.equal(await ownerOf(client, "empty"), "");
      for (const name of names) assert.equal(await ownerOf(client, name), `owner of ${name}`);
      assert.deepEqual(await get(client, "ordinary"), Uint8Array.of(1));
    });
  }
});

test("backup: linearizable keys are backed up and restored when nodes have a low timeout limit", async () => {
  const limits = { timeoutMs: 500, timeoutMsMax: 2_000 };
  await withCluster({ settings: { partitions: 16, request: limits } }, async (client) => {
    const request = {
      key: keyOf("locks", "a"),
      value: Buffer.from("x"),
    } as const;
    const outcome = await done(client, { operation: "put", ...request, timeoutMs: 2_000 });
    assert.equal(outcome.kind, "stored", JSON.stringify(outcome));
    const { dir, manifest, keys } = await backUp(client);
    assert.deepEqual([keys, manifest.damagedRows.length], [1, 0]);
    const { counts, total } = (await restore(client, dir)).keys;
    assert.deepEqual([counts.present, total], [1, 1]);
  });
});

test("backup: no linearizable key is lost when partitions move", async () => {
  await withCluster({ settings: { partitions: 16 } }, async (client, cluster) => {
    const names = await lockMany(client, 200);
    const { host } = cluster.nodes[0]!;
    const isSettled = (): boolean => host.layout().change === undefined;
    const [port = 0] = await freePorts(1);
    const joinSettings = { join: [cluster.addresses[0]!], autoJoin: true, limits: QUICK_LIMITS };
    const added = await startNode({ id: "n4", listen: at(port), ...joinSettings });
    try {
      await until("the layout change has started", () => !isSettled());
      const during: TakenBackup[] = [];
      while (!isSettled()) during.push(await backUp(client));
      during.push(await backUp(client));
      assert.ok(during.length > 1);
      for (const { keys } of during) assert.equal(keys, names.length);
      const { counts } = (await restore(client, during[0]!.dir)).keys;
      assert.equal(counts.present, names.length);
    } finally {
      await added.stop();
    }
  });
});

test("backup: a restore skips and lists linearizable keys that have changed", async () => {
  await withCluster({ settings: { partitions: 16 } }, async (client) => {
    await lockMany(client, 50);
    const { dir } = await backUp(client);
    await lock(client, "lock 1", "a newer one");
    await unlock(client, "lock 2");
    for (let round = 0; round < 2; round++) {
      const { restored, counts, skippedKeys } = (await restore(client, dir)).keys;
      assert.deepEqual([restored, counts.present, skippedKeys.length], [0, 48, 2]);
      const found = new Map(skippedKeys.map((row) => [row.key, row.reason]));
      assert.deepEqual([found.get("lock 1"), found.get("lock 2")], ["changed", "deleted"]);
    }
    assert.equal(await ownerOf(client, "lock 1"), "a newer one");
    assert.equal(await ownerOf(client, "lock 2"), undefined);
  });
});

test("backup: an interrupted restore of linearizable keys can be repeated", async () => {
  const count = 5_000;
  const dir = await withCluster({ count: 1, settings: { partitions: 16 } }, async (client) => {
    await lockMany(client, count);
    return (await backUp(client)).dir;
  });
  await withCluster({ settings: { partitions: 16 } }, async (client, cluster) => {
    const child = spawn(process.execPath, [CLI, "restore", dir, "--node", cluster.addresses[0]!]);
    const closed = new Promise((resolve) => child.once("close", resolve));
    const { host } = cluster.nodes[0]!;
    await until("the restore has started", () => host.stats().keys > 100);
    child.kill("SIGKILL");
    await closed;
    const { created: restored, present } = (await restore(client, dir)).keys.counts;
    assert.equal(restored + present, count);
    assert.ok(restored > 0 && present > 0, `${restored} restored, ${present} present`);
    assert.equal(await ownerOf(client, "lock 4999"), "owner of lock 4999");
  });
});

test("backup: a scan or backup directly after a put has it, even if its leader is killed", async (t) => {
  const dev = await Dev.start();
  t.after(() => dev.stop());
  await using db = await connect(dev.addresses, { requestTimeoutMs: 10_000 });
  const client = await RemoteClient.connect(dev.addresses);
  t.after(() => client.close());
  const locks = db.bucket("locks", text);
  await locks.configure({ group: locks.name });
  await until(
    "the client has the group",
    () => client.layout().catalogue.get("locks") !== undefined,
  );
  const [leader, other] = client.layout().ownersOf(keyOf("locks", "a"));
  const partition = client.layout().partitioner.of(keyOf("locks", "a"));
  const pid = (await dev.pids()).get(leader!)!;

  await locks.put("a", "1");
  // One of the two other replicas has accepted the put, but the leader has not confirmed it yet.
  const copies = await Promise.all(
    client
      .layout()
      .owners(partition)
      .slice(1)
      .map((node) => partitionRows(client, node, partition, "locks")),
  );
  assert.ok(copies.some((rows) => rows.length === 1));

  await locks.put("b", "2");
  process.kill(pid, "SIGKILL");
  const [keys, taken] = await Promise.all([locks.keys().toArray(), backUp(client)]);
  assert.deepEqual(new Set(keys), new Set(["a", "b"]));
  assert.equal(taken.keys, 2);
  assert.ok(taken.manifest.partitions[partition]!.read.includes(other!));
});
