/**
 * Tests the snippets of docs/reference/api.md. The first test checks that each snippet appears in
 * this file, and the others run them and check their results.
 */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "gramme";
import { bytes, Context, GrammeError, json, resolver } from "gramme";
import type { Store } from "gramme";
import { richJson } from "gramme/rich-json";
import { connect } from "gramme/client";
import { startCluster } from "../../support/clusters/api-cluster.ts";
import { at, freeBasePort, freePorts } from "../../support/ports.ts";

test("every snippet of the API reference and of two guides appears in this file", () => {
  const pages = [
    "docs/reference/api.md",
    "docs/how-to/use-transactions.md",
    "docs/how-to/query-by-index.md",
  ];
  const doc = pages.map((page) => readFileSync(page, "utf8")).join("");
  const here = normal(readFileSync("test/quick/api/api-doc.test.ts", "utf8"));
  const snippets = [...doc.matchAll(/```ts\n(.*?)```/gs)].map(([, snippet]) => snippet!);
  assert.ok(snippets.length > 8);
  for (const snippet of snippets) {
    for (const part of snippet.split(/\n\n/).filter((each) => !each.startsWith("import "))) {
      assert.ok(here.includes(normal(part)), `not in the tests:\n${part}`);
    }
  }
});

/** Ignores the whitespace and trailing commas that the formatter changes. */
function normal(code: string): string {
  return code.replace(/\s+/g, "").replace(/,(?=[)\]}])/g, "");
}

async function withStore(body: (db: Store) => Promise<void>): Promise<void> {
  await using db = await open({ memory: true });
  await body(db);
}

test("open a store", async () => {
  await using db = await open({ memory: true });
  await db.put("greeting", "hello"); // This writes to "default", a Dynamo bucket.
  const value = await db.get("greeting");
  assert.equal(value, "hello");
});

test("atomic batches", () =>
  withStore(async (db) => {
    const orders = db.bucket("orders", json<{ item: string }>());
    await orders.atomicBatch([
      { type: "put", key: ["ada", "shipped", 17], value: { item: "tea" } },
      { type: "delete", key: ["ada", "open", 17] },
    ]);
    assert.deepEqual(await orders.get(["ada", "shipped", 17]), { item: "tea" });
    const { version } = await orders.getVersioned(["ada", "shipped", 17]);
    await orders.atomicBatch([{ type: "add", key: ["ada", "shipments"], amount: 1 }], {
      checks: [{ key: ["ada", "shipped", 17], ifVersion: version }],
    });
    assert.equal(await orders.counter(["ada", "shipments"]).value(), 1);
  }));

test("transactions", () =>
  withStore(async (db) => {
    const orders = db.bucket("orders", json<{ status: string }>());
    const [seats, shop] = [db.bucket("seats"), db.bucket("shop")];
    await orders.put(["ada", 17], { status: "open" });
    await orders.transaction(async (tx) => {
      const order = await tx.get(["ada", 17]);
      if (order?.status !== "open") throw new Error("not open");
      tx.put(["ada", 17], { ...order, status: "shipped" });
      tx.delete(["ada", "open", 17]);
    });
    assert.deepEqual(await orders.get(["ada", 17]), { status: "shipped" });

    const isBooked = await seats.transaction(async (tx) => {
      const taken = await tx.range({ prefix: ["table 7"] }).toArray();
      if (taken.length >= 4) return false;
      tx.put(["table 7", "ada"], { since: 2026 });
      return true;
    });
    assert.equal(isBooked, true);

    await shop.valueList("waiting").push("resize");
    await shop.transaction(async (tx) => {
      const job = await tx.valueList("waiting").shift();
      if (job === undefined) return;
      tx.valueList("active").push(job);
      tx.counter("started").add();
    });
    assert.deepEqual(await shop.valueList("active").values(), ["resize"]);
  }));

