import assert from "node:assert/strict";
import { test } from "node:test";
import type { Outcome, CoreReceipt } from "#src/core/protocol/outcomes.ts";
import {
  KEY,
  SmallCluster,
  valuesOf,
  kindOrCode,
  type ClusterOptions,
} from "../../support/scenarios/small-cluster.ts";

test("get: a key absent on all replicas is not-found, with an empty context", () => {
  const cluster = new SmallCluster();
  const absent = cluster.get("a");
  assert.equal(absent.kind, "not-found");
  assert.equal(kindOrCode(cluster.put("b", "x", { context: contextOf(absent) })), "stored");
  assert.deepEqual(valuesOf(cluster.get("c")), ["x"]);
  cluster.finish();
});

test("get: replicas that agree send only a digest match, and nothing is repaired", () => {
  const cluster = clusterWith("x");
  const id = cluster.submit("a", { operation: "get", r: "all" });
  cluster.deliver({ kind: "read" });
  assert.deepEqual(
    cluster.waiting().map(({ message }) => message.kind),
    ["digest-match", "digest-match"],
  );
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  assert.deepEqual(receiptOf(cluster.reply(id)), {
    coordinator: "a",
    epoch: 1,
    needed: 3,
    answered: 0b111,
    stored: 0b111,
    hinted: 0,
    siblings: 1,
  });
  assert.deepEqual(cluster.at("a").eventsOf("read-repaired"), []);
  cluster.finish();
});

test("get: absent rows also produce digest matches", () => {
  const cluster = new SmallCluster();
  cluster.submit("a", { operation: "get", r: "all" });
  cluster.deliver({ kind: "read" });
  assert.deepEqual(
    cluster.waiting().map(({ message }) => message.kind),
    ["digest-match", "digest-match"],
  );
  cluster.finish();
});

test("get: queries only as many replicas as the level requires", () => {
  for (const [r, requested] of [
    ["one", 0],
    ["quorum", 1],
    ["all", 2],
  ] as const) {
    const cluster = clusterWith("x");
    cluster.submit("a", { operation: "get", r });
    assert.equal(cluster.waiting({ kind: "read" }).length, requested);
    cluster.finish();
  }
});

test("get: R=1 sends no message and leaves no open request", () => {
  const cluster = clusterWith("x");
  const id = cluster.submit("a", { operation: "get", r: "one" });
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  assert.equal(cluster.at("a").node.openRequests, 0);
});

test("get: duplicate responses count as one replica", () => {
  const cluster = clusterWith("x");
  const id = cluster.submit("a", { operation: "get", r: "all" });
  cluster.drop({ kind: "read", to: "c" });
  cluster.deliver({ kind: "read" });
  const [same] = cluster.drop({ kind: "digest-match" });
  for (let copy = 0; copy < 5; copy++) cluster.receive("b", "a", same!.message);
  assert.ok(!cluster.replies.has(id));
  cluster.advance(1000);
  assert.deepEqual(numbersOf(cluster.reply(id)), ["QUORUM_NOT_MET", 3, 2]);
  cluster.finish();
});

test("get: ignores responses from non-replicas", () => {
  const cluster = clusterWith("x", { others: 1 });
  const id = cluster.submit("a", { operation: "get", r: "all" });
  cluster.deliver({ kind: "read", to: "b" });
  const [same] = cluster.drop({ kind: "digest-match" });
  for (const outsider of ["x", "nobody"]) cluster.receive(outsider, "a", same!.message);
  cluster.receive("b", "a", same!.message);
  assert.ok(!cluster.replies.has(id));
  assert.equal(cluster.at("a").eventsOf("message-dropped").length, 2);
  cluster.finish();
});

test("get: sends a speculative read when the first replica does not respond in time", () => {
  const cluster = clusterWith("x", { config: { speculativeReadDelayMs: 20 } });
  const id = cluster.submit("a", { operation: "get" });
  const [first] = cluster.drop({ kind: "read" });
  cluster.advance(19);
  assert.equal(cluster.waiting().length, 0);
  cluster.advance(1);
  const [speculative] = cluster.waiting({ kind: "read" });
  assert.ok(speculative !== undefined && speculative.to !== first!.to);
  assert.deepEqual(
    cluster
      .at("a")
      .eventsOf("speculative-read-sent")
      .map(({ peer }) => peer),
    [speculative.to],
  );
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  cluster.finish();
});

test("get: sends no speculative read after completion or when all replicas were queried", () => {
  const cluster = clusterWith("x");
  cluster.get("a");
  cluster.submit("a", { operation: "get", r: "all" });
  cluster.drop();
  cluster.advance(500);
  assert.deepEqual(cluster.at("a").eventsOf("speculative-read-sent"), []);
  cluster.finish();
});

test("get: immediately queries another replica when one disconnects", () => {
  const cluster = clusterWith("x");
  const id = cluster.submit("a", { operation: "get" });
  const [first] = cluster.drop({ kind: "read" });
  cluster.disconnect("a", first!.to);
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  cluster.finish();
});

test("get: queries exactly one more replica per disconnected replica", () => {
  const cluster = clusterWith("x", { owners: 5 });
  const id = cluster.submit("a", { operation: "get", r: 3 });
  const requested = cluster.drop({ kind: "read" });
  assert.equal(requested.length, 2);
  cluster.disconnect("a", requested[0]!.to);
  assert.equal(cluster.waiting({ kind: "read" }).length, 1);
  cluster.transit.push(requested[1]!);
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  cluster.finish();
});

