import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES, ByteWriter, ByteReader } from "#src/core/base/bytes.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import { type AtomicItem, decodeAtomicResults } from "#src/core/protocol/atomic-batch.ts";
import { DEFAULT_CONFIG } from "#src/core/protocol/config.ts";
import {
  clientRequest,
  type ClientRequest,
  type ClientRequestInit,
} from "#src/core/protocol/requests.ts";
import { writeRequest } from "#src/core/wire/request-codec.ts";
import { readRequest } from "#src/core/wire/request-decoder.ts";
import { bytesOf, kindOrCode, SmallCluster } from "../../support/scenarios/small-cluster.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";

const keyAt = (part: number): Key => tupleKeyOf("default", ["ada", part]);
const [ONE, TWO] = [keyAt(1), keyAt(2)];

function put(
  key: Key,
  text: string,
  fields: Partial<Omit<AtomicItem, "operation">> = {},
): AtomicItem {
  return { operation: "put", key, value: bytesOf(text), context: EMPTY_BYTES, ttlMs: 0, ...fields };
}

function remove(key: Key, context: Uint8Array = EMPTY_BYTES): AtomicItem {
  return { operation: "delete", key, value: EMPTY_BYTES, context, ttlMs: 0 };
}

function batch(
  items: readonly AtomicItem[],
  options: Partial<ClientRequestInit> = {},
): ClientRequest {
  const [key, body] = [items[0]!.key, { checks: [], items }];
  return clientRequest({ operation: "batch", key, body, wallMs: 1000, ...options });
}

function valuesAt(cluster: SmallCluster, name: string): string[][] {
  return [ONE, TWO].map((key) => cluster.at(name).values(key));
}

const BOTH = [put(ONE, "x"), put(TWO, "y")];

test("atomic batch: each replica gets one message and acknowledges once", () => {
  const cluster = new SmallCluster();
  const id = cluster.submit("a", batch(BOTH));
  const reads = cluster.transit.map(({ message }) => {
    return message.kind === "request-batch" && message.requests.map(({ kind }) => kind);
  });
  assert.deepEqual(reads, [["read", "read"]], "one frame prepares each overwritten key");
  cluster.deliver({ kind: "request-batch" });
  cluster.deliver({ kind: "ack-batch" });
  assert.equal(cluster.deliver(), 2);
  cluster.complete();
  assert.equal(cluster.deliver({ kind: "write-ack" }), 2);
  assert.equal(kindOrCode(cluster.reply(id)), "result");
  for (const name of "abc") assert.deepEqual(valuesAt(cluster, name), [["x"], ["y"]]);
  cluster.finish();
});

test("atomic batch: a replica with one damaged row stores none of the rows", () => {
  const cluster = new SmallCluster();
  cluster.at("c").damage(TWO);
  assert.equal(kindOrCode(cluster.do("a", batch(BOTH))), "result");
  assert.deepEqual(cluster.at("c").values(ONE), []);
  cluster.finish();
});

test("atomic batch: the coordinator repairs its damaged rows first, at any R", () => {
  for (const r of ["one", "quorum", "all"] as const) {
    const cluster = new SmallCluster();
    const [deleted, absent] = [keyAt(3), keyAt(4)];
    cluster.do("a", batch([...BOTH, put(deleted, "old")]));
    for (const key of [TWO, deleted, absent]) cluster.at("a").damage(key);
    const items = [put(TWO, "new"), remove(deleted), put(absent, "z")];
    assert.equal(kindOrCode(cluster.do("a", batch(items, { r }))), "result", r);
    for (const name of "abc") {
      const values = items.map(({ key }) => cluster.at(name).values(key));
      assert.deepEqual(values, [["new"], [], ["z"]]);
    }
    cluster.finish();
  }
});

test("atomic batch: a damaged row is not repaired from a minority", () => {
  const cluster = new SmallCluster();
  cluster.at("a").damage(TWO);
  cluster.disconnect("a", "c");
  assert.equal(kindOrCode(cluster.do("a", batch(BOTH, { r: "one" }))), "DAMAGED");
  assert.ok(cluster.at("a").isDamaged(TWO));
});

