/**
 * Tests watches. A watcher receives an event for every written key, or a gap event if it may have
 * missed some.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, json, open, type Watch } from "gramme";
import { Certificates } from "../support/certificates.ts";
import { until } from "../support/local-cluster.ts";
import { at, freePorts } from "../support/ports.ts";
import { startCluster } from "./api-cluster.ts";

/** A copy of the data that is built from watch events alone. */
class Mirror {
  readonly values: Map<unknown, unknown> = new Map();
  readonly ended: Promise<void>;
  gaps = 0;

  constructor(watch: Watch<unknown>) {
    this.ended = this.#follow(watch);
  }

  shows(key: string, value: unknown): Promise<void> {
    return until(
      `an event for ${key}`,
      () => this.values.has(key) && this.values.get(key) === value,
    );
  }

  async #follow(watch: Watch<unknown>): Promise<void> {
    for await (const event of watch) {
      if (event.type === "gap") this.gaps++;
      else this.values.set(event.key, event.value);
    }
  }
}

test("watch: reports writes through every node, and a gap when a node stops", async (t) => {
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

  const locks = client.bucket("locks", json(), { mode: "linearizable" });
  const ofLocks = new Mirror(await locks.watch());
  await locks.put("job", "alice");
  await ofLocks.shows("job", "alice");

  await stores[2]!.close();
  await until("a gap event", () => mirror.gaps > 0);
  await client.put("k1", "after");
  await mirror.shows("k1", "after");
  await client.close();
  await Promise.all([mirror.ended, ofLocks.ended]);
});

test("watch: a slow consumer receives a gap, and a signal ends the watch", async () => {
  await using db = await open({ memory: true });
  const stop = new AbortController();
  const watch = await db.watch({ signal: stop.signal });
  await db.batch(
    Array.from({ length: 17_000 }, (_, i) => ({ type: "put", key: `${i}`, value: i })),
  );
  const mirror = new Mirror(watch);
  await mirror.shows("16999", 16_999);
  assert.equal(mirror.gaps, 1);
  stop.abort();
  await mirror.ended;
  await assert.rejects(db.watch({ signal: stop.signal }), { code: "ABORTED" });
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
  assert.equal(await one.clear(), 8);
});
