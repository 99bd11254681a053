import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { tupleKeyOf } from "../../core/model/keys/tuple.ts";
import { Scan } from "../api/scan.ts";
import { type KeyPage, KeyPages } from "./key-pages.ts";
import { OWNERS, FakeRows } from "./fake-rows.fixture.ts";

function rowsWith(count: number, bucket = "b"): { readonly rows: FakeRows; readonly keys: Key[] } {
  const rows = new FakeRows();
  const keys = Array.from({ length: count }, (_, index) => `${bucket}/key ${index}` as Key);
  for (const key of keys) rows.put(key, OWNERS);
  return { rows, keys };
}

async function listAll(rows: FakeRows, count: number): Promise<readonly Key[]> {
  const keys: Key[] = [];
  let start: Key | undefined;
  do {
    const query = { bucket: "b", withTuples: true, start, count };
    const page: KeyPage = await new KeyPages(rows).page(query);
    assert.ok(page.keys.length === count || page.next === undefined);
    keys.push(...page.keys);
    start = page.next;
  } while (start !== undefined);
  return keys;
}

test("key pages: returns each key once, even if each page comes from a different instance", async () => {
  const { rows, keys } = rowsWith(100);
  rows.put("other/key" as Key, OWNERS);
  assert.deepEqual((await listAll(rows, 7)).toSorted(), keys.toSorted());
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

for (const [state, response] of [
  ["never responds", new Promise<never>(() => {})],
  ["is refilling", { kind: "bulk-rejected", id: 1, reason: "refilling", epoch: 1 }],
  ["has an old layout", { kind: "bulk-rejected", id: 1, reason: "not-owner", epoch: 0 }],
] as const) {
  test(`key pages: a listing leaves a replica behind that ${state}`, async (t) => {
    // An open request of a real backend keeps the process alive.
    const keepAlive = setInterval(() => {}, 1_000);
    t.after(() => clearInterval(keepAlive));
    const { rows, keys } = rowsWith(2);
    rows.put("b/hinted" as Key, [OWNERS[0]!], [OWNERS[1]!]);
    const copy = rows.copy.bind(rows);
    rows.copy = async (node, request) => (node === OWNERS[0] ? response : copy(node, request));
    assert.equal(await new KeyPages(rows).count({ bucket: "b" }), keys.length + 1);
  });
}

test("key pages: a small bucket takes one request per node", async () => {
  const { rows } = rowsWith(2);
  assert.equal((await listAll(rows, 100)).length, 2);
  assert.equal(rows.requests.length, OWNERS.length);
});

test("key pages: returns only keys with the prefix", async () => {
  const { rows, keys } = rowsWith(40);
  const page = await new KeyPages(rows).page({
    bucket: "b",
    prefix: "b/key 1",
    count: 99,
  });
  assert.equal(page.next, undefined);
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
  const page = await new KeyPages(rows).page({ ...query, count: 10 });
  assert.deepEqual([page.keys, page.next], [[keys[0]], undefined]);
  assert.equal(rows.requests.length, OWNERS.length);
});

test("key pages: lists each tuple key of a large partition once per replica", async () => {
  const rows = new FakeRows(undefined, 500);
  const first = "first";
  const keys = [`b/${first}` as Key];
  rows.put(keys[0]!, OWNERS);
  for (let index = 0; index < 600; index++) {
    const key = tupleKeyOf("b", [first, index]);
    const record = rows.put(key, index % 2 === 0 ? OWNERS : OWNERS.slice(1));
    if (index % 7 === 0) rows.delete(key, record, [OWNERS[index % 3]!], []);
    else keys.push(key);
  }
  const query = { bucket: "b", withTuples: true };
  assert.deepEqual(await listAll(rows, 100), keys.toSorted());
  assert.ok(rows.listedCount <= 2_000, `${rows.listedCount} rows`);
  assert.equal(await new KeyPages(rows).count(query), keys.length);
  rows.listedCount = 0;
  assert.equal(await new KeyPages(rows).count({ bucket: "b" }), 1);
  assert.equal(rows.listedCount, OWNERS.length);
});

test("key pages: counts keys", async () => {
  const { rows, keys } = rowsWith(50);
  const pages = new KeyPages(rows);
  assert.equal(await pages.count({ bucket: "b" }), 50);
  assert.equal(await pages.count({ bucket: "none" }), 0);
  const includes = (_: Layout, partition: number): boolean => partition % 2 === 1;
  const odd = keys.filter((key) => includes(rows.layout(), rows.layout().partitioner.of(key)));
  assert.equal(await pages.count({ bucket: "b", includes }), odd.length);
});