test("atomic batch: the existing values are limited, even if the coordinator lacks them", () => {
  const deletes = [remove(ONE), remove(TWO)];
  const large = "v".repeat(600);
  for (const [items, stale] of [
    [BOTH, "c"],
    [deletes, "c"],
    [deletes, "a"],
  ] as const) {
    const cluster = new SmallCluster({ config: { recordBytesMax: 1024 } });
    for (const key of [ONE, TWO]) {
      cluster.submit("b", { operation: "put", key, value: bytesOf(large) });
      cluster.run(stale);
    }
    assert.equal(kindOrCode(cluster.do("a", batch(items))), "VALUE_TOO_LARGE");
    assert.deepEqual(valuesAt(cluster, "b"), [[large], [large]]);
    assert.equal(kindOrCode(cluster.do("a", batch(items.slice(0, 1)))), "result");
    cluster.finish();
  }
});

test("atomic batch: a replica with much larger rows than the coordinator does not load all", () => {
  const cluster = new SmallCluster({ config: { recordBytesMax: 1024 } });
  const keys = [ONE, TWO, keyAt(3)];
  const large = "v".repeat(600);
  for (const key of keys) {
    cluster.submit("b", { operation: "put", key, value: bytesOf(large) });
    cluster.drop({ to: "a" });
    cluster.drop({ to: "c" });
    cluster.run();
  }
  const unprepared = batch(
    keys.map((key) => put(key, "x")),
    { r: 1 },
  );
  assert.equal(kindOrCode(cluster.do("a", unprepared)), "result");
  assert.deepEqual(valuesAt(cluster, "b"), [[large], [large]]);
  assert.deepEqual(valuesAt(cluster, "c"), [["x"], ["x"]]);
});

test("atomic batch: a fallback stores the hints of all rows", () => {
  const { hintBytesMax, hintBytesPerTargetMax } = DEFAULT_CONFIG;
  const config = { hintBytesMax, hintBytesPerTargetMax };
  const cluster = new SmallCluster({ others: 1, config });
  cluster.disconnect("a", "c");
  cluster.disconnect("x", "c");
  assert.equal(kindOrCode(cluster.do("a", batch(BOTH, { w: 3 }))), "result");
  const hinted = cluster.at("x").eventsOf("hint-stored");
  assert.deepEqual(
    hinted.map(({ key }) => key),
    [ONE, TWO],
  );
});

test("atomic batch: deletes remove values that the coordinator lacks, even on a full disk", (t) => {
  keepFullCoordinator(t);
  const cluster = new SmallCluster();
  const keys = Array.from({ length: 40 }, (_, part) => keyAt(part));
  for (const key of keys) {
    cluster.putWithoutA("old", key);
  }
  cluster.at("a").disk = "full";
  const outcome = cluster.do("a", batch([...keys, keyAt(99)].map((key) => remove(key))));
  assert.ok(outcome.kind === "result");
  const existed = decodeAtomicResults(outcome.result)!.map((result) => result.existed);
  assert.deepEqual(existed, [...keys.map(() => true), false]);
  for (const key of keys) assert.ok(cluster.at("b").record(key).isTombstone);
  assert.equal(cluster.at("b").record(keyAt(99)).context.length, 0);
  cluster.finish();
});

test("atomic batch: nothing is written if a delete misses its read quorum", () => {
  const cluster = new SmallCluster();
  const items = [put(ONE, "x"), remove(TWO), remove(keyAt(3))];
  const id = cluster.submit("a", batch(items, { r: "all", timeoutMs: 300 }));
  cluster.runFor(400, "c");
  assert.equal(kindOrCode(cluster.reply(id)), "QUORUM_NOT_MET");
  for (const name of "abc") assert.deepEqual(valuesAt(cluster, name), [[], []]);
  cluster.finish();
});

test("atomic batch: the reads of batches stay within the limit of open requests", () => {
  const inFlightMax = 2;
  const cluster = new SmallCluster({ config: { inFlightMax } });
  const removals = Array.from({ length: 20 }, (_, part) => remove(keyAt(part)));
  const ids = cluster.submitAll("a", [batch(removals), batch(removals)]);
  do {
    assert.ok(cluster.at("a").node.openRequests <= 3 * inFlightMax);
  } while (cluster.deliver() > 0 || cluster.complete());
  for (const id of ids) assert.equal(kindOrCode(cluster.reply(id)), "result");
  cluster.finish();
});

