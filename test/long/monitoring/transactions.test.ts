/** What the hosts of real nodes refuse and report of transactions across partitions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import { scopeOf } from "#src/core/model/ring/scope.ts";
import { connect, text } from "#src/index.ts";
import { LocalCluster, until } from "../../support/clusters/local-cluster.ts";

test("transactions: a full disk refuses only new data, and the reports show whole transactions", async (t) => {
  const settings = { replicas: 1, partitions: 16 };
  const cluster = await LocalCluster.start({ count: 2, settings });
  t.after(() => cluster.stop());
  const hosts = cluster.nodes.map(({ host }) => host);
  await using store = await connect(
    cluster.nodes.map(({ address }) => address),
    { requestTimeoutMs: 10_000 },
  );
  const accounts = store.bucket("accounts", text);
  const layout = hosts[0]!.layout();
  const { partitioner } = layout;
  // The first node has the participant, and the second one has the home.
  const keys = hosts.map(({ id }, at) => {
    return Array.from({ length: 100 }, (_, number) => `k${number}`).find((name) => {
      const key = keyOf("accounts", name);
      return layout.isOwner(id, partitioner.of(key)) && scopeOf(partitioner, key) >> 13 === at;
    })!;
  });
  const putAll = (value: string): Promise<void> =>
    store.transaction(async (tx) => keys.forEach((key) => tx.in(accounts).put(key, value)));
  const getAll = () =>
    store.transaction((tx) => Promise.all(keys.map((key) => tx.in(accounts).get(key))));
  await putAll("0");
  await until("no scope is held", () => hosts[0]!.subsystems.logs.heldScopes().length === 0);

  const writes = () => hosts.map((host) => host.requests.status().writes);
  const before = writes();
  for (const host of hosts) host.slowRequests.reset();
  for (const host of hosts) host.log.slowMs = 0;
  await putAll("1");
  assert.deepEqual(writes(), [before[0], before[1]! + 1]);
  const [slow, ...others] = hosts.flatMap((host) => host.slowRequests.list(10));
  assert.deepEqual([slow!.key, slow!.scopes, others], [keys[1], 2, []]);
  assert.ok(slow!.spent.some(({ cause }) => cause === "prepare"));
  const hot = hosts.flatMap((host) => host.hotKeys.list(performance.now(), 10));
  assert.deepEqual(hot.map(({ key }) => key).toSorted(), keys.toSorted());

  for (const host of hosts) {
    await putAll("1");
    const shortage = t.mock.getter(host.space, "shortage", () => "disk");
    await assert.rejects(putAll("2"), { code: "DISK_FULL" });
    assert.deepEqual(await getAll(), ["1", "1"]);
    await store.transaction(async (tx) => keys.forEach((key) => tx.in(accounts).delete(key)));
    assert.deepEqual(await getAll(), [undefined, undefined]);
    shortage.mock.restore();
    await Promise.all(hosts.map(({ health }) => health.poll()));
  }
});
