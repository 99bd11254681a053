/** Tests that a feed has the writes that its store begins while the feed takes its position. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { type Changes, open } from "gramme";
import { Store, type StoreRows } from "#src/client/api/store.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";

const JOURNAL = { journal: { retentionMs: 60_000 } };
const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
const client = await RemoteClient.connect(cluster.addresses);
const embedded = await open({ memory: true });
after(() => Promise.all([client.close(), embedded.close()]).then(() => cluster.stop()));

/** Returns a remote store whose reads of journals first wait for `delay`. */
function delayedStore(delay: (node: string) => Promise<unknown> | undefined): Store {
  const copy: StoreRows["copy"] = async (node, request, timeoutMs) => {
    if (request.kind === "journal-request") await delay(node);
    return client.copy(node, request, timeoutMs);
  };
  const rows = { layout: () => client.layout(), admin: client.admin.bind(client), copy };
  return new Store({ backend: client, rows: rows as StoreRows, status: async () => [] });
}

function newGate(): { readonly opened: Promise<void>; open(): void } {
  let resolve = (): void => {};
  return { opened: new Promise((each) => (resolve = each)), open: () => resolve() };
}

/** Returns the keys before "end", which `finish` writes once the feed has surely started. */
async function keysOf(feed: Changes<unknown>, finish: () => Promise<unknown>): Promise<unknown[]> {
  const keys: unknown[] = [];
  const finished = feed.start().then(finish);
  for await (const change of feed) {
    if (change.type === "put" && change.key === "end") break;
    keys.push(change.type === "gap" ? "gap" : change.key);
  }
  await finished;
  return keys;
}

const stores = { embedded, remote: delayedStore(() => new Promise((go) => setTimeout(go, 20))) };
for (const [name, db] of Object.entries(stores)) {
  test(`${name}: a feed has the writes that follow the call of start`, async () => {
    const orders = db.bucket("orders");
    await orders.configure(JOURNAL);
    for (const options of [{}, { consumer: "totals" }]) {
      await orders.put("before", 0);
      const feed = orders.changes(options);
      void feed.start();
      const writes = Promise.all([orders.put("a", 1), orders.update("b", () => 2)]);
      const keys = await keysOf(feed, () => writes.then(() => orders.put("end", 0)));
      assert.deepEqual(keys.map(String).sort(), ["a", "b"]);
    }
  });

  test(`${name}: a loop in the background has the writes that follow it`, async () => {
    const jobs = db.bucket("jobs");
    await jobs.configure(JOURNAL);
    const feed = jobs.changes();
    const first = feed[Symbol.asyncIterator]().next();
    await jobs.put("a", 1);
    await feed.start();
    await jobs.put("b", 2);
    assert.equal(((await first).value as { key: string }).key, "a");
    feed.close();
  });

  test(`${name}: a watch of the default bucket has the writes that follow its call`, async () => {
    const watch = db.watch();
    await db.put("a", 1);
    assert.deepEqual(await keysOf(await watch, () => db.put("end", 0)), ["a"]);
  });

  test(`${name}: a transaction waits for the feed of each bucket that it writes`, async () => {
    const [first, second] = [db.group("g").bucket("first"), db.group("g").bucket("second")];
    await Promise.all([first.put("x", 0), second.put("x", 0)]);
    const watch = second.watch();
    await db.transaction((tx) => {
      tx.in(first).put("a", 1);
      tx.in(second).put("b", 1);
    });
    assert.deepEqual(await keysOf(await watch, () => second.put("end", 0)), ["b"]);
  });

  test(`${name}: held calls keep their order, also before the calls after the hold`, async () => {
    const bucket = db.bucket("ordered");
    await bucket.put("k", -1);
    const watch = bucket.watch();
    const puts = Array.from({ length: 50 }, (_, value) => bucket.put("k", value));
    const read = bucket.get("k");
    (await watch).close();
    await Promise.all([...puts, bucket.put("k", 50)]);
    assert.notEqual(await read, -1);
    assert.equal(await bucket.get("k"), 50);
  });
}

test("a held call keeps its timeout and its signal, and other buckets are not held", async () => {
  const gate = newGate();
  const db = delayedStore(() => gate.opened);
  const bucket = db.bucket("held");
  const watch = bucket.watch();
  const stop = new AbortController();
  const aborted = bucket.put("aborted", 1, { signal: stop.signal });
  stop.abort();
  await assert.rejects(aborted, { code: "ABORTED" });
  await assert.rejects(bucket.put("late", 1, { timeoutMs: 20 }), { code: "TIMED_OUT" });
  await db.bucket("other").put("k", 1);
  gate.open();
  assert.deepEqual(await keysOf(await watch, () => bucket.put("end", 0)), []);
});

test("a start leaves a slow member behind", async () => {
  const gate = newGate();
  const bucket = delayedStore((node) => (node === "n1" ? gate.opened : undefined)).bucket("slow");
  const watch = bucket.watch();
  await bucket.put("a", 1);
  gate.open();
  using feed = await watch;
  const { value: change } = await feed[Symbol.asyncIterator]().next();
  assert.equal(change?.type === "put" && change.key, "a");
});

test("a start that gets no response lets the calls go, and then fails", async () => {
  const gate = newGate();
  const bucket = delayedStore(() => gate.opened).bucket("stuck");
  const watch = bucket.watch();
  await bucket.put("a", 1);
  gate.open();
  await assert.rejects(watch, { code: "UNAVAILABLE", message: /may have missed writes/ });
});

test("a slow start does not fail because of the held calls of another bucket", async () => {
  const gate = newGate();
  const db = delayedStore(() => gate.opened);
  const [quiet, busy] = [db.bucket("quiet").watch(), db.bucket("busy").watch()];
  await db.bucket("busy").put("a", 1);
  gate.open();
  await assert.rejects(busy, { code: "UNAVAILABLE" });
  (await quiet).close();
});

test("closing a store sends the calls that a feed holds", async () => {
  const db = await open({ memory: true });
  const watch = db.watch().catch(() => {});
  await Promise.all([db.put("a", 1), db.close(), watch]);
});
