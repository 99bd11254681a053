/** What a program can do in a transaction across slots and groups, on an embedded store. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { bytes, json, open } from "gramme";

const MIB = 1024 * 1024;
const db = await open({ memory: true });
after(() => db.close());

/** The highest scope is the home, and a group comes after every slot. */
const home = db.group("home").bucket("home", json<number>());

/** Runs the writes with a put in `home`, which makes a participant of each sharded key. */
function withHome(key: string, write: Parameters<typeof db.transaction>[0]): Promise<unknown> {
  return db.transaction((tx) => {
    tx.in(home).put(key, 1);
    return write(tx);
  });
}

test("across partitions: counters and collections see their own writes, and are stored", async () => {
  const data = db.bucket("collections", json<string>());
  await data.valueList("waiting").push("job");
  await data.counter("count").add(1);
  const seen = await withHome("collections", async (tx) => {
    const own = tx.in(data);
    own.valueList("active").push((await own.valueList("waiting").shift())!);
    own.counter("count").add(2);
    own.memberSet("set").add("a");
    own.fieldMap("map").set("field", "b");
    own.sortedSet("scores").set("c", 3);
    return [await own.counter("count").value(), await own.valueList("active").values()];
  });
  assert.deepEqual(seen, [3, ["job"]]);
  const stored = await Promise.all([
    data.has("waiting"),
    data.valueList("active").values(),
    data.counter("count").value(),
    data.memberSet("set").has("a"),
    data.fieldMap("map").get("field"),
    data.sortedSet("scores").size(),
  ]);
  assert.deepEqual(stored, [false, ["job"], 3, true, "b", 1]);
  const wrong = withHome("wrong type", (tx) => tx.in(data).counter("set").add());
  await assert.rejects(wrong, { code: "WRONG_TYPE" });
  assert.equal(await home.has("wrong type"), false);
});

test("across partitions: each key gets its own TTL, that of the batch or that of its bucket", async () => {
  const [plain, expiring] = [db.bucket("plain"), db.bucket("expiring")];
  await expiring.configure({ ttlMs: 600_000 });
  await plain.put("kept", 1, { ttlMs: 180_000 });
  await plain.put("touched", 1);
  await withHome("ttl", (tx) => {
    tx.in(expiring).put("default", 1);
    tx.in(plain).put("own", 1, { ttlMs: 120_000 });
    tx.in(plain).put("kept", 2, { keepTtl: true });
    tx.in(plain).touch("touched", 240_000);
  });
  const puts = ["x", "y"].map((key) => ({ type: "put", key, value: 1 }) as const);
  await plain.atomicBatch(puts, { ttlMs: 300_000 });
  const ttls = [home.ttl("ttl"), expiring.ttl("default")];
  ttls.push(...["own", "kept", "touched", "x", "y"].map((key) => plain.ttl(key)));
  const minutes = (await Promise.all(ttls)).map((ms) => Math.ceil(ms! / 60_000));
  assert.deepEqual(minutes, [Infinity, 10, 2, 3, 4, 5, 5]);
});

test("across partitions: a participant keeps its indexes and its size limit", async () => {
  const users = db.bucket("users", json<{ name: string }>());
  await users.configure({ maxKeys: 2 });
  const { byName } = await users.configureIndexes({
    byName: { paths: ["@partitionKey", "name"], unique: true },
  });
  const add = (id: number, name: string) =>
    withHome(`user ${id}`, async (tx) => {
      tx.in(users).put(["acme", id], { name });
      return tx.in(byName).count({ prefix: ["acme"] });
    });
  assert.equal(await add(1, "ada"), 1);
  await assert.rejects(add(2, "ada"), { code: "UNIQUE_VIOLATION" });
  assert.equal(await add(3, "bob"), 2);
  await assert.rejects(add(4, "eve"), { code: "BUCKET_FULL", message: /users/ });
  const written = await home.getMany([1, 2, 3, 4].map((id) => `user ${id}`));
  assert.deepEqual(written, [1, undefined, 1, undefined]);
  assert.deepEqual((await byName.find(["acme", "bob"]))?.key, ["acme", 3]);
});

