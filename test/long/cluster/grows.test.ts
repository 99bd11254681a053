/**
 * Grows and shrinks a cluster of real processes under continuous reads and writes, none of which
 * may fail.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Bucket, connect, type Store, text } from "gramme/client";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import type { NodeId } from "#src/core/model/ring/node-id.ts";
import { GrowingCluster } from "../../support/clusters/growing-cluster.ts";
import { partitionRows } from "../../support/partition-rows.ts";

const PARTITIONS = 32;
const KEYS = 400;
const WRITERS = 8;
const LISTED_EVERY_MS = 300;
const QUORUM = { r: 2, w: 2 } as const;
const VALUE = "x".repeat(300);

/** Each key has one writer, which verifies its last acknowledged value before it writes again. */
class SteadyLoad {
  readonly last: Map<string, string> = new Map();
  /** Errors that remained after the client's own retries. */
  readonly failures: string[] = [];
  operations = 0;
  readonly #bucket: Bucket<string>;
  readonly #done: Promise<unknown>;
  #isDone = false;

  constructor(store: Store) {
    this.#bucket = store.bucket("steady", text);
    const writers = Array.from({ length: WRITERS }, (_, writer) => this.#run(writer));
    this.#done = Promise.all([...writers, this.#list()]);
  }

  async stop(): Promise<void> {
    this.#isDone = true;
    await this.#done;
  }

  async #run(writer: number): Promise<void> {
    for (let round = 0; !this.#isDone; round++) {
      for (let number = writer; number < KEYS && !this.#isDone; number += WRITERS) {
        await this.#change(`key ${number}`, `${round} ${VALUE}`);
      }
    }
  }

  /** Checks that a scan lists every existing key exactly once, despite concurrent writes. */
  async #list(): Promise<void> {
    for (; !this.#isDone; await sleep(LISTED_EVERY_MS)) {
      const known = [...this.last.keys()];
      try {
        const listed = await this.#bucket.keys().toArray();
        const keys = new Set(listed);
        assert.equal(keys.size, listed.length, "a key is listed twice");
        for (const key of known) assert.ok(keys.has(key), `${key} is not listed`);
      } catch (error) {
        this.failures.push(error instanceof Error ? error.message : String(error));
      }
    }
  }

  async #change(key: string, value: string): Promise<void> {
    try {
      const before = this.last.get(key);
      if (before !== undefined) {
        const found = await this.#bucket.get(key, { r: QUORUM.r });
        assert.equal(found, before, `${key} does not have its last written value`);
      }
      await this.#bucket.put(key, value, { w: QUORUM.w });
      this.last.set(key, value);
      this.operations += 2;
      await sleep(1);
    } catch (error) {
      this.failures.push(error instanceof Error ? error.message : String(error));
      await sleep(50);
    }
  }
}

test(
  "cluster resize: growing from three nodes to five and back fails no request",
  { timeout: 100_000 },
  async (t) => {
    const startedAt = performance.now();
    const stage = (name: string): void => {
      t.diagnostic(`${Math.round(performance.now() - startedAt)} ms: ${name}`);
    };
    const cluster = await GrowingCluster.start(3, 5, ["--partitions", `${PARTITIONS}`]);
    const store = await connect(cluster.addresses.slice(0, 3));
    const load = new SteadyLoad(store);
    try {
      await sleep(1_000);
      stage(`${load.operations} operations`);
      cluster.join(3);
      cluster.join(4);
      await cluster.apply(["--add", `n3=${cluster.addresses[3]},n4=${cluster.addresses[4]}`]);
      stage(`five nodes, ${load.operations} operations`);
      await cluster.apply(["--remove", "n1"]);
      assert.equal(await cluster.ended(1), 0);
      stage(`four nodes, ${load.operations} operations`);
      await cluster.apply(["--remove", "n4"]);
      assert.equal(await cluster.ended(4), 0);
      stage(`three nodes, ${load.operations} operations`);
      await sleep(500);
      await load.stop();
      assert.deepEqual(load.failures, []);
      await assertReplicated(cluster.addresses[0]!, load.last);
      stage("all replicas verified");
    } finally {
      await load.stop();
      await store.close();
      await cluster.end();
    }
  },
);

/** Reads each value from all replicas, and checks that each replica stores a row for it. */
async function assertReplicated(
  address: string,
  values: ReadonlyMap<string, string>,
): Promise<void> {
  const store = await connect([address]);
  const bucket = store.bucket("steady", text);
  for (const [key, value] of values) assert.equal(await bucket.get(key, { r: "all" }), value);
  await store.close();
  const client = await RemoteClient.connect([address]);
  const layout = client.layout();
  assert.deepEqual(
    layout.nodes.map(({ id }) => id as string),
    ["n0", "n2", "n3"],
  );
  const held = new Map<string, NodeId[]>();
  for (let partition = 0; partition < PARTITIONS; partition++) {
    for (const owner of layout.owners(partition)) {
      for (const { key } of await partitionRows(client, owner, partition)) {
        held.set(key, [...(held.get(key) ?? []), owner]);
      }
    }
  }
  for (const name of values.keys()) {
    const key = keyOf("steady", name);
    const owners = layout.ownersOf(key).toSorted();
    assert.deepEqual(held.get(key)?.toSorted(), owners, `the replicas of ${name} store it`);
  }
  await client.close();
}
