/** Transactions across slots and groups through each kind of client, with default settings. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { type Buckets, connectKademlia, json, open } from "gramme";
import { connect } from "gramme/client";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { startCluster } from "../../support/clusters/api-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

const MIB = 1024 * 1024;

/** Each store makes four concurrent transfers from one account, which none of them may fail. */
async function transferAtOnce(stores: readonly Buckets[]): Promise<void> {
  const transfers = [...stores, ...stores, ...stores, ...stores].map((db, id) =>
    db.transaction(async (tx) => {
      const accounts = tx.in(db.bucket("accounts", json<number>()));
      accounts.put("source", ((await accounts.get("source")) ?? 0) - 1);
      accounts.put(`target ${id}`, 1);
      tx.in(db.group("main").bucket("log")).counter("transfers").add();
    }),
  );
  await Promise.all(transfers);
  for (const db of stores) {
    const targets = transfers.map((_, id) => `target ${id}`);
    const balances = await db.bucket("accounts").getMany(["source", ...targets]);
    assert.deepEqual(balances, [-transfers.length, ...targets.map(() => 1)]);
    assert.equal(await db.bucket("log").counter("transfers").value(), transfers.length);
  }
}

test("across partitions: the nodes of a cluster and a remote client share an account", async (t) => {
  const cluster = await startCluster({ partitions: 16 });
  t.after(() => cluster.close());
  await using db = await connect(cluster.addresses);
  await transferAtOnce([db, ...cluster.stores]);
  const keys = Array.from({ length: 100 }, (_, index) => `key ${index}`);
  const counters = db.bucket("counters");
  await counters.atomicBatch(keys.map((key) => ({ type: "add", key, amount: 1 })));
  assert.deepEqual(await counters.getMany(keys), Array(100).fill(1));
});

test("across partitions: a store that shares its directory with another works alike", async (t) => {
  // The bundle is a second copy of the package, so it connects to the holder like another process.
  const bundle = new URL("../../../bundle/index.js", import.meta.url).href;
  const { open: openCopy } = (await import(bundle)) as { readonly open: typeof open };
  const dataDir = join(temporaryDirectory(t), "data");
  await using holder = await open({ dataDir });
  await using second = await openCopy({ dataDir });
  const write = (key: string) =>
    second.transaction((tx) => {
      const [users, emails] = [tx.in(second.bucket("users")), tx.in(second.bucket("emails"))];
      users.counter(`users${key}`).add();
      emails.counter(`emails${key}`).add();
    });
  await Promise.all([write("1"), write("1"), write("2")]);
  assert.deepEqual(await holder.bucket("users").getMany(["users1", "users2"]), [2, 1]);
  assert.deepEqual(await holder.bucket("emails").getMany(["emails1", "emails2"]), [2, 1]);
});

test("across partitions: a Kademlia client chooses a large home, and claims its turns", async () => {
  const listen = at((await freePorts(1))[0]!);
  await using node = await open({ node: { id: "n0", listen, kademlia: true, partitions: 16 } });
  await using db = await connectKademlia([listen]);
  const large = db.bucket("large");
  await large.transaction((tx) => {
    tx.put("small", "");
    tx.put("large", "x".repeat(2 * MIB));
  });
  let runs = 0;
  let rival: Promise<unknown> | undefined;
  await large.transaction(async (tx) => {
    await tx.get("small");
    // In the second run, the rival waits for the turn, and so comes after the transaction.
    rival = tx.outside(() => node.bucket("large").put("small", ++runs));
    if (runs === 1) await rival;
    else await tx.get("absent");
    tx.put("other", 1);
  });
  await rival;
  assert.equal(runs, 2);
  await transferAtOnce([db, node]);
});

test("across partitions: an index query from before its bucket was sharded must be in one slot", async () => {
  await using db = await open({ memory: true });
  for (const prefix of [["acme"] as const, undefined]) {
    const name = prefix ? "one-slot" : "all-slots";
    const tickets = db.bucket(name, json<{ user: string }>());
    await tickets.configure({ group: name });
    const { byUser } = await tickets.configureIndexes({
      byUser: { paths: ["@partitionKey", "user"] },
    });
    const written = db.transaction(async (tx) => {
      tx.in(tickets).put(["acme", await tx.in(byUser).count({ prefix })], { user: "ada" });
      await tx.outside(() => tickets.configure({ group: false }));
    });
    if (prefix) await written;
    else await assert.rejects(written, { code: "CROSS_PARTITION", message: /an index query/ });
    assert.equal(await tickets.has(["acme", 0]), prefix !== undefined);
  }
});