test("transactions over several buckets", () =>
  withStore(async (db) => {
    const places = db.bucket<{ user: string }>("places");
    const tickets = db.bucket<{ place: number; user: string }>("tickets");
    const { byUser } = await tickets.configureIndexes({
      byUser: { paths: ["@partitionKey", "user"] },
    });

    await db.transaction(async (tx) => {
      if (await tx.in(places).has(["hamlet", 17])) throw new Error("taken");
      const held = await tx.in(byUser).count({ prefix: ["hamlet", "ada"] });
      if (held >= 2) throw new Error("too many");
      tx.in(places).put(["hamlet", 17], { user: "ada" });
      tx.in(tickets).put(["hamlet", "t1"], { place: 17, user: "ada" });
    });
    assert.equal(await byUser.count(), 1);

    const users = db.bucket("users", json<{ team: string }>());
    const teams = db.bucket("teams", json<string[]>());

    await db.transaction(async (tx) => {
      const members = (await tx.in(teams).get("engines")) ?? [];
      tx.in(users).put("ada", { team: "engines" });
      tx.in(teams).put("engines", [...members, "ada"]);
    });
    assert.deepEqual(await teams.get("engines"), ["ada"]);
  }));

test("open a directory", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-doc-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  {
    await using durable = await open({ dataDir });
    await durable.put("greeting", "hello");
  }
  await using again = await open({ dataDir });
  assert.equal(await again.get("greeting"), "hello");
});

test("open members in one process", async () => {
  const port = await freeBasePort(3);
  const peers = ["n1", "n2", "n3"].map((id, index) => ({
    id,
    address: `127.0.0.1:${port + index}`,
  }));
  const members = await Promise.all(
    peers.map(({ id, address }) => open({ node: { id, listen: address, peers } })),
  );
  await members[0]!.put("k", 1, { consistency: "all" });
  await Promise.all(members.map((member) => member.close()));
});

test("connect", async () => {
  // The documented port may be in use, so that snippet is only compiled.
  const documented = async (): Promise<void> => {
    await using remote = await connect(["127.0.0.1:7411"], { requestTimeoutMs: 500 });
    await remote.status();
  };
  assert.equal(typeof documented, "function");
  const cluster = await startCluster();
  await using remote = await connect(cluster.addresses, { requestTimeoutMs: 10_000 });
  await remote.put("k", 1);
  assert.equal(await cluster.stores[0]!.get("k"), 1);
  await cluster.close();
});

test("open a member that serves HTTP", async () => {
  const node = { id: "n1", listen: "127.0.0.1:0" };
  // The documented snippet is only compiled. The test below uses a free port.
  const documented = async (): Promise<void> => {
    await using member = await open({ node, http: { listen: "127.0.0.1:7480" } });
    await member.put("k", 1);
  };
  assert.equal(typeof documented, "function");
  const [port = 0] = await freePorts(1);
  const url = `http://${at(port)}/v1/kv/default/k`;
  {
    await using member = await open({ node, http: { listen: at(port) } });
    await member.put("k", { a: 1 });
    assert.deepEqual(await (await fetch(url)).json(), { a: 1 });
    const taken = open({ node, http: { listen: at(port) } });
    await assert.rejects(taken, { code: "OPEN_FAILED" });
    const exposed = open({ node, http: { listen: "0.0.0.0:0" } });
    await assert.rejects(exposed, { code: "INVALID_ARGUMENT" });
  }
  await assert.rejects(fetch(url));
});

interface User {
  readonly name: string;
  readonly logins: number;
}

