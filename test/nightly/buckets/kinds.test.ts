/** Runs every operation in both kinds of bucket, with and without a group. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Bucket, type Changes, connect, json, type LinearizableBucket } from "#src/index.ts";
import { Dev } from "../../support/clusters/cli.ts";

const dev = await Dev.start(["--memory"]);
const [db, other] = await Promise.all([connect(dev.addresses), connect(dev.addresses.slice(1))]);
after(async () => {
  await Promise.all([db.close(), other.close()]);
  await dev.stop();
});

/** `rival` is the same bucket, through another client. */
type Check<Handle> = (bucket: Handle, rival: Handle, sharded: boolean) => Promise<void>;

const CHECKS: Record<string, Check<Bucket<unknown>>> = {
  async values(bucket) {
    await bucket.put("a", 1);
    await bucket.batch([{ type: "put", key: "b", value: 2 }]);
    assert.deepEqual(await bucket.getMany(["a", "b", "c"]), [1, 2, undefined]);
    assert.equal(await bucket.has("a"), true);
    assert.deepEqual([await bucket.delete("a"), await bucket.delete("a")], [true, false]);
  },

  async expiry(bucket) {
    await bucket.put("kept", 1, { ttlMs: 60_000 });
    assert.equal(await bucket.touch("kept", 120_000), true);
    assert.ok((await bucket.ttl("kept"))! > 60_000);
    await bucket.put(["gone", 1], 1, { ttlMs: 20 });
    await bucket.memberSet("members").add("a");
    await bucket.touch("members", 20);
    await sleep(60);
    assert.deepEqual(await bucket.range({ prefix: ["gone"] }).toArray(), []);
    assert.equal(await bucket.get(["gone", 1]), undefined);
    assert.equal(await bucket.memberSet("members").size(), 0);
  },

  async collections(bucket) {
    assert.deepEqual([await bucket.counter("c").add(2), await bucket.counter("c").add(3)], [2, 5]);
    await bucket.fieldMap("m").set("field", "value");
    assert.deepEqual(await bucket.fieldMap("m").entries(), new Map([["field", "value"]]));
    await bucket.sortedSet("z").set("ada", 7);
    assert.equal(await bucket.sortedSet("z").score("ada"), 7);
    await bucket.valueList("l").pushAll([1, 2, 3]);
    assert.deepEqual(
      [await bucket.valueList("l").shift(), await bucket.valueList("l").values()],
      [1, [2, 3]],
    );
    const large = bucket.memberSet("large");
    for (let part = 0; part < 4; part++) {
      await large.add(Array.from({ length: 500 }, (_, at) => `member ${part} ${at}`));
    }
    assert.deepEqual([await large.size(), await large.has("member 3 7")], [2_000, true]);
    assert.equal(await bucket.delete("large"), true);
    assert.equal(await large.size(), 0);
  },

  async ranges(bucket) {
    const numbers = Array.from({ length: 30 }, (_, at) => at);
    await bucket.atomicBatch(numbers.map((n) => ({ type: "put", key: ["ada", n], value: n })));
    const valuesOf = async (options: { reverse?: boolean; limit?: number }): Promise<unknown[]> => {
      const entries = await bucket.range({ prefix: ["ada"], ...options }).toArray();
      return entries.map(({ value }) => value);
    };
    assert.deepEqual(await valuesOf({}), numbers);
    assert.deepEqual(await valuesOf({ reverse: true, limit: 2 }), [29, 28]);
  },

  async scans(bucket) {
    for (const key of ["a1", "a2", "b1"]) await bucket.put(key, key);
    assert.equal(await bucket.count(), 3);
    const keys: unknown[] = [];
    for await (const { key } of bucket.scan({ prefix: "a" })) keys.push(key);
    assert.deepEqual(new Set(keys), new Set(["a1", "a2"]));
    assert.equal(await bucket.clear({ prefix: "a" }), 2);
    assert.equal(await bucket.drop(), 1);
  },

  async prefixes(bucket) {
    const mine = [["ada"], ["ada", 1], ["ada", 1, "a"], ["ada", 2]];
    const others = [["adam", 1], ["ad", "a"], "ada", "adam"];
    using tuples = await bucket.watch({ prefix: ["ada"] });
    using plain = await bucket.watch({ prefix: "" });
    for (const key of [...others, ...mine]) await bucket.put(key, 1);
    const firstKey = async (feed: Changes<unknown>): Promise<unknown> => {
      for await (const change of feed) return change.type === "gap" ? change.type : change.key;
      return undefined;
    };
    assert.equal(((await firstKey(tuples)) as unknown[])[0], "ada");
    assert.match((await firstKey(plain)) as string, /^ada/);
    assert.deepEqual(await bucket.keys({ prefix: ["ada"] }).toArray(), mine);
    const page = bucket.keys({ prefix: ["ada"], limit: 3 });
    await page.toArray();
    const rest = await bucket.scan({ prefix: ["ada"], cursor: page.cursor }).toArray();
    assert.deepEqual(rest, [{ key: ["ada", 2], value: 1 }]);
    const counts = [["ada", 1], "ada", ""].map((prefix) => bucket.count({ prefix }));
    assert.deepEqual(await Promise.all(counts), [2, 2, 2]);
    const prefixes = [undefined, "", [], new Uint8Array(0), null].map((prefix) => ({ prefix }));
    for (const options of [
      undefined,
      {},
      { all: false },
      { all: true, prefix: "a" },
      ...prefixes,
    ]) {
      await assert.rejects(bucket.clear(options as never), { code: "INVALID_ARGUMENT" });
    }
    assert.equal(await bucket.clear({ prefix: "ada" }), 2);
    assert.equal(await bucket.clear({ prefix: ["ada"] }), mine.length);
    assert.equal(await bucket.clear({ all: true }), 2);
  },

  async watches(bucket, rival) {
    using watch = await bucket.watch();
    await rival.put("seen", 1);
    for await (const event of watch) {
      assert.deepEqual(event.type === "gap" ? event : [event.key, event.value], ["seen", 1]);
      break;
    }
  },

  async limits(bucket) {
    await bucket.configure({ maxKeys: 10, policy: "lru" });
    for (let at = 0; at < 40; at++) await bucket.put(`key ${at}`, at);
    for (let tries = 0; (await bucket.count()) > 15; tries++) {
      assert.ok(tries < 100, "the bucket has not evicted its keys");
      await sleep(100);
    }
  },
};

