/** Tests requests that reach a node together: their shared frames, and their failures. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Catalogue } from "#src/core/model/buckets/catalogue.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { DEFAULT_CONFIG } from "#src/core/protocol/config.ts";
import type { ClientRequest, ClientRequestInit } from "#src/core/protocol/requests.ts";
import {
  bytesOf,
  kindOrCode,
  SmallCluster,
  valuesOf,
} from "../../support/scenarios/small-cluster.ts";

const [X, Y] = [keyOf("default", "x"), keyOf("default", "y")];

type Request = Partial<ClientRequestInit> & Pick<ClientRequest, "operation">;

function put(key: Key, text: string): Request {
  return { operation: "put", key, value: bytesOf(text) };
}

function get(key: Key, ignoresContext = false): Request {
  return { operation: "get", key, ignoresContext };
}

function kindsOf(cluster: SmallCluster, ids: readonly number[]): string[] {
  return ids.map((id) => kindOrCode(cluster.reply(id)));
}

function transitOf(cluster: SmallCluster): string[] {
  return cluster.transit.map(({ from, to, message }) => `${from}>${to} ${message.kind}`);
}

test("batches: puts share one frame and one acknowledgment per replica", () => {
  const cluster = new SmallCluster();
  const ids = cluster.submitAll("a", [put(X, "1"), put(Y, "2"), put(X, "3")]);
  assert.deepEqual(transitOf(cluster), ["a>b request-batch", "a>c request-batch"]);
  cluster.deliver();
  assert.deepEqual(transitOf(cluster), [], "nothing is acknowledged before it is durable");
  for (const name of "bc") cluster.at(name).completeTogether();
  assert.deepEqual(transitOf(cluster), ["b>a ack-batch", "c>a ack-batch"]);
  const [ack] = cluster.drop({ from: "b" });
  for (let i = 0; i < 2; i++) cluster.receive("b", "a", ack!.message);
  assert.equal(cluster.replies.size, 0, "a duplicate acknowledgment counts once");
  cluster.run();
  assert.deepEqual(kindsOf(cluster, ids), ["stored", "stored", "stored"]);
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(X), ["3"]);
  cluster.finish();
});

test("batches: a get returns what it would return alone", () => {
  const cluster = new SmallCluster();
  const [absent, deleted, expired, siblings] = ["absent", "deleted", "expired", "siblings"].map(
    (name) => keyOf("default", name),
  ) as [Key, Key, Key, Key];
  cluster.put("a", "1", { key: X });
  cluster.put("a", "1", { key: deleted });
  cluster.delete("a", { key: deleted });
  cluster.put("a", "1", { key: expired, ttlMs: 5 });
  for (const at of "bc") cluster.putSibling(at, at, siblings);
  cluster.advance(10);
  for (const ignoresContext of [false, true]) {
    const requests = [X, absent, deleted, expired, siblings].map((key) => get(key, ignoresContext));
    const ids = cluster.submitAll("a", requests);
    assert.deepEqual(transitOf(cluster).length, 1, "all reads go to one replica");
    cluster.run();
    for (const [index, request] of requests.entries()) {
      const [together, alone] = [cluster.reply(ids[index]!), cluster.do("a", request)];
      assert.deepEqual({ ...together, receipt: 0 }, { ...alone, receipt: 0 });
    }
  }
  cluster.finish();
});

test("batches: a get that finds a newer record returns it and repairs the local row", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "old", { key: X });
  cluster.putWithoutA("new", X);
  const [x, y] = cluster.submitAll("a", [get(X, true), get(Y)]);
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(x!)), ["new"]);
  assert.equal(kindOrCode(cluster.reply(y!)), "not-found");
  assert.deepEqual(cluster.at("a").values(X), ["new"]);
  cluster.finish();
});

test("batches: gets move to another replica if theirs is slow or lost", () => {
  for (const isLost of [false, true]) {
    const cluster = new SmallCluster();
    cluster.put("a", "1", { key: X });
    const ids = cluster.submitAll("a", [get(X), get(Y)]);
    const { to } = cluster.drop()[0]!;
    if (isLost) cluster.disconnect("a", to);
    cluster.runFor(isLost ? 1 : 40, to);
    assert.deepEqual(kindsOf(cluster, ids), ["found", "not-found"]);
    cluster.finish();
  }
});

test("batches: a replica that misses puts gets hints, even after the response", () => {
  for (const fault of ["lost", "silent", "full"]) {
    const { hintBytesMax, hintBytesPerTargetMax } = DEFAULT_CONFIG;
    const cluster = new SmallCluster({ config: { hintBytesMax, hintBytesPerTargetMax } });
    if (fault === "full") cluster.at("c").disk = "full";
    const ids = cluster.submitAll("a", [put(X, "1"), put(Y, "2")]);
    cluster.run(fault === "full" ? undefined : "c");
    assert.deepEqual(kindsOf(cluster, ids), ["stored", "stored"]);
    if (fault === "lost") cluster.disconnect("a", "c");
    cluster.runFor(fault === "silent" ? 10_000 : 1, "c");
    const hints = cluster.at("a").eventsOf("hint-stored");
    assert.deepEqual(hints.map(({ key, target }) => `${target} ${key}`).toSorted(), [
      `c ${X}`,
      `c ${Y}`,
    ]);
  }
});

test("batches: puts without a quorum end with an unknown outcome", () => {
  const cluster = new SmallCluster();
  const ids = cluster.submitAll("a", [put(X, "1"), { ...put(Y, "2"), timeoutMs: 300 }]);
  cluster.drop();
  cluster.complete();
  cluster.advance(300);
  assert.deepEqual([...cluster.replies.keys()], [ids[1]], "each put keeps its own timeout");
  cluster.advance(10_000);
  assert.deepEqual(kindsOf(cluster, ids), ["OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN"]);
});

test("batches: abandoned gets free their capacity at once", () => {
  const cluster = new SmallCluster();
  const [abandoned, wanted] = cluster.submitAll("a", [get(X), get(Y)]);
  cluster.at("a").node.abandon(cluster.now, new Set([abandoned!]));
  assert.equal(cluster.at("a").node.subsystems.load.report(cluster.now).inFlight, 1);
  cluster.runFor(10);
  assert.deepEqual(kindsOf(cluster, [abandoned!, wanted!]), ["QUORUM_NOT_MET", "not-found"]);
  cluster.finish();
});

test("batches: other requests run in order with those around them", () => {
  const cluster = new SmallCluster();
  const large = { ...put(X, "2"), value: new Uint8Array(20_000) };
  const invalid = { ...put(Y, "1"), ttlMs: -1 };
  const ids = cluster.submitAll("a", [put(X, "1"), large, { ...put(X, "3"), w: "all" }, invalid]);
  cluster.run();
  assert.deepEqual(kindsOf(cluster, ids), ["stored", "stored", "stored", "INVALID_REQUEST"]);
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(X), ["3"]);
  cluster.finish();
});

test("batches: a put counts fallbacks only if its bucket has sloppy quorums", () => {
  const cluster = new SmallCluster({
    others: 2,
    catalogue: new Catalogue([["strict", { kind: "dynamo", quorums: "strict" }]]),
    config: { hintBytesMax: 1e6, hintBytesPerTargetMax: 1e6 },
  });
  const ids = cluster.submitAll("a", [put(X, "1"), put(keyOf("strict", "x"), "1")]);
  assert.deepEqual(transitOf(cluster), ["a>b request-batch", "a>c request-batch"]);
  cluster.drop({ from: "a" });
  cluster.run();
  cluster.advance(DEFAULT_CONFIG.fallbackDelayMs + 10);
  cluster.run();
  cluster.advance(DEFAULT_CONFIG.requestTimeoutMs);
  assert.deepEqual(kindsOf(cluster, ids), ["stored", "OUTCOME_UNKNOWN"]);
  const strict = cluster.reply(ids[1]!);
  assert.equal(strict?.kind === "failed" && strict.got, 1);
});
