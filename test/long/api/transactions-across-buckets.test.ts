/** Transactions over several buckets and their indexes, on three nodes with default settings. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { type BucketSettings, json, open, type Store } from "gramme";
import { connect } from "gramme/client";
import { Random } from "#src/core/base/random.ts";
import { startCluster } from "../../support/clusters/api-cluster.ts";

const cluster = await startCluster();
const db = await connect(cluster.addresses);
after(async () => {
  await db.close();
  await cluster.close();
});

interface Ticket {
  user: string;
  place: number;
}

const ADA: Ticket = { user: "ada", place: 1 };

async function declared(name: string, settings: BucketSettings = {}) {
  const bucket = db.bucket(name, json<Ticket>());
  await bucket.configure(settings);
  return bucket;
}

/** Runs ten calls at once, through the nodes and the remote client, and counts those that win. */
async function winners(run: (store: Store, id: number) => Promise<boolean>): Promise<number> {
  const calls = Array.from({ length: 10 }, (_, id) => run(cluster.stores[id % 4] ?? db, id));
  return (await Promise.all(calls)).filter(Boolean).length;
}

test("several buckets: ten buyers of one place get one ticket", async () => {
  const [, sold] = [await declared("places"), await declared("tickets")];
  const count = await winners((store, id) => {
    const [places, tickets] = [store.bucket("places"), store.bucket("tickets")];
    return store.transaction(async (tx) => {
      if (await tx.in(places).has(["show", 17])) return false;
      tx.in(places).put(["show", 17], ADA);
      tx.in(tickets).put(["show", id], ADA);
      return true;
    });
  });
  assert.deepEqual([count, (await sold.range({ prefix: ["show"] }).toArray()).length], [1, 1]);
});

for (const sharded of [true, false]) {
  test(`an index in a transaction: it limits a user to two tickets (sharded: ${sharded})`, async () => {
    const bucket = await declared(`limited-${sharded}`, { group: !sharded && "limited" });
    const paths = sharded ? (["@partitionKey", "user"] as const) : (["user"] as const);
    await bucket.configureIndexes({ byUser: { paths } });
    const count = await winners((store, id) => {
      const tickets = store.bucket(bucket.name);
      return store.transaction(async (tx) => {
        const prefix = sharded ? ["show", "ada"] : ["ada"];
        if ((await tx.in(tickets.index("byUser")).count({ prefix })) >= 2) return false;
        tx.in(tickets).put(sharded ? ["show", id] : `t${id}`, ADA);
        return true;
      });
    });
    assert.equal(count, 2);
  });
}

test("an index in a transaction: with a limit, only the part that was read conflicts", async () => {
  const tickets = await declared("first", { group: "first" });
  const { byPlace } = await tickets.configureIndexes({ byPlace: { paths: ["place"] } });
  for (const place of [10, 20, 30, 40]) await tickets.put(`t${place}`, { ...ADA, place });
  const runsWith = async (place: number, reverse: boolean): Promise<number> => {
    let runs = 0;
    await db.transaction(async (tx) => {
      await tx.in(byPlace).range({ limit: 2, reverse }).toArray();
      if (++runs === 1) await tx.outside(() => tickets.put("new", { ...ADA, place }));
    });
    await tickets.delete("new");
    return runs;
  };
  assert.deepEqual([await runsWith(15, false), await runsWith(25, false)], [2, 1]);
  assert.deepEqual([await runsWith(35, true), await runsWith(25, true)], [2, 1]);
});

test("a group: concurrent index queries and writes act as they would one at a time on a Map", async () => {
  const group = { group: "model" };
  const [tickets, log] = [await declared("model", group), await declared("model-log", group)];
  const { byPlace } = await tickets.configureIndexes({ byPlace: { paths: ["place"] } });
  const random = new Random(1);
  const drawStep = () => ({
    kind: random.pick(["put", "put", "delete", "query", "query"]),
    key: `k${random.integer(8)}`,
    place: random.integer(6),
    page: { reverse: random.chance(0.5), limit: random.between(1, 4) },
  });
  const programs = Array.from({ length: 100 }, () => Array.from({ length: 4 }, drawStep));
  const results: string[][][] = [];
  await winners(async (_store, first) => {
    for (let id = first; id < programs.length; id += 10) {
      results[id] = await tickets.transaction(async (tx) => {
        tx.in(log)
          .valueList("order")
          .push({ ...ADA, place: id });
        const seen: string[][] = [];
        for (const { kind, key, place, page } of programs[id]!) {
          if (kind === "put") tx.put(key, { user: `${key} ${id}`, place });
          if (kind === "delete") tx.delete(key);
          if (kind !== "query") continue;
          const matches = await tx
            .in(byPlace)
            .range({ start: [place], ...page })
            .toArray();
          seen.push(matches.map(({ value }) => value.user));
        }
        return seen;
      });
    }
    return true;
  });
  const map = new Map<string, Ticket>();
  const order = await log.valueList("order").values();
  assert.equal(order.length, programs.length);
  for (const { place: id } of order) {
    const seen = programs[id]!.flatMap(({ kind, key, place, page }) => {
      if (kind === "put") map.set(key, { user: `${key} ${id}`, place });
      if (kind === "delete") map.delete(key);
      const users = [...map.values()]
        .filter((each) => each.place >= place)
        .sort((one, other) => one.place - other.place || one.user.localeCompare(other.user))
        .map(({ user }) => user);
      return kind === "query"
        ? [(page.reverse ? users.reverse() : users).slice(0, page.limit)]
        : [];
    });
    assert.deepEqual(results[id], seen, `program ${id}`);
  }
});

