/**
 * Tests data directories that are lost, copied or rolled back. The node must continue under a new
 * identity or not at all, so that other replicas never discard its new writes as outdated.
 */
import assert from "node:assert/strict";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type DynamoBucket, text } from "gramme/client";
import { Random } from "#src/core/base/random.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { grammeJson } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { LedgerLoad } from "../../support/clusters/durable-load.ts";
import { until } from "../../support/clusters/local-cluster.ts";

const LOAD = { keys: 200, writers: 16, valueBytesMax: 300 };
const ROUNDS = 6;
/** A node is ready once it has a quorum, so the last connection may come slightly later. */
const LONG_TIMEOUT = { retries: 50, timeoutMs: 10_000 } as const;
const ALL = { ...LONG_TIMEOUT, r: "all" } as const;

/** Returns the actor of a stopped node. */
async function actorOf(cluster: DurableCluster, index: number): Promise<string> {
  const { identity } = await grammeJson(["inspect", cluster.directory(index)]);
  return (identity as { readonly actor: string }).actor;
}

test("durable: a node that lost its directory rejoins and recovers its data", async () => {
  const cluster = await DurableCluster.start({ args: SMALL_RESERVE });
  try {
    const store = await cluster.connect();
    const load = new LedgerLoad(store, new Random("loss"), LOAD);
    const hasEnough = (): boolean => load.ledger.counts.acknowledged > 1_000;
    await until("enough writes are acknowledged", hasEnough, 60_000);
    // A write that has not yet reached the other replicas would be lost with this node.
    await load.pause();
    await untilKeyCountsMatch(cluster);
    await cluster.kill(2);
    const before = await actorOf(cluster, 2);
    rmSync(cluster.directory(2), { recursive: true });
    const readsBefore = load.reads;
    load.resume();
    await until("reads and writes continue", () => load.reads > readsBefore + 100);
    await cluster.start(2);
    const { boot } = (await cluster.status(2)).storage!;
    assert.equal(boot, "first");
    await until(
      "reads and writes continue after the restart",
      () => load.reads > readsBefore + 300,
    );
    await load.stop();

    await load.readAll(store, "all");
    await untilKeyCountsMatch(cluster);
    await store.close();
    // Check that the new directory alone has all the data.
    await cluster.kill(0, 1);
    await verifyAlone(cluster, 2, load);
    assert.deepEqual(load.problems, []);
    assert.doesNotMatch([0, 1, 2].map((index) => cluster.stderrOf(index)).join(), /rejected/);
    await cluster.stop(2);
    assert.notEqual(await actorOf(cluster, 2), before);
  } finally {
    await cluster.end();
  }
});

/** Waits for equal key counts. Hints count as keys until they are delivered. */
async function untilKeyCountsMatch(cluster: DurableCluster): Promise<void> {
  const end = performance.now() + 20_000;
  for (let keys = await keysOf(cluster); new Set(keys).size > 1; keys = await keysOf(cluster)) {
    assert.ok(performance.now() < end, `key counts still differ: ${keys.join()}`);
    await sleep(100);
  }
}

async function keysOf(cluster: DurableCluster): Promise<readonly number[]> {
  const statuses = await Promise.all(cluster.indices.map((index) => cluster.status(index)));
  return statuses.map(({ keys }) => keys);
}

async function verifyAlone(
  cluster: DurableCluster,
  index: number,
  load: LedgerLoad,
): Promise<void> {
  const store = await cluster.connect([index]);
  await load.readAll(store, "one");
  await store.close();
}

/** Changes made to the directory of n0 while it is down. The backup is older than its rows. */
const ROLLBACKS: readonly {
  readonly description: string;
  readonly change: (directory: string, backup: string) => void;
  readonly args?: readonly string[];
  readonly boot: string;
}[] = [
  {
    description: "replaced by a copy of itself",
    change: (directory, backup) => {
      copyDirectory(directory, `${backup}-now`);
      rmSync(directory, { recursive: true });
      copyDirectory(`${backup}-now`, directory);
    },
    boot: "copied",
  },
  {
    description: "replaced by its backup",
    change: (directory, backup) => {
      rmSync(directory, { recursive: true });
      copyDirectory(backup, directory);
    },
    boot: "copied",
  },
  {
    description: "overwritten with its backup and started with --restored",
    change: refill,
    args: ["--restored"],
    boot: "restored",
  },
];

