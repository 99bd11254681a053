/** Size limits on real nodes, through the TypeScript API. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { GrammeError, text } from "gramme";
import { startCluster } from "../../support/clusters/api-cluster.ts";
import { eventually } from "../../support/eventually.ts";

// Three nodes share this thread, so their first requests can take a second on a busy machine.
const cluster = await startCluster({ request: { timeoutMs: 10_000 } });
after(() => cluster.close());
const db = cluster.stores[0]!;

function numbers(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index);
}

async function usageOf(
  name: string,
): Promise<{ keys: number; bytes: number; evictedKeys: number }[]> {
  const statuses = await Promise.all(cluster.stores.map((store) => store.status()));
  const nodes = new Map(statuses.flat().map((status) => [status.id, status]));
  return [...nodes.values()].flatMap(({ buckets }) =>
    buckets.filter(({ bucket }) => bucket === name),
  );
}

test("size limit: the status has the size of a bucket and its evictions", async () => {
  const pages = db.bucket("pages", text, { conflicts: "newest" });
  await pages.configure({ maxKeys: 50, policy: "lru" });
  for (const round of numbers(15)) {
    await Promise.all(numbers(20).map((index) => pages.put(`k${round}-${index}`, "v")));
  }
  await eventually("the bucket is within its limit", async () => {
    const usage = await usageOf("pages");
    const { length } = await pages.keys().toArray();
    assert.ok(length >= 40 && length <= 50, `${length} keys`);
    assert.deepEqual(
      usage.map(({ keys }) => keys),
      [length, length, length],
    );
    assert.equal(
      usage.reduce((sum, { evictedKeys }) => sum + evictedKeys, 0),
      300 - length,
    );
  });
});

test("size limit: a range protects the tuple keys that it returns", async () => {
  const events = db.bucket("events", text);
  await events.configure({ maxKeys: 40, policy: "lru" });
  for (const index of numbers(150)) {
    await events.put(["ada", index], "v");
    await events.range({ prefix: ["ada"], limit: 3 }).toArray();
  }
  const found = await events.range({ prefix: ["ada"] }).toArray();
  assert.ok(found.length <= 44, `${found.length} keys`);
  assert.deepEqual(
    found.slice(0, 3).map(({ key }) => key[1]),
    [0, 1, 2],
  );
});

test("size limit: a large collection counts with all of its bytes, and is evicted whole", async () => {
  const sets = db.bucket("sets");
  const members = numbers(200).map((index) => `member-${index}`.padEnd(50, "."));
  await sets.configure({ maxBytes: 60_000, policy: "lru" });
  for (const index of numbers(10)) await sets.memberSet(`s${index}`).add(members);
  await eventually("the bucket is within its limit", async () => {
    const sizes = await Promise.all(
      numbers(10).map(async (index) => (await sets.memberSet(`s${index}`).members()).size),
    );
    assert.deepEqual(new Set(sizes), new Set([0, 200]));
    assert.ok(sizes.filter((size) => size > 0).length <= 5, sizes.join());
    assert.ok((await usageOf("sets")).every(({ bytes }) => bytes <= 60_000));
  });
});

test("size limit: a full bucket fails with BUCKET_FULL until its limit is removed", async () => {
  const quota = db.bucket("quota", text, { conflicts: "newest" });
  await quota.configure({ maxBytes: 1_000 });
  await quota.put("a", "x".repeat(600), { consistency: "all" });
  const put = (): Promise<unknown> => quota.put("b", "x".repeat(600));
  await assert.rejects(put, (error) => GrammeError.is(error, "BUCKET_FULL"));
  await quota.configure({ maxBytes: null });
  await put();
});
