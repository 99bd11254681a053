/** Tests the calls that are not for a key while one of three nodes fails. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Store, type StoreRows } from "#src/client/api/store.ts";
import { MemberRows } from "#src/client/remote/member-rows.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { KeyPages } from "#src/client/scan/key-pages.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { eventually } from "../../support/eventually.ts";

const FIRST = nodeId("n1");
const cluster = await LocalCluster.start({ proxied: true, settings: { partitions: 16 } });
const client = await RemoteClient.connect(cluster.addresses.slice(0, 1));
const members = new MemberRows(cluster.nodes[1]!);
after(() => Promise.all([client.close(), members.close()]).then(() => cluster.stop()));

function bucketOn(rows: StoreRows) {
  return new Store({ backend: client, rows, status: async () => [] }).bucket("b");
}

const bucket = bucketOn(client);
await bucket.put("k", { n: 1 });
await bucket.configure({ indexes: { n: { paths: ["n"] } } });
await bucket.index("n").ready();

async function responds(rows: StoreRows, epoch = 0): Promise<boolean> {
  return "epoch" in (await rows.admin(FIRST, "layout.await", { epoch }));
}

test("a node that works on a slow request is not silent", async () => {
  assert.ok(await responds(client, client.layout().epoch + 100));
});

test("an index query is retried for as long as partitions change their owners", async () => {
  let lackingCount = 30;
  const lacking = [...Array(client.layout().partitionCount).keys()];
  const copy: StoreRows["copy"] = async (...call) => {
    const response = await client.copy(...call);
    const isLacking = response.kind === "index-response" && lackingCount-- > 0;
    return isLacking ? { ...response, lacking } : response;
  };
  const rows = { layout: () => client.layout(), copy } as StoreRows;
  assert.equal(await bucketOn(rows).index("n").count(), 1);
});

test("a late request of a finished change does not undo the next change", async () => {
  const late = { bucket: "late", change: { maxKeys: 1 }, baseEpoch: client.layout().epoch };
  const changed = new Store({ backend: client, rows: client, status: async () => [] }).bucket(
    "late",
  );
  await changed.configure(late.change);
  const repeated = await client.admin(FIRST, "bucket.change", late, 10_000);
  assert.equal(repeated.kind, "agreed");
  await changed.configure({ maxKeys: 2 });
  assert.equal((await client.admin(FIRST, "bucket.change", late, 10_000)).kind, "outdated");
});

test("every kind of call leaves a silent node behind, until that responds again", async () => {
  for (const rows of [client, members]) assert.ok(await responds(rows));
  cluster.proxies[0]!.goDead();
  const [keys, count, matches, feed, settings, listed] = await Promise.all([
    bucket.keys().toArray(),
    bucket.count(),
    bucket.index("n").count(),
    bucket.watch(),
    bucket.configure({ maxKeys: 9 }),
    new KeyPages(members).count({ bucket: "b" }),
  ]);
  feed.close();
  assert.deepEqual([keys, count, matches, settings.maxKeys, listed], [["k"], 1, 1, 9, 1]);
  for (const rows of [client, members]) {
    assert.equal(await responds(rows), false);
    assert.equal(await Promise.race([responds(rows), nextTurn("it waits again")]), false);
  }
  cluster.proxies[0]!.revive();
  for (const rows of [client, members]) {
    await eventually("the node responds", async () => assert.ok(await responds(rows)));
  }
});
