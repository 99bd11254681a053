/**
 * Type-level tests of the public API. They pass if this file compiles, which requires every
 * `@ts-expect-error` to match an error.
 */
import { test } from "node:test";
import { expectTypeOf } from "expect-type";
import { Context, GrammeError, bytes, json, open, resolver, text } from "gramme";
import type {
  BatchResult,
  Bucket,
  Codec,
  DynamoBucket,
  ErrorCode,
  LinearizableBucket,
  MergingBucket,
  NodeEvent,
  LayoutView,
  NodeStatus,
  Receipt,
  Siblings,
  StandardSchema,
  Store,
  PutResult,
  TupleKey,
  UserKey,
} from "gramme";
import * as client from "gramme/client";

interface User {
  readonly name: string;
  readonly age: number;
}

interface NewUser {
  readonly name: string;
  readonly age?: number;
}

type OrderKey = [customer: string, kind: "order", id: number];
type NoteKey = [customer: string, kind: "note", day: string, line: number];

declare const db: Store;
declare const users: DynamoBucket<User>;
declare const merged: MergingBucket<User>;
declare const accounts: LinearizableBucket<User>;
declare const userSchema: StandardSchema<NewUser, User>;
declare const anyOutput: StandardSchema<string, Date>;

/** The checks are compiled but never called. */
function typeChecks(..._checks: readonly (() => unknown)[]): void {}

test("values have the type of their codec", () => {
  expectTypeOf(json<User>()).toEqualTypeOf<Codec<User>>();
  expectTypeOf(json()).toEqualTypeOf<Codec<unknown>>();
  expectTypeOf(text).toEqualTypeOf<Codec<string>>();
  expectTypeOf(bytes).toEqualTypeOf<Codec<Uint8Array>>();
  typeChecks(() => {
    expectTypeOf(json(userSchema)).toEqualTypeOf<Codec<User, NewUser>>();
    expectTypeOf(json(anyOutput)).toEqualTypeOf<Codec<Date, string>>();
    expectTypeOf(db.bucket("users", json(userSchema))).toEqualTypeOf<
      LinearizableBucket<User, UserKey, NewUser>
    >();
    expectTypeOf(db.bucket("notes", text)).toEqualTypeOf<LinearizableBucket<string>>();
    expectTypeOf(db.bucket<User>("users")).toEqualTypeOf<LinearizableBucket<User>>();
    expectTypeOf(db.bucket("any")).toEqualTypeOf<LinearizableBucket<unknown>>();
    const rule = resolver("either", (siblings: readonly User[]) => siblings[0]!);
    expectTypeOf(db.bucket("users", json<User>(), { merge: rule })).toEqualTypeOf<
      MergingBucket<User>
    >();
  });
});

test("results have the documented types, with undefined for a missing value", () => {
  typeChecks(async () => {
    expectTypeOf(await users.get("ada")).toEqualTypeOf<User | undefined>();
    expectTypeOf(await db.get("motto")).toEqualTypeOf<unknown>();
    expectTypeOf(await users.getSiblings("ada")).toEqualTypeOf<Siblings<User>>();
    expectTypeOf(await users.put("ada", { name: "Ada", age: 36 })).toEqualTypeOf<PutResult>();
    expectTypeOf(await users.delete("ada")).toEqualTypeOf<boolean>();
    expectTypeOf(await merged.update("ada", (user) => user)).toEqualTypeOf<User | undefined>();
    expectTypeOf(await users.batch([])).toEqualTypeOf<BatchResult[]>();
    expectTypeOf(db.layout()).toEqualTypeOf<LayoutView>();
    expectTypeOf(await db.status()).toEqualTypeOf<readonly NodeStatus[]>();
    const { context, receipt } = await users.getSiblings("ada");
    expectTypeOf(context).toEqualTypeOf<Context>();
    expectTypeOf(receipt).toEqualTypeOf<Receipt>();
  });
});

