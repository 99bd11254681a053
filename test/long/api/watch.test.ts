/** Tests watches, which are change feeds of buckets without the setting `journal`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Changes, connect, json, open } from "gramme";
import { Certificates } from "../../support/certificates.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { startCluster } from "../../support/clusters/api-cluster.ts";

/** A copy of the data that is built from watch events alone. */
class Mirror {
  readonly values: Map<unknown, unknown> = new Map();
  readonly ended: Promise<void>;
  gaps = 0;

  constructor(watch: Changes<unknown>) {
    this.ended = this.#follow(watch);
  }

  shows(key: string, value: unknown): Promise<void> {
    return until(
      `an event for ${key}`,
      () => this.values.has(key) && this.values.get(key) === value,
    );
  }

  async #follow(watch: Changes<unknown>): Promise<void> {
    for await (const event of watch) {
      if (event.type === "gap") this.gaps++;
      else this.values.set(event.key, event.value);
    }
  }
}

test("watch: reports writes through every node, and continues when a node stops", async (t) => {
  const cluster = await startCluster({ partitions: 16 });
  t.after(() => cluster.close());
  const { stores } = cluster;
  await using client = await connect(cluster.addresses);
  const mirror = new Mirror(await client.watch({ prefix: "k" }));
  await client.put("other", 1);
  await client.bucket("elsewhere").put("k-elsewhere", 1);
  for (let i = 0; i < 300; i++) await stores[i % 3]!.put(`k${i % 10}`, i, { w: "all" });
  for (let i = 0; i < 10; i++) await mirror.shows(`k${i}`, 290 + i);
  await client.delete("k0");
  await mirror.shows("k0", undefined);
  await stores[0]!.counter("k0").add(5);
  await mirror.shows("k0", 5);
  assert.deepEqual([mirror.values.size, mirror.gaps], [10, 0]);

  const locks = client.bucket("locks", json());
  const ofLocks = new Mirror(await locks.watch());
  await locks.put("job", "alice");
  await ofLocks.shows("job", "alice");

  await stores[2]!.close();
  await client.put("k1", "after");
  await mirror.shows("k1", "after");
  assert.equal(mirror.gaps, 0);
  await client.close();
  await Promise.all([mirror.ended, ofLocks.ended]);
});

test("watch: it has every value of a key, and a signal ends it", async () => {
  await using db = await open({ memory: true });
  const stop = new AbortController();
  const watch = await db.watch({ signal: stop.signal });
  for (const status of ["open", "paid", "shipped"]) await db.put("17", status);
  const values: unknown[] = [];
  for await (const change of watch) {
    if (values.push(change.type === "put" && change.value) === 3) stop.abort();
  }
  assert.deepEqual(values, ["open", "paid", "shipped"]);
  await assert.rejects(db.watch({ signal: stop.signal }), { code: "ABORTED" });
});

test("feeds: a store has at most 512 with own requests, and one that failed is not open", async () => {
  await using db = await open({ memory: true });
  await db.configure({ journal: { retentionMs: 60_000 } });
  await assert.rejects(db.changes({ cursor: "none" }).start(), { code: "INVALID_ARGUMENT" });
  const feeds = Array.from({ length: 512 }, () => db.changes());
  await Promise.all(feeds.map((feed) => feed.start()));
  await assert.rejects(db.changes().start(), /512 change feeds are open/);
  feeds[0]!.close();
  await db.changes().start();
});

test("watch: members that use TLS can watch and list each other's keys", async (t) => {
  const certificates = new Certificates();
  t.after(() => certificates.remove());
  const peers = (await freePorts(2)).map((port, index) => ({ id: `n${index}`, address: at(port) }));
  const opening = peers.map(({ id, address: listen }) => {
    const node = { id, listen, peers, replicas: 1, partitions: 16 };
    return open({
      node: { ...node, tls: certificates.make("node", id) },
      connectTimeoutMs: 10_000,
    });
  });
  await using one = await opening[0]!;
  await using other = await opening[1]!;
  const mirror = new Mirror(await one.watch());
  for (const key of "abcdefgh") await other.put(key, 1);
  for (const key of "abcdefgh") await mirror.shows(key, 1);
  assert.equal(await one.clear({ all: true }), 8);
});
