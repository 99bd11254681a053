import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../../core/base/utf8.ts";
import { failed, type Outcome } from "../../../core/protocol/outcomes.ts";
import { type Confirm, confirmInCatalogue } from "./declaration.ts";
import { Store } from "../store.ts";
import { text } from "../../request/codec.ts";
import { Context } from "../../request/context.ts";
import { DELETE } from "../update.ts";
import { RUN_COMMANDS_MAX } from "../../../core/protocol/run.ts";
import { type Resolver, resolver } from "../../request/resolver.ts";
import {
  type Script,
  deleted,
  foundTexts,
  NOT_FOUND,
  COMMITTED,
  conflictWith,
  ScriptedBackend,
  STORED,
  UNKNOWN,
} from "../../request/scripted-backend.fixture.ts";
import { type CommandCall, callOf } from "../../../core/commands/command.ts";
import { REPLACE_SIGNATURE, CLEAR_SIGNATURE } from "../../../core/commands/signatures.ts";
import { OpenStoreScope } from "../buckets.ts";
import { AnyBucket } from "./any-bucket.ts";
import { DEADLINE_MS_DEFAULT } from "../../../core/retry/retries.ts";

const JOINED = resolver<string>("joined", (siblings) => siblings.toSorted().join("+"));

function createStore(script: Script): { readonly store: Store; readonly backend: ScriptedBackend } {
  const backend = new ScriptedBackend(script);
  const confirm: Confirm = (name, stated) => confirmInCatalogue(backend, backend, name, stated);
  const store = new Store({ backend, rows: undefined, confirm, status: async () => [] });
  return { store, backend };
}

function createBucket(script: Script) {
  const { store, backend } = createStore(script);
  return { bucket: store.bucket("texts", text), backend };
}

function createDynamo(script: Script, merge: Resolver<string> = JOINED) {
  const { store, backend } = createStore(script);
  return { bucket: store.bucket("texts", text, { merge }), backend };
}

test("get: requests the key and decodes the value", async () => {
  const { bucket, backend } = createBucket(() => foundTexts(["one"]));
  assert.equal(await bucket.get("né"), "one");
  const request = backend.requests[0]!;
  assert.equal(request.operation, "get");
  assert.equal(request.key, "texts/n\xc3\xa9");
  assert.deepEqual([request.r, request.w, request.pr, request.pw], Array(4).fill("default"));
  assert.equal(request.timeoutMs, 0);
});

test("get: returns undefined for a missing key, and an empty value as it is", async () => {
  assert.equal(await createBucket(() => NOT_FOUND).bucket.get("k"), undefined);
  assert.equal(await createBucket(() => foundTexts([""])).bucket.get("k"), "");
});

test("get: returns the newest sibling, or the resolver's result", async () => {
  const found = foundTexts(["b", "a"]);
  for (const conflicts of ["newest", "siblings"] as const) {
    const { store } = createStore(() => found);
    assert.equal(await store.bucket("texts", text, { conflicts }).get("k"), "b");
  }
  assert.equal(await createDynamo(() => found).bucket.get("k"), "a+b");
});

test("get: does not call the resolver for a single value", async () => {
  const merge = resolver<string>("never", () => assert.fail("asked"));
  assert.equal(await createDynamo(() => foundTexts(["a"]), merge).bucket.get("k"), "a");
});

test("get: the error names a resolver that throws", async () => {
  const cause = new Error("no");
  const merge = resolver<string>("broken-rule", () => {
    throw cause;
  });
  await assert.rejects(createDynamo(() => foundTexts(["a", "b"]), merge).bucket.get("k"), {
    code: "RESOLVER_FAILED",
    message: /^RESOLVER_FAILED: resolver broken-rule threw on 2 siblings/,
    key: "texts/k",
    cause,
  });
});

test("getSiblings: returns all values, the context and the receipt", async () => {
  const { bucket } = createDynamo(() => foundTexts(["b", "a"], "seen"));
  const { values, context, receipt } = await bucket.getSiblings("k");
  assert.deepEqual(values, ["b", "a"]);
  assert.deepEqual(context.bytes, utf8Encode("seen"));
  assert.deepEqual(receipt, {
    coordinator: "n1",
    epoch: 1,
    needed: 2,
    answered: 3,
    stored: 2,
    hinted: 0,
    siblings: 1,
  });
  assert.deepEqual((await createDynamo(() => NOT_FOUND).bucket.getSiblings("k")).values, []);
});

