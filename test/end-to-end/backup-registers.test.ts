/** Tests that backups include every register of `cas` buckets, and that restoring them is safe. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { BackupWriter } from "#src/cli/backup/archive/backup-writer.ts";
import { verifyBackup } from "#src/cli/backup/archive/verify-backup.ts";
import type { Manifest } from "#src/cli/backup/archive/manifest.ts";
import type { BackupBackend } from "#src/cli/backup/archive/register-client.ts";
import { restoreBackup, type RestoreReport } from "#src/cli/backup/archive/restore-backup.ts";
import { takeBackup } from "#src/cli/backup/archive/take-backup.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { Backend } from "#src/client/request/backend.ts";
import { RetryingCalls } from "#src/client/scan/retrying-calls.ts";
import { encodeCasValue } from "#src/core/consensus/cas/cas-value.ts";
import { casEnvelope } from "#src/core/consensus/cas/messages.ts";
import { encodeEnvelope } from "#src/core/consensus/paxos/envelope.ts";
import { EMPTY_CONTEXT } from "#src/core/model/causality/context.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { putDelta, REGISTER } from "#src/core/model/causality/record.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import { decodeVersion } from "#src/core/protocol/cas-options.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import { CLI, gramme } from "../support/cli.ts";
import { copyBackend } from "../support/copy-backend.ts";
import { done, get, LocalCluster, put, QUICK_LIMITS, until } from "../support/local-cluster.ts";
import { at, freePorts } from "../support/ports.ts";

const TIMEOUT_MS = 2_000;
const PLAN = {
  owners: "all",
  program: "test",
  findings: new Map(),
  onPartition: () => {},
} as const;
const root = fs.mkdtempSync(join(tmpdir(), "gramme-backup-registers-"));
after(() => fs.rmSync(root, { recursive: true, force: true }));

let made = 0;

function newDirectory(): string {
  return join(root, String(made++));
}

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

interface Taken {
  readonly dir: string;
  readonly manifest: Manifest;
  readonly registers: number;
}

async function backUp(gateway: BackupBackend, isPartial = false): Promise<Taken> {
  const dir = newDirectory();
  const writer = await BackupWriter.create(dir, new Uint8Array(8));
  const calls = new RetryingCalls(gateway, { timeoutMs: TIMEOUT_MS });
  const manifest = await takeBackup(calls, writer, { ...PLAN, isPartial });
  const { damage, registers } = await verifyBackup(dir, () => {});
  assert.deepEqual(damage, []);
  return { dir, manifest, registers };
}

function restore(client: RemoteClient, dir: string): Promise<RestoreReport> {
  const calls = new RetryingCalls(client, { timeoutMs: TIMEOUT_MS });
  return restoreBackup(calls, dir, { onVerified: () => {}, onSent: () => {} });
}

type Submitter = Pick<Backend, "submit">;

const LOCK = { mode: "cas", timeoutMs: 10_000 } as const;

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

test("backup: registers are restored into clusters with different node and partition counts", async () => {
  const settings = { partitions: 16 };
  const { dir, names } = await withCluster({ settings }, async (client) => {
    const locks = await lockMany(client, 300);
    await lock(client, "lock 1", "another");
    await lock(client, "empty", "");
    await unlock(client, "lock 2");
    await put(client, "ordinary", Uint8Array.of(1));
    const taken = await backUp(client);
    assert.equal(taken.registers, 300);
    return { dir: taken.dir, names: locks.slice(3) };
  });
  for (const [count, partitions] of [
    [1, 64],
    [5, 32],
  ] as const) {
    await withCluster({ count, settings: { partitions } }, async (client) => {
      const { counts, total } = (await restore(client, dir)).keys;
      assert.deepEqual([counts.restored, total], [301, 301]);
      assert.equal(await ownerOf(client, "lock 1"), "another");
      assert.equal(await ownerOf(client, "lock 2"), undefined);
      assert.equal(await ownerOf(client, "empty"), "");
      for (const name of names) assert.equal(await ownerOf(client, name), `owner of ${name}`);
      assert.deepEqual(await get(client, "ordinary"), Uint8Array.of(1));
    });
  }
});

test("backup: registers are backed up and restored when nodes have a low timeout limit", async () => {
  const limits = { timeoutMs: 500, timeoutMsMax: 2_000 };
  await withCluster({ settings: { partitions: 16, request: limits } }, async (client) => {
    const request = { mode: "cas", key: keyOf("locks", "a"), value: Buffer.from("x") } as const;
    const outcome = await done(client, { operation: "put", ...request, timeoutMs: 2_000 });
    assert.equal(outcome.kind, "stored", JSON.stringify(outcome));
    const { dir, manifest, registers } = await backUp(client);
    assert.deepEqual([registers, manifest.damaged.count], [1, 0]);
    const { counts, total } = (await restore(client, dir)).keys;
    assert.deepEqual([counts.present, total], [1, 1]);
  });
});

test("backup: includes every register with one replica down, and reports a missing majority", async () => {
  await withCluster({ settings: { partitions: 16 } }, async (client, cluster) => {
    await lockMany(client, 200);
    await cluster.nodes[0]!.stop();
    // Each remaining replica lists only half of the keys, as if it had missed the other writes.
    const half = new Map([
      [nodeId("n2"), 0],
      [nodeId("n3"), 1],
    ]);
    const gateway = copyBackend(client, async (node, request, timeoutMs) => {
      const response = await client.copy(node, request, timeoutMs);
      if (response.kind !== "register-keys-response") return response;
      const keys = response.keys.filter(
        (key) => key.charCodeAt(key.length - 1) % 2 === half.get(node),
      );
      return { ...response, keys };
    });
    assert.equal((await backUp(gateway)).registers, 200);
    await cluster.nodes[1]!.stop();
    await assert.rejects(backUp(client), /can list its cas keys: |cannot read cas key /);
    const { manifest } = await backUp(client, true);
    assert.equal(manifest.complete, false);
    assert.ok(manifest.partitions.every(({ read }) => read.length === 1));
  });
});

test("backup: settles a value that only one acceptor has accepted", async () => {
  await withCluster({ settings: { partitions: 16 } }, async (client, cluster) => {
    await lock(client, "a", "before");
    const key = keyOf("locks", "a");
    const ballot = { counter: 1_000, proposer: 1 };
    const version = { operationId: 77, counter: ballot.counter, expiresAtMs: 0 };
    const halfway = encodeCasValue({ version, value: Buffer.from("halfway") });
    const operations = [{ id: 77, counter: ballot.counter }];
    const value = encodeEnvelope({ value: halfway, operations, evictedCounter: 0 });
    const { host } = cluster.nodes[0]!;
    const epoch = host.layout().epochOf(host.layout().partitioner.of(key));
    const accept = {
      kind: "accept",
      id: 1,
      epoch,
      key,
      ballot,
      next: ballot.counter,
      value,
    } as const;
    host.receive(nodeId("n2"), casEnvelope(accept));
    // With this replica down, it is impossible to know whether the value reached a majority.
    await cluster.nodes[2]!.stop();
    const { dir } = await backUp(client);
    assert.equal(await ownerOf(client, "a"), "halfway");
    await withCluster({ count: 1 }, async (other) => {
      await restore(other, dir);
      assert.equal(await ownerOf(other, "a"), "halfway");
    });
  });
});

test("backup: no register is lost when partitions move", async () => {
  await withCluster({ settings: { partitions: 16 } }, async (client, cluster) => {
    const names = await lockMany(client, 200);
    const { host } = cluster.nodes[0]!;
    const isSettled = (): boolean => host.layout().change === undefined;
    const [port = 0] = await freePorts(1);
    const joinSettings = { join: [cluster.addresses[0]!], autoJoin: true, limits: QUICK_LIMITS };
    const added = await startNode({ id: "n4", listen: at(port), ...joinSettings });
    try {
      await until("the layout change has started", () => !isSettled());
      const during: Taken[] = [];
      while (!isSettled()) during.push(await backUp(client));
      during.push(await backUp(client));
      assert.ok(during.length > 1);
      for (const { registers } of during) assert.equal(registers, names.length);
      const { counts } = (await restore(client, during[0]!.dir)).keys;
      assert.equal(counts.present, names.length);
    } finally {
      await added.stop();
    }
  });
});

test("backup: a restore skips and lists registers that have changed", async () => {
  await withCluster({ settings: { partitions: 16 } }, async (client) => {
    await lockMany(client, 50);
    const { dir } = await backUp(client);
    await lock(client, "lock 1", "a newer one");
    await unlock(client, "lock 2");
    for (let round = 0; round < 2; round++) {
      const { counts, skippedKeys } = (await restore(client, dir)).keys;
      assert.deepEqual([counts.restored, counts.present, skippedKeys.length], [0, 48, 2]);
      const found = new Map(skippedKeys.map((row) => [row.key, row.reason]));
      assert.deepEqual([found.get("lock 1"), found.get("lock 2")], ["changed", "deleted"]);
    }
    assert.equal(await ownerOf(client, "lock 1"), "a newer one");
    assert.equal(await ownerOf(client, "lock 2"), undefined);
    await withCluster({ count: 1 }, async (other) => {
      const key = keyOf("locks", "lock 3");
      await done(other, { operation: "put", key, value: Uint8Array.of(3) });
      const { counts, skippedKeys } = (await restore(other, dir)).keys;
      assert.equal(counts.restored, 49);
      const row = { bucket: "locks", key: "lock 3", encoding: "utf8", reason: "other-mode" };
      assert.deepEqual(skippedKeys, [row]);
    });
  });
});

test("backup: an interrupted restore of registers can be repeated", async () => {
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
    const { restored, present } = (await restore(client, dir)).keys.counts;
    assert.equal(restored + present, count);
    assert.ok(restored > 0 && present > 0, `${restored} restored, ${present} present`);
    assert.equal(await ownerOf(client, "lock 4999"), "owner of lock 4999");
  });
});

test("backup: without registers, it does not list keys for every partition", async () => {
  await withCluster({ settings: { partitions: 256 } }, async (client) => {
    await put(client, "ordinary", Uint8Array.of(1));
    let requests = 0;
    const gateway = copyBackend(client, (node, request, timeoutMs) => {
      if (request.kind === "register-keys-request") requests++;
      return client.copy(node, request, timeoutMs);
    });
    const { manifest } = await backUp(gateway);
    assert.ok(manifest.partitions.every((partition) => !("registers" in partition)));
    // Four partitions are read concurrently.
    assert.ok(requests <= 4 * 3, `${requests} requests`);
  });
});

test("backup: a register whose key also has a non-cas value is copied with the others", async () => {
  await withCluster({ settings: { partitions: 16 } }, async (client) => {
    await lockMany(client, 20);
    const key = keyOf("locks", "lock 7");
    const dot = { high: 9, low: 9, epoch: 1, n: 1, kind: REGISTER, path: "" };
    const record = encodeRecord(putDelta(EMPTY_CONTEXT, { ...dot, payload: Uint8Array.of(0, 5) }));
    const request = { kind: "merge-request", epoch: 1, records: [{ key, record }] } as const;
    for (const owner of client.layout().ownersOf(key)) {
      assert.equal((await client.copy(owner, request, TIMEOUT_MS)).kind, "merge-response");
    }
    const { manifest, registers } = await backUp(client);
    assert.deepEqual([registers, manifest.complete, manifest.damaged.count], [20, true, 0]);
  });
});

test("backup: the commands report cas keys in their output", async () => {
  const dir = newDirectory();
  await withCluster({ settings: { partitions: 16 } }, async (client, cluster) => {
    const node = ["--node", cluster.addresses[0]!];
    await lockMany(client, 3);
    assert.match(
      (await gramme(["backup", dir, ...node])).stdout,
      /0 keys including tombstones, 3 cas keys, \d+ B/,
    );
    assert.match((await gramme(["verify", dir])).stdout, /0 live keys, 0 tombstones, 3 cas keys, /);
    await lock(client, "lock 1", "a newer one");
    const { code, stdout, stderr } = await gramme(["restore", dir, ...node]);
    assert.equal(code, 7);
    assert.match(stdout, /0 restored\n {2}2 already present\n {2}1 skipped: changed/);
    assert.match(stderr, /locks\/"lock 1" skipped: changed since the backup/);
    assert.doesNotMatch(stderr, /from this cluster/);
    await withCluster({ count: 1 }, async (_, other) => {
      const again = await gramme(["restore", dir, "--node", other.addresses[0]!]);
      assert.match(again.stderr, /from this cluster, restored keys may have been deleted/);
    });
  });
});

test("backup: a lease keeps its expiry time", async () => {
  const lease = { ...LOCK, key: keyOf("locks", "lease") };
  const expiryOf = async (client: Submitter): Promise<number> => {
    const outcome = await done(client, { operation: "get", ...lease });
    assert.equal(outcome.kind, "found");
    return decodeVersion(outcome.context)!.expiresAtMs;
  };
  const options = { count: 1, settings: { partitions: 16 } };
  const { dir, expiresAtMs } = await withCluster(options, async (client) => {
    await done(client, { operation: "put", ...lease, ttlMs: 3_600_000 });
    return { ...(await backUp(client)), expiresAtMs: await expiryOf(client) };
  });
  await withCluster(options, async (client) => {
    await restore(client, dir);
    const driftMs = (await expiryOf(client)) - expiresAtMs;
    assert.ok(expiresAtMs > 0 && driftMs >= 0 && driftMs < 60_000, `${driftMs} ms`);
  });
});
