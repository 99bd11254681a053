/** How handles check and declare the kind and the group of their buckets. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { json, type LinearizableBucket, open, resolver, type Store, text } from "gramme";
import { connect } from "gramme/client";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { startCluster } from "../../support/clusters/api-cluster.ts";
import { TcpProxy } from "../../support/faults/tcp-proxy.ts";
import { at, freePorts } from "../../support/ports.ts";

const NEWEST = { conflicts: "newest" } as const;
const UNION = resolver<string[]>("union", (all) => [...new Set(all.flat())].sort());

const cluster = await startCluster({ partitions: 16 });
after(() => cluster.close());

function mismatch(message: RegExp): object {
  return { code: "KIND_MISMATCH", message };
}

test("kinds: a group lets one transaction create a user and a team", async () => {
  await using db = await open({ memory: true });
  const main = db.group("main");
  const [users, teams] = [main.bucket("users"), main.bucket("teams")];
  await db.transaction((tx) => {
    tx.in(users).put("ada", { team: "engines" });
    tx.in(teams).put("engines", ["ada"]);
  });
  assert.deepEqual(await teams.get("engines"), ["ada"]);
  const views = main.bucket("views", text, NEWEST);
  for (const key of ["b", "a"]) await views.put(key, key, { w: 1 });
  assert.deepEqual(
    await views.range().toArray(),
    ["a", "b"].map((key) => ({ key, value: key })),
  );
  assert.deepEqual(views.settings(), { kind: "dynamo", conflicts: "newest", group: "main" });
});

test("kinds: concurrent first calls of several clients declare a bucket once", async () => {
  await using client = await connect(cluster.addresses);
  const carts = () => client.bucket("carts", json<string[]>(), { merge: UNION });
  const other = cluster.stores[1]!.bucket("carts", json<string[]>(), { merge: UNION });
  await Promise.all([
    carts().get("ada", { r: 1 }),
    carts().put("ada", ["tea"], { asSibling: true }),
    carts().put("ada", ["ink"], { asSibling: true }),
    other.put("ada", ["pen"], { asSibling: true }),
  ]);
  assert.deepEqual(await other.get("ada", { r: "all" }), ["ink", "pen", "tea"]);
  const { epoch } = client.layout();
  await carts().put("bob", [], { asSibling: true });
  await client.bucket("undeclared").put("k", 1);
  assert.deepEqual([client.layout().epoch, client.bucket("undeclared").settings()], [epoch, {}]);
});

test("kinds: a handle of the other kind fails at its first call, with the command", async () => {
  await using db = await open({ memory: true });
  await db.bucket("views", text, NEWEST).put("k", "v");
  const views = db.bucket("views", text);
  const calls = [
    () => views.get("k"),
    () => views.put("k", "w"),
    () => views.count(),
    () => views.counter("c").add(),
    () => views.transaction((tx) => tx.put("k", "w")),
    () => db.transaction((tx) => tx.in(views).put("k", "w")),
    () => views.watch(),
  ];
  for (const call of calls) {
    await assert.rejects(
      call,
      mismatch(/gramme bucket set views --kind linearizable/),
      String(call),
    );
  }
  await db.bucket("filled").put("k", 1);
  await db.bucket("declared").configure({ kind: "linearizable" });
  for (const name of ["filled", "declared"]) {
    const command = new RegExp(`gramme bucket set ${name} --kind dynamo --conflicts newest`);
    await assert.rejects(db.bucket(name, text, NEWEST).put("k", "v"), mismatch(command));
    assert.notEqual(db.bucket(name).settings().kind, "dynamo");
  }
});

test("kinds: a declaration moves no keys, and replaces no conflict rule", async () => {
  await using db = await open({ memory: true });
  await db.bucket("users").put("ada", 1);
  const grouped = db.group("main").bucket("users");
  await assert.rejects(grouped.put("bob", 2), /gramme bucket set users .*--group main/);
  await db.bucket("tags", text, { conflicts: "siblings" }).put("k", "v");
  await assert.rejects(db.bucket("tags", text, NEWEST).put("k", "w"), /--conflicts newest/);
  assert.equal(db.bucket("tags").settings().conflicts, "siblings");
});

test("kinds: a repeated declaration makes no layout, whether it was accepted or refused", async () => {
  await using client = await connect(cluster.addresses);
  const stores = [client, ...cluster.stores];
  await client.bucket("occupied").put(["ada", 1], 1);
  const declare = (db: Store): Promise<unknown> =>
    Promise.all([
      db.group("again").bucket("grouped-again").get("k"),
      db.queue("queue-again").enqueue("k", 1),
      db.bucket("set-again").configure({ ttlMs: 60_000, indexes: { byN: { paths: ["n"] } } }),
      assert.rejects(db.group("again").bucket("occupied").get("k"), mismatch(/has keys/)),
    ]);
  const latestEpoch = (): number => Math.max(...stores.map((db) => db.layout().epoch));
  await Promise.all(stores.map(declare));
  const epoch = latestEpoch();
  await Promise.all(stores.map(declare));
  assert.equal(latestEpoch(), epoch);
  await client.bucket("occupied").delete(["ada", 1]);
  assert.equal(await client.group("again").bucket("occupied").get("k"), undefined);
});

test("kinds: a late copy of a refused declaration starts no further move", async (t) => {
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close());
  const db = cluster.stores[0]!;
  await db.bucket("late").put("k", 1);
  const baseEpoch = db.layout().epoch;
  await assert.rejects(db.group("again").bucket("late").get("k"), mismatch(/has keys/));
  const epoch = Math.max(...cluster.stores.map((store) => store.layout().epoch));
  await client.admin(nodeId("n1"), "layout.await", { epoch });
  const late = { bucket: "late", change: { group: "again" }, ifEmpty: true, baseEpoch };
  const result = await client.admin(nodeId("n1"), "bucket.change", late);
  assert.deepEqual([result, db.layout().epoch], [{ kind: "moving", epoch: epoch - 1 }, epoch]);
});

test("kinds: a declaration changes no bucket that has a kind or a group, and not default", async () => {
  await using db = await open({ memory: true });
  await db.bucket("stated", text, { r: "all", w: "all" }).put("k", "v");
  await db.bucket("implied").configure({ kind: "dynamo" });
  await db.group("main").bucket("grouped").get("k");
  const { epoch } = db.layout();
  const changes = [{ r: 1 }, { w: 1 }, { conflicts: "siblings" }, { quorums: "strict" }] as const;
  for (const name of ["stated", "implied", "grouped", "default"]) {
    const handles = changes.map((options) => db.bucket(name, text, options));
    for (const handle of [...handles, db.group("other").bucket(name, text, NEWEST)]) {
      await assert.rejects(handle.get("k"), mismatch(new RegExp(`gramme bucket set ${name} `)));
    }
  }
  const agreeing = db.bucket("stated", text, { ...NEWEST, quorums: "sloppy", w: "all" });
  assert.deepEqual([await agreeing.get("k"), db.layout().epoch], ["v", epoch]);
});

test("kinds: a declaration keeps the other settings of an empty bucket", async () => {
  await using db = await open({ memory: true });
  await db.bucket("orders").configure({ ttlMs: 60_000 });
  await db.group("shop").bucket("orders").put("k", 1);
  assert.deepEqual(db.bucket("orders").settings(), { ttlMs: 60_000, group: "shop" });
});

test("kinds: configure can make the change that its handle states", async () => {
  await using db = await open({ memory: true });
  await db.bucket("carts", json(), NEWEST).put("ada", ["tea"]);
  const carts = db.bucket("carts", json<string[]>(), { merge: UNION });
  await carts.configure({ conflicts: "siblings" });
  assert.deepEqual(await carts.get("ada"), ["tea"]);
});

test("kinds: one of two concurrent declarations that differ fails", async () => {
  const calls = [1, 2].map((w) => cluster.stores[w]!.bucket("raced", text, { w }).get("k"));
  await Promise.any(calls);
  await assert.rejects(Promise.all(calls), mismatch(/gramme bucket set raced/));
});

test("kinds: a linearizable handle fails at its first call, even with an outdated layout", async (t) => {
  const [port, proxyPort] = (await freePorts(2)) as [number, number];
  await using db = await open({ node: { id: "n1", listen: at(port), partitions: 16 } });
  const proxy = await TcpProxy.start(proxyPort, port);
  t.after(() => proxy.close());
  const calls: ((bucket: LinearizableBucket<string>, client: Store) => Promise<unknown>)[] = [
    (bucket) => bucket.put("k", "v"),
    (bucket) => bucket.get("k"),
    (bucket) => bucket.count(),
    (bucket) => bucket.watch(),
    (bucket) => bucket.index("byN").count({}),
    (bucket, client) => client.transaction((tx) => tx.in(bucket).put("k", "v")),
    (bucket, client) => client.transaction((tx) => tx.in(bucket).get("k")),
    (bucket, client) => Promise.all([client.get("ahead in the queue"), bucket.put("k", "v")]),
  ];
  for (const fault of ["goDead", "cut"] as const) {
    for (const [index, call] of calls.entries()) {
      await using client = await connect([at(proxyPort)], { inFlightMax: 1 });
      proxy[fault]();
      const views = db.bucket(`${fault}${index}`, text, NEWEST);
      await views.configure({ indexes: { byN: { paths: ["n"] } } });
      const outdated = client.bucket(views.name, text);
      assert.deepEqual(outdated.settings(), {});
      proxy.revive();
      const refusal = mismatch(/--kind linearizable/);
      await assert.rejects(call(outdated, client), refusal, `${fault}: ${String(call)}`);
      await assert.rejects(outdated.put("k", "v"), refusal);
      assert.equal(await views.get("k"), undefined);
    }
  }
});

test("kinds: a Dynamo handle fails at its first call, even with an outdated layout", async (t) => {
  const [port, proxyPort] = (await freePorts(2)) as [number, number];
  await using db = await open({ node: { id: "n1", listen: at(port), partitions: 16 } });
  const proxy = await TcpProxy.start(proxyPort, port);
  t.after(() => proxy.close());
  for (const call of ["put", "get", "count"] as const) {
    await db.bucket(call, text, NEWEST).put("k", "old");
    await using client = await connect([at(proxyPort)]);
    proxy.cut();
    await db.bucket(call, text).configure({ kind: "linearizable", conflicts: null });
    const outdated = client.bucket(call, text, NEWEST);
    assert.equal(outdated.settings().kind, "dynamo");
    proxy.revive();
    const calls = {
      put: () => outdated.put("k", "new"),
      get: () => outdated.get("k"),
      count: () => outdated.count(),
    };
    await assert.rejects(calls[call](), mismatch(/--kind dynamo/), call);
    assert.equal(await db.bucket(call, text).get("k"), "old");
  }
});

test("kinds: JavaScript callers get the remedy for a feature of the other kind", async () => {
  await using db = await open({ memory: true });
  const locks = db.bucket("locks", text);
  const views = db.bucket("views", text, NEWEST) as unknown as LinearizableBucket<string>;
  const calls = [
    () => views.put("k", "v", { ifAbsent: true }),
    () => views.atomicBatch([], { checks: [{ key: "k", ifAbsent: true }] }),
    () => views.transaction(() => {}),
    () => views.update("k", () => "v"),
    () => views.consume("name", () => {}),
    () => views.configureIndexes({ byN: { paths: ["@partitionKey"], unique: true } }),
    () => locks.transaction((tx) => tx.in(views).put("k", "v")),
  ];
  for (const call of calls) {
    await assert.rejects(
      call,
      mismatch(/gramme bucket set views --kind linearizable/),
      String(call),
    );
  }
  const store = db as unknown as LinearizableBucket<string>;
  await assert.rejects(
    store.update("k", () => "v"),
    mismatch(/another name/),
  );
  await assert.rejects(
    store.transaction((tx) => tx.put("k", "v")),
    mismatch(/another name/),
  );
  await assert.rejects(locks.get("k", { r: 1 } as never), mismatch(/locks --kind dynamo/));
});

test("kinds: a handle that has worked keeps working through a change of kind or group", async () => {
  await using db = await open({ memory: true });
  const orders = db.group("main").bucket("orders", text);
  await orders.put("a", "1");
  await orders.configure({ kind: "dynamo", group: null });
  await orders.put("b", "2");
  await assert.rejects(
    orders.update("a", () => "3"),
    { code: "KIND_MISMATCH" },
  );
  const merging = db.bucket("orders", json<string[]>(), { conflicts: "newest" });
  await merging.put("c", []);
  await orders.configure({ kind: null, conflicts: null });
  await merging.put("d", []);
  assert.deepEqual([await orders.count(), orders.settings()], [4, {}]);
});

test("kinds: a drop keeps the settings that a handle has declared", async () => {
  await using client = await connect(cluster.addresses);
  const tags = client.bucket("dropped", text, { conflicts: "siblings", quorums: "strict" });
  await tags.put("k", "old");
  const settings = tags.settings();
  assert.equal(await tags.drop(), 1);
  await tags.put("k", "new", { w: 2 });
  assert.deepEqual([(await tags.getSiblings("k")).values, tags.settings()], [["new"], settings]);
});

test("kinds: a call that waits for a declaration obeys its signal, and close waits for it", async () => {
  const client = await connect(cluster.addresses);
  const views = client.bucket("closing", text, NEWEST);
  const controller = new AbortController();
  const aborted = views.put("a", "v", { signal: controller.signal });
  const stored = views.put("b", "v");
  controller.abort();
  await assert.rejects(aborted, { code: "ABORTED" });
  await Promise.all([client.close(), stored]);
  const again = cluster.stores[0]!.bucket("closing", text, NEWEST);
  assert.deepEqual(await again.getMany(["a", "b"]), [undefined, "v"]);
});