test("put: sends the value, context and levels, and returns the new context", async () => {
  const { bucket, backend } = createDynamo(() => STORED);
  await backend.declare("texts", { kind: "dynamo", conflicts: "siblings" });
  const context = new Context(utf8Encode("seen"));
  const options = { context, w: "all", pw: 2, timeoutMs: 99.5 } as const;
  const stored = await bucket.put("k", "value", options);
  assert.deepEqual(stored.context.bytes, utf8Encode("new"));
  assert.equal(stored.receipt.stored, 2);
  const request = backend.requests[0]!;
  assert.deepEqual(request.value, utf8Encode("value"));
  assert.deepEqual(request.context, utf8Encode("seen"));
  assert.deepEqual([request.r, request.w, request.pw], ["default", "all", 2]);
  assert.equal(request.timeoutMs, 100);
});

test("delete: consistency sets both levels, and the result reports whether the key existed", async () => {
  const { bucket, backend } = createDynamo((_request, index) => deleted(index === 0));
  assert.equal(await bucket.delete("k", { consistency: "all", r: 1 }), true);
  assert.equal(await bucket.delete("k"), false);
  assert.deepEqual([backend.requests[0]!.r, backend.requests[0]!.w], [1, "all"]);
});

test("the session option reaches every request of reads, writes, updates and batches", async () => {
  const { bucket, backend } = createDynamo(({ operation }) => {
    if (operation === "get") return foundTexts(["one"]);
    return operation === "put" ? STORED : deleted(true);
  });
  const options = { session: true };
  await bucket.get("k", options);
  await bucket.getSiblings("k", options);
  await bucket.put("k", "v", { ...options, asSibling: true });
  await bucket.delete("k", options);
  await bucket.update("k", () => "w", { ...options, ttlMs: 1 });
  await bucket.getMany(["k"], options);
  await bucket.batch([{ type: "put", key: "k", value: "v" }], { ...options, asSibling: true });
  assert.equal(backend.requests.length, 8);
  assert.ok(backend.requests.every(({ session }) => session));
  await bucket.get("k");
  assert.equal(backend.requests.at(-1)!.session, false);
});

test("invalid arguments reject the promise without throwing or sending a request", async () => {
  const { bucket, backend } = createDynamo(() => NOT_FOUND);
  const mistakes = [
    bucket.get(""),
    bucket.get("k", { nonsense: 1 } as never),
    bucket.put("k", 7 as never, { asSibling: true }),
    bucket.put("k", "v", { context: "text" as never }),
    bucket.delete(null as never),
    bucket.getMany(["k", ""]),
    bucket.update("", () => "v"),
    bucket.update("k", () => "v", { w: 0 }),
    bucket.batch([{ type: "move" as "put", key: "k", value: "v" }]),
  ];
  for (const mistake of mistakes) await assert.rejects(mistake, /INVALID_ARGUMENT|CODEC_FAILED/);
  assert.deepEqual(
    backend.requests.map(({ operation }) => operation),
    ["get"],
    "only the valid key of getMany is requested",
  );
});

test("an outcome of the wrong kind fails an assertion", async () => {
  await assert.rejects(createBucket(() => STORED).bucket.get("k"), { name: "AssertionFailure" });
  await assert.rejects(
    createBucket(() => NOT_FOUND).bucket.put("k", "v"),
    /unexpected outcome not-found/,
  );
});

test("getMany: preserves the order and returns undefined for missing keys", async () => {
  const { bucket } = createBucket(({ key }) => (key.endsWith("b") ? NOT_FOUND : foundTexts([key])));
  assert.deepEqual(await bucket.getMany(["a", "b", "c"]), ["texts/a", undefined, "texts/c"]);
});

test("getMany: the timeout covers the whole call", async () => {
  const { bucket, backend } = createBucket(() => "silence");
  const keys = Array.from({ length: RUN_COMMANDS_MAX + 1 }, (_, index) => `k${index}`);
  void bucket.getMany(keys, { timeoutMs: 5_000 });
  await new Promise(setImmediate);
  assert.equal(backend.requests.length, RUN_COMMANDS_MAX);
  for (const { timeoutMs } of backend.requests) assert.ok(timeoutMs > 0 && timeoutMs <= 5_000);
});

test("ownersOf lists the replicas in preference order, and fullKey prefixes the bucket", () => {
  const { bucket, backend } = createBucket(() => NOT_FOUND);
  const owners = bucket.ownersOf("k");
  assert.deepEqual(owners.toSorted(), ["n1", "n2", "n3"]);
  assert.deepEqual(owners, backend.layout().ownersOf("texts/k" as never));
});

