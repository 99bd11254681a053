/** Runs Keyv's published adapter suite, and tests the behavior that it does not cover. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, describe, test } from "node:test";
import { open, text } from "gramme";
import { KeyvGramme } from "gramme/keyv";
import { Keyv, keyvStorageCapability, type KeyvStorageAdapter } from "keyv";
import { downloadKeyvSuites } from "./keyv-suites.ts";
import { vitestApi } from "./vitest-api.ts";

/** Version 2 of the suite is written for Keyv 5. These tests fail on Keyv 6's own store too. */
const KEYV_5_TESTS = {
  ".deleteMany([keys]) with nonexistent keys resolves to false": "Keyv 6 returns an array",
  "value can be BigInt using other serializer/deserializer": "A store of Keyv 6 has no opts",
};

// The suite moves the clock, and a node never moves its expiry time back, so each part gets a node.
for (const [name, suite] of Object.entries(await downloadKeyvSuites())) {
  describe(name, async () => {
    const db = await open({ memory: true });
    after(() => db.close());
    suite(vitestApi(KEYV_5_TESTS), Keyv, (): KeyvStorageAdapter => new KeyvGramme(db));
  });
}

test("Gramme enforces the TTL, so an entry that is never read again is reclaimed", async () => {
  await using db = await open({ memory: true });
  const bucket = db.bucket("cache", text, { conflicts: "newest" });
  const keyv = new Keyv({ store: new KeyvGramme(bucket) });
  await keyv.set("a", 1, 600_000.5);
  const [key] = await bucket.keys().toArray();
  const ttlMs = (await bucket.ttl(key!))!;
  assert.ok(ttlMs > 300_000 && ttlMs <= 600_001, `${ttlMs}`);
  await keyv.set("a", 2);
  assert.equal(await bucket.ttl(key!), Infinity);
  await keyv.set("a", 3, -1);
  assert.equal(await bucket.has(key!), false);
});

test("an expiry time in the past deletes the previous value", async () => {
  await using db = await open({ memory: true });
  const adapter = new KeyvGramme(db);
  await adapter.set("a", "old", Date.now() + 600_000);
  assert.deepEqual(await adapter.hasMany(["a", "b"]), [true, false]);
  assert.equal(await adapter.set("a", "new", Date.now() - 1), true);
  assert.equal(await adapter.has("a"), false);
});

test("calls with several keys return one result per key, and the last entry of a key wins", async () => {
  await using db = await open({ memory: true });
  const keyv = new Keyv(new KeyvGramme(db));
  const entries = [
    { key: "a", value: 1 },
    { key: "b", value: 2 },
    { key: "a", value: 3, ttl: 600_000 },
  ];
  assert.deepEqual(await keyv.setMany(entries), [true, true, true]);
  assert.deepEqual(await keyv.getMany(["a", "b", "c"]), [3, 2, undefined]);
  const bucket = db.bucket("keyv", text);
  assert.ok((await bucket.ttl("/a"))! <= 600_000);
  assert.equal(await bucket.ttl("/b"), Infinity);
  assert.deepEqual(await keyv.deleteMany(["c", "a"]), [false, true]);
});

test("a BigInt is stored, and an entry that is not serialized is rejected", async () => {
  await using db = await open({ memory: true });
  const keyv = new Keyv(new KeyvGramme(db));
  await keyv.set("a", 2n ** 63n);
  assert.equal(await keyv.get("a"), 2n ** 63n);
  keyv.serialization = false;
  await assert.rejects(keyv.set("a", 1), { name: "GrammeError" });
});

test("Keyv 6 uses the adapter directly, and Keyv 5 is rejected", async () => {
  await using db = await open({ memory: true });
  const store = new KeyvGramme(db);
  assert.deepEqual(store.capabilities, keyvStorageCapability(store));
  assert.equal(new Keyv({ store }).store, store);
  // cache-manager depends on Keyv 5.
  const old = createRequire(import.meta.resolve("cache-manager"))("keyv") as { Keyv: typeof Keyv };
  assert.throws(() => new old.Keyv({ store }), /needs Keyv 6/);
});

test("nested namespaces are separate", async () => {
  await using db = await open({ memory: true });
  await db.put("k", "other data");
  const [outer, ...others] = ["a", "a:b", "a/b"].map(
    (namespace) => new Keyv({ store: new KeyvGramme(db), namespace }),
  );
  for (const keyv of [outer!, ...others]) await keyv.set("k", keyv.namespace);
  await outer!.clear();
  assert.equal(await outer!.get("k"), undefined);
  for (const keyv of others) assert.equal(await keyv.get("k"), keyv.namespace);
  assert.equal(await db.get("k"), "other data");
});

test("disconnect leaves the store open, and errors reach the caller", async () => {
  await using db = await open({ memory: true });
  const keyv = new Keyv({ store: new KeyvGramme(db) });
  await keyv.disconnect();
  await keyv.set("a", 1);
  await db.close();
  await assert.rejects(keyv.get("a"), { code: "CLOSED" });
  await assert.rejects(keyv.getMany(["a"]), { code: "CLOSED" });
});

test("rejects a promise of a store, and a bucket that accumulates siblings", async () => {
  await using db = await open({ memory: true });
  assert.throws(() => new KeyvGramme(Promise.resolve(db) as never), /awaited result/);
  assert.throws(
    () => new KeyvGramme(db.bucket("b", text, { conflicts: "siblings" })),
    /keeps siblings/,
  );
});

test("a TTL of more than 100 years is shortened", async () => {
  await using db = await open({ memory: true });
  const keyv = new Keyv({ store: new KeyvGramme(db) });
  await keyv.set("a", 1, Number.MAX_SAFE_INTEGER);
  assert.equal(await keyv.get("a"), 1);
});

test("a collection reads as missing, so it does not fail getMany", async () => {
  await using db = await open({ memory: true });
  const adapter = new KeyvGramme(db);
  await adapter.set("k", "v");
  await db.bucket("keyv", text).memberSet("/tags").add("a");
  assert.deepEqual(await adapter.getMany(["k", "tags"]), ["v", undefined]);
});
