/** Checks the results that `gramme restore` reports against the data in the cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { json, open } from "#src/index.ts";
import { failed } from "#src/core/protocol/outcomes.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { backUp, newDirectory, restore as restoreFrom } from "../../support/backups.ts";
import { copyBackend } from "../../support/copy-backend.ts";
import { gramme, grammeJson } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";

const HOUR_MS = 3_600_000;

for (const kind of ["dynamo", "linearizable"] as const) {
  test(`restore: reports changed and deleted keys of a ${kind} bucket, and --overwrite rolls them back`, async (t) => {
    const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
    const store = await open({ cluster: cluster.addresses });
    t.after(async () => {
      await store.close();
      await cluster.stop();
    });
    const node = ["--node", cluster.addresses[0]!];
    const dir = newDirectory();
    const restore = async (...flags: string[]) => {
      const { code, stdout } = await gramme(["restore", dir, "--json", ...node, ...flags]);
      const { restored, present, skipped, failed: failures } = JSON.parse(stdout);
      assert.equal(failures, 0, stdout);
      return { code, restored, present, ...skipped };
    };
    const none = { restored: 0, present: 0, changed: 0, deleted: 0, expired: 0, unreadable: 0 };
    const plain =
      kind === "dynamo"
        ? store.bucket("plain", json<string>(), { conflicts: "newest" })
        : store.bucket<string>("plain");
    const carts = store.bucket("carts", json<string>(), { conflicts: "siblings" });
    const locks = store.bucket<string>("locks");
    const snapshot = async () => ({
      plain: await Promise.all(["same", "changed", "deleted", "ttl"].map((key) => plain.get(key))),
      siblings: (await carts.getSiblings("cart")).values,
      count: await plain.counter("count").value(),
      members: await Promise.all(["a", "b"].map((member) => plain.memberSet("set").has(member))),
      locks: [await locks.get("changed"), await locks.get("deleted")],
    });

    for (const key of ["same", "changed", "deleted", "gone"]) await plain.put(key, "old");
    await plain.delete("gone");
    await plain.put("ttl", "old", { ttlMs: HOUR_MS });
    for (const value of ["one", "two"]) await carts.put("cart", value);
    await plain.counter("count").add(5);
    await plain.memberSet("set").add("a");
    for (const key of ["changed", "deleted"]) await locks.put(key, "old", { ttlMs: HOUR_MS });
    const before = await snapshot();
    assert.equal((await gramme(["backup", dir, ...node])).code, 0);
    assert.deepEqual(await restore(), { ...none, code: 0, present: 9 });

    for (const key of ["changed", "gone", "later"]) await plain.put(key, "new");
    await plain.put("ttl", "old");
    await carts.put("cart", "three");
    await plain.counter("count").add(2);
    await plain.memberSet("set").add("b");
    await locks.put("changed", "new");
    const after = await snapshot();
    assert.deepEqual(await restore(), { ...none, code: 7, present: 3, changed: 6 });
    const dryRun = await restore("--overwrite", "--dry-run");
    assert.deepEqual(dryRun, { ...none, code: 0, present: 3, restored: 6 });
    assert.deepEqual(await snapshot(), after);

    // A node that is down prevents tombstone GC, so the cluster still knows these deletes.
    await cluster.nodes[2]!.stop();
    await plain.delete("deleted");
    await locks.delete("deleted");
    const text = await gramme(["restore", dir, "--prefix", "del", ...node]);
    assert.equal(text.code, 7);
    assert.match(text.stdout, /0 restored\n.*\n {2}2 skipped: deleted since the backup/);
    assert.match(text.stderr, /plain\/"deleted" skipped[^]*add --overwrite/);
    assert.deepEqual(await restore("--bucket", "typo"), { ...none, code: 1 });
    const one = await restore("--overwrite", "--bucket", "plain", "--prefix", "del");
    assert.deepEqual(one, { ...none, code: 0, restored: 1 });
    assert.deepEqual(await restore("--overwrite"), { ...none, code: 0, present: 2, restored: 7 });
    assert.deepEqual(await snapshot(), before);
    assert.deepEqual(await restore("--overwrite"), { ...none, code: 0, present: 9 });
    assert.deepEqual([await plain.get("gone"), await plain.get("later")], ["new", "new"]);
    await plain.counter("count").add(1);
    assert.equal(await plain.counter("count").value(), 6);
  });
}

test("restore: --exact makes the selected keys equal to the backup, and --as copies them", async (t) => {
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  await using store = await open({ cluster: cluster.addresses });
  const [dir, node] = [newDirectory(), ["--node", cluster.addresses[0]!]];
  const restore = (...flags: string[]) => grammeJson(["restore", dir, ...node, ...flags]);
  const keysOf = async (name: string) =>
    (await store.bucket(name).keys().toArray()).map(String).sort();
  const shop = store.bucket<string>("shop");
  const members = Array.from({ length: 200 }, (_, at) => `member ${at}`);
  await shop.configure({ ttlMs: HOUR_MS });
  for (const key of ["same", "changed", "deleted", "gone"]) await shop.put(key, "old");
  await shop.put(["order", 1], "old");
  await shop.memberSet("large").add(members);
  await shop.delete("gone");
  await grammeJson(["backup", dir, ...node]);
  const before = await keysOf("shop");

  for (const key of ["changed", "gone", "new"]) await shop.put(key, "new");
  await shop.delete("deleted");
  await shop.put(["order", 2], "new");
  await shop.memberSet("large").add("new");
  await shop.memberSet("new large").add(members);
  await store.bucket("carts", json(), { conflicts: "siblings" }).put("new", 1);
  await store.bucket("locks").configure({ kind: "linearizable" });
  await store.bucket("locks").put("new", 1);
  const after = await keysOf("shop");
  const dryRun = await gramme(["restore", dir, ...node, "-b", "shop", "--exact", "--dry-run"]);
  assert.deepEqual(dryRun.stdout.split("\n").slice(0, 7), [
    '- shop/"[\\"order\\",2]"',
    '~ shop/"changed"',
    '+ shop/"deleted"',
    '- shop/"gone"',
    '~ shop/"large"',
    '- shop/"new large"',
    '- shop/"new"',
  ]);
  assert.match(dryRun.stdout, /3 would be restored\n {2}2 already present\n {2}4 would be removed/);
  const typo = await gramme(["restore", dir, ...node, "-b", "shp", "--as", "shop", "--exact"]);
  assert.equal(typo.code, 1);
  assert.deepEqual(await keysOf("shop"), after);

  assert.equal((await restore("-b", "shop", "--as", "copy"))["restored"], 5);
  assert.deepEqual([await keysOf("copy"), await keysOf("shop")], [before, after]);
  assert.equal(await store.bucket("copy").memberSet("large").size(), members.length);
  const copy = await grammeJson(["bucket", "show", "copy", ...node]);
  assert.deepEqual(copy["settings"], { kind: "linearizable", ttlMs: HOUR_MS });

  assert.equal((await restore("-b", "shop", "-p", "new", "--exact"))["removed"], 2);
  assert.equal((await restore("-b", "shop", "--exact"))["removed"], 2);
  assert.deepEqual([await keysOf("shop"), await keysOf("locks")], [before, ["new"]]);
  assert.equal(await shop.memberSet("large").size(), members.length);
  const all = await restore("--exact");
  assert.deepEqual([all["restored"], all["present"], all["removed"]], [0, 5, 7]);
  for (const name of ["carts", "locks", "copy"]) {
    assert.deepEqual(await keysOf(name), []);
    assert.deepEqual((await grammeJson(["bucket", "show", name, ...node]))["settings"], {
      kind: "linearizable",
    });
  }
});

test("restore: a bucket gets its kind before its keys, also with a prefix", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  await using store = await open({ cluster: cluster.addresses });
  const [dir, node] = [newDirectory(), ["--node", cluster.addresses[0]!]];
  const cartsAs = (name: string) =>
    store.group("main").bucket(name, json(), { conflicts: "siblings" });
  for (const value of [1, 2]) await cartsAs("carts").put("ada", value);
  await grammeJson(["backup", dir, ...node]);
  for (const [name, ...flags] of [["all"], ["some", "--prefix", "a"]]) {
    await grammeJson(["restore", dir, ...node, "-b", "carts", "--as", name!, ...flags]);
    assert.deepEqual((await cartsAs(name!).getSiblings("ada")).values, [2, 1]);
  }
});

test("restore: a linearizable bucket keeps TTLs, counters and unique indexes", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close().then(() => cluster.stop()));
  await using store = await open({ cluster: cluster.addresses });
  const users = store.group("main").bucket<{ mail: string }>("users");
  const write = async (mails: Record<string, string>): Promise<void> => {
    for (const key of Object.keys(mails)) await users.delete(key);
    for (const [key, mail] of Object.entries(mails)) await users.put(key, { mail });
  };
  await write({ ada: "a", bob: "b", eve: "e" });
  await users.counter("count").add(5, { ttlMs: HOUR_MS });
  const { dir } = await backUp(client);
  const indexes = { mail: { paths: ["mail"], unique: true } };
  await users.configure({ ttlMs: 2 * HOUR_MS, indexes });
  await write({ ada: "b", bob: "a", eve: "other" });
  await users.delete("count");
  assert.equal((await restoreFrom(client, dir, { overwrite: true })).keys.restored, 4);
  assert.deepEqual([await users.get("ada"), await users.ttl("ada")], [{ mail: "a" }, Infinity]);
  assert.equal(await users.counter("count").add(1), 6);
  assert.ok((await users.ttl("count"))! <= HOUR_MS);

  await write({ eve: "other", new: "e" });
  const { failedKeys } = (await restoreFrom(client, dir, { overwrite: true })).keys;
  assert.deepEqual(
    failedKeys.map(({ key, reason }) => [key, reason]),
    [["eve", "UNIQUE_VIOLATION"]],
  );
  const { counts } = (await restoreFrom(client, dir, { exact: true })).keys;
  assert.deepEqual([counts.replaced, counts.removed, counts.failed], [1, 1, 0]);
});

test("restore: it finishes a large linearizable collection, and overwrites no client", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close().then(() => cluster.stop()));
  await using store = await open({ cluster: cluster.addresses });
  const numbers = Array.from({ length: 5_000 }, (_, at) => at);
  await store.bucket("jobs").valueList("queue").pushAll(numbers);
  const { dir } = await backUp(client);
  /** Restores a copy, and runs `before` ahead of each command with this name. */
  const copyAs = async (
    as: string,
    name = "",
    before = async (): Promise<unknown> => undefined,
  ) => {
    const submit: typeof client.submit = (request, settle) => {
      const isNamed = request.operation === "mutate" && request.body.command.name === name;
      if (!isNamed) return client.submit(request, settle);
      const refuse = (): void => settle(failed("INVALID_REQUEST", "the restore is interrupted"));
      void before().then(() => client.submit(request, settle), refuse);
      return client.submit(
        { ...request, operation: "get", body: undefined, call: undefined },
        () => {},
      );
    };
    const backend = { ...copyBackend(client, client.copy.bind(client)), submit };
    const { counts } = (await restoreFrom(backend, dir, { bucket: "jobs", as })).keys;
    return Object.keys(counts).filter((result) => counts[result as "failed"] > 0);
  };
  const queue = store.bucket<number>("copy").valueList("queue");
  assert.deepEqual(await copyAs("copy", "internal|store", async () => assert.fail()), ["failed"]);
  assert.deepEqual([await copyAs("copy"), await copyAs("copy")], [["created"], ["present"]]);
  assert.deepEqual(await queue.values(), numbers);
  await queue.pop();
  assert.deepEqual(await copyAs("copy"), ["changed"]);

  const put = (): Promise<unknown> => store.bucket("raced").put("queue", "newer");
  assert.deepEqual(await copyAs("raced", "internal|restore", put), ["changed"]);
  assert.equal(await store.bucket("raced").get("queue"), "newer");
});

