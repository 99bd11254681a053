/**
 * Tests scans while nodes stop and restart. Every acknowledged key must be returned exactly once.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { MemberRows } from "#src/client/remote/member-rows.ts";
import { PartitionKeys } from "#src/client/scan/partition-keys.ts";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { type DynamoBucket, open, text, type Store } from "gramme";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { eventually } from "../../support/eventually.ts";

const COUNT = 150;
const DELETED = 50;

async function started(
  t: TestContext,
  count: number,
): Promise<{ readonly cluster: LocalCluster; readonly db: Store }> {
  const settings = { partitions: 16, hints: { deliveryDelayMs: 600_000 } };
  const cluster = await LocalCluster.start({ count, settings });
  t.after(() => cluster.stop());
  const db = await open({ cluster: cluster.addresses });
  t.after(() => db.close());
  return { cluster, db };
}

function textsOf(db: Store): DynamoBucket<string> {
  return db.bucket("texts", text, { quorums: "strict" });
}

/** Writes keys with the prefix, deletes some, and returns the remaining keys. */
async function fill(db: Store, prefix: string): Promise<readonly string[]> {
  const texts = textsOf(db);
  const keys = Array.from({ length: COUNT }, (_, index) => `${prefix} ${index}`);
  await texts.batch(keys.map((key) => ({ type: "put", key, value: `of ${key}` })));
  const deleted = keys.slice(0, DELETED).map((key) => ({ type: "delete", key }) as const);
  await texts.batch(deleted);
  return keys.slice(DELETED);
}

test("scan: writes that a restarted replica missed are found when another replica stops", async (t) => {
  const { cluster, db } = await started(t, 4);
  const texts = textsOf(db);
  // The node needs a disk, because an empty replica serves no scan until it has been refilled.
  const dataDir = temporaryDirectory(t);
  const restart = async (): Promise<void> => {
    const node = await cluster.startNode(3, { dataDir, storage: { reserveBytes: 65_536 } });
    assert.ok(await node.readiness.wait(10_000), node.readiness.reasons.join(", "));
  };
  await cluster.nodes[3]!.stop();
  await restart();
  const before = await fill(db, "before");
  await cluster.nodes[3]!.stop();
  const during = await fill(db, "during");
  const keys = [...before, ...during].toSorted();
  assert.deepEqual((await texts.keys().toArray()).map(String).toSorted(), keys);
  // The hints with the writes that the node missed are not delivered yet.
  await restart();
  await cluster.nodes[0]!.stop();
  const entries = await texts.scan().toArray();
  assert.deepEqual(entries.map(({ key }) => String(key)).toSorted(), keys);
  for (const { key, value } of entries) assert.equal(value, `of ${String(key)}`);
});

test("scan: an empty replica does not count toward the quorum", async (t) => {
  const { cluster, db } = await started(t, 3);
  await fill(db, "key");
  await cluster.nodes[0]!.stop();
  await cluster.nodes[2]!.stop();
  await cluster.startNode(2);
  // The refill does without the stopped node before the default deadline of a scan ends.
  const rows = new MemberRows(cluster.nodes[1]!);
  t.after(() => rows.close());
  const listing = { partitions: [0], prefix: "texts/", withTuples: false, from: "", limit: 1 };
  const list = () => new PartitionKeys(rows).list({ ...listing, r: "default", timeoutMs: 1 });
  const message = /QUORUM_NOT_MET: .*n3 rejected the request: refilling/;
  await eventually("n3 is refilling", () => assert.rejects(list(), { message }));
});

test("scan: losing one node mid-scan loses no key, and losing two of three fails a quorum scan", async (t) => {
  const { cluster, db } = await started(t, 3);
  const keys = await fill(db, "key");
  const found: string[] = [];
  for await (const key of textsOf(db).keys()) {
    found.push(String(key));
    if (found.length === 1) await cluster.nodes[1]!.stop();
  }
  assert.deepEqual(found.toSorted(), keys.toSorted());
  await cluster.nodes[2]!.stop();
  await assert.rejects(textsOf(db).keys().toArray(), {
    code: "QUORUM_NOT_MET",
    retryable: true,
    needed: 2,
    got: 1,
  });
  const result = await textsOf(db).keys({ r: "one" }).toArray();
  assert.deepEqual(result.map(String).toSorted(), keys.toSorted());
});

test("scan: a replica lists no values, even if a get would read only that replica", async (t) => {
  const cluster = await LocalCluster.start({ count: 3, settings: { request: { r: 1 } } });
  t.after(() => cluster.stop());
  await using db = await open({ cluster: cluster.addresses });
  await db.put("k", "v", { w: "all" });
  const reads = async (): Promise<number> =>
    (await db.status()).reduce((sum, { requests }) => sum + requests.reads, 0);
  const before = await reads();
  assert.deepEqual(await db.bucket("default").scan().toArray(), [{ key: "k", value: "v" }]);
  assert.ok((await reads()) > before, "the scan has used a listed value");
});
