/** Tests the reads of a bucket that has counters and collections beside records with a schema. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { json, open } from "gramme";
import { bucketOfKind, KINDS } from "../../support/bucket-kinds.ts";

for (const kind of KINDS) {
  test(`counters: listings and feeds of records do not throw in a ${kind} bucket`, async () => {
    await using db = await open({ memory: true });
    const codec = json(v.object({ cents: v.number() }));
    const orders = bucketOfKind(db, kind, "orders", codec);
    await orders.configure({ journal: { retentionMs: 600_000 } });
    const { byCents } = await orders.configureIndexes({ byCents: { paths: ["cents"] } });
    using live = orders.changes();
    await live.start();
    await orders.counter(["ada", 1]).add(7);
    await orders.fieldMap(["ada", 2]).add("views", 8);
    await orders.put(["ada", 3], { cents: 9 });

    const records = [{ key: ["ada", 3], value: { cents: 9 } }];
    const first = { prefix: ["ada"], limit: 1 };
    assert.deepEqual(await orders.range(first).toArray(), records);
    assert.deepEqual(await orders.scan(first).toArray(), records);
    assert.equal(await byCents.count(), 1);
    using snapshot = orders.changes({ snapshot: true });
    for (const feed of [live, snapshot]) {
      const seen = new Set<number | undefined>();
      for await (const change of feed) {
        if (change.type === "counter") seen.add({ ...change }.total);
        if (change.type === "collection") seen.add({ ...change.members[0] }.total);
        if (change.type === "put") seen.add(change.value.cents);
        if (seen.size === 3) break;
      }
      assert.deepEqual(seen, new Set([7, 8, 9]));
    }
    if (kind === "dynamo") return;
    await db.bucket("orders", codec).transaction(async (tx) => {
      tx.counter(["ada", 0]).add();
      assert.deepEqual(await tx.range(first).toArray(), records);
    });
  });
}

for (const kind of KINDS) {
  test(`counters: JSON without a schema lists none as a value in a ${kind} bucket`, async (t) => {
    const warn = t.mock.method(process, "emitWarning", () => {});
    await using db = await open({ memory: true });
    const name = `untyped-${kind}`;
    const orders = bucketOfKind(db, kind, name, json());
    await orders.configure({ journal: { retentionMs: 600_000 } });
    using live = orders.changes();
    await live.start();
    await orders.counter(["ada", "mails"]).add(7);
    // A number that was put is a value.
    await orders.put(["ada", "number"], 8);
    await orders.put(["ada", "order"], { cents: 9 });

    const values = [
      { key: ["ada", "number"], value: 8 },
      { key: ["ada", "order"], value: { cents: 9 } },
    ];
    const first = { prefix: ["ada"], limit: 2 };
    assert.deepEqual(await orders.range(first).toArray(), values);
    assert.deepEqual(await orders.scan(first).toArray(), values);
    using snapshot = orders.changes({ snapshot: true });
    for (const feed of [live, snapshot]) {
      const seen = new Set<string>();
      for await (const change of feed) {
        if (change.type === "counter") seen.add(`total ${change.total}`);
        if (change.type === "put" && change.value === 8) seen.add("value 8");
        if (seen.size === 2) break;
      }
      assert.deepEqual(seen, new Set(["total 7", "value 8"]));
    }
    const numbers = bucketOfKind(db, kind, name, json(v.number()));
    assert.equal((await numbers.range({ prefix: ["ada"] }).toArray()).length, 3);
    assert.equal(warn.mock.callCount(), 0);
    const onlyNumbers = { prefix: ["bob"] };
    await orders.counter(["bob", 1]).add();
    await orders.put(["bob", 2], 2);
    const listing = kind === "dynamo" ? orders.scan(onlyNumbers) : orders.range(onlyNumbers);
    assert.deepEqual(await listing.toArray(), [{ key: ["bob", 2], value: 2 }]);
    assert.match(String(warn.mock.calls[0]?.arguments[0]), /has skipped counters/);
    if (kind === "dynamo") return;
    await db.bucket(name).transaction(async (tx) => {
      tx.counter(["ada", "logins"]).add();
      assert.deepEqual(await tx.range(first).toArray(), values);
    });
  });
}
