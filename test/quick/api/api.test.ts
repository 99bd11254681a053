/**
 * Runs the same API tests against an in-memory store, an embedded cluster member and a remote
 * client.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import {
  type DynamoBucket,
  Context,
  DELETE,
  GrammeError,
  bytes,
  json,
  open,
  resolver,
  text,
} from "gramme";
import type { Store } from "gramme";
import { connect } from "gramme/client";
import type { Cluster } from "../../support/clusters/api-cluster.ts";
import { startCluster } from "../../support/clusters/api-cluster.ts";
import { DEADLINE_MS_DEFAULT } from "#src/core/retry/retries.ts";

const NEWEST = { conflicts: "newest" } as const;

let cluster: Cluster;

before(async () => {
  cluster = await startCluster({ partitions: 16 });
});
after(() => cluster.close());

interface Access {
  readonly name: string;
  readonly open: () => Promise<Store>;
  readonly close: (store: Store) => Promise<void>;
}

const ACCESSES: readonly Access[] = [
  { name: "memory", open: () => open({ memory: true }), close: (store) => store.close() },
  // The cluster owns this store and closes it.
  { name: "a member", open: async () => cluster.stores[0]!, close: async () => undefined },
  {
    name: "a client",
    open: () => open({ cluster: cluster.addresses.slice(1, 2) }),
    close: (store) => store.close(),
  },
];

for (const access of ACCESSES) {
  describe(access.name, () => {
    let db: Store;
    before(async () => {
      db = await access.open();
    });
    after(() => access.close(db));

    // The tests share the store, so each uses its own keys.
    let count = 0;
    const newKey = (): string => `${access.name} né ${++count}`;

    test("a value with a TTL expires", async () => {
      const texts = db.bucket("texts", text);
      const [brief, long, changed, inBatch] = [newKey(), newKey(), newKey(), newKey()];
      await texts.put(brief, "v", { ttlMs: 1 });
      await texts.put(long, "v", { ttlMs: 3_600_000 });
      await texts.update(changed, () => "v", { ttlMs: 1 });
      await texts.batch([{ type: "put", key: inBatch, value: "v" }], { ttlMs: 1 });
      while ((await texts.get(brief)) !== undefined) {}
      while ((await texts.get(changed)) !== undefined) {}
      while ((await texts.get(inBatch)) !== undefined) {}
      assert.equal(await texts.get(long), "v");
      await texts.put(long, "w");
      assert.equal(await texts.get(long), "w");
      for (const ttlMs of [0, -1, 1.5, 1e15]) {
        await assert.rejects(texts.put(long, "x", { ttlMs }), { code: "INVALID_ARGUMENT" });
      }
    });

    for (const kind of ["dynamo", "linearizable"] as const) {
      test(`update keeps the TTL and touch changes it, in a ${kind} bucket`, async () => {
        const merge = resolver<string>("newest", (siblings) => siblings[0]!);
        const name = `ttl-${kind}`;
        const texts = kind === "dynamo" ? db.bucket(name, text, { merge }) : db.bucket(name, text);
        const key = newKey();
        const hours = async (): Promise<number> => Math.round((await texts.ttl(key))! / 3_600_000);
        assert.deepEqual([await texts.has(key), await texts.ttl(key)], [false, undefined]);
        assert.equal(await texts.touch(key, 1_000), false);
        const options = kind === "dynamo" ? { asSibling: true } : {};
        await texts.put(key, "a", { ...options, ttlMs: 3_600_000 } as never);
        await texts.update(key, (value) => `${value}b`);
        assert.equal(await hours(), 1);
        assert.equal(await texts.touch(key, 7_200_000), true);
        await texts.update(key, (value) => `${value}c`);
        assert.deepEqual([await texts.get(key), await hours()], ["abc", 2]);
        await texts.touch(key, Infinity);
        assert.equal(await hours(), Infinity);
        await texts.update(key, (value) => value, { ttlMs: 3_600_000 });
        assert.equal(await hours(), 1);
        await texts.update(key, (value) => value, { ttlMs: Infinity });
        assert.equal(await hours(), Infinity);
        await texts.touch(key, 1);
        while (await texts.has(key)) {}
        await texts.update(key, (value = "new") => value);
        assert.deepEqual([await texts.get(key), await hours()], ["new", Infinity]);
      });
    }

    test("inputs either take effect or are rejected", async () => {
      const [key, ranks] = [newKey(), db.sortedSet(newKey())];
      await db.batch([{ type: "put", key, value: 1, ttlMs: 3_600_000 }]);
      assert.ok((await db.ttl(key))! < Infinity);
      for (const [score, member] of ["a", "b", "c"].entries()) await ranks.set(member, score);
      assert.deepEqual(await ranks.entries({ offset: 1, limit: 1 }), [["b", 1]]);
      const { context } = await db.getSiblings(key);
      const mistakes = [
        () => db.memberSet(key).add([1 as never]),
        () => db.batch([{ type: "delete", key, ttlMs: 1 } as never]),
        () => db.clear({ ttlMs: 1 } as never),
        () => db.delete(key, { context, r: "all" }),
        () => db.getMany("ab" as never),
        () => db.keys({ prefix: 1 as never }),
        () => db.put(key, "v", 60_000 as never),
        () => ranks.entries({ timeoutMs: 1 } as never),
        () => ranks.entries({ limit: -1 }),
      ];
      for (const mistake of mistakes) {
        await assert.rejects(async () => mistake(), { code: "INVALID_ARGUMENT" }, String(mistake));
      }
    });

    test("the default bucket shares plain text with the CLI and the gateways", async () => {
      const key = newKey();
      const raw = db.bucket("default", text);
      await raw.put(key, "hello");
      assert.equal(await db.get(key), "hello");
      await db.put(key, "hello again");
      assert.equal(await raw.get(key), "hello again");
      for (const value of ["42", 42, "", '"a"', "null", null, "2 cups", "\ud800", { a: "b" }]) {
        await db.put(key, value);
        assert.deepEqual(await db.get(key), value);
      }
    });

    test("a scan returns the existing keys and resumes from a cursor", async () => {
      const texts = db.bucket(`scanned-by-${access.name.replace(" ", "-")}`, text, NEWEST);
      const names = Array.from({ length: 20 }, (_, index) => `né ${index}`);
      const binary = Uint8Array.of(0xff, 0x00);
      await texts.batch(names.map((key) => ({ type: "put", key, value: `of ${key}` })));
      await texts.put(binary, "bytes");
      await texts.memberSet("parts").add(["one"]);
      await texts.delete(names.pop()!);
      await texts.put("brief", "v", { ttlMs: 1 });
      while ((await texts.get("brief")) !== undefined) {}

      const first = texts.scan({ limit: 5, prefix: "né" });
      const entries = await first.toArray();
      assert.equal(entries.length, 5);
      const others = texts.scan({ prefix: "né", cursor: first.cursor });
      for await (const entry of others) if (entries.push(entry) === 12) break;
      entries.push(...(await others.toArray()));
      assert.equal(others.cursor, undefined);
      assert.deepEqual(await others.toArray(), []);
      assert.deepEqual(entries.map(({ key }) => String(key)).toSorted(), names.toSorted());
      for (const { key, value } of entries) assert.equal(value, `of ${String(key)}`);

      const keys = await texts.keys().toArray();
      assert.equal(keys.length, names.length + 2);
      assert.equal((await texts.scan().toArray()).length, keys.length - 1);
      assert.deepEqual(
        keys.filter((key) => typeof key !== "string"),
        [binary],
      );
      assert.equal(await texts.clear({ all: true }), keys.length);
      assert.deepEqual(await texts.keys().toArray(), []);
      assert.throws(() => texts.keys({ limit: 0 }), { code: "INVALID_ARGUMENT" });
      assert.throws(() => texts.keys({ cursor: "there" }), { code: "INVALID_ARGUMENT" });
    });

    test("a scan of a linearizable bucket returns the committed values", async () => {
      const name = `agreed-by-${access.name.replace(" ", "-")}`;
      const agreed = db.bucket(name, text);
      await agreed.put("one", "1");
      await agreed.put("gone", "2");
      await agreed.delete("gone");
      assert.deepEqual(await agreed.scan().toArray(), [{ key: "one", value: "1" }]);
      assert.deepEqual(await agreed.keys().toArray(), ["one"]);
    });

    test("put, get, delete", async () => {
      const texts = db.bucket("texts", text);
      const key = newKey();
      assert.equal(await texts.get(key), undefined);
      assert.equal(await texts.delete(key), false);
      await texts.put(key, "");
      assert.equal(await texts.get(key), "");
      const { receipt } = await texts.put(key, "value");
      assert.ok(receipt.stored >= receipt.needed);
      assert.equal(await texts.get(Buffer.from(key)), "value");
      assert.equal(await texts.delete(key), true);
      assert.equal(await texts.get(key), undefined);
    });

    test("keys and values can contain any byte", async () => {
      const blobs = db.bucket("blobs", bytes);
      const all = Uint8Array.from({ length: 256 }, (_, index) => index);
      await blobs.put(all, all);
      const value = await blobs.get(all);
      assert.deepEqual(value, all);
      value.fill(99);
      assert.deepEqual(await blobs.get(all), all);
    });

    test("values larger than a packet are stored intact", async () => {
      const blobs = db.bucket("blobs", bytes);
      const key = newKey();
      const large = new Uint8Array(3_000_000).fill(7);
      large[2_999_999] = 8;
      await blobs.put(key, large, { timeoutMs: 10_000 });
      assert.deepEqual(await blobs.get(key, { timeoutMs: 10_000 }), large);
    });

    test("two writes with the same context are siblings until a third replaces both", async () => {
      const texts = db.bucket("default", text);
      const key = newKey();
      const { context } = await texts.put(key, "old");
      await texts.put(key, "left", { context });
      await texts.put(key, "right", { context: Context.parse(String(context)) });
      const seen = await texts.getSiblings(key, { consistency: "all" });
      assert.deepEqual(seen.values.toSorted(), ["left", "right"]);
      assert.equal(await texts.get(key, { consistency: "all" }), seen.values[0]);
      await texts.put(key, "both", { context: seen.context });
      assert.deepEqual((await texts.getSiblings(key)).values, ["both"]);
    });

    test("a delete keeps values that its context does not cover", async () => {
      const texts = db.bucket("default", text);
      const key = newKey();
      const { context } = await texts.put(key, "old");
      await texts.put(key, "unseen", { context });
      await texts.delete(key, { context });
      assert.equal(await texts.get(key, { consistency: "all" }), "unseen");
    });

    test("each Dynamo bucket resolves concurrent puts by its own rule", async () => {
      const key = newKey();
      const union = resolver<string>("letters", (siblings) =>
        [...new Set(siblings.join(""))].toSorted().join(""),
      );
      const buckets = {
        newest: db.bucket("by-newest", text, NEWEST),
        siblings: db.bucket("by-siblings", text, { conflicts: "siblings" }),
        merge: db.bucket("by-merge", text, { merge: union }),
      };
      const shown: Record<string, unknown> = {};
      for (const [rule, bucket] of Object.entries<DynamoBucket<string>>(buckets)) {
        const options = { consistency: "all", asSibling: rule === "merge" } as const;
        await bucket.put(key, "ab", options);
        await bucket.put(key, "bc", options);
        const { values } = await bucket.getSiblings(key, { consistency: "all" });
        shown[rule] = [await bucket.get(key, { consistency: "all" }), values.length];
      }
      assert.deepEqual(shown, {
        newest: ["bc", 1],
        siblings: ["bc", 2],
        merge: ["abc", 2],
      });
    });

    test("updates of one key through one store run in order", async () => {
      const counts = db.bucket("counts", json<number>());
      const key = newKey();
      const options = { timeoutMs: 20_000 };
      const updates = Array.from({ length: 50 }, () =>
        counts.update(key, (n = 0) => n + 1, options),
      );
      const values = await Promise.all(updates);
      assert.deepEqual(
        values,
        Array.from({ length: 50 }, (_, index) => index + 1),
      );
      assert.equal(await counts.get(key), 50);
      assert.equal(await counts.update(key, () => DELETE), undefined);
      assert.equal(await counts.get(key), undefined);
    });

    test("getMany and batch accept more items than their concurrency limit", async () => {
      const counts = db.bucket("counts", json<number>());
      const keys = Array.from({ length: 300 }, newKey);
      const items = keys.map((key, value) => ({ type: "put", key, value }) as const);
      const results = await counts.batch(items, { timeoutMs: 20_000 });
      assert.equal(results.length, items.length);
      const values = await counts.getMany(keys, { timeoutMs: 20_000 });
      assert.deepEqual(values, [...keys.keys()]);
      const more = await counts.batch(keys.map((key) => ({ type: "delete", key }) as const));
      assert.ok(more.every((result) => result.type === "delete" && result.existed));
    });

    test("a rejection includes the code, the needed and actual counts, and the key", async () => {
      const key = newKey();
      await assert.rejects(db.put(key, 1, { w: 16 }), (error) => {
        assert.ok(GrammeError.is(error, "INVALID_REQUEST"), String(error));
        assert.deepEqual([error.needed, error.got], [16, db.layout().replicas]);
        assert.equal(error.key, `default/${Buffer.from(key).toString("latin1")}`);
        assert.equal(error.retryable, false);
        return true;
      });
      const { context } = await db.put(key, 1);
      await assert.rejects(db.put(newKey(), 1, { context }), { code: "CONTEXT_INVALID" });
    });

    test("an abort rejects the call immediately", async () => {
      const controller = new AbortController();
      const reading = db.get(newKey(), { signal: controller.signal });
      controller.abort(new Error("changed my mind"));
      await assert.rejects(reading, (error) => {
        assert.ok(GrammeError.is(error, "ABORTED"));
        assert.equal((error.cause as Error).message, "changed my mind");
        return true;
      });
    });

    test("layout and status list the members", async () => {
      const { nodes, owners, partitionCount, replicas } = db.layout();
      assert.equal(owners.length, partitionCount);
      assert.equal(nodes.length, replicas);
      assert.deepEqual(
        db.ownersOf("k").toSorted(),
        nodes.map(({ id }) => id),
      );
      const statuses = await db.status();
      assert.ok(statuses.length > 0);
      for (const status of statuses) {
        assert.deepEqual([status.state, status.layoutEpoch], ["running", db.layout().epoch]);
      }
    });
  });
}

test("a client receives the status of every member", async () => {
  await using db = await connect(cluster.addresses.slice(0, 1));
  const ids = (await db.status()).map(({ id }) => id);
  assert.deepEqual(ids.toSorted(), ["n1", "n2", "n3"]);
});

test("a write through any member or client is readable through all of them", async () => {
  await using client = await connect(cluster.addresses);
  const stores = [...cluster.stores, client];
  for (const [index, writer] of stores.entries()) {
    const key = `shared ${index}`;
    await writer.put(key, index);
    for (const reader of stores) assert.equal(await reader.get(key), index);
  }
});

test("a resolver keeps concurrent additions from several members", async () => {
  const rule = resolver<readonly number[]>("union", (siblings) => [
    ...new Set(siblings.flat().toSorted((one, other) => one - other)),
  ]);
  const carts = cluster.stores.map((store) =>
    store.bucket("carts", json<readonly number[]>(), { merge: rule }),
  );
  const adding = Array.from({ length: 30 }, (_, item) =>
    carts[item % 3]!.update("cart", (cart = []) => [...cart, item], {
      timeoutMs: 20_000,
      retries: 20,
    }),
  );
  await Promise.all(adding);
  const cart = await carts[0]!.get("cart", { consistency: "all" });
  assert.deepEqual(
    cart?.toSorted((one, other) => one - other),
    [...Array.from({ length: 30 }).keys()],
  );
});

test("requests succeed after a member is lost, except writes to all replicas", async () => {
  const lost = await startCluster({ partitions: 16 });
  try {
    const client = await connect(lost.addresses);
    await client.put("k", "before", { consistency: "all" });
    await lost.stores[2]!.close();
    assert.equal(await client.get("k"), "before");
    await client.put("k", "after");
    assert.equal(await lost.stores[0]!.get("k"), "after");
    await assert.rejects(client.put("k", "all", { w: "all", retries: 0 }), (error) => {
      assert.ok(GrammeError.is(error), String(error));
      assert.ok(["QUORUM_NOT_MET", "OUTCOME_UNKNOWN"].includes(error.code), error.code);
      return true;
    });
    assert.deepEqual(
      (await client.status()).map(({ id }) => id),
      ["n1", "n2"],
    );
    await client.close();
  } finally {
    await lost.close();
  }
});

test("a read fails quickly with UNAVAILABLE when all nodes are down", async () => {
  const lost = await startCluster({ partitions: 16 });
  const client = await connect(lost.addresses);
  await lost.close();
  const startedAt = performance.now();
  await assert.rejects(client.get("k", { timeoutMs: 300 }), {
    code: "UNAVAILABLE",
    retryable: true,
  });
  assert.ok(performance.now() - startedAt < DEADLINE_MS_DEFAULT / 2);
  await client.close();
});
