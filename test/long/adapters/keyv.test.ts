/** Runs Keyv's published adapter suite, and tests the behavior that it does not cover. */
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { open, text } from "gramme";
import { KeyvGramme } from "gramme/keyv";
import { Keyv, type KeyvStoreAdapter } from "keyv";
import { downloadKeyvSuites } from "./keyv-suites.ts";
import { vitestApi } from "./vitest-api.ts";

// The suite moves the clock, and a node never moves its expiry time back, so each part gets a node.
for (const [name, suite] of Object.entries(await downloadKeyvSuites())) {
  describe(name, async () => {
    const db = await open({ memory: true });
    after(() => db.close());
    suite(vitestApi, Keyv, (): KeyvStoreAdapter => new KeyvGramme(db));
  });
}

test("Gramme enforces the TTL, so an entry that is never read again is reclaimed", async () => {
  await using db = await open({ memory: true });
  const bucket = db.bucket("cache", text, { conflicts: "newest" });
  const keyv = new Keyv({ store: new KeyvGramme(bucket), throwOnErrors: true });
  await keyv.set("a", 1, 600_000.5);
  const [key] = await bucket.keys().toArray();
  const ttlMs = (await bucket.ttl(key!))!;
  assert.ok(ttlMs > 300_000 && ttlMs <= 600_001, `${ttlMs}`);
  await keyv.set("a", 2);
  assert.equal(await bucket.ttl(key!), Infinity);
  await keyv.set("a", 3, -1);
  assert.equal(await bucket.has(key!), false);
});

test("namespaces are separate if they are nested or Keyv adds no prefix", async () => {
  await using db = await open({ memory: true });
  await db.put("k", "other data");
  for (const useKeyPrefix of [true, false]) {
    const [outer, ...others] = ["a", "a:b", "a/b"].map(
      (namespace) => new Keyv({ store: new KeyvGramme(db), namespace, useKeyPrefix }),
    );
    for (const keyv of [outer!, ...others]) await keyv.set("k", keyv.namespace);
    await outer!.clear();
    assert.equal(await outer!.get("k"), undefined);
    for (const keyv of others) assert.equal(await keyv.get("k"), keyv.namespace);
  }
  assert.equal(await db.get("k"), "other data");
});

test("disconnect leaves the store open, and errors reach the caller", async () => {
  await using db = await open({ memory: true });
  const keyv = new Keyv({ store: new KeyvGramme(db), throwOnErrors: true });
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
  const keyv = new Keyv({ store: new KeyvGramme(db), throwOnErrors: true });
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
