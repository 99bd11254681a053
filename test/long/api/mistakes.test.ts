/** Mistakes of a caller must fail with a typed error, and must not change or lose data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bytes, connect, connectKademlia, json, open, resolver } from "gramme";
import * as v from "valibot";
import { at, freePorts } from "../../support/ports.ts";

test("mistakes: a missing argument fails with INVALID_ARGUMENT", async () => {
  await using db = await open({ memory: true });
  const missing = undefined as never;
  const calls = [
    () => open(missing),
    () => connectKademlia(missing),
    () => connect(missing),
    () => connect([missing]),
    () => connect(["127.0.0.1:1"], null as never),
    () => db.bucket(missing),
    () => db.bucket("a", json(), null as never),
    () => db.bucket("a", json(), { merge: (() => 1) as never }),
    () => db.batch([missing]),
    () => db.atomicBatch([missing]),
    () => resolver("name", missing),
  ];
  for (const call of calls) {
    await assert.rejects(async () => call(), { code: "INVALID_ARGUMENT" }, String(call));
  }
});

test("mistakes: a batch fails if an item fails, after it has written the others", async () => {
  await using db = await open({ memory: true });
  const items = [NaN, 1].map((value, index) => ({ type: "put", key: `k${index}`, value }) as const);
  await assert.rejects(db.batch(items), { code: "CODEC_FAILED", key: "default/k0" });
  assert.equal(await db.get("k1"), 1);
});

test("mistakes: a resolver that returns nothing or a promise cannot discard siblings", async () => {
  for (const resolve of [() => undefined, () => Promise.reject(new Error("late"))]) {
    await using db = await open({ memory: true });
    const bucket = db.bucket("merged", json(), { merge: resolver<unknown>("broken", resolve) });
    for (const value of [1, 2]) await bucket.put("key", value, { asSibling: true });
    await assert.rejects(bucket.get("key"), { code: "RESOLVER_FAILED" });
    await assert.rejects(
      bucket.update("key", () => 0),
      { code: "RESOLVER_FAILED" },
    );
    assert.equal((await bucket.getSiblings("key")).values.length, 2);
  }
});

test("mistakes: a transaction may reuse a buffer between its puts", async () => {
  await using db = await open({ memory: true });
  const [bucket, buffer] = [db.bucket("raw", bytes), new Uint8Array(1)];
  await bucket.transaction((tx) => {
    for (const part of [1, 2]) tx.put(["a", part], buffer.fill(part));
  });
  assert.deepEqual(await bucket.get(["a", 1]), Uint8Array.of(1));
});

test("mistakes: update returns the stored value, with the defaults of its schema", async () => {
  await using db = await open({ memory: true });
  const users = db.bucket("users", json(v.object({ logins: v.optional(v.number(), 0) })));
  assert.deepEqual(await users.update("ada", () => ({})), { logins: 0 });
});

test("mistakes: an error shows the parts of its tuple key", async () => {
  await using db = await open({ memory: true });
  await db.bucket("loans").put(["né", 1], 7);
  const loans = db.bucket("loans", json(v.string()));
  const key = 'loans/["né",1]';
  await assert.rejects(loans.get(["né", 1]), { code: "CODEC_FAILED", key });
  await assert.rejects(loans.put(["né", 1], "ada", { ifAbsent: true }), { code: "CONFLICT", key });
});

test("pages: a loop ends when the cursor is undefined", async () => {
  await using db = await open({ memory: true });
  const bucket = db.bucket("pages", json<{ n: number }>());
  const { byN } = await bucket.configureIndexes({ byN: { paths: ["n"] } });
  for (let count = 0; count <= 4; count++) {
    for (const pageAt of [
      (cursor?: string) => bucket.range({ prefix: ["a"], limit: 2, cursor }),
      (cursor?: string) => bucket.scan({ limit: 2, cursor }),
      (cursor?: string) => byN.range({ limit: 2, cursor }),
    ]) {
      let page = pageAt();
      let seen = (await page.toArray()).length;
      for (let pages = 1; page.cursor; pages++) {
        assert.ok(pages < 3, String(pageAt));
        page = pageAt(page.cursor);
        seen += (await page.toArray()).length;
      }
      assert.deepEqual([seen, await page.toArray()], [count, []]);
    }
    await bucket.put(["a", count], { n: count });
  }
});

test("mistakes: a call inside the callback of an update fails, and so does the update", async () => {
  await using db = await open({ memory: true });
  const [own, other] = [db.bucket("own"), db.bucket("other")];
  const items = [{ type: "put", key: "k", value: 1 }] as const;
  const calls: (() => Promise<unknown>)[] = [
    () => other.get("k"),
    () => other.put("k", 1),
    () => other.put("k", 1, { ifAbsent: true }),
    () => other.delete("k"),
    () => other.update("k", () => 1),
    () => other.transaction((tx) => tx.put("k", 1)),
    () => other.batch(items),
    () => other.atomicBatch(items),
    () => other.counter("k").add(),
    () => other.valueList("k").push(1),
  ];
  for (const call of calls) {
    let inner: Promise<void> | undefined;
    const update = own.update("k", () => {
      inner = assert.rejects(call());
      return 1;
    });
    await assert.rejects(update, /callback of an update used bucket other/, String(call));
    await inner;
  }
  assert.deepEqual([await own.has("k"), await other.has("k")], [false, false]);
});

test("mistakes: a string prefix that is the first part of tuple keys is refused", async () => {
  const [port = 0] = await freePorts(1);
  const node = { id: "n1", listen: "127.0.0.1:0" };
  await using db = await open({ node, http: { listen: at(port) } });
  const [sharded, grouped] = [db.bucket("sharded"), db.group("main").bucket("grouped")];
  const refused = { code: "INVALID_ARGUMENT", message: /first part of tuple keys.*an array/ };
  for (const bucket of [sharded, grouped]) {
    for (const key of [["acme", 1], [17, 1], ["both", 1], "both:1"]) await bucket.put(key, 1);
    for (const prefix of ["acme", "17"]) {
      await assert.rejects(bucket.clear({ prefix }), refused);
      await assert.rejects(bucket.count({ prefix }), refused);
      await assert.rejects(bucket.scan({ prefix }).toArray(), refused);
    }
    assert.equal(await bucket.clear({ prefix: "other" }), 0);
    assert.equal(await bucket.clear({ prefix: new TextEncoder().encode("acme") }), 0);
    assert.equal(await bucket.clear({ prefix: "both" }), 1);
    assert.equal(await bucket.count(), 3);
  }
  await assert.rejects(grouped.range({ prefix: "acme" }).toArray(), refused);
  await assert.rejects(
    grouped.transaction((tx) => tx.range({ prefix: "acme" }).toArray()),
    refused,
  );
  assert.deepEqual(await grouped.range({ prefix: "other" }).toArray(), []);
  const records = db.group("main").bucket("records", json(v.object({})));
  await Promise.all([records.put(["acme", 1], {}), records.counter("acme:visits").add()]);
  assert.deepEqual(await records.range({ prefix: "acme" }).toArray(), []);
  const response = await fetch(`http://${at(port)}/v1/kv/sharded?prefix=acme`);
  assert.equal(response.status, 400);
  assert.match(await response.text(), refused.message);
});
