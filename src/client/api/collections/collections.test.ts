import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import type { StoredOutcome } from "../../../core/protocol/outcomes.ts";
import { callOf } from "../../../core/commands/command.ts";
import { open } from "../../../index.ts";
import { bytes } from "../../request/codec.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { ScriptedBackend, STORED } from "../../request/scripted-backend.fixture.ts";
import { Store } from "../store.ts";
import { SET_TTL_SIGNATURE, READ_RANGE_SIGNATURE } from "../../../core/commands/signatures.ts";

test("counter: counts every increment, and a plain get returns the total", async () => {
  await using db = await open({ memory: true });
  const visits = db.counter("visits");
  assert.equal(await visits.value(), 0);
  const answers = await Promise.all(Array.from({ length: 50 }, () => visits.add()));
  assert.equal(new Set(answers).size, 50, "each caller gets a distinct total");
  assert.equal(await visits.add(-0.5), 49.5);
  assert.equal(await db.get("visits"), 49.5);
  await db.put("visits", 7);
  assert.equal(await visits.add(3), 10);
  await visits.reset();
  assert.equal(await visits.value(), 0);
  assert.equal(await db.get("visits"), undefined);
});

test("counter: ttlMs applies only to a counter without an expiry", async () => {
  await using store = await open({ memory: true });
  const db = store.bucket("named");
  const [hourMs, key] = [3_600_000, ["ada", "logins"]] as const;
  const logins = db.counter(key);
  const hoursLeft = async (): Promise<number> => Math.round((await db.ttl(key))! / hourMs);
  assert.equal(await logins.add(1, { ttlMs: hourMs }), 1);
  assert.equal(await logins.add(1, { ttlMs: 9 * hourMs }), 2);
  await db.transaction((tx) => tx.counter(key).add(1, { ttlMs: 9 * hourMs }));
  assert.deepEqual([await logins.value(), await hoursLeft()], [3, 1]);
  await db.touch(key, Infinity);
  await logins.add(1, { ttlMs: 2 * hourMs });
  assert.deepEqual([await logins.value(), await hoursLeft()], [4, 2]);
  await db.touch(key, 1);
  while (await db.has(key)) await sleep(1);
  await db.transaction((tx) => {
    for (const hours of [3, 9]) tx.counter(key).add(1, { ttlMs: hours * hourMs });
  });
  assert.deepEqual([await logins.value(), await hoursLeft()], [2, 3]);
  for (const options of [{ ttlMs: 0 }, hourMs as never]) {
    await assert.rejects(logins.add(1, options), { code: "INVALID_ARGUMENT" });
    const transaction = db.transaction((tx) => tx.counter(key).add(1, options));
    await assert.rejects(transaction, { code: "INVALID_ARGUMENT" });
  }
});

test("set, map, sorted set: parts are added and removed independently", async () => {
  await using db = await open({ memory: true });
  const online = db.memberSet("online");
  assert.equal(await online.add(["ada", "grace", "ada"]), 2);
  assert.equal(await online.add("ada"), 0);
  assert.equal(await online.delete(["grace", "nobody"]), 1);
  assert.deepEqual(await online.members(), new Set(["ada"]));
  assert.equal(await online.has("grace"), false);

  const user = db.fieldMap("user");
  await Promise.all([
    user.set("name", { first: "Zoë" }),
    user.set("", "no name"),
    user.add("n", 2),
  ]);
  assert.deepEqual(await user.get("name"), { first: "Zoë" });
  assert.equal(await user.add("n", 3), 5);
  assert.equal(await user.delete(""), true);
  await user.set("half \ud800", 1);
  assert.equal(
    await user.get("half \ud800"),
    1,
    "a field with a lone surrogate is found under its encoded name",
  );
  assert.equal(await user.delete("half \ud800"), true);
  assert.deepEqual(Object.fromEntries(await user.entries()), { name: { first: "Zoë" }, n: 5 });

  const points = db.sortedSet("points");
  await points.set("b", 2);
  await points.set("a", 2);
  assert.equal(await points.add("c", 1.5), 1.5);
  assert.deepEqual(await points.entries({ reverse: true, limit: 2 }), [
    ["b", 2],
    ["a", 2],
  ]);
  assert.equal(await points.score("nobody"), undefined);
});