test("a group: each bucket keeps its unique index, size limit, TTL and feed", async () => {
  const group = { group: "rules" };
  const first = await declared("rules-first", { ...group, maxKeys: 3 });
  const second = await declared("rules-second", { ...group, maxKeys: 2, ttlMs: 600_000 });
  await second.configureIndexes({ byPlace: { paths: ["place"], unique: true } });
  using feed = await second.watch();
  const write = (key: string, place: number) =>
    first.transaction((tx) => {
      tx.put(`first ${key}`, ADA);
      tx.in(second).put(key, { ...ADA, place });
    });
  await write("a", 1);
  await assert.rejects(write("b", 1), { code: "UNIQUE_VIOLATION" });
  await write("c", 2);
  await assert.rejects(write("d", 3), { code: "BUCKET_FULL", message: /rules-second/ });
  assert.deepEqual([await first.count(), await first.ttl("first a")], [2, Infinity]);
  assert.ok((await second.ttl("a"))! <= 600_000);
  const keys = [];
  for await (const change of feed) if (change.type === "put" && keys.push(change.key) === 2) break;
  assert.deepEqual(keys, ["a", "c"]);
});

test("a group: buckets join it with their data", async () => {
  const grouped = (name: string) => declared(`join-${name}`, { group: `join-${name}` });
  const [first, full, empty] = [await grouped("a"), await grouped("b"), await grouped("c")];
  for (const bucket of [first, full]) await bucket.put("k", ADA);
  for (const bucket of [first, empty, full]) await bucket.configure({ group: "join" });
  await first.transaction(async (tx) => tx.in(empty).put("copy", (await tx.in(full).get("k"))!));
  assert.deepEqual([await empty.get("copy"), await first.get("k")], [ADA, ADA]);
});

test("several buckets: any keys can be combined, and what remains fails with its remedy", async () => {
  const [one, two] = [await declared("one"), await declared("two")];
  const alone = await declared("alone", { group: "alone" });
  const dynamo = db.bucket("dynamo", json<Ticket>(), { conflicts: "newest" });
  const write = (bucket: typeof one, first: string) =>
    one.transaction((tx) => {
      tx.put(["a"], ADA);
      tx.in(bucket).put([first, 1], ADA);
    });
  await assert.rejects(write(dynamo as never, "a"), /bucket set dynamo --kind linearizable/);
  await assert.rejects(write(cluster.stores[0]!.bucket("two"), "a"), /of another store/);
  const { byUser } = await two.configureIndexes({ byUser: { paths: ["user"] } });
  await assert.rejects(
    db.transaction((tx) => tx.in(byUser).count()),
    /\["@partitionKey","user"\]/,
  );
  assert.equal(await one.has(["a"]), false);
  // The first part "b201" has another slot than "a" in the same partition.
  for (const [bucket, first] of [
    [two, "b"],
    [alone, "a"],
    [one, "b201"],
  ] as const) {
    await write(bucket, first);
    assert.deepEqual([await one.delete(["a"]), await bucket.get([first, 1])], [true, ADA]);
  }
});

test("a call that bypasses tx fails the transaction, even if the callback catches the error", async () => {
  await using embedded = await open({ memory: true });
  for (const store of [embedded, db]) {
    const [own, other] = [store.bucket("own"), store.bucket("bypassed", json<Ticket>())];
    const { byUser } = await other.configureIndexes({ byUser: { paths: ["user"] } });
    const calls: (() => Promise<unknown>)[] = [
      () => other.get("k"),
      () => other.put("k", ADA),
      () => other.update("k", () => ADA),
      () => other.transaction((tx) => tx.put("k", ADA)),
      () => other.batch([{ type: "put", key: "k", value: ADA }]),
      () => other.counter("k").add(),
      () => other.range({ prefix: ["k"] }).toArray(),
      () => other.count(),
      () => byUser.count(),
    ];
    for (const call of calls) {
      const refused = own.transaction(async (tx) => {
        tx.put("written", (await tx.get("written")) ?? 1);
        await call().catch(() => undefined);
      });
      const unrelated = other.has("k");
      await assert.rejects(refused, /used bucket bypassed without tx.*tx\.outside/, String(call));
      assert.equal(await unrelated, false);
    }
    assert.deepEqual([await own.has("written"), await other.has("k")], [false, false]);
    await store.transaction((tx) => tx.outside(() => other.put("k", ADA)));
    assert.deepEqual(await other.get("k"), ADA);
  }
});