test("buckets, options, contexts, update, batch, errors", () =>
  withStore(async (db) => {
    const users = db.bucket("users", json<User>());
    await users.put("ada", { name: "Ada", logins: 0 });
    const ada = await users.get("ada"); // User | undefined
    assert.deepEqual(ada, { name: "Ada", logins: 0 });

    await users.put("ada", { name: "Ada", logins: 1 }, { signal: AbortSignal.timeout(1_000) });

    await users.put("session:7", { name: "Ada", logins: 1 }, { ttlMs: 30 * 60_000 });
    assert.deepEqual(await users.get("session:7"), { name: "Ada", logins: 1 });

    const notes = db.bucket("notes", json<string[]>(), { conflicts: "siblings" });
    const { values, context } = await notes.getSiblings("ada");
    await notes.put("ada", [...values.flat(), "buy tea"], { context });
    assert.deepEqual(Context.parse(String(context)), context);

    await users.update("ada", (user) => user && { ...user, logins: user.logins + 1 });
    assert.deepEqual(await users.get("ada"), { name: "Ada", logins: 2 });

    await users.batch([
      { type: "put", key: "bob", value: { name: "Bob", logins: 0 } },
      { type: "delete", key: "eve" },
    ]);
    assert.equal((await users.get("bob"))?.name, "Bob");

    for await (const { key, value } of users.scan({ prefix: "a" })) {
      console.log(key, value.name);
    }

    const page = users.keys({ limit: 100 });
    const keys = await page.toArray();
    const rest = page.cursor ? await users.keys({ cursor: page.cursor }).toArray() : [];
    assert.deepEqual(keys.map(String).toSorted(), ["ada", "bob", "session:7"]);
    assert.equal(page.cursor, undefined);
    assert.deepEqual(rest, []);

    try {
      await db.put("ada", 2, { w: 2 });
    } catch (error) {
      if (!GrammeError.is(error, "INVALID_REQUEST")) throw error;
      console.log(`needed ${error.needed}, got ${error.got}`);
    }
  }));

test("a resolver", () =>
  withStore(async (db) => {
    const union = resolver<string[]>("tag-union", (siblings) =>
      [...new Set(siblings.flat())].sort(),
    );
    const tags = db.bucket("tags", json<string[]>(), { merge: union });
    await tags.update("post", (all = []) => [...all, "a"]);
    await tags.put("post", ["b"], { asSibling: true });
    const all = await tags.get("post"); // ["a", "b"]
    assert.deepEqual(all, ["a", "b"]);
  }));

test("node failures", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-api-"));
  t.after(() => rmSync(dataDir, { recursive: true }));
  const guarded: Store = await open({
    dataDir,
    onFatal: (error) => {
      console.error("the store has stopped", error);
      guarded.close().catch(console.error);
    },
  });
  await guarded.put("k", 1);
  await guarded.close();
});

test("events", async () => {
  const counts = new Map<string, number>();
  await using observed = await open({
    memory: true,
    onEvent: ({ kind }) => counts.set(kind, (counts.get(kind) ?? 0) + 1),
  });
  await observed.put("k", 1);
  assert.equal(counts.get("request-finished"), 1);
});

test("change feeds", async () => {
  await using db = await open({ memory: true });
  const prices = new Map<unknown, unknown>();
  using watch = await db.watch({ prefix: "price:" });
  await db.put("price:tea", 3);
  for await (const change of watch) {
    if (change.type === "gap") prices.clear();
    else prices.set(change.key, change.value);
    break;
  }
  assert.deepEqual([...prices], [["price:tea", 3]]);
});

test("tuple keys and ranges", async () => {
  await using db = await open({ memory: true });
  const orders = db.bucket("orders", json<{ item: string }>());
  await orders.put(["ada", 17], { item: "tea" });
  await orders.put(["ada", 18], { item: "ink" });

  const newest = orders.range({ prefix: ["ada"], reverse: true, limit: 20 });
  const entries = await newest.toArray(); // [{ key: ["ada", 18], value: { item: "ink" } }, …]
  const nextCursor = newest.cursor;
  assert.deepEqual(entries[0], { key: ["ada", 18], value: { item: "ink" } });
  assert.equal(nextCursor, undefined);
});