test("atomic batch: a forwarded batch that waits for its reads survives the reuse of its frame", () => {
  const cluster = new SmallCluster({ others: 1 });
  const id = cluster.submit("x", batch([put(ONE, "x"), remove(TWO)]));
  cluster.deliver({ kind: "ping" });
  cluster.deliver({ kind: "pong" });
  const [forwarded] = cluster.drop({ kind: "forward-request" });
  assert.ok(forwarded?.message.kind === "forward-request");
  const writer = new ByteWriter();
  writeRequest(writer, forwarded.message.request);
  const frame = writer.finish();
  const request = readRequest(new ByteReader(frame))!;
  cluster.receive("x", forwarded.to, { ...forwarded.message, request });
  frame.fill(0);
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "result");
  assert.deepEqual(valuesAt(cluster, "c"), [["x"], []]);
  cluster.finish();
});

test("atomic batch: each item has its own context and TTL", () => {
  const cluster = new SmallCluster();
  const first = cluster.do("a", batch(BOTH));
  assert.ok(first.kind === "result");
  const [one, two] = decodeAtomicResults(first.result)!;
  cluster.putSibling("b", "unseen", TWO);
  const items = [
    put(ONE, "brief", { context: one!.context, ttlMs: 50 }),
    remove(TWO, two!.context),
  ];
  cluster.do("c", batch(items, { ttlMs: 60_000 }));
  assert.deepEqual(valuesAt(cluster, "b"), [["brief"], ["unseen"]]);
  cluster.advance(100);
  assert.deepEqual(valuesAt(cluster, "b"), [[], ["unseen"]]);
  cluster.finish();
});

test("atomic batch: concurrent batches have the same order in every key", () => {
  const cluster = new SmallCluster();
  cluster.disconnect("a", "b");
  cluster.submit("b", { operation: "put", key: TWO, value: bytesOf("ahead"), wallMs: 9000, w: 1 });
  cluster.drop();
  cluster.submit("b", batch([put(ONE, "b"), put(TWO, "b")]));
  cluster.submit("a", batch([put(ONE, "a"), put(TWO, "a")], { wallMs: 5000 }));
  cluster.run();
  assert.deepEqual(valuesAt(cluster, "c"), [
    ["b", "a"],
    ["b", "a"],
  ]);
  cluster.finish();
});

test("atomic batch: one invalid item rejects the whole batch", () => {
  const cluster = new SmallCluster({
    bucket: { conflicts: "siblings" },
    config: { siblingsMax: 1 },
  });
  const { context } = cluster.put("a", "old", { key: TWO });
  const first = put(ONE, "x");
  for (const [code, request] of [
    ["INVALID_REQUEST", batch([first, put(ONE, "again")])],
    ["CROSS_PARTITION", batch([first, put(tupleKeyOf("default", ["bob", 1]), "y")])],
    ["KIND_MISMATCH", batch([first, put(tupleKeyOf("other", ["ada", 1]), "y")])],
    ["CROSS_PARTITION", batch([first, put(keyOf("default", "bob"), "y")])],
    // The request is routed by its own key.
    ["INVALID_REQUEST", batch(BOTH, { key: tupleKeyOf("default", ["bob", 1]) })],
    ["INVALID_REQUEST", batch(Array.from({ length: 1_001 }, (_, part) => put(keyAt(part), "")))],
    ["KIND_MISMATCH", batch([put(tupleKeyOf("other", ["ada", 1]), "y")], { w: "all" })],
    ["CONTEXT_INVALID", batch([first, remove(keyAt(3), context)])],
    ["TOO_MANY_SIBLINGS", batch(BOTH)],
  ] as const) {
    assert.equal(kindOrCode(cluster.do("a", request)), code);
  }
  for (const name of "abc") assert.deepEqual(valuesAt(cluster, name), [[], ["old"]]);
  cluster.finish();
});