/** Replaces the contents but keeps the directory itself, as `rsync --delete` does. */
function refill(directory: string, backup: string): void {
  for (const name of readdirSync(directory)) {
    rmSync(join(directory, name), { recursive: true });
  }
  copyDirectory(backup, directory);
}

for (const { description, change, args = [], boot } of ROLLBACKS) {
  test(`durable: a directory ${description} gets a new identity and loses no write`, async () => {
    const cluster = await DurableCluster.start({ args: SMALL_RESERVE });
    try {
      const backup = join(cluster.root, "backup");
      await backedUp(cluster, backup);
      await cluster.stop(0);
      const before = await actorOf(cluster, 0);
      change(cluster.directory(0), backup);
      await cluster.start(0, args);
      assert.equal((await cluster.status(0)).storage!.boot, boot);
      await verifyWrites(cluster);
      await cluster.stop(0);
      assert.notEqual(await actorOf(cluster, 0), before);
    } finally {
      await cluster.end();
    }
  });
}

/**
 * Writes keys through n0 before the backup and many times after it. The replicas have then seen
 * dots of n0 that the backup lacks.
 */
async function backedUp(cluster: DurableCluster, backup: string): Promise<void> {
  await writeThrough(cluster, ["before the backup"]);
  await cluster.stop(0);
  copyDirectory(cluster.directory(0), backup);
  await cluster.start(0);
  await writeThrough(
    cluster,
    Array.from({ length: ROUNDS }, (_, round) => `after the backup ${round}`),
  );
}

const LAST = `after the backup ${ROUNDS - 1}`;

/** Long enough for a client that temporarily avoids n0 because it was slow. */
const THROUGH_WITHIN_MS = 30_000;

/** Writes each value with n0 as the coordinator, and checks that a read returns it. */
async function writeThrough(cluster: DurableCluster, values: readonly string[]): Promise<void> {
  await using store = await cluster.connect();
  const bucket = store.bucket("durable", text, { quorums: "strict" });
  for (const key of await keysServedBy("n0", bucket)) {
    for (const value of values) {
      await putThrough("n0", bucket, key, value);
      assert.equal(await bucket.get(key, ALL), value, `${key} after its write`);
    }
  }
}

/** Repeats the put until the given node coordinates it. */
async function putThrough(
  id: string,
  bucket: DynamoBucket<string>,
  key: string,
  value: string,
): Promise<void> {
  const endsAt = performance.now() + THROUGH_WITHIN_MS;
  while (performance.now() < endsAt) {
    const { receipt } = await bucket.put(key, value, LONG_TIMEOUT);
    if (receipt.coordinator === id) return;
    await sleep(10);
  }
  assert.fail(`${key} was not written through ${id} within ${THROUGH_WITHIN_MS} ms`);
}

/**
 * Returns keys that `id` coordinates. The client uses the preferred coordinator only once it is
 * connected to it.
 */
async function keysServedBy(id: string, bucket: DynamoBucket<string>): Promise<readonly string[]> {
  const names = Array.from({ length: 100 }, (_, index) => `key ${index}`);
  // A read repairs its key, so the first key is used only as a probe.
  const [probe = "", ...keys] = names.filter((name) => bucket.ownersOf(name)[0] === id).slice(0, 6);
  for (;;) {
    const { receipt } = await bucket.getSiblings(probe, LONG_TIMEOUT);
    if (receipt.coordinator === id) return keys;
    await sleep(10);
  }
}

/**
 * Checks that writes from before the rollback remain and that new writes take effect, even on keys
 * for which n0 has stale rows.
 */
async function verifyWrites(cluster: DurableCluster): Promise<void> {
  await using store = await cluster.connect();
  const bucket = store.bucket("durable", text, { quorums: "strict" });
  const [read = ""] = await keysServedBy("n0", bucket);
  assert.equal(await bucket.get(read, LONG_TIMEOUT), LAST, `${read} at quorum after the rollback`);
  await writeThrough(
    cluster,
    ["1", "2", "3"].map((round) => `after it was set back ${round}`),
  );
}