test("getMany returns a tuple with one value per key", () => {
  typeChecks(async () => {
    const [first, second] = await users.getMany(["ada", new Uint8Array(3)]);
    expectTypeOf(first).toEqualTypeOf<User | undefined>();
    expectTypeOf(second).toEqualTypeOf<User | undefined>();
    // @ts-expect-error there is no third
    await users.getMany(["ada", "bob"]).then((values) => values[2]);
    expectTypeOf(await users.getMany([] as string[])).toEqualTypeOf<(User | undefined)[]>();
  });
});

test("an update callback receives the current value", () => {
  typeChecks(
    () => merged.update("ada", (user) => void expectTypeOf(user).toEqualTypeOf<User | undefined>()),
    // @ts-expect-error the callback must be synchronous
    () => merged.update("ada", async () => ({ name: "Ada", age: 36 })),
    // @ts-expect-error the callback must return a complete value
    () => merged.update("ada", () => ({ name: "Ada" })),
  );
});

test("a value of another type does not compile", () => {
  typeChecks(
    // @ts-expect-error no age
    () => users.put("ada", { name: "Ada" }),
    // @ts-expect-error undefined is not a value
    () => users.put("ada", undefined),
    // @ts-expect-error a number is not a key
    () => users.get(7),
    // @ts-expect-error no value
    () => users.batch([{ type: "put", key: "ada" }]),
    // @ts-expect-error not a type of item
    () => users.batch([{ type: "move", key: "ada" }]),
    // @ts-expect-error text is not bytes
    () => db.bucket("blobs", bytes).put("k", "v"),
  );
});

test("each call accepts only its own options", () => {
  const { signal } = new AbortController();
  const maybe = undefined as AbortSignal | undefined;
  typeChecks(
    () =>
      users.get("ada", { signal, timeoutMs: 5, retries: 0, consistency: "all", r: 2, pr: "one" }),
    () => users.get("ada", { signal: maybe }),
    () => users.put("ada", { name: "Ada", age: 36 }, { w: "quorum", pw: 1 }),
    () => users.delete("ada", { r: 1, w: 1 }),
    // @ts-expect-error unknown option
    () => users.get("ada", { timeout: 5 }),
    // @ts-expect-error a read has no w
    () => users.get("ada", { w: 1 }),
    // @ts-expect-error a put has no r
    () => users.put("ada", { name: "Ada", age: 36 }, { r: 1 }),
    // @ts-expect-error not a consistency level
    () => users.get("ada", { r: "most" }),
    // @ts-expect-error a context is not text
    () => users.put("ada", { name: "Ada", age: 36 }, { context: "abc" }),
    // @ts-expect-error update uses the context of its own read
    () => merged.update("ada", (user) => user, { context: Context.parse("") }),
  );
});

test("a put through a resolver needs a context or asSibling", () => {
  typeChecks(async (user: User = { name: "Ada", age: 36 }) => {
    const { context } = await merged.getSiblings("ada");
    await merged.put("ada", user, { context });
    await merged.put("ada", user, { asSibling: true, w: 1 });
    // @ts-expect-error it would add a sibling
    await merged.put("ada", user);
    // @ts-expect-error it would add a sibling
    await merged.put("ada", user, { ttlMs: 1, context: undefined });
    // @ts-expect-error a linearizable bucket has no siblings
    await accounts.put("ada", user, { asSibling: true });
  });
});

