/** Tests that a program with an older schema keeps the fields that a newer program has stored. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import * as v from "valibot";
import { type Codec, json, open, resolver } from "gramme";
import { richJson } from "gramme/rich-json";

const db = await open({ memory: true });
after(() => db.close());

const USER = v.object({
  name: v.string(),
  note: v.optional(v.string()),
  address: v.optional(v.object({ city: v.string() })),
});
const CART = v.object({ items: v.array(v.object({ sku: v.string(), count: v.number() })) });
type Cart = v.InferOutput<typeof CART>;
let bucketCount = 0;

/** Stores a value, updates it through a codec, and returns what is then stored. */
async function updated<V, Input>(
  codec: Codec<V, Input>,
  stored: unknown,
  change: (value: V) => Input,
): Promise<unknown> {
  const name = `updated-${bucketCount++}`;
  const raw = db.bucket(name, richJson());
  await raw.put("key", stored);
  await db.bucket(name, codec).update("key", (value) => change(value!));
  return raw.get("key");
}

test("unknown fields: an update keeps them at any depth, and removes known fields", async () => {
  const stored = { name: "Ada", note: "x", plan: "pro", address: { city: "Rome", name: "home" } };
  assert.deepEqual(
    await updated(json(USER), stored, (user) => {
      assert.deepEqual(user, { name: "Ada", note: "x", address: { city: "Rome" } });
      return { name: "Bob", address: { city: "Oslo" } };
    }),
    { name: "Bob", plan: "pro", address: { city: "Oslo", name: "home" } },
  );
  assert.deepEqual(await updated(json(USER), stored, ({ name }) => ({ name })), {
    name: "Ada",
    plan: "pro",
  });
});

test("unknown fields: a field that the codec renames or removes does not come back", async () => {
  type Old = { name?: string; login?: string; secret?: string };
  const upgrades = [
    ({ login, ...rest }: Old) => ({ name: login, ...rest }),
    (old: Old) => (old.login === undefined ? old : { ...old, name: old.login }),
    (old: Old) => ({ name: old.login, ...old }),
    (old: Old) => ({ name: old.name ?? old.login }),
  ];
  const stored = { login: "Ada", plan: "pro" };
  for (const upgrade of upgrades) {
    for (const name of ["Ada", "Bob"]) {
      const written = await updated(json(USER, { upgrade }), stored, () => ({ name }));
      assert.deepEqual(written, { name, plan: "pro" }, String(upgrade));
    }
  }
  const upgrade = ({ secret: _secret, ...rest }: Old): Old => rest;
  assert.deepEqual(
    await updated(json(USER, { upgrade }), { name: "Ada", secret: "x", plan: 1 }, (user) => user),
    { name: "Ada", plan: 1 },
  );
});

test("unknown fields: they are kept if a default differs in each read", async () => {
  let count = 0;
  const schema = v.object({ id: v.optional(v.number(), () => count++) });
  const written = await updated(json(schema), { plan: "pro" }, () => ({ id: 7 }));
  assert.deepEqual(written, { id: 7, plan: "pro" });
});

test("unknown fields: a field that would change the new value is dropped", async () => {
  const payment = v.variant("type", [
    v.object({ type: v.literal("cash") }),
    v.object({ type: v.literal("card"), fee: v.optional(v.number()) }),
  ]);
  assert.deepEqual(
    await updated(json(payment), { type: "cash", fee: 1, at: 2 }, () => ({
      type: "card" as const,
    })),
    { type: "card", at: 2 },
  );
});