function lastCall({ requests }: ScriptedBackend): CommandCall {
  const { operation, body } = requests.at(-1)!;
  assert.ok(operation === "batch" && body.items[0]?.operation === "mutate");
  return body.items[0].body;
}

/** Returns a script in which every key has these siblings, and every atomic batch commits. */
function holding(texts: readonly string[]): (request: { readonly operation: string }) => Outcome {
  return ({ operation }) => {
    if (operation === "batch") return COMMITTED;
    return texts.length === 0 ? NOT_FOUND : foundTexts(texts);
  };
}

test("update: keeps the expiry unless ttlMs is set", async () => {
  const { bucket, backend } = createBucket(holding(["a"]));
  for (const ttlMs of [undefined, 1, Infinity]) {
    assert.equal(await bucket.update("k", (current) => `${current}!`, { ttlMs }), "a!");
    assert.deepEqual(
      lastCall(backend),
      callOf(REPLACE_SIGNATURE, { ttlMs, value: utf8Encode("a!") }),
    );
  }
});

test("update: with a resolver, it writes with the context of its read, and checks nothing", async () => {
  const { bucket, backend } = createDynamo(({ operation }) => {
    if (operation === "get") return foundTexts(["b", "a"], "seen");
    return operation === "put" ? STORED : deleted(true);
  });
  const options = { r: 1, w: 3, ttlMs: Infinity };
  assert.equal(await bucket.update("k", (current) => `<${current}>`, options), "<a+b>");
  assert.equal(await bucket.update("k", () => DELETE, options), undefined);
  const seen = utf8Encode("seen");
  assert.deepEqual(
    backend.requests.map(({ operation, r, w, context }) => [operation, r, w, context]),
    [
      ["get", 1, "default", new Uint8Array()],
      ["put", "default", 3, seen],
      ["get", 1, "default", new Uint8Array()],
      ["delete", "default", 3, seen],
    ],
  );
});

test("update: DELETE deletes the values read, and sends no write for a missing key", async () => {
  const { bucket, backend } = createBucket(holding(["a"]));
  assert.equal(await bucket.update("k", () => DELETE), undefined);
  assert.deepEqual(lastCall(backend), callOf(CLEAR_SIGNATURE, undefined));

  const empty = createBucket(holding([]));
  assert.equal(await empty.bucket.update("k", () => undefined), undefined);
  assert.deepEqual(
    empty.backend.requests.map(({ operation, isUnconfirmed }) => [operation, isUnconfirmed]),
    [
      ["get", true],
      ["get", false],
    ],
  );
});

test("update: a callback that returns nothing does not delete the key", async () => {
  const { bucket, backend } = createBucket(holding(["a"]));
  await assert.rejects(
    bucket.update("k", () => undefined),
    { code: "INVALID_ARGUMENT" },
  );
  assert.deepEqual(
    backend.requests.map(({ operation }) => operation),
    ["get", "get"],
  );
});

test("an undefined ifVersion is rejected instead of writing unconditionally", async () => {
  const { bucket, backend } = createBucket(() => NOT_FOUND);
  const options = { ifVersion: undefined as unknown as string };
  await assert.rejects(bucket.delete("k", options), { code: "INVALID_ARGUMENT" });
  await assert.rejects(bucket.put("k", "v", options), { code: "INVALID_ARGUMENT" });
  assert.equal(backend.requests.length, 0);
});

test("update: retries with the value from a conflict, a limited number of times", async () => {
  const { bucket, backend } = createBucket(
    (_request, index) => [foundTexts(["v1"]), conflictWith("v2"), COMMITTED][index]!,
  );
  assert.equal(await bucket.update("k", (current) => `${current}!`), "v2!");
  assert.deepEqual(
    backend.requests.map(({ operation }) => operation),
    ["get", "batch", "batch"],
  );
  const hopeless = createBucket(({ operation }) =>
    operation === "get" ? foundTexts(["v"]) : conflictWith("w"),
  );
  await assert.rejects(
    hopeless.bucket.update("k", () => "v", { retries: 2 }),
    { code: "CONFLICT", retryable: true },
  );
  assert.equal(hopeless.backend.requests.length, 4);
});

