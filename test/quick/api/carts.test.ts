/** The cart of the README, and the puts that a handle with a resolver refuses. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Context, type DynamoBucket, json, open, resolver } from "gramme";

const UNION = resolver<string[]>("union", (all) => [...new Set(all.flat())].sort());

test("the cart of the README drops an item, and takes 200 changes", async () => {
  const [shown] = /^const carts = [^]*?\n\n/m.exec(readFileSync("README.md", "utf8"))!;
  const here = readFileSync("test/quick/api/carts.test.ts", "utf8").replace(/^ +/gm, "");
  assert.ok(here.includes(shown), `this test does not run the cart of the README:\n${shown}`);
  await using db = await open({ memory: true });

  const carts = db.bucket("carts", json(), { quorums: "sloppy" });
  const cart = carts.memberSet("ada");
  await cart.add(["pen", "tea"]);
  await Promise.all([cart.add("ink"), cart.delete("pen")]);
  const items = [...(await cart.members())]; // ink and tea

  assert.deepEqual([carts.kind, items], ["dynamo", ["ink", "tea"]]);
  let last = "ink";
  for (let round = 0; round < 100; round++) {
    await Promise.all([cart.delete(last), cart.add((last = `item ${round}`))]);
    assert.deepEqual([...(await cart.members())], [last, "tea"]);
  }
});

test("a handle with a resolver refuses each put without a context, and names update", async () => {
  await using db = await open({ memory: true });
  // This type accepts the calls that only JavaScript could make otherwise.
  const carts: DynamoBucket<string[]> = db.bucket("carts", json<string[]>(), { merge: UNION });
  const { context } = await carts.getSiblings("{ada}:cart");
  await carts.put("{ada}:cart", ["tea", "ink"], { context });
  const items = [
    { type: "delete", key: "{ada}:cart" },
    { type: "put", key: "{ada}:wishes", value: Array.of("tea") },
  ] as const;
  const calls = [
    () => carts.put("{ada}:cart", ["tea"]),
    () => carts.put("{ada}:cart", ["tea"], { ttlMs: 60_000, asSibling: false }),
    () => carts.put("{ada}:cart", ["tea"], { context: new Context(new Uint8Array()) }),
    () => carts.batch(items),
    () => carts.atomicBatch(items),
  ];
  for (const call of calls) {
    // The handle must not remember the context of this read.
    assert.deepEqual(await carts.get("{ada}:cart"), ["tea", "ink"]);
    await assert.rejects(call, { code: "INVALID_ARGUMENT", remedy: /^Use update / }, String(call));
  }
  assert.deepEqual(await carts.keys().toArray(), ["{ada}:cart"]);
});

test("asSibling adds a sibling, and a put replaces only the siblings that it has seen", async () => {
  await using db = await open({ memory: true });
  const carts = db.bucket("carts", json<string[]>(), { merge: UNION });
  const asSibling = true;
  await carts.batch([{ type: "put", key: "ada", value: ["ink"] }], { asSibling });
  await carts.atomicBatch([{ type: "put", key: "ada", value: ["pen"] }], { asSibling });
  const { context } = await carts.put("ada", ["tea"], { asSibling });
  await carts.batch([{ type: "put", key: "ada", value: ["cup"], context }]);
  assert.deepEqual(await carts.get("ada"), ["cup", "ink", "pen"]);
  await assert.rejects(db.put("ada", [], { asSibling }), { code: "INVALID_ARGUMENT" });
});

test("update drops an item, and 200 updates leave one sibling", async () => {
  await using db = await open({ memory: true });
  const carts = db.bucket("carts", json<string[]>(), { merge: UNION });
  for (let round = 0; round < 100; round++) {
    await carts.update("ada", (items = ["tea"]) => [...items, "ink"]);
    await carts.update("ada", (items = []) => items.filter((item) => item !== "ink"));
  }
  assert.deepEqual((await carts.getSiblings("ada")).values, [["tea"]]);
});
