import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { tupleKeyOf } from "../../core/model/ring/tuple.ts";
import { Scan } from "../api/scan.ts";
import { type KeyPage, KeyPages } from "./key-pages.ts";
import { HASH_END, hashOf, KeyUnion } from "./key-union.ts";
import { OWNERS, FakeRows } from "./fake-rows.test.ts";

function rowsWith(count: number, bucket = "b"): { readonly rows: FakeRows; readonly keys: Key[] } {
  const rows = new FakeRows();
  const keys = Array.from({ length: count }, (_, index) => `${bucket}/key ${index}` as Key);
  for (const key of keys) rows.put(key, OWNERS);
  return { rows, keys };
}

test("key pages: returns each key once, even if each page comes from a different instance", async () => {
  const { rows, keys } = rowsWith(100);
  rows.put("other/key" as Key, OWNERS);
  for (const isOneBackend of [true, false]) {
    const one = new KeyPages(rows);
    const returned: Key[] = [];
    let cursor = 0;
    do {
      const page = await (isOneBackend ? one : new KeyPages(rows)).page({
        bucket: "b",
        cursor,
        count: 7,
      });
      assert.ok(page.keys.length <= 7);
      returned.push(...page.keys);
      cursor = page.next;
      assert.ok(Number.isSafeInteger(cursor));
    } while (cursor !== 0);
    assert.deepEqual(returned.toSorted(), keys.toSorted());
  }
});

for (const reason of ["not-owner", "busy"] as const) {
  test(`key pages: an aborted scan does not retry a page after ${reason}`, async () => {
    const { rows } = rowsWith(1);
    const stop = new AbortController();
    let requests = 0;
    rows.copy = async () => {
      if (++requests === OWNERS.length) stop.abort();
      return { kind: "bulk-rejected", id: 1, reason, epoch: 1 };
    };
    const deps = { pages: new KeyPages(rows), bucket: "b", read: async () => 0, assertOpen() {} };
    await assert.rejects(new Scan(deps, { signal: stop.signal }).toArray(), { code: "ABORTED" });
    assert.equal(requests, OWNERS.length);
  });
}

test("key pages: serves the next page from the read-ahead cache", async () => {
  const { rows } = rowsWith(100);
  const pages = new KeyPages(rows);
  const { next } = await pages.page({ bucket: "b", cursor: 0, count: 1 });
  const before = rows.requests.length;
  await pages.page({ bucket: "b", cursor: next, count: 1 });
  assert.equal(rows.requests.length, before);
  // A cache entry is used once, so repeating the cursor reads from the nodes again.
  await pages.page({ bucket: "b", cursor: next, count: 1 });
  assert.ok(rows.requests.length > before);
});

test("key pages: returns only keys with the prefix", async () => {
  const { rows, keys } = rowsWith(40);
  const page = await new KeyPages(rows).page({
    bucket: "b",
    prefix: "b/key 1",
    cursor: 0,
    count: 99,
  });
  assert.equal(page.next, 0);
  const wanted = keys.filter((key) => key.startsWith("b/key 1"));
  assert.deepEqual(page.keys.toSorted(), wanted.toSorted());
});

test("key pages: a tuple prefix reads only the partition of its first part", async () => {
  const { rows } = rowsWith(10);
  const keys = [
    ["ada", 1],
    ["adam", 1],
  ].map((tuple) => tupleKeyOf("b", tuple));
  for (const key of keys) rows.put(key, OWNERS);
  const query = { bucket: "b", prefix: tupleKeyOf("b", ["ada"]), withTuples: true };
  const page = await new KeyPages(rows).page({ ...query, cursor: 0, count: 10 });
  assert.deepEqual([page.keys, page.next], [[keys[0]], 0]);
  assert.equal(rows.requests.length, OWNERS.length);
});

test("key pages: lists each tuple key of a large partition once per replica", async () => {
  const rows = new FakeRows(undefined, 500);
  const firsts = Array.from({ length: 200 }, (_, index) => `first ${index}`);
  // The cursor of partition 0 is also the cursor that marks the end.
  const first = firsts.find((each) => rows.layout().partitioner.of(`b/${each}` as Key) === 0)!;
  const keys = [`b/${first}` as Key];
  rows.put(keys[0]!, OWNERS);
  for (let index = 0; index < 6_000; index++) {
    const key = tupleKeyOf("b", [first, index]);
    const record = rows.put(key, index % 2 === 0 ? OWNERS : OWNERS.slice(1));
    if (index % 7 === 0) rows.delete(key, record, [OWNERS[index % 3]!], []);
    else keys.push(key);
  }
  const query = { bucket: "b", withTuples: true };
  for (const [one, count] of [
    [new KeyPages(rows), 100],
    [undefined, 3_000],
  ] as const) {
    rows.listedCount = 0;
    const returned: Key[] = [];
    let page: KeyPage = { keys: [], next: 0 };
    do {
      const { next: cursor, after } = page;
      page = await (one ?? new KeyPages(rows)).page({ ...query, cursor, after, count });
      assert.ok(page.keys.length <= count);
      returned.push(...page.keys);
    } while (page.next !== 0 || page.after !== undefined);
    assert.deepEqual(returned, keys.toSorted());
    if (one !== undefined) assert.ok(rows.listedCount <= 18_000, `${rows.listedCount} rows`);
  }
  assert.equal((await new KeyPages(rows).count(query)).count, keys.length);
  rows.listedCount = 0;
  assert.equal((await new KeyPages(rows).count({ bucket: "b" })).count, 1);
  assert.equal(rows.listedCount, OWNERS.length);
});

test("key pages: counts keys", async () => {
  const { rows } = rowsWith(50);
  const pages = new KeyPages(rows);
  assert.deepEqual(await pages.count({ bucket: "b" }), { count: 50, isExact: true });
  assert.deepEqual(await pages.count({ bucket: "none" }), { count: 0, isExact: true });
  const isCoordinator = (layout: Layout, partition: number): boolean =>
    layout.owners(partition)[0] === OWNERS[0];
  assert.deepEqual(await pages.count({ bucket: "b", isCoordinator }), { count: 50, isExact: true });
  assert.equal(
    (
      await pages.count({
        bucket: "b",
        isCoordinator: (layout, partition) => layout.owners(partition)[0] === OWNERS[1],
      })
    ).count,
    0,
  );
});

test("key union: keeps the lowest hashes when full, and reports where to resume", () => {
  const { keys } = rowsWith(500);
  const found: Key[] = [];
  let from = 0;
  for (let rounds = 1; from < HASH_END; rounds++) {
    assert.ok(rounds < 50, "the listing does not terminate");
    const union = new KeyUnion({ from }, 40);
    for (const key of keys) union.add({ records: [], damaged: [key] });
    const present = union.present();
    assert.ok(present.length <= 41);
    for (const { key, hash } of present) {
      assert.equal(hash, hashOf(key));
      assert.ok(hash >= from && hash < union.next.from);
      found.push(key);
    }
    from = union.next.from;
  }
  assert.deepEqual(found.toSorted(), keys.toSorted());
});
