/**
 * Fills a disk of a few MiB. Writes that do not fit are rejected with an error, acknowledged writes
 * remain, and deletes succeed and free space.
 *
 * The disk is a tmpfs, which only root can mount.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError, text } from "gramme/client";
import { gramme } from "../support/cli.ts";
import { DurableCluster } from "../support/durable-cluster.ts";
import { withRetries } from "../support/durable-load.ts";
import { DISK_BYTES, MIB, skipReason, SmallDisks } from "../support/small-disks.ts";

const SMALL_LOG = [
  ...["--set", `storage.segmentBytes=${MIB / 2}`],
  ...["--set", `storage.reserveBytes=${MIB}`],
];
const VALUE = "x".repeat(20_000);
const DELETED_OF_TEN = 8;
const FREE_SPACE_WITHIN_MS = 100_000;
const REJECTIONS = 10;
const AGAIN = 50;

const skip = skipReason();

/** The number of nodes, and whether they are killed while their disks are full. */
const CASES: readonly { readonly isKilled: boolean; readonly count: number }[] = [
  { isKilled: true, count: 1 },
  { isKilled: true, count: 3 },
  { isKilled: false, count: 1 },
];

for (const { isKilled, count } of CASES) {
  const how = isKilled ? "killed and restarted" : "left running";
  test(
    `durable: ${count} full disks, ${how}: no data is lost, and deletes free space`,
    { skip },
    async (t) => {
      const disks = new SmallDisks();
      try {
        const mounts = Array.from({ length: count }, (_, index) => disks.mount(`n${index}`));
        const dirOf = (index: number): string => join(mounts[index]!, "data");
        const cluster = await DurableCluster.start({ count, args: SMALL_LOG, dirOf });
        try {
          await verifyFull(cluster, isKilled, t);
        } finally {
          await cluster.end();
        }
      } finally {
        disks.release();
      }
    },
  );
}

test("durable: a burst larger than the disk and reserve is partly rejected", { skip }, async () => {
  const disks = new SmallDisks();
  try {
    const dir = join(disks.mount("n0"), "data");
    const cluster = await DurableCluster.start({ count: 1, args: SMALL_LOG, dirOf: () => dir });
    try {
      await using store = await cluster.connect();
      const bucket = store.bucket("full", text);
      const rows: Rows = new Map();
      await Promise.allSettled(
        Array.from({ length: (2 * DISK_BYTES) / VALUE.length }, async (_, index) => {
          await bucket.put(`key ${index}`, VALUE, { retries: 0, timeoutMs: 20_000 });
          rows.set(`key ${index}`, VALUE);
        }),
      );
      assert.ok(rows.size > 0);
      await verifyRows(cluster, rows);
    } finally {
      await cluster.end();
    }
  } finally {
    disks.release();
  }
});

async function verifyFull(
  cluster: DurableCluster,
  isKilled: boolean,
  t: TestContext,
): Promise<void> {
  const rows = await fill(cluster, t);
  await verifyRows(cluster, rows);
  await deleteMost(cluster, rows);
  await verifyRows(cluster, rows);
  if (isKilled) {
    await cluster.kill(...cluster.indices);
    await cluster.startAll();
    await verifyRows(cluster, rows);
  }
  t.diagnostic(`space was available again after ${await writeAgain(cluster, rows)} ms`);
  await verifyRows(cluster, rows);
  for (const index of cluster.indices) assert.equal(await cluster.stop(index), 0);
  await cluster.startAll();
  await verifyRows(cluster, rows);
  for (const index of cluster.indices) {
    // The only expected error is the problem that full disks cause.
    const log = cluster
      .stderrOf(index)
      .replaceAll(/^.*"problem-started".*replicas have space.*/gm, "");
    assert.doesNotMatch(log, /damaged|were lost|new identity|error/);
  }
}

/** The expected value of each key, or `undefined` for a deleted key. */
type Rows = Map<string, string | undefined>;

/** Writes until the disk is full and ten puts have been rejected. */
async function fill(cluster: DurableCluster, t: TestContext): Promise<Rows> {
  await using store = await cluster.connect();
  const bucket = store.bucket("full", text);
  const rows: Rows = new Map();
  const rejections: GrammeError[] = [];
  for (let count = 0; rejections.length < REJECTIONS; count++) {
    const value = `${count} ${VALUE}`;
    try {
      await bucket.put(`key ${count}`, value, { retries: 0, timeoutMs: 5_000 });
      rows.set(`key ${count}`, value);
    } catch (error) {
      assert.ok(GrammeError.is(error), String(error));
      rejections.push(error);
    }
  }
  assert.ok(rows.size * VALUE.length > DISK_BYTES / 2, `only ${rows.size} values fit`);
  assert.ok(
    rejections.every(({ code }) => code !== "UNAVAILABLE"),
    "a full node must not be reported as unavailable",
  );
  t.diagnostic(`${rows.size} values of ${VALUE.length} bytes fit; then ${rejections[0]!.message}`);
  const args = ["put", "key", VALUE, "--node", cluster.addresses[0]!];
  const { code, stderr } = await gramme(args);
  assert.equal(code, 3, stderr);
  assert.match(stderr, /DISK_FULL/);
  t.diagnostic(`exit code ${code}: ${stderr.trim()}`);
  return rows;
}

async function verifyRows(cluster: DurableCluster, rows: Rows): Promise<void> {
  await using store = await cluster.connect();
  const bucket = store.bucket("full", text);
  const keys = [...rows.keys()];
  const values = await withRetries(() => bucket.getMany(keys, { timeoutMs: 20_000 }));
  const wrong = keys.filter((key, index) => values[index] !== rows.get(key));
  assert.deepEqual(wrong, []);
  const statuses = await store.status();
  const stderr = cluster.indices.map((index) => cluster.stderrOf(index)).join("\n");
  assert.equal(statuses.length, cluster.ports.length, `some nodes are not running:\n${stderr}`);
}

async function deleteMost(cluster: DurableCluster, rows: Rows): Promise<void> {
  await using store = await cluster.connect();
  const bucket = store.bucket("full", text);
  for (const [index, key] of [...rows.keys()].entries()) {
    if (index % 10 >= DELETED_OF_TEN) continue;
    assert.equal(await bucket.delete(key), true, key);
    rows.set(key, undefined);
  }
}

/** Returns how long writes kept failing, in milliseconds. */
async function writeAgain(cluster: DurableCluster, rows: Rows): Promise<number> {
  await using store = await cluster.connect();
  const bucket = store.bucket("full", text);
  const startedAt = performance.now();
  let waitedMs = 0;
  for (const key of [...rows.keys()].slice(0, AGAIN)) {
    for (;;) {
      try {
        await bucket.put(key, VALUE);
        break;
      } catch (error) {
        waitedMs = Math.round(performance.now() - startedAt);
        if (waitedMs > FREE_SPACE_WITHIN_MS) throw error;
        await sleep(50);
      }
    }
    rows.set(key, VALUE);
  }
  return waitedMs;
}
