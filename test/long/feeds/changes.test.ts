/** The change feed of stores in this process, over real connections and files. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  type Bucket,
  type Change,
  type Changes,
  connect,
  GrammeError,
  json,
  open,
  text,
} from "gramme";
import { JournalReader } from "#src/client/journal/journal-reader.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { bucketOf } from "#src/core/model/keys/key.ts";
import { ALL_BUCKETS } from "#src/core/journal/reads.ts";
import { grammeJson } from "../../support/clusters/cli.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import { startCluster } from "../../support/clusters/api-cluster.ts";

const JOURNAL = { journal: { retentionMs: 600_000 } };

/** Returns the changes before the one of the key "end", and closes the feed. */
async function upToEnd<V>(feed: Changes<V>): Promise<readonly Change<V>[]> {
  const changes: Change<V>[] = [];
  for await (const change of feed) {
    if (change.type !== "gap" && change.key === "end") break;
    changes.push(change);
  }
  return changes;
}

/** Returns the changes that `write` causes. */
async function changesOf<V>(
  bucket: Pick<Bucket<V>, "changes" | "counter">,
  write: () => Promise<unknown>,
): Promise<readonly Change<V>[]> {
  const feed = bucket.changes();
  await feed.start();
  await write();
  await bucket.counter("end").add(1);
  return upToEnd(feed);
}

function lineOf(change: Change<unknown>): string {
  if (change.type === "gap") return "gap";
  if (change.type === "counter") return `counter ${String(change.key)} ${change.total}`;
  const { type, key, endsWrite } = change;
  const more = endsWrite ? "" : " …";
  if (type !== "collection") return `${type} ${String(key)} ${String(change.value)}${more}`;
  const members = change.members.map(({ name, value, score }) => {
    return `+${change.collection === "list" ? "" : String(name)}=${String(score ?? (value as string))}`;
  });
  const removed = change.removed.map(
    (name) => `-${change.collection === "list" ? "" : String(name)}`,
  );
  return `${change.collection} ${String(key)} ${[...members, ...removed].join(" ")}${more}`;
}

for (const kind of ["dynamo", "linearizable"] as const) {
  test(`changes: every write to a healthy ${kind} bucket arrives once`, async (t) => {
    const cluster = await startCluster({ partitions: 16 });
    t.after(() => cluster.close());
    await using db = await connect(cluster.addresses);
    // With fewer copies, the next coordinator may have missed a write, which causes a repeat.
    const orders =
      kind === "dynamo" ? db.bucket("orders", json(), { w: "all" }) : db.bucket("orders");
    await orders.configure(JOURNAL);
    const changes = await changesOf(orders, async () => {
      for (const status of ["open", "paid", "shipped"]) await orders.put("o1", status);
      await orders.delete("o1");
      await db.put("other", "bucket");
      await orders.counter("n").add(2);
      await orders.counter("n").add(3);
      await orders.fieldMap("m").set("f", "v");
      await orders.fieldMap("m").set("g", "w");
      await orders.fieldMap("m").delete("f");
      await orders.sortedSet("z").add("ada", 7);
      await orders.valueList("l").pushAll(["a", "b"]);
      await orders.valueList("l").shift();
      await orders.delete("m");
      await orders.atomicBatch([
        { type: "put", key: ["ada", 1], value: "one" },
        { type: "put", key: ["ada", 2], value: "two" },
      ]);
    });
    assert.deepEqual(changes.map(lineOf), [
      "put o1 open",
      "put o1 paid",
      "put o1 shipped",
      "delete o1 undefined",
      "counter n 2",
      "counter n 5",
      "map m +f=v",
      "map m +g=w",
      "map m -f",
      "sorted-set z +ada=7",
      "list l +=a +=b",
      "list l -",
      "map m -g",
      "put ada,1 one …",
      "put ada,2 two",
    ]);
    const ids = changes.map((change) => (change.type === "gap" ? "" : change.id));
    assert.equal(new Set(ids).size, ids.length);

    for (const index of [0, 5, 12]) {
      const rest = await upToEnd(orders.changes({ cursor: changes[index]!.cursor }));
      const later = ids.slice(index + 1);
      const arrived = rest.map((each) => (each.type === "gap" ? "" : each.id));
      // A Dynamo bucket repeats a write whose other copies are after the cursor.
      const news = kind === "dynamo" ? arrived.filter((id) => later.includes(id)) : arrived;
      assert.deepEqual(news, later);
    }
    const withinWrite = await upToEnd(orders.changes({ cursor: changes[13]!.cursor }));
    assert.deepEqual(withinWrite.map(lineOf), ["put ada,1 one …", "put ada,2 two"]);
  });
}