test("types", async () => {
  await using db = await open({ memory: true });
  type ShopKey = [customer: string, kind: "order", id: number] | [customer: string, kind: "cart"];

  const shop = db.bucket("shop", json<{ item: string }>()).withKeys<ShopKey>();
  await shop.put(["ada", "order", 17], { item: "tea" });
  const found = await shop.range({ prefix: ["ada", "order"] }).toArray();
  const ids: number[] = found.map(({ key }) => key[2]); // [17]
  assert.deepEqual(ids, [17]);
});

test("dates and other types", async () => {
  await using db = await open({ memory: true });
  const events = db.bucket("events", richJson<{ at: Date; tags: Set<string> }>());
  await events.put("launch", { at: new Date(0), tags: new Set(["public"]) });
  assert.deepEqual(await events.get("launch"), { at: new Date(0), tags: new Set(["public"]) });
});

test("old values", async () => {
  await using db = await open({ memory: true });
  await db.bucket("people").put(["uk", 1], { name: "Ada" });
  await db.bucket("people", bytes).put(["uk", 2], Uint8Array.of(255));
  await db.bucket("people").put(["uk", 3], { names: ["Bob"] });
  type Person = { names: string[] };
  const upgrade = (old: Person | { name: string }) => ("name" in old ? { names: [old.name] } : old);
  const people = db.bucket("people", json<Person>({ upgrade }));
  const scanned = await people.scan().toArray();
  assert.throws(() => scanned[1]!.value, { code: "CODEC_FAILED" });
  const inside = await people.transaction((tx) => tx.range({ prefix: ["uk"] }).toArray());
  assert.deepEqual(inside[2]!.value, { names: ["Bob"] });

  const names: string[] = [];
  for await (const entry of people.range({ prefix: ["uk"] })) {
    try {
      names.push(...entry.value.names);
    } catch (error) {
      if (!GrammeError.is(error, "CODEC_FAILED")) throw error;
      console.error("unreadable", entry.key);
    }
  }
  assert.deepEqual(names, ["Ada", "Bob"]);
});

test("the guide to indexes", async (t) => {
  const log = t.mock.method(console, "log", () => {});
  await using db = await open({ memory: true });
  const orders = db.bucket("orders", json<{ status: string; createdAt: number; tags: string[] }>());
  const { byStatus, byTag } = await orders.configureIndexes({
    byStatus: { paths: ["status", "createdAt"] },
    byTag: { paths: ["tags"] },
  });

  await orders.put(["ada", 1], { status: "open", createdAt: 100, tags: ["gift"] });
  await orders.put(["bob", 1], { status: "open", createdAt: 200, tags: [] });

  for await (const { key, value } of byStatus.range({
    prefix: ["open"],
    reverse: true,
    limit: 20,
  })) {
    console.log(key, value.createdAt); // The newest open order comes first.
  }
  await byStatus.range({ start: ["open", 150], end: ["open", 300] }).toArray(); // Bob's order
  await byTag.count({ prefix: ["gift"] }); // 1

  const first = byStatus.range({ prefix: ["open"], limit: 1 });
  await first.toArray();
  if (first.cursor) {
    await byStatus.range({ prefix: ["open"], limit: 1, cursor: first.cursor }).toArray();
  }

  const users = db.group("main").bucket("users", json<{ email: string }>());
  const { byEmail } = await users.configureIndexes({ byEmail: { paths: ["email"], unique: true } });

  await users.put("u1", { email: "ada@example.com" });
  await users.put("u2", { email: "ada@example.com" }).catch((error) => console.log(error.code));
  await byEmail.find(["ada@example.com"]); // The key is "u1".

  const printed = log.mock.calls.map((call) => call.arguments);
  assert.deepEqual(printed, [[["bob", 1], 200], [["ada", 1], 100], ["UNIQUE_VIOLATION"]]);
  assert.equal(await byTag.count({ prefix: ["gift"] }), 1);
  assert.equal((await byEmail.find(["ada@example.com"]))?.key, "u1");
});