test("update: resends after OUTCOME_UNKNOWN, without calling the function again", async () => {
  let changes = 0;
  const { bucket, backend } = createBucket(({ operation }) =>
    operation === "get" ? foundTexts(["1"]) : UNKNOWN,
  );
  await assert.rejects(
    bucket.update("k", (n) => `${Number(n) + ++changes}`, { retries: 2 }),
    { code: "OUTCOME_UNKNOWN", retryable: false },
  );
  assert.equal(changes, 1);
  assert.equal(backend.requests.length, 4);
});

test("transaction: a lost response is OUTCOME_UNKNOWN only if it has written something", async (t) => {
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const { bucket } = createBucket(({ operation }) => {
    if (operation === "get") return NOT_FOUND;
    now += DEADLINE_MS_DEFAULT;
    return UNKNOWN;
  });
  let runs = 0;
  const writing = bucket.transaction(async (tx) => tx.put("k", `${await tx.get("k")} ${++runs}`));
  await assert.rejects(writing, { code: "OUTCOME_UNKNOWN", retryable: false });
  assert.equal(runs, 1);
  await assert.rejects(
    bucket.transaction((tx) => tx.get("k")),
    { code: "UNAVAILABLE", retryable: true },
  );
});

test("update: rejects with the callback's error and releases the key lock", async () => {
  const { bucket, backend } = createBucket(holding([]));
  const broken = bucket.update("k", () => {
    throw new RangeError("not today");
  });
  const next = bucket.update("k", () => "v");
  await assert.rejects(broken, RangeError);
  assert.equal(await next, "v");
  assert.equal(backend.requests.length, 4);
});

test("update: rejects a callback that returns a promise", async () => {
  const { bucket } = createBucket(holding([]));
  await assert.rejects(bucket.update("k", (async () => "v") as never), {
    code: "INVALID_ARGUMENT",
    message: /returned a promise/,
  });
});

test("update: sends no request if the signal is already aborted", async () => {
  const { bucket, backend } = createBucket(() => NOT_FOUND);
  const signal = AbortSignal.abort();
  await assert.rejects(
    bucket.update("k", () => "v", { signal }),
    { code: "ABORTED" },
  );
  assert.equal(backend.requests.length, 0);
});

test("batch: a gateway gets one result or error per item, in order", async () => {
  const backend = new ScriptedBackend(({ key, operation }) => {
    if (key === "texts/bad") return failed("VALUE_TOO_LARGE", "too large", { needed: 1, got: 2 });
    return operation === "put" ? STORED : deleted(false);
  });
  const context = new Context(utf8Encode("seen"));
  const bucket = new AnyBucket(new OpenStoreScope(backend, () => []), "texts", text);
  const results = await bucket.batchSettled(
    [
      { type: "put", key: "a", value: "1", context },
      { type: "put", key: "bad", value: "2" },
      { type: "put", key: "c", value: 3 as never },
      { type: "delete", key: "d" },
    ],
    { w: 2 },
  );
  const visible = results.map((result) => {
    if (result instanceof Error) return result.code;
    return result.type === "put" ? result.receipt.stored : result.existed;
  });
  assert.deepEqual(visible, [2, "VALUE_TOO_LARGE", "CODEC_FAILED", false]);
  assert.deepEqual(backend.requests[0]!.context, utf8Encode("seen"));
  for (const request of backend.requests) assert.equal(request.w, 2);
});

test("batch: rejects a duplicate key before sending any request", async () => {
  const { bucket, backend } = createBucket(() => STORED);
  const items = [
    { type: "put", key: "né", value: "1" },
    { type: "delete", key: Uint8Array.of(0x6e, 0xc3, 0xa9) },
  ] as const;
  await assert.rejects(bucket.batch(items), {
    code: "INVALID_ARGUMENT",
    message: /item 1 has the same key as an earlier item/,
  });
  assert.equal(backend.requests.length, 0);
});

test("update and batch: pass traceparent to every request", async () => {
  const { bucket, backend } = createDynamo(({ operation }) => {
    if (operation === "get") return NOT_FOUND;
    return operation === "put" ? STORED : deleted(false);
  });
  const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
  await bucket.update("a", () => "1", { traceparent });
  const items = [
    { type: "put", key: "b", value: "2" },
    { type: "delete", key: "c" },
  ] as const;
  await bucket.batch(items, { traceparent, r: 1, asSibling: true });
  const sent = backend.requests.map((request) => request.traceparent);
  assert.deepEqual(sent, [traceparent, traceparent, traceparent, traceparent]);
});