test("get: fails immediately with needed and got when too few replicas are reachable", () => {
  const cluster = clusterWith("x");
  cluster.disconnect("a", "b");
  cluster.disconnect("a", "c");
  const id = cluster.submit("a", { operation: "get" });
  assert.deepEqual(numbersOf(cluster.reply(id)), ["QUORUM_NOT_MET", 2, 1]);
  assert.equal(cluster.at("a").node.openRequests, 0);
});

test("get: fails immediately when a required replica disconnects", () => {
  const cluster = clusterWith("x");
  const id = cluster.submit("a", { operation: "get", r: "all" });
  cluster.drop();
  cluster.disconnect("a", "c");
  const outcome = cluster.reply(id);
  assert.deepEqual(numbersOf(outcome), ["QUORUM_NOT_MET", 3, 2]);
  assert.equal(outcome?.kind === "failed" && outcome.detail, "only 2 of 3 replicas are available");
  cluster.finish();
});

test("get: a timeout is QUORUM_NOT_MET, not an absent value", () => {
  const cluster = clusterWith("x");
  const id = cluster.submit("a", { operation: "get", timeoutMs: 100 });
  cluster.drop();
  cluster.advance(30);
  cluster.drop();
  cluster.advance(69);
  assert.ok(!cluster.replies.has(id));
  cluster.advance(1);
  assert.deepEqual(numbersOf(cluster.reply(id)), ["QUORUM_NOT_MET", 2, 1]);
  cluster.finish();
});

test("get: honors a timeout shorter than the speculative read delay", () => {
  const cluster = clusterWith("x", { config: { speculativeReadDelayMs: 500 } });
  const id = cluster.submit("a", { operation: "get", timeoutMs: 40 });
  cluster.drop();
  cluster.advance(40);
  assert.equal(kindOrCode(cluster.reply(id)), "QUORUM_NOT_MET");
  cluster.finish();
});

test("rule D9: an unreadable local or remote row does not count as absent", () => {
  for (const damaged of ["a", "b"]) {
    const cluster = clusterWith("x");
    cluster.disconnect("a", "c");
    cluster.at(damaged).damage(KEY);
    assert.deepEqual(numbersOf(cluster.get("a")), ["QUORUM_NOT_MET", 2, 1], damaged);
    cluster.finish();
  }
});

test("get: a local or remote row that cannot be decoded is treated as damaged", () => {
  for (const scrambled of ["a", "b"]) {
    for (const r of [1, 2]) {
      const cluster = clusterWith("x");
      if (scrambled === "a" || r === 2) cluster.at(scrambled).scramble(KEY);
      const outcome = cluster.get("a", { r });
      assert.deepEqual(valuesOf(outcome), ["x"]);
      const bit = scrambled === "a" ? 1 : 2;
      assert.equal(
        receiptOf(outcome).answered & bit,
        0,
        "the damaged row did not count as a response",
      );
      // One response is not enough for a repair, because it might miss an acknowledged write.
      if (r === 1) cluster.get("a", { r: 2 });
      assert.deepEqual(cluster.at(scrambled).values(), ["x"], "the row was repaired");
      cluster.finish();
    }
  }
});

test("get: an unreadable row is not repaired from a replica that missed the write", () => {
  const cluster = new SmallCluster();
  cluster.disconnect("a", "c");
  cluster.disconnect("b", "c");
  assert.equal(kindOrCode(cluster.put("a", "kept")), "stored");
  cluster.connect("a", "c");
  cluster.disconnect("a", "b");
  cluster.at("a").damage(KEY);
  // Only c is reachable, and c missed the write.
  assert.deepEqual(valuesOf(cluster.get("a", { r: 1 })), []);
  assert.ok(cluster.at("a").isDamaged(KEY), "the response of c alone does not repair the row");
  assert.equal(kindOrCode(cluster.get("a", { r: 2 })), "QUORUM_NOT_MET");
  cluster.connect("a", "b");
  assert.deepEqual(valuesOf(cluster.get("a", { r: 2 })), ["kept"]);
  assert.ok(!cluster.at("a").isDamaged(KEY));
  cluster.finish();
});

test("get: equal siblings are returned once, and the context covers them all", () => {
  const cluster = new SmallCluster();
  for (const at of ["a", "b"]) cluster.putSibling(at, "twin");
  const outcome = cluster.get("c");
  assert.deepEqual(valuesOf(outcome), ["twin"]);
  assert.equal(cluster.at("c").record().dots.length, 2);
  cluster.put("c", "next", { context: contextOf(outcome) });
  assert.deepEqual(valuesOf(cluster.get("a")), ["next"]);
  cluster.finish();
});

function clusterWith(text: string, options: ClusterOptions = {}): SmallCluster {
  const cluster = new SmallCluster(options);
  assert.equal(kindOrCode(cluster.put("a", text)), "stored");
  return cluster;
}

function contextOf(outcome: Outcome): Uint8Array {
  return outcome.context;
}

function receiptOf(outcome: Outcome): CoreReceipt {
  assert.ok(outcome.kind !== "failed", kindOrCode(outcome));
  return outcome.receipt;
}

function numbersOf(outcome: Outcome): [code: string, needed: number, got: number] {
  assert.ok(outcome.kind === "failed", outcome.kind);
  return [outcome.code, outcome.needed, outcome.got];
}