test("list: behaves like an array at both ends, and trims like slice", async () => {
  await using db = await open({ memory: true });
  const list = db.valueList("list");
  assert.deepEqual(
    [await list.pop(), await list.at(0), await list.size()],
    [undefined, undefined, 0],
  );
  assert.deepEqual([await list.push("b"), await list.unshift("a")], [1, 2]);
  assert.equal(await list.pushAll(["c", ["d"]]), 4);
  assert.deepEqual(
    [await list.at(1), await list.at(-1), await list.at(-5)],
    ["b", ["d"], undefined],
  );
  assert.deepEqual([await list.shift(), await list.pop()], ["a", ["d"]]);
  assert.deepEqual(await list.values({ reverse: true }), ["c", "b"]);

  const numbers = Array.from({ length: 100 }, (_, n) => n);
  for (const [start, end] of [[-3], [0, 3], [40, -40], [-500, 500], [60, 50], [0, 0]]) {
    await db.delete("list");
    await list.pushAll(numbers);
    await list.trim(start!, end);
    assert.deepEqual(await list.values(), numbers.slice(start, end));
  }
});

test("collections: ranks, ranges and pages of a set that spans many responses", async () => {
  await using db = await open({ memory: true });
  const board = db.sortedSet("board");
  const all = Array.from({ length: 700 }, (_, n): [string, number] => [`m${1000 + n}`, n >> 2]);
  for (const [member, score] of all) await board.set(member, score);
  assert.deepEqual(await board.entries(), all);
  assert.deepEqual(
    await board.entries({ reverse: true, offset: 5, limit: 600 }),
    all.toReversed().slice(5, 605),
  );
  assert.deepEqual(await board.entries({ min: 10, max: 99 }), all.slice(40, 400));
  assert.deepEqual([await board.size(), await board.count({ max: 1 })], [700, 8]);
  assert.deepEqual(
    [
      await board.rank("m1005"),
      await board.rank("m1005", { reverse: true }),
      await board.rank("x"),
    ],
    [5, 694, undefined],
  );

  const first = await board.page({ reverse: true, min: 173, limit: 5 });
  await board.delete(first.items.at(-1)![0]);
  const { cursor } = first;
  assert.deepEqual(await board.page({ reverse: true, min: 173, cursor }), {
    items: all.slice(692, 695).reverse(),
    size: 699,
    cursor: undefined,
  });
  for (const selector of [{ cursor }, { reverse: true, cursor }, { cursor: "x" }, { limit: -1 }]) {
    await assert.rejects(board.page(selector), { code: "INVALID_ARGUMENT" });
  }
  assert.equal(await board.deleteRange({ reverse: true, offset: 2 }), 697);
  assert.deepEqual(await board.entries(), all.slice(-2));

  const members = all.map(([member]) => member);
  await db.memberSet("set").add(members);
  assert.deepEqual([...(await db.memberSet("set").members())], members);
  const found = await db.collection("set").find("m1300");
  assert.deepEqual([found.type, found.size, found.rank], ["set", 700, 300]);
  await db.put("text", "a");
  await assert.rejects(db.collection("text").page(), { code: "WRONG_TYPE" });
  await assert.rejects(db.collection("set").page({ min: 1 }), { code: "WRONG_TYPE" });
});

test("collections: a large one is one key for scans, watches, default TTLs and drops", async () => {
  await using db = await open({ memory: true });
  const bucket = db.bucket("large");
  await bucket.configure({ ttlMs: 600_000 });
  using watch = await bucket.watch();
  const members = Array.from({ length: 200 }, (_, n) => `m${n}`);
  const set = bucket.memberSet("set");
  await set.add(members);
  // The header then has no parts.
  await set.delete(members.slice(0, 32));
  await bucket.put("z", 1);
  assert.ok((await bucket.ttl("set"))! <= 600_000);
  assert.equal(await bucket.count(), 2);
  assert.deepEqual(new Set(await bucket.keys().toArray()), new Set(["set", "z"]));
  assert.deepEqual(
    (await bucket.scan().toArray()).map(({ key }) => key),
    ["z"],
  );
  const watched = new Set<unknown>();
  for await (const event of watch) {
    if (watched.add("key" in event && event.key).size === 2) break;
  }
  assert.deepEqual(watched, new Set(["set", "z"]));

  await set.delete(members);
  await set.add(members);
  assert.ok((await bucket.ttl("set"))! <= 600_000, "a key that was emptied gets the TTL again");
  assert.equal(await bucket.drop(), 2);
  assert.deepEqual([await bucket.count(), await set.size()], [0, 0]);
  await set.add("one");
  assert.deepEqual(await set.members(), new Set(["one"]));
});

