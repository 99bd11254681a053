/**
 * Fills a disk of a few MiB. Writes that do not fit are rejected with an error, acknowledged writes
 * remain, and deletes succeed and free space.
 *
 * The disk is a tmpfs, which only root can mount.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { open } from "gramme";
import { GrammeError, text } from "gramme/client";
import { gramme } from "../../support/clusters/cli.ts";
import { noise } from "../../support/faults/corrupt-files.ts";
import { DurableCluster } from "../../support/clusters/durable-cluster.ts";
import { withRetries } from "../../support/clusters/durable-load.ts";
import { DISK_BYTES, MIB, skipReason, SmallDisks } from "../../support/faults/small-disks.ts";

const RESERVE = ["--set", `storage.reserveBytes=${MIB}`];
/** `fitsBytes` is the least data that the disk must accept. RocksDB leaves over 16 MiB free. */
const ENGINES = {
  log: {
    args: [...RESERVE, "--set", `storage.segmentBytes=${MIB / 2}`],
    diskBytes: DISK_BYTES,
    fitsBytes: DISK_BYTES / 2,
  },
  rocksdb: { args: [...RESERVE, "--engine", "rocksdb"], diskBytes: 40 * MIB, fitsBytes: 8 * MIB },
};
const VALUE = noise("full", 20_000);
const DELETED_OF_TEN = 8;
const FREE_SPACE_WITHIN_MS = 100_000;
const REJECTIONS = 10;

const mountSkip = skipReason();

/** The number of nodes, and whether they are killed while their disks are full. */
const CASES: readonly { readonly isKilled: boolean; readonly count: number }[] = [
  { isKilled: true, count: 1 },
  { isKilled: true, count: 3 },
  { isKilled: false, count: 1 },
];

