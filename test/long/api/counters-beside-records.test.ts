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
    assert.deepEqual(await orders.entries({ ...first, values: true }).toArray(), [
      { key: ["ada", 1], type: "counter", total: 7 },
    ]);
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