test("unknown fields: they follow the elements of an array, or the write is refused", async () => {
  const [tea, milk] = [
    { sku: "tea", count: 1, gift: true },
    { sku: "milk", count: 1 },
  ];
  const [rice, salt] = [
    { sku: "rice", count: 1, gift: false },
    { sku: "salt", count: 1 },
  ];
  const items = async (change: (items: Cart["items"]) => Cart["items"]): Promise<unknown> => {
    const stored = { items: [tea, milk, rice] };
    const cart = await updated(json(CART), stored, (each) => ({ items: change(each.items) }));
    return (cart as Cart).items;
  };
  assert.deepEqual(await items((all) => all.toReversed()), [rice, milk, tea]);
  assert.deepEqual(await items((all) => [...all.slice(1), salt]), [milk, rice, salt]);
  assert.deepEqual(await items((all) => structuredClone(all).slice(1)), [milk, rice]);
  assert.deepEqual(await items((all) => all.slice(1).map((item) => ({ ...item, count: 2 }))), [
    { ...milk, count: 2 },
    { ...rice, count: 2 },
  ]);
  const refused = { code: "CODEC_FAILED", message: /replaces an array element.*Copy the element/ };
  await assert.rejects(
    items((all) => all.with(0, { sku: "tea", count: 2 })),
    refused,
  );
  await assert.rejects(
    items(() => [milk, { sku: "rice", count: 2 }]),
    refused,
  );
});

test("unknown fields: they stay with their element if the codec filters or sorts", async () => {
  const [tea, milk] = [
    { sku: "tea", count: 0, gift: true },
    { sku: "milk", count: 1, price: 2 },
  ];
  const itemsAfter = async (change: (items: Cart["items"]) => Cart["items"]): Promise<unknown> => {
    const schema = v.object({ items: v.pipe(CART.entries.items, v.transform(change)) });
    return ((await updated(json(schema), { items: [tea, milk] }, (cart) => cart)) as Cart).items;
  };
  assert.deepEqual(await itemsAfter((all) => all.filter(({ count }) => count > 0)), [milk]);
  assert.deepEqual(await itemsAfter((all) => all.toSorted((a, b) => b.count - a.count)), [
    milk,
    tea,
  ]);
  // An element that the codec changes stays in its place.
  assert.deepEqual(await itemsAfter((all) => all.map((item) => ({ ...item, count: 1 }))), [
    { ...tea, count: 1 },
    milk,
  ]);
});

test("unknown fields: richJson keeps their types, also in maps and sets", async () => {
  const item = v.object({ count: v.number() });
  const schema = v.object({ byName: v.map(v.string(), item), all: v.set(item) });
  const valueOf = (count: number) => ({
    byName: new Map([["tea", { count, at: new Date(1) }]]),
    all: new Set([{ count, id: 2n }]),
    at: new Date(3),
  });
  const written = await updated(richJson(schema), valueOf(1), (value) => {
    for (const each of [...value.byName.values(), ...value.all]) each.count++;
    assert.ok(richJson().encode(value), "another bucket can store the value");
    return value;
  });
  assert.deepEqual(written, valueOf(2));
});

test("unknown fields: a transaction keeps those of the values that it has read", async () => {
  const [raw, users] = [db.bucket("users"), db.bucket("users", json(USER))];
  const { byName } = await users.configureIndexes({ byName: { paths: ["@partitionKey", "name"] } });
  const names = ["get", "range", "index", "deleted", "unread"];
  for (const name of names) await raw.put(["a", name], { name, plan: "pro" });
  await raw.fieldMap(["a", "map"]).set("field", { name: "Ada", plan: "pro" });
  await users.transaction(async (tx) => {
    await tx.getMany([
      ["a", "get"],
      ["a", "deleted"],
    ]);
    await tx.range({ prefix: ["a", "range"] }).toArray();
    await tx.in(byName).find(["a", "index"]);
    tx.delete(["a", "deleted"]);
    for (const name of [...names, "get"]) tx.put(["a", name], { name: "Bob" });
    await tx.fieldMap(["a", "map"]).get("field");
    tx.fieldMap(["a", "map"]).set("field", { name: "Bob" });
  });
  const [kept, replaced] = [{ name: "Bob", plan: "pro" }, { name: "Bob" }];
  const stored = await raw.getMany(names.map((name) => ["a", name]));
  assert.deepEqual(stored, [kept, kept, kept, replaced, replaced]);
  assert.deepEqual(await raw.fieldMap(["a", "map"]).get("field"), kept);
});