test("restore: verify counts the same keys, expired keys and tombstones", async (t) => {
  const settings = { partitions: 16, tombstones: { gcIntervalMs: HOUR_MS } };
  const cluster = await LocalCluster.start({ count: 1, settings });
  t.after(() => cluster.stop());
  await using store = await open({ cluster: cluster.addresses });
  const [dir, node] = [newDirectory(), ["--node", cluster.addresses[0]!]];
  const shop = store.bucket<string>("shop");
  await shop.memberSet("a large set").add(Array.from({ length: 200 }, (_, at) => `${at}`));
  for (const key of ["a value", "a deleted value", "other"]) await shop.put(key, "old");
  await shop.delete("a deleted value");
  await shop.put("an expiring value", "old", { ttlMs: 1_000 });
  await store.bucket("other").put("a value", 1);
  await grammeJson(["backup", dir, ...node]);
  await eventually("the expiry", async () => assert.ok(!(await shop.get("an expiring value"))));
  await shop.put("an expiring value", "new");
  const selection = ["--bucket", "shop", "--prefix", "a"];
  const { keys, expired, tombstones } = await grammeJson(["verify", dir, ...selection]);
  assert.deepEqual([keys, expired, tombstones], [3, 1, 1]);
  const report = await grammeJson(["restore", dir, ...node, ...selection, "--exact"]);
  assert.deepEqual([report["keys"], report["tombstones"], report["removed"]], [3, 1, 1]);
  assert.deepEqual(report["skipped"], { changed: 0, deleted: 0, expired: 1, unreadable: 0 });
});