test("changes: a copy of a large collection ends right after it is replaced", async (t) => {
  const cluster = await startCluster({ partitions: 16, request: { recordBytesMax: 2 ** 21 } });
  t.after(() => cluster.close());
  await using db = await connect(cluster.addresses);
  const orders = db.bucket<string>("orders");
  await orders.configure(JOURNAL);
  const names = Array.from({ length: 40 }, (_, at) => `f${at}`);
  const large = "x".repeat(70_000);
  const changes = await changesOf(orders, async () => {
    for (const key of ["refilled", "replaced"]) {
      for (const name of names) await orders.fieldMap(key).set(name, "first");
    }
    await orders.put("replaced", "text");
    await orders.delete("refilled");
    // These values do not fit in one response.
    for (const name of names) await orders.fieldMap("refilled").set(name, large);
  });
  const copy = new Map<string, unknown>();
  const ids = new Set<string>();
  for (const change of changes) {
    if (change.type !== "collection" || ids.has(change.id)) continue;
    ids.add(change.id);
    const pathOf = (name: unknown): string => `${String(change.key)} ${String(name)}`;
    for (const { name, value } of change.members) copy.set(pathOf(name), value === large);
    for (const name of change.removed) copy.delete(pathOf(name));
  }
  assert.deepEqual(copy, new Map(names.map((name) => [`refilled ${name}`, true])));
});

test("changes: a cursor resumes after a restart, and the feed goes on without a node", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "gramme-changes-"));
  t.after(() => rmSync(root, { recursive: true, force: true }));
  let cursor: string;
  {
    await using db = await open({ dataDir: root });
    await db.configure(JOURNAL);
    cursor = await db.changes().start();
    for (let i = 0; i < 300; i++) await db.put("k", i);
  }
  await using db = await open({ dataDir: root });
  await db.put("end", 0);
  const values = (await upToEnd(db.changes({ cursor }))).map((each) => lineOf(each));
  assert.deepEqual(
    values,
    Array.from({ length: 300 }, (_, i) => `put k ${i}`),
  );

  const cluster = await startCluster({ partitions: 16 });
  t.after(() => cluster.close());
  const [store] = cluster.stores;
  await store!.configure(JOURNAL);
  const changes = await changesOf(store!, async () => {
    await store!.put("a", 1);
    await cluster.stores[2]!.close();
    await store!.put("a", 2);
  });
  assert.deepEqual(changes.map(lineOf), ["put a 1", "put a 2"]);
});

test("changes: a snapshot comes first, and a prefix selects keys", async () => {
  await using db = await open({ memory: true });
  const bucket = db.bucket("b", text);
  await bucket.configure(JOURNAL);
  await bucket.put("e1", "old", { ttlMs: 600_000 });
  await bucket.put("x", "other");
  await bucket.put(["e", 1], "tuple");
  const names = Array.from({ length: 2_500 }, (_, i) => `member ${i}`);
  for (let i = 0; i < names.length; i += 500) {
    await bucket.memberSet("es").add(names.slice(i, i + 500));
  }
  const feed = bucket.changes({ snapshot: true, prefix: "e" });
  const start = await feed.start();
  const seen: Change<string>[] = [];
  for await (const change of feed) {
    if (seen.push(change) === 4) for (const key of ["y", "e2"]) await bucket.put(key, "new");
    if (change.type === "put" && change.key === "e2") break;
  }
  const puts = seen.flatMap((each) => (each.type === "put" ? each : []));
  assert.deepEqual(
    puts
      .map(({ key, isSnapshot, expiresAt }) => [String(key), isSnapshot, expiresAt !== undefined])
      .sort((left, right) => (left.join() < right.join() ? -1 : 1)),
    [
      ["e1", true, true],
      ["e2", false, false],
    ],
  );
  const members = seen.flatMap((each) => (each.type === "collection" ? each.members : []));
  assert.deepEqual(members.map(({ name }) => String(name)).sort(), names.sort());
  assert.equal(seen[0]!.cursor, start);
  for await (const change of bucket.changes({ cursor: start, prefix: "e" })) {
    assert.ok(change.type !== "gap" && change.isSnapshot, "the snapshot starts again");
    break;
  }
});

