import assert from "node:assert/strict";
import { test } from "node:test";
import { bytes, text } from "../request/codec.ts";
import { resolver } from "../request/resolver.ts";
import {
  foundTexts,
  NOT_FOUND,
  ScriptedBackend,
  STORED,
} from "../request/scripted-backend.fixture.ts";
import { Store } from "./store.ts";

function createStore(backend: ScriptedBackend): Store {
  return new Store({ backend, rows: new ScriptedBackend(() => NOT_FOUND), status: async () => [] });
}

test("a store acts as the default bucket, with JSON values", async () => {
  const backend = new ScriptedBackend(() => foundTexts(['{"n":1}']));
  const store = createStore(backend);
  assert.deepEqual(await store.get("k"), { n: 1 });
  assert.equal(backend.requests[0]!.key, "default/k");
  assert.equal(store.name, "default");
});

test("a bucket's codec defaults to JSON", async () => {
  const backend = new ScriptedBackend(() => foundTexts(["[1]"]));
  assert.deepEqual(await createStore(backend).bucket<number[]>("lists").get("k"), [1]);
  assert.equal(backend.requests[0]!.key, "lists/k");
});

test("a bucket can be reopened with any codec, but only with the same resolver", () => {
  const store = createStore(new ScriptedBackend(() => NOT_FOUND));
  const merge = resolver<string>("longest", (siblings) => siblings[0]!);
  store.bucket("a", text, { merge });
  store.bucket("a", text, { conflicts: "siblings", merge });
  store.bucket("a", bytes, { conflicts: "siblings" });
  const other = resolver<string>("shortest", (siblings) => siblings[0]!);
  assert.throws(() => store.bucket("a", text, { merge: other }), {
    code: "INVALID_ARGUMENT",
    message: /bucket a is already open with resolver longest/,
  });
});

test("an invalid bucket name or option is named in the error", () => {
  const store = createStore(new ScriptedBackend(() => NOT_FOUND));
  const merge = resolver<string>("longest", (siblings) => siblings[0]!);
  const open = (name: string, options: object): unknown =>
    store.bucket(name, text, options as never);
  assert.throws(() => open("a/b", {}), /a bucket name may contain only/);
  assert.throws(() => open("a", { ttl: 1 }), /unknown option ttl for a bucket/);
  assert.throws(
    () => open("a", { conflicts: "crdt" }),
    /conflicts must be one of newest, siblings/,
  );
  assert.throws(() => open("a", { conflicts: "newest", merge }), /together with merge/);
  assert.throws(() => open("a", { w: 0 }), /w must be an integer/);
  assert.throws(() => store.group("a/b"), /the name of a group/);
  assert.throws(() => resolver("a b", () => 1), /a resolver name must have/);
});

test("close is idempotent, and later calls fail with CLOSED", async () => {
  const backend = new ScriptedBackend(() => STORED);
  const store = createStore(backend);
  const bucket = store.bucket("texts", text);
  await Promise.all([store.close(), store.close()]);
  await store[Symbol.asyncDispose]();
  assert.equal(backend.closeCount, 1);
  for (const call of [
    store.get("k"),
    bucket.put("k", "v"),
    bucket.update("k", () => "v"),
    store.getMany(["k"]),
    store.status(),
  ]) {
    await assert.rejects(call, { code: "CLOSED" });
  }
  await assert.rejects(store.batch([{ type: "delete", key: "k" }]), { code: "CLOSED" });
  assert.equal(backend.requests.length, 0);
});

test("layout returns the partition owners as plain data", () => {
  const view = createStore(new ScriptedBackend(() => NOT_FOUND)).layout();
  assert.deepEqual(JSON.parse(JSON.stringify(view)), view);
  assert.equal(view.owners.length, view.partitionCount);
  assert.deepEqual(
    view.nodes.map(({ id, partitions }) => [id, partitions]),
    [
      ["n1", 16],
      ["n2", 16],
      ["n3", 16],
    ],
  );
  for (const owners of view.owners) assert.equal(new Set(owners).size, 3);
});