test("unknown fields: a put keeps those of the value that its version names", async () => {
  const [raw, users] = [db.bucket("versioned"), db.bucket("versioned", json(USER))];
  await raw.put("ada", { name: "Ada", plan: "pro" });
  const { version } = await users.getVersioned("ada");
  await users.put("ada", { name: "Bob" }, { ifVersion: version });
  assert.deepEqual(await raw.get("ada"), { name: "Bob", plan: "pro" });
  const stale = users.put("ada", { name: "Eve" }, { ifVersion: version });
  await assert.rejects(stale, { code: "CONFLICT" });
  await users.put("ada", { name: "Eve" });
  assert.deepEqual(await raw.get("ada"), { name: "Eve" });
});

test("unknown fields: no later call overtakes a put that reads them first", async () => {
  await using store = await open({ memory: true });
  const [raw, users] = [store.bucket("ordered"), store.bucket("ordered", json(USER))];
  const read = async (): Promise<{ ifVersion: string }> => {
    await raw.put("ada", { name: "Ada", plan: "pro" });
    return { ifVersion: (await users.getVersioned("ada")).version };
  };
  const first = await read();
  const results = await Promise.all([
    users.put("ada", { name: "Bob" }, first),
    raw.get("ada"),
    users.put("ada", { name: "Eve" }),
    raw.get("ada"),
  ]);
  assert.deepEqual([results[1], results[3]], [{ name: "Bob", plan: "pro" }, { name: "Eve" }]);
  const second = await read();
  await Promise.all([users.put("ada", { name: "Bob" }, second), store.close()]);
});

test("unknown fields: no call for several keys overtakes a put that reads them first", async () => {
  await using store = await open({ memory: true });
  const group = store.group("main");
  const [raw, users] = [group.bucket("wide"), group.bucket("wide", json(USER))];
  const other = group.bucket("other");
  await raw.configureIndexes({ byName: { paths: ["name"] } });
  await other.put("k", 0);
  const valuesOf = (entries: readonly { value: unknown }[]) => entries.map(({ value }) => value);
  const calls: (() => Promise<unknown[]>)[] = [
    () => raw.scan().toArray().then(valuesOf),
    () => raw.range({ prefix: "a" }).toArray().then(valuesOf),
    () =>
      raw
        .index("byName")
        .range({ prefix: ["Bob"] })
        .toArray()
        .then(valuesOf),
    () => raw.transaction((tx) => tx.range({ prefix: "a" }).toArray().then(valuesOf)),
  ];
  const put = async (next: () => Promise<unknown>): Promise<unknown> => {
    await raw.put("ada", { name: "Ada", plan: "pro" });
    const ifVersion = (await users.getVersioned("ada")).version;
    return (await Promise.all([users.put("ada", { name: "Bob" }, { ifVersion }), next()]))[1];
  };
  for (const call of calls) {
    assert.deepEqual(await put(call), [{ name: "Bob", plan: "pro" }], String(call));
  }
  // The put fails with a conflict if one of these comes first.
  await put(() => other.transaction((tx) => (tx.put("k", 1), tx.in(raw).delete("ada"))));
  await put(() => raw.atomicBatch(["k", "ada"].map((key) => ({ type: "delete", key }))));
});

test("unknown fields: those of all siblings are kept, unless the siblings disagree", async () => {
  const merge = resolver<{ name: string }>("last-name", (all) => ({
    name: all
      .map(({ name }) => name)
      .sort()
      .at(-1)!,
  }));
  const users = db.bucket("merged", json(v.object({ name: v.string() })), { merge });
  const raw = db.bucket("merged", json(), { conflicts: "siblings" });
  await raw.put("ada", { name: "Ada", plan: "pro" });
  await raw.put("ada", { name: "Bob", age: 3 });
  await users.update("ada", (user) => ({ name: `${user!.name}!` }));
  await users.put("ada", { name: "Eve" }, { context: (await users.getSiblings("ada")).context });
  assert.deepEqual((await raw.getSiblings("ada")).values, [{ name: "Eve", plan: "pro", age: 3 }]);
  await raw.put("ada", { name: "Eve", plan: "free" });
  const refused = { code: "CODEC_FAILED", message: /siblings differ/ };
  await assert.rejects(
    users.update("ada", (user) => user),
    refused,
  );
});