const LINEARIZABLE_CHECKS: Record<string, Check<LinearizableBucket<unknown>>> = {
  async conditions(bucket) {
    const first = await bucket.put("lock", "a", { ifAbsent: true });
    await assert.rejects(bucket.put("lock", "b", { ifAbsent: true }), {
      code: "CONFLICT",
      message: /put failed, the key already exists/,
    });
    assert.equal((await bucket.getVersioned("lock")).version, first.version);
    const second = await bucket.put("lock", "c", { ifVersion: first.version });
    await assert.rejects(bucket.delete("lock", { ifVersion: first.version }), {
      code: "CONFLICT",
    });
    assert.ok(second.fencingToken > first.fencingToken);
  },

  async updates(bucket, rival) {
    const increment = (count: unknown): number => Number(count ?? 0) + 1;
    await Promise.all([bucket, rival, bucket, rival].map((each) => each.update("n", increment)));
    assert.equal(await bucket.get("n"), 4);
  },

  async transactions(bucket, rival) {
    const take = (from: LinearizableBucket<unknown>, place: number): Promise<boolean> =>
      from.transaction(async (tx) => {
        if ((await tx.range({ prefix: ["hall", "seat"] }).toArray()).length >= 2) return false;
        tx.put(["hall", "seat", place], "taken");
        tx.counter(["hall", "sold"]).add(1);
        return true;
      });
    const taken = await Promise.all([bucket, rival, bucket, rival].map(take));
    assert.equal(taken.filter(Boolean).length, 2);
    assert.equal(await bucket.counter(["hall", "sold"]).value(), 2);

    await bucket.transaction((tx) => {
      for (const key of ["alice", "bob", "carol"]) tx.put(key, 1);
    });
    assert.deepEqual(await rival.getMany(["alice", "bob", "carol"]), [1, 1, 1]);
  },
};

for (const sharded of [true, false]) {
  const placement = sharded ? "sharded" : "grouped";
  const openers = (name: string) => [db, other].map((each) => (sharded ? each : each.group(name)));
  for (const [name, check] of Object.entries(CHECKS)) {
    test(`bucket kinds: ${name} in a ${placement} Dynamo bucket`, async () => {
      const id = `${name}-${placement}-dynamo`;
      const handles = openers(id).map((each) => each.bucket(id, json(), { conflicts: "newest" }));
      await check(handles[0]!, handles[1]!, sharded);
    });
  }
  for (const [name, check] of Object.entries({ ...CHECKS, ...LINEARIZABLE_CHECKS })) {
    test(`bucket kinds: ${name} in a ${placement} linearizable bucket`, async () => {
      const id = `${name}-${placement}-linearizable`;
      const handles = openers(id).map((each) => each.bucket(id, json()));
      await check(handles[0]!, handles[1]!, sharded);
    });
  }
}