test("changes: the size limit never blocks a write, and a consumer behind it gets a gap", async () => {
  await using db = await open({ memory: true });
  await db.configure({ journal: { retentionMs: 600_000, maxBytes: 100_000 } });
  const changes = await changesOf(db, async () => {
    for (let i = 0; i < 1_000; i++) await db.put(`k${i}`, "v".repeat(1_000));
  });
  assert.equal(changes[0]!.type, "gap");
  const keys = changes.slice(1).map((change) => change.type !== "gap" && change.key);
  assert.ok(keys.length > 20 && keys.length < 200, `${keys.length} changes remain`);
  assert.deepEqual(
    keys,
    keys.map((_, i) => `k${1_000 - keys.length + i}`),
  );
});

test("changes: a node that is short of memory keeps its recent entries", async () => {
  await using db = await open({ memory: true, maxMemory: 64 * 2 ** 20 });
  const value = "v".repeat(10_000);
  const fillers: string[] = [];
  for (let isFull = false; !isFull;) {
    fillers.push(`filler ${fillers.length}`);
    isFull = await db.put(fillers.at(-1)!, value).then(
      () => false,
      (error) => GrammeError.is(error),
    );
  }
  for (const key of fillers.slice(0, fillers.length / 20)) await db.delete(key);
  await db.configure(JOURNAL);
  const changes = await changesOf(db, async () => {
    for (let i = 0; i < 10; i++) await db.put("key", value + i);
  });
  assert.deepEqual(
    changes.map(({ type }) => type),
    Array(10).fill("put"),
  );
});

test("changes: an expiry is reported, and a bad value throws only when it is read", async () => {
  await using db = await open({
    memory: true,
    tombstones: { gcIntervalMs: 100, gcEpochMs: 100 },
  });
  const bucket = db.bucket("b", json());
  await bucket.configure(JOURNAL);
  const feed = bucket.changes();
  await feed.start();
  await db.bucket("b", text).put("bad", "{", { ttlMs: 1 });
  const seen: Change<unknown>[] = [];
  const ended = (async () => {
    for await (const change of feed) seen.push(change);
  })();
  await until("the expiry", () => seen.length === 2);
  assert.deepEqual(
    seen.map(({ type }) => type),
    ["put", "expire"],
  );
  assert.throws(() => seen[0]!.type === "put" && seen[0]!.value, { name: "GrammeError" });
  await db.close();
  await ended;
});

test("changes: a missing journal and a foreign cursor are refused", async () => {
  await using db = await open({ memory: true });
  await assert.rejects(db.changes().start(), /bucket default keeps no journal/);
  for (const bucket of [db, db.bucket("b")]) await bucket.configure(JOURNAL);
  const cursor = await db.changes().start();
  await assert.rejects(
    db.bucket("b").changes({ cursor }).start(),
    /belongs to the changes of default/,
  );
  await assert.rejects(db.changes({ cursor: cursor.slice(1) }).start(), /not one of a change feed/);
  assert.throws(() => db.changes({ from: cursor } as object), /unknown option from/);
  const ended = upToEnd(db.changes({ cursor }));
  await db.configure({ journal: null });
  await assert.rejects(ended, /keeps no journal/);
});

test("consumer: it commits only finished changes, and a standby continues from there", async (t) => {
  const cluster = await startCluster({ partitions: 16 });
  t.after(() => cluster.close());
  await using db = await connect(cluster.addresses);
  const orders = db.bucket<number>("orders");
  await orders.configure(JOURNAL);
  await orders.put("a", 0);
  const options = { consumer: "indexer", snapshot: true };
  const failing = async (): Promise<void> => {
    for await (const change of orders.changes(options)) {
      if (change.type !== "put") continue;
      if (change.isSnapshot) for (const value of [1, 2, 3]) await orders.put("a", value);
      if (change.value === 2) throw new Error("the body has failed");
    }
  };
  await assert.rejects(failing(), /the body has failed/);

  await using other = await connect(cluster.addresses);
  const [first, second]: [string[], string[]] = [[], []];
  const collect = async (feed: Changes<unknown>, lines: string[]): Promise<void> => {
    for await (const change of feed) lines.push(lineOf(change));
  };
  const owner = collect(other.bucket("orders").changes(options), first);
  await until("the redelivery", () => first.length === 2);
  const feed = orders.changes(options);
  const standby = collect(feed, second);
  await assert.rejects(orders.removeConsumer("indexer"), { code: "CONFLICT" });
  await assert.rejects(orders.changes({ ...options, prefix: "a" }).start(), /another prefix/);
  await orders.put("a", 4);
  await until("the last change of the owner", () => first.length === 3);
  await Promise.all([other.close(), owner]);
  await orders.put("a", 5);
  await until("the takeover", () => second.length > 0);
  assert.deepEqual([first, second], [["put a 2", "put a 3", "put a 4"], ["put a 5"]]);

  feed.close();
  await standby;
  assert.equal(await orders.removeConsumer("indexer"), true);
  assert.equal(await orders.removeConsumer("indexer"), false);
  assert.throws(() => orders.changes({ consumer: "a/b" }), { code: "INVALID_ARGUMENT" });
  assert.throws(() => orders.changes({ consumer: "a", cursor: "b" }), /its own cursor/);
});

