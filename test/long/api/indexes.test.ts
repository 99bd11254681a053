/** Tests secondary indexes through every interface of one real cluster. */
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { expectTypeOf } from "expect-type";
import * as v from "valibot";
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { type Bucket, GrammeError, json, open, resolver } from "gramme";
import { richJson } from "gramme/rich-json";
import { connect } from "gramme/client";
import { CatalogueClient } from "#src/client/api/catalogue-client.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { Catalogue } from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";
import { Indexes } from "#src/gateway/grpc/generated/gramme/v1/indexes_pb.ts";
import { newDirectory } from "../../support/backups.ts";
import { Dev, gramme, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { bucketOfKind, KINDS } from "../../support/bucket-kinds.ts";

interface Order {
  readonly status: "open" | "paid";
  readonly total?: number;
  readonly items?: readonly { readonly sku: string }[];
}

const httpPort = await freeBasePort(9);
const [grpcPort, redisPort] = [httpPort + 3, httpPort + 6];
const ports = Object.entries({ http: httpPort, grpc: grpcPort, redis: redisPort });
const dev = await Dev.start([
  "--memory",
  ...SMALL_RING,
  ...ports.flatMap(([name, port]) => [`--${name}-port`, `${port}`]),
]);
const db = await connect([dev.addresses[0]!], { requestTimeoutMs: 10_000 });
after(async () => {
  await db.close();
  await dev.stop();
});

async function keysOf<K>(range: { toArray(): Promise<readonly { key: K }[]> }): Promise<K[]> {
  return (await range.toArray()).map(({ key }) => key);
}

function putAll<V>(bucket: Bucket<V>, count: number, valueOf: (n: number) => V): Promise<unknown> {
  const put = (_: unknown, n: number) => ({ type: "put", key: `k${n}`, value: valueOf(n) });
  return bucket.batch(Array.from({ length: count }, put) as Parameters<Bucket<V>["batch"]>[0], {
    retries: 20,
  });
}

for (const kind of KINDS) {
  test(`indexes: queries follow the writes of a ${kind} bucket`, async () => {
    const orders = bucketOfKind(db, kind, kind, json<Order>()).withKeys<[string, number]>();
    await orders.put(["ada", 1], {
      status: "open",
      total: 30,
      items: [{ sku: "a" }, { sku: "b" }],
    });
    await orders.put(["bob", 1], { status: "open", total: 5, items: [{ sku: "b" }] });
    const { byStatus, bySku, ofCustomer } = await orders.configureIndexes({
      byStatus: { paths: ["status", "total"] },
      bySku: { paths: ["items.sku"] },
      ofCustomer: { paths: ["@partitionKey", "status"] },
    });
    await orders.put(["ada", 2], { status: "open" });
    await orders.put(["eve", 1], { status: "paid", total: 7 });
    const expected = [
      ["ada", 2],
      ["bob", 1],
      ["ada", 1],
    ];
    assert.deepEqual(await keysOf(byStatus.range({ prefix: ["open"] })), expected);
    const reversed = byStatus.range({ prefix: ["open"], reverse: true });
    assert.deepEqual(await keysOf(reversed), expected.toReversed());
    const cheap = byStatus.range({ start: ["open", 5], end: ["open", 30] });
    assert.deepEqual(await keysOf(cheap), [["bob", 1]]);
    assert.deepEqual((await byStatus.find(["open", null]))?.key, ["ada", 2]);
    assert.deepEqual([await bySku.count({ start: ["a"] }), await bySku.count()], [2, 4]);
    assert.equal(await ofCustomer.count({ prefix: ["ada", "open"] }), 2);

    const { key, value, version } = (await byStatus.find(["open", 5]))!;
    const [stored] = await orders.range({ start: key, limit: 1, versions: true }).toArray();
    assert.deepEqual([key, version], [stored!.key, stored!.version]);
    await orders.put(key, { ...value, status: "paid" });
    await orders.delete(["ada", 2]);
    await orders.touch(["ada", 1], 1);
    await eventually("the expiry", async () => {
      assert.equal(await byStatus.count({ prefix: ["open"] }), 0);
    });
    assert.equal(await byStatus.count({ prefix: ["paid"] }), 2);
  });
}

test("indexes: the types know the names, the paths and the values", async () => {
  const orders = db.bucket("typed", json<Order>()).withKeys<[string, number]>();
  const indexes = await orders.configureIndexes({ byStatus: { paths: ["status", "total"] } });
  expectTypeOf<keyof typeof indexes>().toEqualTypeOf<"byStatus">();
  const match = await indexes.byStatus.find(["open", null]);
  expectTypeOf(match?.key).toEqualTypeOf<[string, number] | undefined>();
  expectTypeOf(match?.value).toEqualTypeOf<Order | undefined>();
  // @ts-expect-error No order has this status.
  indexes.byStatus.range({ prefix: ["closed"] });
  // @ts-expect-error The total is a number.
  indexes.byStatus.range({ start: ["open", "5"] });
  // @ts-expect-error An order has no such field.
  await orders.configureIndexes({ byState: { paths: ["state"] } });
});

test("indexes: a cursor pages through a backfilled index in both directions", async () => {
  const bucket = db.bucket("paged", json<{ n: number }>());
  await putAll(bucket, 700, (n) => ({ n: Math.floor(n / 2) }));
  const { byN } = await bucket.configureIndexes({ byN: { paths: ["n"] } });
  for (const reverse of [false, true]) {
    const seen: number[] = [];
    let cursor: string | undefined;
    do {
      const page = byN.range({ reverse, limit: 301, cursor });
      for await (const { value } of page) seen.push(value.n);
      cursor = page.cursor;
    } while (cursor);
    const all = Array.from({ length: 700 }, (_, n) => Math.floor(n / 2));
    assert.deepEqual(seen, reverse ? all.toReversed() : all);
  }
});

test("indexes: long texts, long keys, large arrays and other values are handled", async () => {
  const bucket = db.bucket<unknown>("limits");
  const { byText } = await bucket.configureIndexes({ byText: { paths: ["text"] } });
  const long = "x".repeat(5_000);
  await bucket.put("a", { text: `${long}a` });
  await bucket.put("b", { text: `${long}b` });
  await bucket.put("k".repeat(4_096), { text: long });
  await bucket.put("many", { text: Array.from({ length: 5_000 }, (_, n) => n) });
  await bucket.put("number", 7);
  await bucket.memberSet("set").add("text");
  assert.deepEqual(await keysOf(byText.range({ prefix: [`${long}b`] })), ["b"]);
  assert.deepEqual(await keysOf(byText.range({ prefix: [long] })), ["k".repeat(4_096)]);
  assert.deepEqual(await keysOf(byText.range({ prefix: [4_999] })), ["many"]);
  assert.equal(await byText.count(), 4);
});

test("indexes: dates and sets of richJson are indexed, and a bad row hides no other", async () => {
  const schema = v.object({ day: v.date(), tags: v.set(v.string()) });
  const events = db.bucket("events", richJson(schema));
  const { byTag } = await events.configureIndexes({ byTag: { paths: ["tags", "day"] } });
  await db.bucket("events", json()).put("old", { tags: ["a"] });
  for (const n of [2, 1]) await events.put(`e${n}`, { day: new Date(n), tags: new Set("ab") });
  const [old, ...rest] = await byTag.range({ prefix: ["a"] }).toArray();
  assert.throws(() => old!.value, { code: "CODEC_FAILED" });
  assert.deepEqual(
    rest.map(({ value }) => value.day.getTime()),
    [1, 2],
  );
  assert.equal((await byTag.find(["b", new Date(2)]))?.key, "e2");
});

test("indexes: a query returns the merged value of siblings, if that matches", async () => {
  const merge = resolver<{ n: number }>("largest", (all) => all.toSorted((a, b) => b.n - a.n)[0]!);
  const bucket = db.bucket("merged", json<{ n: number }>(), { merge });
  const { byN } = await bucket.configureIndexes({ byN: { paths: ["n"] } });
  for (const n of [2, 1]) await bucket.put("k", { n }, { asSibling: true });
  assert.deepEqual([await byN.find([1]), (await byN.find([2]))?.value], [undefined, { n: 2 }]);
});

test("unique: one of many concurrent writes wins", async () => {
  const users = db.group("users").bucket("users", json<{ email?: string }>());
  await users.configureIndexes({ byEmail: { paths: ["email"], unique: true } });
  const puts = Array.from({ length: 50 }, (_, n) =>
    users.put(`u${n}`, { email: "a" }, { retries: 20 }),
  );
  const results = await Promise.allSettled(puts);
  const winner = results.findIndex(({ status }) => status === "fulfilled");
  const refused = results.filter((result) => {
    return result.status === "rejected" && GrammeError.is(result.reason, "UNIQUE_VIOLATION");
  });
  assert.equal(refused.length, 49);
  await users.put(`u${winner}`, { email: "a" });
  await users.touch(`u${winner}`, 60_000);
  for (const key of ["x", "y"]) await users.put(key, {});
  const both = users.atomicBatch(
    ["x", "y"].map((key) => ({ type: "put", key, value: { email: "b" } })),
  );
  await assert.rejects(both, { code: "UNIQUE_VIOLATION" });
  await assert.rejects(
    users.update("x", () => ({ email: "a" })),
    { code: "UNIQUE_VIOLATION" },
  );
  await users.transaction((tx) => {
    tx.delete(`u${winner}`);
    tx.put("x", { email: "a" });
  });
  assert.equal((await users.index("byEmail").find(["a"]))?.key, "x");
});

test("unique: a sharded bucket enforces it only within a first part", async () => {
  const bucket = db.bucket("slugs", json<{ slug: string }>());
  const global = bucket.configureIndexes({ bySlug: { paths: ["slug"], unique: true } });
  await assert.rejects(global, /cannot cover all keys.*in a group/);
  await bucket.configureIndexes({ bySlug: { paths: ["@partitionKey", "slug"], unique: true } });
  for (const first of ["ada", "bob"]) await bucket.put([first, 1], { slug: "a" });
  await assert.rejects(bucket.put(["ada", 2], { slug: "a" }), { code: "UNIQUE_VIOLATION" });
});

test("unique: existing duplicates are reported, and nothing is enforced until they are gone", async () => {
  const bucket = db.bucket("late", json<{ n: number }>());
  await bucket.configure({ group: bucket.name });
  // The equal values are on two pages of the search.
  await putAll(bucket, 1_030, (n) => ({ n: n === 1_024 ? 1_023 : n }));
  const indexes = { byN: { paths: ["n"], unique: true } } as const;
  // This key leaves no room for its entry, so it has no position.
  const long = "x".repeat(4_096);
  await bucket.put(long, { n: 7 });
  const duplicates = [
    { values: [7], keys: ["k7", long] },
    { values: [1_023], keys: ["k1023", "k1024"] },
  ];
  const duplicate = { code: "UNIQUE_VIOLATION", message: /because 4 keys/, duplicates };
  await assert.rejects(bucket.configureIndexes(indexes), duplicate);
  assert.deepEqual(bucket.settings().indexes, { byN: { paths: ["n"] } });
  for (const key of ["k1024", long]) await bucket.delete(key);
  await bucket.configureIndexes(indexes);
  assert.deepEqual(bucket.settings().indexes, indexes);
});

test("unique: a client with an old catalogue does not turn it off", async () => {
  const bucket = db.bucket("staged", json<{ n: number }>());
  await bucket.configure({ group: bucket.name });
  const indexes = { byN: { paths: ["n"], unique: true } } as const;
  const late = await RemoteClient.connect([dev.addresses[1]!]);
  after(() => late.close());
  const before = late.layout();
  await bucket.configureIndexes(indexes);
  const stale = new CatalogueClient({ layout: () => before, admin: late.admin.bind(late) });
  const byM = { paths: ["m"] };
  await stale.change("staged", { indexes: { byM } });
  await stale.change("staged", { indexes: { byN: { paths: ["n"], unique: false } } });
  await stale.change("staged", { indexes: { byN: { ...indexes.byN, isUnverified: true } } });
  await assert.rejects(stale.change("staged", { indexes: { byN: byM } }), /with other paths/);
  assert.deepEqual((await bucket.configure({})).indexes, { ...indexes, byM });
  await bucket.put("a", { n: 1 });
  await assert.rejects(bucket.put("b", { n: 1 }), { code: "UNIQUE_VIOLATION" });
});

test("unique: a declaration that was interrupted before its second search is resumed", async () => {
  const bucket = db.bucket("resumed", json<{ n: number }>());
  await bucket.configure({ group: bucket.name });
  await putAll(bucket, 2, () => ({ n: 1 }));
  const other = await RemoteClient.connect([dev.addresses[1]!]);
  after(() => other.close());
  const byN = { paths: ["n"], unique: true } as const;
  const indexes = { byN: { ...byN, isUnverified: true } };
  await new CatalogueClient(other).change("resumed", { indexes });
  await assert.rejects(bucket.configureIndexes({ byN }), { code: "UNIQUE_VIOLATION" });
  await assert.rejects(bucket.put("k2", { n: 1 }), { code: "UNIQUE_VIOLATION" });
  await bucket.put("k1", { n: 2 });
  await bucket.configureIndexes({ byN });
  assert.deepEqual(bucket.settings().indexes, { byN });
});

test("unique: the advice in the refusal works for a sharded bucket with data", async () => {
  const people = db.bucket("people");
  await putAll(people, 3, (n) => ({ n: Math.min(n, 1) }));
  const indexes = { byN: { paths: ["n"], unique: true } };
  await assert.rejects(people.configureIndexes(indexes), /put it in a group/);
  await dev.json(["bucket", "set", "people", "--group", "people"]);
  const { stderr } = await dev.run(["index", "add", "-b", "people", "byN", "n", "--unique"]);
  assert.match(stderr, /duplicate \[1\]: keys "k1", "k2"/);
  await people.delete("k2");
  await people.configureIndexes(indexes);
  await assert.rejects(people.put("k2", { n: 0 }), { code: "UNIQUE_VIOLATION" });
});

test("indexes: concurrent declarations add up, and only null removes one", async () => {
  const bucket = db.bucket("declared");
  const [{ a }] = await Promise.all([
    bucket.configureIndexes({ a: { paths: ["a"] } }),
    bucket.configureIndexes({ b: { paths: ["b"] } }),
  ]);
  await bucket.configure({ indexes: {} });
  assert.deepEqual(Object.keys(bucket.settings().indexes!), ["a", "b"]);
  await bucket.configure({ indexes: { a: null } });
  assert.deepEqual(Object.keys(bucket.settings().indexes!), ["b"]);
  await bucket.configureIndexes({ a: { paths: ["c"] } });
  await assert.rejects(a.count(), /index a exists with other paths/);
});

test("indexes: a single bound selects only its own type and its first values", async () => {
  const bucket = db.bucket("bounds");
  const { byN, byStatus } = await bucket.configureIndexes({
    byN: { paths: ["n"] },
    byStatus: { paths: ["status", "n"] },
  });
  const values = [null, false, true, -Number.MAX_VALUE, 3, Number.MAX_VALUE, "", "x"];
  await putAll(bucket, values.length, (n) => ({ status: "open", n: values[n] }));
  for (const status of ["new", "open", "paid"]) await bucket.put(status, { status });
  for (const [side, value, keys] of [
    ["end", 3, ["k3"]],
    ["start", 3, ["k4", "k5"]],
    ["end", "x", ["k6"]],
    ["start", false, ["k1", "k2"]],
    ["end", true, ["k1"]],
  ] as const) {
    assert.deepEqual(await keysOf(byN.range({ [side]: [value] })), keys);
    const bound = { [side]: ["open", value] };
    assert.deepEqual(await keysOf(byStatus.range({ ...bound, prefix: ["open"] })), keys);
    assert.deepEqual(await keysOf(byStatus.range({ ...bound, reverse: true })), keys.toReversed());
  }
  assert.equal(await byStatus.count({ start: ["open"], end: ["open", 3] }), 1);
  assert.equal(await byStatus.count({ start: ["open", null], end: ["open", 3] }), 5);
  const url = `http://${at(httpPort)}/v1/indexes/bounds/byStatus/count?start=["open",3]`;
  assert.deepEqual(await (await fetch(url)).json(), { count: 2 });
});

test("unique: many values can share the part of an entry that is stored", async () => {
  const bucket = db.bucket("links", json<{ url: string }>());
  await bucket.configure({ group: bucket.name });
  await bucket.configureIndexes({ byUrl: { paths: ["url"], unique: true } });
  const urlOf = (n: number) => ({ url: "x".repeat(600) + n });
  // Each of these puts reads all earlier keys, so sending them at once would overload the node.
  for (let n = 0; n <= 300; n++) await bucket.put(`k${n}`, urlOf(n), { retries: 10 });
  await assert.rejects(bucket.put("copy", urlOf(299)), { code: "UNIQUE_VIOLATION" });
});

test("indexes: entries count toward the size limit of their bucket", async () => {
  const bucket = db.bucket("limited", json<{ tags: number[] }>());
  await bucket.configure({ maxBytes: 50_000, indexes: { byTag: { paths: ["tags"] } } });
  await bucket.put("k".repeat(100), { tags: Array.from({ length: 1_000 }, (_, n) => n) });
  await eventually("the bucket is full", async () => {
    const error = await bucket.put("small", { tags: [] }).then(
      () => bucket.delete("small"),
      (each: unknown) => each,
    );
    assert.ok(GrammeError.is(error, "BUCKET_FULL"));
  });
});

test("unique: Redis commands are checked or refused", async () => {
  await db.bucket("db0").configureIndexes({ byN: { paths: ["n"], unique: true } });
  const redis = new RawRedisClient(redisPort);
  after(() => redis.socket.destroy());
  assert.match(await redis.send(`SET a '{"n":1}'`), /OK/);
  assert.match(await redis.send(`SET b '{"n":1}'`), /same values in unique index/);
  assert.match(await redis.send(`APPEND c '{"n":1}'`), /cannot change the fields of the unique/);
  assert.equal(await db.bucket("db0").index("byN").count(), 1);
});

test("indexes: invalid input is rejected with its reason", async () => {
  const bucket = db.bucket("paged");
  const other = bucket.index("byN").range({ prefix: [1], limit: 1 });
  await other.toArray();
  const cases: readonly (readonly [object, RegExp])[] = [
    [{ prefix: 1 }, /prefix must be an array of one value/],
    [{ prefix: [] }, /prefix must be an array/],
    [{ prefix: [undefined] }, /value 1 of prefix/],
    [{ prefix: [1], start: [2] }, /must start with the prefix/],
    [{ start: [2], end: [1] }, /must not be above end/],
    [{ prefix: [2], cursor: other.cursor }, /not a cursor of this range/],
    [{ session: true }, /unknown option session/],
  ];
  for (const [options, message] of cases) {
    await assert.rejects(bucket.index("byN").range(options).toArray(), message);
  }
  await assert.rejects(bucket.index("toString").count(), /no index toString. Use one of byN/);
  for (const paths of [[], ["a[]"], ["a", "@partitionKey"], ["a..b"]]) {
    await assert.rejects(bucket.configure({ indexes: { bad: { paths } } }), /index bad needs/);
  }
});

test("indexes: HTTP", async () => {
  const base = `http://${at(httpPort)}/v1/indexes/paged/byN`;
  const status = { paths: ["n"], unique: false, isReady: true, progress: 1 };
  assert.deepEqual(await (await fetch(base)).json(), status);
  assert.deepEqual(await (await fetch(`${base}/count?start=[340]`)).json(), { count: 20 });
  const lines = (await (await fetch(`${base}/range?prefix=[3]`)).text()).trim().split("\n");
  const documents = lines.map((line) => JSON.parse(line) as Record<string, unknown>);
  assert.deepEqual(
    documents.map(({ key, next }) => key ?? next),
    ["k6", "k7", null],
  );
  assert.equal((await fetch(`${base}/range?prefix=3`)).status, 400);
});

test("indexes: gRPC", async () => {
  const transport = createGrpcTransport({ baseUrl: `http://${at(grpcPort)}` });
  const [client, catalogue] = [
    createClient(Indexes, transport),
    createClient(Catalogue, transport),
  ];
  const index = { bucket: "paged", index: "byN" };
  const { settings } = await catalogue.getBucketSettings(index);
  await catalogue.setBucketSettings({ ...index, settings: settings! });
  assert.equal((await client.getIndexStatus(index)).isReady, true);
  const selector = { prefix: [{ kind: { case: "number" as const, value: 3 } }] };
  assert.equal((await client.indexCount({ ...index, selector })).count, 2n);
  const keys: string[] = [];
  for await (const { entries } of client.indexRange({ ...index, selector, reverse: true })) {
    keys.push(...entries.map(({ key }) => Buffer.from(key).toString()));
  }
  assert.deepEqual(keys, ["k7", "k6"]);
  await client.removeIndex({ bucket: "declared", index: "a" });
  const kept = await catalogue.setBucketSettings({ bucket: "declared" });
  assert.deepEqual(Object.keys(kept.settings!.indexes), ["b"]);
});

test("indexes: the CLI adds, lists, queries and removes them", async () => {
  const cli = (...args: string[]) => dev.run(["index", ...args, "--bucket", "db1"]);
  await putAll(db.bucket("db1"), 5, (n) => ({ n }));
  assert.match((await cli("add", "byN", "n", "--unique")).stdout, /byN +n +yes +ready/);
  assert.match((await cli("list", "--json")).stdout, /"isReady": ?true/);
  const page = await cli(
    "range",
    "byN",
    "--start",
    "[1]",
    "--end",
    "[4]",
    "--reverse",
    "--limit",
    "2",
  );
  assert.match(page.stdout, /^k3\t.*\nk2\t/);
  const cursor = /--cursor (\S+)/.exec(page.stderr)![1]!;
  const rest = await cli("range", "byN", "--reverse", "--cursor", cursor, "--json");
  assert.match(rest.stdout, /"k1".*\n.*"k0"/);
  assert.equal((await cli("count", "byN", "[2]")).stdout, "1\n");
  await putAll(db, 5, (n) => ({ n }));
  await db.configureIndexes({ byN: { paths: ["n"] } });
  assert.match((await dev.run(["index", "range", "byN", "--r", "all"])).stdout, /^k0\t/);
  assert.equal((await dev.run(["index", "count", "byN", "-r", "1"])).code, 0);
  const bounds = ["--start", "[1]", "--end", "[4]", "--json"];
  assert.match((await cli("count", "byN", ...bounds)).stdout, /"count"/);
  const namesAfter = async (...args: string[]): Promise<readonly string[]> => {
    const { indexes } = await dev.json(["index", ...args, "--bucket", "db1"]);
    return (indexes as { name: string }[]).map(({ name }) => name).toSorted();
  };
  assert.deepEqual(await namesAfter("add", "byM", "m"), ["byM", "byN"]);
  assert.deepEqual(await namesAfter("remove", "byM"), ["byN"]);
  assert.match((await cli("remove", "byN")).stdout, /has no indexes/);
  assert.equal((await cli("remove", "byN")).code, 2);
});

test("indexes: a query survives the loss of one node, and fails without a quorum", async () => {
  const byN = db.bucket("paged").index("byN");
  const [, second, third] = db.layout().nodes.map(({ id }) => id);
  await dev.killNode(third!);
  assert.equal(await byN.count({ end: [10] }), 20);
  await dev.killNode(second!);
  await assert.rejects(byN.count({ end: [10] }), { code: "QUORUM_NOT_MET" });
});

for (const engine of ["log", "lmdb"] as const) {
  test(`indexes: an index survives a restart and its removal on the ${engine} engine`, async () => {
    const options = { dataDir: newDirectory(), engine };
    const indexes = { byN: { paths: ["n"] } };
    {
      await using first = await open(options);
      await putAll(first, 300, (n) => ({ n }));
      await first.configureIndexes(indexes);
    }
    await using second = await open(options);
    assert.equal((await second.index("byN").status()).isReady, true);
    await second.configure({ indexes: { byN: null } });
    await second.put("k1", { n: 2 });
    const { byN } = await second.configureIndexes(indexes);
    assert.deepEqual(await keysOf(byN.range({ start: [1], end: [3] })), ["k1", "k2"]);
  });
}

test("indexes: an index is built again after the loss of its rows is accepted", async () => {
  const dataDir = newDirectory();
  const indexes = { byName: { paths: ["name"] } };
  {
    await using first = await open({ dataDir });
    await first.configureIndexes(indexes);
    for (const name of ["first", "second", "third"]) await first.put(name.slice(0, 2), { name });
  }
  const log = join(dataDir, "log");
  const hasEntry = (name: string) => readFileSync(join(log, name)).includes("second\0");
  const segment = join(log, readdirSync(log).find(hasEntry)!);
  const bytes = readFileSync(segment);
  writeFileSync(segment, bytes.fill(0, bytes.indexOf("second\0"), bytes.indexOf("second\0") + 1));
  const { stderr } = await gramme(["inspect", dataDir, "--accept-losses", "--yes"]);
  assert.match(stderr, /accepted the loss/);
  await using second = await open({ dataDir });
  const { byName } = await second.configureIndexes(indexes);
  assert.deepEqual(await keysOf(byName.range()), ["fi", "se", "th"]);
});