test("the options of a bucket select its type", () => {
  const rule = resolver("longest", (siblings: readonly string[]) => siblings[0]!);
  typeChecks(() => {
    for (const from of [db, db.group("main")]) {
      expectTypeOf(from.bucket("a", text)).toEqualTypeOf<LinearizableBucket<string>>();
      expectTypeOf(from.bucket("default", text)).toEqualTypeOf<DynamoBucket<string>>();
      expectTypeOf(from.bucket("a", text, { w: 1 })).toEqualTypeOf<DynamoBucket<string>>();
      expectTypeOf(from.bucket("a", text, { merge: rule })).toEqualTypeOf<MergingBucket<string>>();
    }
    expectTypeOf(db).toExtend<DynamoBucket<unknown>>();
    expectTypeOf(merged).toExtend<DynamoBucket<User>>();
    expectTypeOf(users).toExtend<Bucket<User>>();
    expectTypeOf(accounts).toExtend<Bucket<User>>();
    expectTypeOf(users).not.toExtend<LinearizableBucket<User>>();
    // @ts-expect-error no option says that it is a Dynamo bucket
    db.bucket("a", text, {});
    // @ts-expect-error a resolver needs siblings
    db.bucket("a", text, { conflicts: "newest", merge: rule });
    // @ts-expect-error a resolver of another type
    db.bucket("a", json<number>(), { merge: rule });
    // @ts-expect-error no such rule
    db.bucket("a", text, { conflicts: "crdt" });
  });
});

test("a Dynamo bucket has no transactions, conditions, unique indexes or handlers", () => {
  typeChecks(async (user: User = { name: "Ada", age: 36 }, either: Bucket<User> = users) => {
    const { byAge } = await users.configureIndexes({ byAge: { paths: ["age"] } });
    await byAge.count({ r: 1 });
    await users.counter("n").add(1, { w: 1 });
    expectTypeOf(users).not.toHaveProperty("transaction");
    expectTypeOf(users).not.toHaveProperty("consume");
    expectTypeOf(db).not.toHaveProperty("update");
    // @ts-expect-error no condition
    await users.put("ada", user, { ifAbsent: true });
    // @ts-expect-error no condition
    await db.delete("ada", { ifVersion: "0" });
    // @ts-expect-error no checks
    await users.atomicBatch([], { checks: [{ key: "ada", ifAbsent: true }] });
    // @ts-expect-error no unique index
    await users.configureIndexes({ byName: { paths: ["name"], unique: true } });
    // @ts-expect-error a transaction cannot include the bucket
    await accounts.transaction((tx) => tx.in(users));
    // @ts-expect-error a transaction cannot include its index
    await accounts.transaction((tx) => tx.in(byAge));
    await db.transaction((tx) => expectTypeOf(tx).not.toHaveProperty("put"));
    // @ts-expect-error the bucket may be a Dynamo bucket
    await either.put("ada", user, { ifAbsent: true });
    // @ts-expect-error the bucket may be linearizable
    await either.get("ada", { r: 1 });
  });
});

test("writes take the input type of a schema, and reads return its output type", () => {
  typeChecks(async () => {
    const people = db.bucket("people", json(userSchema));
    await people.put("ada", { name: "Ada" });
    await people.batch([{ type: "put", key: "ada", value: { name: "Ada" } }]);
    await people.atomicBatch([{ type: "put", key: "ada", value: { name: "Ada" } }]);
    await people.transaction((tx) => tx.put("ada", { name: "Ada" }));
    await people.fieldMap("team").set("ada", { name: "Ada" });
    await people.transaction((tx) => tx.valueList("queue").push({ name: "Ada" }));
    const updated = await people.update("ada", (user) => user ?? { name: "Ada" });
    expectTypeOf(updated).toEqualTypeOf<User | undefined>();
    expectTypeOf(await people.get("ada")).toEqualTypeOf<User | undefined>();
    expectTypeOf(people).toExtend<Bucket<User>>();
    // @ts-expect-error no name
    await people.put("ada", { age: 36 });
  });
});