test("changes: each feed gets its rows of a transaction, and a backup gets all", async (t) => {
  const cluster = await startCluster({ partitions: 16 });
  t.after(() => cluster.close());
  await using db = await connect(cluster.addresses);
  const [notes, seats, tickets] = [db.bucket("notes"), db.bucket("seats"), db.bucket("tickets")];
  for (const each of [seats, tickets]) await each.configure(JOURNAL);
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close());
  const backup = await JournalReader.open(client, { journal: ALL_BUCKETS, leaseMs: 60_000 });
  t.after(() => backup.close());
  let ofTickets: readonly Change<unknown>[] = [];
  const ofSeats = await changesOf(seats, async () => {
    ofTickets = await changesOf(tickets, () =>
      db.transaction(async (tx) => {
        tx.in(notes).put(["hamlet", 1], "sold");
        for (const place of [17, 18]) tx.in(seats).put(["hamlet", place], "ada");
        tx.in(tickets).put(["hamlet", "t1"], "paid");
      }),
    );
  });
  assert.deepEqual(ofSeats.map(lineOf), ["put hamlet,17 ada …", "put hamlet,18 ada"]);
  assert.deepEqual(ofTickets.map(lineOf), ["put hamlet,t1 paid"]);
  const positions = [...ofSeats, ...ofTickets].map((each) => each.type === "put" && each.position);
  assert.deepEqual(
    positions,
    [0, 1, 0].map((index) => ({ ...positions[0], index })),
  );
  let entry;
  while (entry === undefined) [entry] = (await backup.next()).entries;
  const buckets = entry.rows.map(({ key }) => bucketOf(key));
  assert.deepEqual(buckets.sort(), ["notes", "seats", "seats", "tickets"]);
});

test("changes: a restore into a linearizable bucket arrives once, with positions", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "gramme-changes-"));
  t.after(() => rmSync(root, { recursive: true, force: true }));
  const cluster = await startCluster({ partitions: 16 });
  t.after(() => cluster.close());
  await using db = await connect(cluster.addresses);
  const [seats, totals] = [db.bucket("seats"), db.group("totals").bucket("totals")];
  await totals.get("changes");
  await seats.configure(JOURNAL);
  await seats.put("17", "ada");
  await seats.memberSet("free").add(Array.from({ length: 3_000 }, (_, at) => `${at}`));
  const target = [join(root, "backup"), "--node", cluster.addresses[0]!, "--bucket", "seats"];
  await grammeJson(["backup", ...target]);
  await seats.put("17", "bob");
  await seats.delete("free");
  const count = (): Promise<void> =>
    seats.consume(
      "counter",
      (change, job) => {
        const amount = change.type === "collection" ? change.members.length : 1;
        if (change.key === "end") return;
        return job.complete((tx) => tx.in(totals).counter("changes").add(amount));
      },
      { untilCaughtUp: true, group: "totals" },
    );
  await count();
  const changes = await changesOf(seats, () => grammeJson(["restore", ...target, "--overwrite"]));
  assert.ok(changes.every((change) => change.type !== "gap" && change.position !== undefined));
  const members = changes.flatMap((each) => (each.type === "collection" ? each.members : []));
  assert.deepEqual(changes.filter(({ type }) => type === "put").map(lineOf), ["put 17 ada"]);
  assert.equal(members.length, 3_000);
  await count();
  assert.equal(await totals.counter("changes").value(), 3_001);
});

test("changes: a change of the bucket's kind is a gap, and ends a handler", async () => {
  await using db = await open({ memory: true });
  const [orders, carts] = [db.bucket("b"), db.bucket("b", json(), { conflicts: "newest" })];
  await orders.configure(JOURNAL);
  const handler = orders.consume("worker", () => {});
  const refused = assert.rejects(handler, { code: "KIND_MISMATCH" });
  const changes = await changesOf(orders, async () => {
    await orders.put("a", 1);
    await orders.configure({ kind: "dynamo" });
    await carts.put("a", 2);
    await refused;
    await carts.configure({ kind: "linearizable", conflicts: null });
    await orders.put("a", 3);
  });
  assert.deepEqual(changes.map(lineOf), ["put a 1", "gap", "put a 2", "gap", "put a 3"]);
});
