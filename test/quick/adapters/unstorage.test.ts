/** Tests the driver through the real unstorage package, which publishes no test suite. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bytes, open } from "gramme";
import { grammeDriver } from "gramme/unstorage";
import { createStorage, snapshot } from "unstorage";

test("stores, reads and removes values of every JSON type", async () => {
  await using db = await open({ memory: true });
  const storage = createStorage({ driver: grammeDriver(db) });
  for (const value of ["né", "", 0, false, [1], { a: { b: null } }]) {
    await storage.setItem("k", value);
    assert.deepEqual(await storage.getItem("k"), value);
    assert.equal(await storage.hasItem("k"), true);
  }
  await storage.removeItem("k");
  assert.equal(await storage.getItem("k"), null);
  assert.equal(await storage.getItemRaw("k"), null);
  assert.equal(await storage.hasItem("k"), false);
});

test("stores raw values as bytes, and rejects other objects", async () => {
  await using db = await open({ memory: true });
  const storage = createStorage({ driver: grammeDriver(db) });
  const expected = Uint8Array.of(0xff, 0);
  for (const value of [expected.buffer, Buffer.from([1, 0xff, 0]).subarray(1), expected]) {
    await storage.setItemRaw("k", value);
    assert.deepEqual(await storage.getItemRaw("k"), expected);
  }
  assert.deepEqual(Object.keys(await snapshot(storage, "")), ["k"]);
  await assert.rejects(storage.setItemRaw("k", { a: 1 }), { code: "CODEC_FAILED" });
});

test("lists and clears only its own mount", async () => {
  await using db = await open({ memory: true });
  const storage = createStorage({ driver: grammeDriver(db) });
  const driver = grammeDriver(db.bucket("mounted", bytes));
  storage.mount("m", driver);
  await storage.setItems(["top", "m:a:1", "m:a:b:2", "m:ab"].map((key) => ({ key, value: 1 })));
  assert.deepEqual((await storage.getKeys("m:a")).sort(), ["m:a:1", "m:a:b:2"]);
  assert.deepEqual((await storage.getKeys("", { maxDepth: 1 })).sort(), ["m:ab", "top"]);
  await driver.clear("a:");
  assert.deepEqual(await storage.getKeys("m"), ["m:ab"]);
  await storage.clear("m");
  await storage.dispose();
  assert.deepEqual(await storage.getKeys(), ["top"]);
});

test("the TTL of a write takes precedence over that of the driver", async () => {
  await using db = await open({ memory: true });
  const storage = createStorage({ driver: grammeDriver(db, { ttl: 7_200 }) });
  const hoursAfter = async (options: { ttl?: number }): Promise<number | undefined> => {
    await storage.setItem("k", 1, options);
    const { ttl } = await storage.getMeta("k");
    return ttl && Math.round(ttl / 3_600);
  };
  assert.equal(await hoursAfter({}), 2);
  assert.equal(await hoursAfter({ ttl: 3_600 }), 1);
  assert.equal(await hoursAfter({ ttl: 0 }), undefined);
  await assert.rejects(storage.setItem("k", 2, { ttl: "1h" }), /ttl must be a number/);
  await storage.setItem("k", 2, { ttl: -1 });
  assert.equal(await storage.hasItem("k"), false);
});

test("rejects invalid options", async () => {
  await using db = await open({ memory: true });
  assert.throws(() => grammeDriver(db, { base: "a" } as never), /unknown option base/);
  assert.throws(() => grammeDriver(db, { ttl: -1 }), /ttl must be at least 0/);
});

test("a collection reads as null, so it does not fail a snapshot", async () => {
  await using db = await open({ memory: true });
  const storage = createStorage({ driver: grammeDriver(db) });
  await storage.setItem("k", "v");
  await db.bucket("unstorage", bytes).memberSet("tags").add("a");
  assert.equal(await storage.getItemRaw("tags"), null);
  assert.deepEqual({ ...(await snapshot(storage, "")) }, { k: "v", tags: null });
});