test("the key type restricts the keys of every call", () => {
  typeChecks(async () => {
    const orders = db.bucket("orders", json(userSchema)).withKeys<OrderKey>();
    expectTypeOf(orders).toEqualTypeOf<LinearizableBucket<User, OrderKey, NewUser>>();
    expectTypeOf(db.bucket<User, OrderKey>("orders")).toEqualTypeOf<
      LinearizableBucket<User, OrderKey>
    >();
    await orders.put(["ada", "order", 17], { name: "Ada" });
    const [first] = await orders.getMany([["ada", "order", 17]]);
    expectTypeOf(first).toEqualTypeOf<User | undefined>();
    orders.range({ start: ["ada", "order", 17], end: ["ada", "order"] });
    // @ts-expect-error a part is missing
    await orders.get(["ada", "order"]);
    // @ts-expect-error the ID is a number
    await orders.delete(["ada", "order", "17"]);
    // @ts-expect-error not a tuple
    await orders.batch([{ type: "delete", key: "ada" }]);
    // @ts-expect-error not a tuple
    await orders.atomicBatch([], { checks: [{ key: "ada", ifAbsent: true }] });
    // @ts-expect-error no such kind
    await orders.transaction((tx) => tx.get(["ada", "invoice", 17]));
    // @ts-expect-error no key starts with these parts
    orders.range({ prefix: ["ada", 17] });
    // @ts-expect-error a string selects no tuple keys
    orders.keys({ prefix: "ada" });
    // @ts-expect-error unknown option
    orders.keys({ prefx: ["ada"] });
    // @ts-expect-error a string selects no tuple keys
    await orders.clear({ prefix: "ada" });
    // @ts-expect-error clear needs a prefix or all
    await orders.clear({ prefix: undefined });
    orders.range({ prefix: [] });
    // @ts-expect-error an array selects no plain keys
    users.withKeys<string>().range({ prefix: ["ada"] });
  });
});

test("results have the keys that their prefix can select", () => {
  typeChecks(async (customer: string = "ada") => {
    const shop = accounts.withKeys<OrderKey | NoteKey | `setting:${string}`>();
    for await (const { key } of shop.range({ prefix: [customer, "order"] })) {
      expectTypeOf(key[2]).toEqualTypeOf<number>();
      await shop.delete(key);
    }
    for await (const { key } of shop.range({ prefix: [customer] })) {
      expectTypeOf(key).toEqualTypeOf<OrderKey | NoteKey>();
    }
    for await (const { key } of shop.range({ start: [customer, "note"] })) {
      expectTypeOf(key).toEqualTypeOf<OrderKey | NoteKey>();
    }
    for await (const { key } of shop.range({ end: "t" })) {
      expectTypeOf(key).toEqualTypeOf<`setting:${string}`>();
    }
    for await (const { key } of shop.range()) {
      expectTypeOf(key).toEqualTypeOf<OrderKey | NoteKey | `setting:${string}`>();
    }
    const notes = await shop.transaction((tx) => tx.range({ prefix: ["ada", "note"] }).toArray());
    expectTypeOf(notes[0]!.key).toEqualTypeOf<NoteKey>();
    for await (const { key } of users.range({ prefix: ["ada"] })) {
      expectTypeOf(key).toEqualTypeOf<TupleKey>();
    }
    expectTypeOf(await shop.keys({ prefix: ["ada", "note"] }).toArray()).toEqualTypeOf<NoteKey[]>();
    for await (const { key } of shop.scan({ prefix: "set" })) {
      expectTypeOf(key).toEqualTypeOf<`setting:${string}`>();
    }
    for await (const { key } of shop.scan({ prefix: customer || undefined })) {
      expectTypeOf(key).toEqualTypeOf<OrderKey | NoteKey | `setting:${string}`>();
    }
    for await (const change of shop.changes({ prefix: [customer, "order"] })) {
      if (change.type !== "gap") expectTypeOf(change.key).toEqualTypeOf<OrderKey>();
    }
    const orders = users.withKeys<OrderKey>();
    expectTypeOf(await orders.keys().toArray()).toEqualTypeOf<OrderKey[]>();
    for await (const { key } of orders.scan()) expectTypeOf(key).toEqualTypeOf<OrderKey>();
    for await (const { key } of orders.scan()) expectTypeOf(key).toEqualTypeOf<OrderKey>();
    for await (const change of await orders.watch()) {
      if (change.type !== "gap") expectTypeOf(change.key).toEqualTypeOf<OrderKey>();
    }
  });
});