test("collections: expiry follows the node's clock, not the client's", async () => {
  const receipt = { ...(STORED as StoredOutcome).receipt };
  const summary = { dataType: "set", size: 1, expiresAtMs: 1 };
  const found = {
    command: READ_RANGE_SIGNATURE,
    reply: { parts: [["a", EMPTY_BYTES]], summary, count: 1 },
  };
  const backend = new ScriptedBackend(({ operation }) => ({
    kind: "reply",
    ...(operation === "query" ? found : { command: SET_TTL_SIGNATURE, reply: true }),
    events: [],
    existed: true,
    context: EMPTY_BYTES,
    receipt,
  }));
  const db = new Store({ backend, rows: backend, status: async () => [] });
  assert.deepEqual(await db.memberSet("k").members(), new Set(["a"]));
  await db.touch("k", 1_000);
  assert.deepEqual(
    backend.requests[1]!.body,
    callOf(SET_TTL_SIGNATURE, { dataType: undefined, ttlMs: 1_000 }),
  );
});

test("touch in a transaction sets the TTL of any key, and hides none from its reads", async () => {
  await using db = await open({ memory: true });
  const bucket = db.group("main").bucket<{ n: number }>("touched");
  const { byN } = await bucket.configureIndexes({ byN: { paths: ["n"] } });
  await bucket.put("stored", { n: 1 });
  await bucket.memberSet("set").add("a");
  await bucket.counter("counter").add();
  const keys = ["stored", "set", "counter", "put", "map", "replaced", "missing"];
  await bucket.transaction(async (tx) => {
    tx.put("put", { n: 2 });
    tx.fieldMap("map").set("f", { n: 0 });
    for (const key of keys) tx.touch(key, 3_600_000);
    tx.put("replaced", { n: 3 });
    assert.deepEqual(await tx.get("stored"), { n: 1 });
    const listed = (await tx.range().toArray()).map(({ key }) => key);
    assert.deepEqual([listed, await tx.in(byN).count()], [["put", "replaced", "stored"], 3]);
  });
  const ttls = await Promise.all(keys.map((key) => bucket.ttl(key)));
  const hours = ttls.map((ttlMs) => ttlMs && Math.round(ttlMs / 3_600_000));
  assert.deepEqual(hours, [1, 1, 1, 1, 1, Infinity, undefined]);
  assert.equal(await byN.count(), 3);
});

test("collections: a write without members checks the type and changes nothing", async () => {
  await using store = await open({ memory: true });
  const db = store.bucket("named");
  const [set, list] = [db.memberSet("set"), db.valueList("list")];
  await Promise.all([set.add("a"), list.push("a")]);
  await db.transaction((tx) => tx.valueList("list").pushAll([]));
  assert.deepEqual([await set.add([]), await set.delete([]), await list.pushAll([])], [0, 0, 1]);
  await assert.rejects(db.memberSet("list").add([]), { code: "WRONG_TYPE" });
});

test("collections: a node in the process never sees the caller's own arguments", async () => {
  await using db = await open({ memory: true });
  const raw = db.bucket("raw", bytes);
  const [map, list, stream] = [raw.fieldMap("m"), raw.valueList("l"), raw.stream("s")];
  const value = Uint8Array.of(1);
  const writes = [
    map.set("f", value),
    list.push(value),
    stream.append({ value }),
    raw.atomicBatch([{ type: "put", key: "k", value }]),
  ];
  value.fill(0);
  await Promise.all(writes);
  const [entry] = await stream.entries();
  const stored = [await map.get("f"), await list.at(0), entry!.fields["value"], await raw.get("k")];
  for (const each of stored) assert.deepEqual(each, Uint8Array.of(1));
  await assert.rejects(list.pushAll(Array<Uint8Array>(1)), { code: "CODEC_FAILED" });
  await assert.rejects(raw.counter("c").add(1n as never), { code: "INVALID_ARGUMENT" });
});

test("collections: a plain value does not inherit the TTL of a sibling collection", async () => {
  await using db = await open({ memory: true });
  const siblings = db.bucket("siblings", undefined, { conflicts: "siblings" });
  await siblings.counter("k").add();
  await siblings.touch("k", 50);
  await siblings.put("k", 7);
  await sleep(60);
  assert.notEqual(await siblings.get("k"), undefined);
});

test("collections: a key has one type, and can be reused after it expires", async () => {
  await using db = await open({ memory: true });
  await db.memberSet("k").add("x");
  const isWrong = (error: unknown): boolean => GrammeError.is(error, "WRONG_TYPE");
  await assert.rejects(db.fieldMap("k").set("f", 1), isWrong);
  await assert.rejects(db.counter("k").value(), isWrong);
  await db.touch("k", 20);
  while ((await db.memberSet("k").members()).size > 0) await sleep(5);
  await db.fieldMap("k").set("f", 1);
  await db.delete("k");
  assert.equal(await db.fieldMap("k").get("f"), undefined);
  await db.memberSet("k").add("x");
  await db.touch("k", 1);
  while (await db.memberSet("k").has("x")) await sleep(1);
  assert.equal(await db.delete("k"), false, "an expired key does not count as existing");
});