test("across partitions: the results and the failed check of a batch are those of its keys", async () => {
  const bucket = db.bucket("results", json<number>());
  const keys = ["a", "b", "c", "d"];
  const results = await bucket.atomicBatch(keys.map((key) => ({ type: "put", key, value: 1 })));
  for (const [at, key] of keys.entries()) {
    const [result, read] = [results[at]!, await bucket.getVersioned(key)];
    assert.ok(result.type === "put" && result.fencingToken! <= read.fencingToken!);
    assert.equal(result.version, read.version);
    const checks = ["e", key, "f"].map((each) => ({ key: each, ifAbsent: true }) as const);
    const refused = bucket.atomicBatch([{ type: "delete", key: "a" }], { checks });
    await assert.rejects(refused, { key: `results/${key}`, version: read.version });
    assert.ok((await bucket.put(key, 2)).fencingToken > result.fencingToken!);
  }
});

test("across partitions: a job commits with any key, and completes with any key", async () => {
  const [mails, sent] = [db.queue("mails", json<string>()), db.bucket("sent", json<string>())];
  const stop = new AbortController();
  const working = mails.work(
    async (job) => {
      await job.complete((tx) => tx.in(sent).put("last", job.value));
      stop.abort();
    },
    { signal: stop.signal, onError: ({ error }) => assert.fail(error as Error) },
  );
  await withHome("mail", (tx) => tx.in(mails).enqueue(["ada", 1], "welcome"));
  await working;
  assert.deepEqual([await sent.get("last"), await mails.get(["ada", 1])], ["welcome", undefined]);
});

test("across partitions: a transaction covers 100 scopes, and no more", async () => {
  const bucket = db.bucket("wide", json<number>());
  const write = (count: number) =>
    bucket.transaction((tx) => {
      for (let at = 0; at < count; at++) tx.put(`key ${at}`, count);
    });
  await write(100);
  const refusal = { code: "CROSS_PARTITION", needed: 100, got: 101, key: "wide/key 0" };
  await assert.rejects(write(101), { ...refusal, message: /Split it/ });
  assert.deepEqual(await bucket.getMany(["key 0", "key 99", "key 100"]), [100, 100, undefined]);
});

test("across partitions: each scope may have 1 MiB, and any one of them more", async () => {
  const bucket = db.bucket("large", bytes);
  const keys = ["a", "b", "c"];
  const write = (...sizes: number[]) =>
    bucket.transaction((tx) => {
      for (const [at, size] of sizes.entries()) tx.put(keys[at]!, new Uint8Array(size));
    });
  await write(MIB, MIB, MIB);
  await write(2 * MIB, MIB, 1);
  await write(1, 2 * MIB, MIB);
  await write(MIB, 1, 2 * MIB);
  await assert.rejects(write(2 * MIB, 2 * MIB), {
    code: "VALUE_TOO_LARGE",
    needed: MIB,
    remedy: /^Split it/,
  });
  const sizes = (await bucket.getMany(keys)).map((value) => value!.length);
  assert.deepEqual(sizes, [MIB, 1, 2 * MIB]);
});

test("across partitions: a small request may change a large value", async () => {
  const bucket = db.bucket("touched", bytes);
  await bucket.put("large", new Uint8Array(2 * MIB), { ttlMs: 60_000 });
  await withHome("touch", (tx) => tx.in(bucket).touch("large", 600_000));
  assert.ok((await bucket.ttl("large"))! > 60_000);
  await withHome("persist", (tx) => tx.in(bucket).touch("large", Infinity));
  assert.equal(await bucket.ttl("large"), Infinity);
  await withHome("delete", (tx) => tx.in(bucket).delete("large"));
  assert.equal(await bucket.has("large"), false);
});

test("across partitions: a range over several slots, and a Dynamo bucket, are refused", async () => {
  const range = withHome("refused", (tx) => tx.in(db.bucket("plain")).range().toArray());
  await assert.rejects(range, /bucket plain is sharded.*--group main/);
  const puts = ["a", "b"].map((key) => ({ type: "put", key, value: 1 }) as const);
  await assert.rejects(db.atomicBatch(puts), { code: "CROSS_PARTITION", message: /hash tag/ });
  assert.deepEqual([await home.has("refused"), await db.has("a")], [false, false]);
});