test("a linearizable bucket takes no levels or contexts, and returns fencing tokens", () => {
  typeChecks(async () => {
    const locks = db.bucket("locks", text);
    expectTypeOf(locks).toExtend<Bucket<string>>();
    const { fencingToken, context } = await locks.put("job", "a", { ifAbsent: true, ttlMs: 5 });
    expectTypeOf(fencingToken).toEqualTypeOf<number>();
    await db.put("k", "v", { w: 1, context });
    // @ts-expect-error no level
    await locks.get("job", { consistency: "one" });
    // @ts-expect-error no level
    await locks.withKeys<[string]>().transaction(() => 1, { w: 1 });
    // @ts-expect-error no session
    await locks.delete("job", { session: true });
    // @ts-expect-error no context
    await locks.put("job", "b", { context });
    // @ts-expect-error no level
    locks.range({ prefix: ["job"], r: 1 });
    // @ts-expect-error no level
    await locks.counter("n").add(1, { w: 1 });
    // @ts-expect-error no level
    await locks.index("byName").count({ r: 1 });
    // @ts-expect-error no context
    await locks.batch([{ type: "put", key: "job", value: "b", context }]);
  });
});

test("open accepts exactly one kind of store", () => {
  typeChecks(
    () => open({ memory: true, request: { r: "one" }, onEvent: (event: NodeEvent) => event.kind }),
    () => open({ node: { id: "n1", listen: "127.0.0.1:0" }, connectTimeoutMs: 0 }),
    () => open({ cluster: ["127.0.0.1:7411"], requestTimeoutMs: 500 }),
    // @ts-expect-error none
    () => open({}),
    // @ts-expect-error two
    () => open({ memory: true, cluster: ["127.0.0.1:7411"] }),
    // @ts-expect-error memory must be true
    () => open({ memory: false }),
    // @ts-expect-error unknown setting
    () => open({ node: { id: "n1", listen: "127.0.0.1:0", port: 1 } }),
  );
  expectTypeOf(open).returns.resolves.toEqualTypeOf<Store>();
  expectTypeOf(client.connect).returns.resolves.toEqualTypeOf<client.Store>();
  expectTypeOf<client.Store>().toEqualTypeOf<Store>();
  expectTypeOf<Store>().toExtend<AsyncDisposable>();
});

test("an error narrows by its code", () => {
  typeChecks((error?: unknown) => {
    if (GrammeError.is(error)) expectTypeOf(error.code).toEqualTypeOf<ErrorCode>();
    if (GrammeError.is(error, "QUORUM_NOT_MET")) {
      expectTypeOf(error.code).toEqualTypeOf<"QUORUM_NOT_MET">();
      expectTypeOf(error.needed).toEqualTypeOf<number | undefined>();
    }
    // @ts-expect-error no such code
    GrammeError.is(error, "QUORUM");
  });
});

test("tx.in has the types of its bucket or index", async () => {
  await using store = await open({ memory: true });
  const seats = store
    .group("main")
    .bucket("seats", json<{ user: string }>())
    .withKeys<[string, number]>();
  const { byUser } = await seats.configureIndexes({ byUser: { paths: ["user"] } });
  await store.transaction(async (tx) => {
    expectTypeOf((await tx.in(seats).get(["show", 1]))?.user).toEqualTypeOf<string | undefined>();
    expectTypeOf((await tx.in(byUser).find(["ada"]))?.key[1]).toEqualTypeOf<number | undefined>();
    // @ts-expect-error The user is a string.
    tx.in(seats).put(["show", 1], { user: 7 });
    // @ts-expect-error The index has strings.
    await tx.in(byUser).find([7]);
  });
});

test("types: the declared type of a bucket decides the type of its codec", async () => {
  await using store = await open({ memory: true });
  const people: LinearizableBucket<User> = store.bucket("users", json());
  const guests: DynamoBucket<User> = store.bucket("guests", json(), { quorums: "sloppy" });
  expectTypeOf(await people.get("ada")).toEqualTypeOf(await guests.get("ada"));
});