for (const [engine, { args, diskBytes, fitsBytes }] of Object.entries(ENGINES)) {
  const skip = mountSkip;
  for (const { isKilled, count } of CASES) {
    const how = isKilled ? "killed and restarted" : "left running";
    test(
      `durable: ${engine}: ${count} full disks, ${how}: no data is lost, and deletes free space`,
      { skip },
      async (t) => {
        const disks = new SmallDisks();
        try {
          const mounts = Array.from({ length: count }, (_, index) =>
            disks.mount(`n${index}`, diskBytes),
          );
          const dirOf = (index: number): string => join(mounts[index]!, "data");
          const cluster = await DurableCluster.start({ count, args, dirOf });
          try {
            await verifyFull(cluster, isKilled, fitsBytes, t);
          } finally {
            await cluster.end();
          }
        } finally {
          disks.release();
        }
      },
    );
  }

  test(
    `durable: ${engine}: a burst larger than the disk and reserve is partly rejected`,
    { skip },
    async () => {
      const disks = new SmallDisks();
      try {
        const dir = join(disks.mount("n0", diskBytes), "data");
        const cluster = await DurableCluster.start({ count: 1, args, dirOf: () => dir });
        try {
          await using store = await cluster.connect();
          const bucket = store.bucket("full", text, { quorums: "strict" });
          const rows: Rows = new Map();
          await Promise.allSettled(
            Array.from({ length: (2 * diskBytes) / VALUE.length }, async (_, index) => {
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
    },
  );
}

test(
  "durable: rocksdb: the flush of a large write buffer does not fill the disk",
  { skip: mountSkip },
  async (t) => {
    const disks = new SmallDisks();
    try {
      // The write buffer follows the size of the disk at the start.
      const disk = disks.mount("n0", 4_096 * MIB);
      const dir = join(disk, "data");
      const args = ["--engine", "rocksdb", "--max-memory", "512MiB"];
      const cluster = await DurableCluster.start({ count: 1, args, dirOf: () => dir });
      try {
        disks.resize(disk, 240 * MIB);
        await verifyRows(cluster, await fill(cluster, 16 * MIB, t));
      } finally {
        await cluster.end();
      }
    } finally {
      disks.release();
    }
  },
);

for (const keys of [20, 2_000, 12_000]) {
  test(
    `durable: an embedded store of ${keys} keys frees a disk that another program has filled`,
    { skip: mountSkip },
    async () => {
      const disks = new SmallDisks();
      try {
        await verifyFilledFromOutside(disks.mount("store", 64 * MIB), keys);
      } finally {
        disks.release();
      }
    },
  );
}

/** Uses the default sizes, with which the reserve is still growing and there is one segment. */
async function verifyFilledFromOutside(disk: string, keys: number): Promise<void> {
  const dataDir = join(disk, "data");
  const value = VALUE.slice(0, 1_000);
  const names = Array.from({ length: keys }, (_, index) => `key ${index}`);
  {
    await using store = await open({ dataDir });
    const bucket = store.bucket("full", text);
    await bucket.batch(names.map((key) => ({ type: "put", key, value })));
    assert.throws(() => writeFileSync(join(disk, "other"), new Uint8Array(64 * MIB)), /ENOSPC/);
    const isStored = (key: string): Promise<boolean> =>
      bucket.put(key, value, { retries: 0 }).then(
        () => true,
        (error: unknown) => (assert.match(String(error), /DISK_FULL|full disk/), false),
      );
    while (await isStored(`key ${names.length}`)) names.push(`key ${names.length}`);
    const deadline = performance.now() + FREE_SPACE_WITHIN_MS;
    for (const key of names.slice(1)) await withRetries(() => bucket.delete(key));
    while (!(await isStored("again"))) {
      assert.ok(performance.now() < deadline, "the deletes have freed no space");
      await sleep(100);
    }
  }
  await using store = await open({ dataDir });
  const found = await store.bucket("full", text).getMany([...names.slice(0, 2), "again"]);
  assert.deepEqual(found, [value, undefined, value]);
}

async function verifyFull(
  cluster: DurableCluster,
  isKilled: boolean,
  fitsBytes: number,
  t: TestContext,
): Promise<void> {
  const rows = await fill(cluster, fitsBytes, t);
  if (isKilled) {
    // RocksDB moves the rows from its log into table files when it starts.
    await cluster.kill(...cluster.indices);
    await cluster.startAll();
  }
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

/** Writes until the disk is full and has rejected ten puts and the command. */
async function fill(cluster: DurableCluster, fitsBytes: number, t: TestContext): Promise<Rows> {
  await using store = await cluster.connect();
  const bucket = store.bucket("full", text, { quorums: "strict" });
  const rows: Rows = new Map();
  const rejections: GrammeError[] = [];
  let command = { code: 0 as number | null, stderr: "" };
  // RocksDB compacts a full disk, which can free some space again.
  for (let count = 0; command.code === 0; count++) {
    const value = noise(`${count}`, VALUE.length);
    try {
      await bucket.put(`key ${count}`, value, { retries: 0, timeoutMs: 5_000 });
      rows.set(`key ${count}`, value);
    } catch (error) {
      assert.ok(GrammeError.is(error), String(error));
      if (rejections.push(error) % REJECTIONS !== 0) continue;
      command = await gramme(["put", `key ${count}`, VALUE, "--node", cluster.addresses[0]!]);
    }
  }
  assert.ok(rows.size * VALUE.length > fitsBytes, `only ${rows.size} values fit`);
  const unavailable = rejections.find(({ code }) => code === "UNAVAILABLE");
  const logs = cluster.indices.map((index) => cluster.stderrOf(index)).join("\n");
  assert.ok(
    unavailable === undefined,
    `a full node is unavailable: ${unavailable?.message}\n${logs}`,
  );
  t.diagnostic(`${rows.size} values of ${VALUE.length} bytes fit; then ${rejections[0]!.message}`);
  const { code, stderr } = command;
  assert.equal(code, 3, stderr);
  assert.match(stderr, /DISK_FULL/);
  t.diagnostic(`exit code ${code}: ${stderr.trim()}`);
  return rows;
}

async function verifyRows(cluster: DurableCluster, rows: Rows): Promise<void> {
  await using store = await cluster.connect();
  const bucket = store.bucket("full", text, { quorums: "strict" });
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
  const bucket = store.bucket("full", text, { quorums: "strict" });
  for (const [index, key] of [...rows.keys()].entries()) {
    if (index % 10 >= DELETED_OF_TEN) continue;
    assert.equal(await bucket.delete(key), true, key);
    rows.set(key, undefined);
  }
}

/** Writes half of the keys again. Returns how long writes kept failing, in milliseconds. */
async function writeAgain(cluster: DurableCluster, rows: Rows): Promise<number> {
  await using store = await cluster.connect();
  const bucket = store.bucket("full", text, { quorums: "strict" });
  const startedAt = performance.now();
  let waitedMs = 0;
  for (const key of [...rows.keys()].slice(0, rows.size / 2)) {
    const value = noise(`${key} again`, VALUE.length);
    for (;;) {
      try {
        await bucket.put(key, value);
        break;
      } catch (error) {
        waitedMs = Math.round(performance.now() - startedAt);
        if (waitedMs > FREE_SPACE_WITHIN_MS) throw error;
        await sleep(50);
      }
    }
    rows.set(key, value);
  }
  return waitedMs;
}
