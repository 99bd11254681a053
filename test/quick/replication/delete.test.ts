import assert from "node:assert/strict";
import { test } from "node:test";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import {
  bytesOf,
  KEY,
  SmallCluster,
  valuesOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";

test("delete: without a context, removes all values and reports that the key existed", () => {
  const cluster = clusterWith("x");
  assert.deepEqual(deletedBy(cluster.delete("b")), { existed: true, held: 0b011, needed: 2 });
  for (const name of "abc") {
    assert.equal(kindOrCode(cluster.get(name)), "not-found");
    assert.ok(cluster.at(name).record().isTombstone);
  }
  cluster.finish();
});

test("delete: stores nothing for a key that never existed", () => {
  const cluster = new SmallCluster();
  const { existed } = deletedBy(cluster.delete("a"));
  assert.equal(existed, false);
  for (const name of "abc") assert.equal(cluster.at(name).record().context.length, 0);
  cluster.finish();
});

test("delete: with a context, removes exactly the values that it covers", () => {
  const cluster = clusterWith("seen");
  const { context } = cluster.get("a");
  cluster.putSibling("b", "unseen");
  assert.equal(deletedBy(cluster.delete("c", { context })).existed, true);
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(), ["unseen"]);
  cluster.finish();
});

test("delete: a concurrent put survives", () => {
  const cluster = clusterWith("old");
  const { context } = cluster.get("a");
  cluster.submit("a", { operation: "delete", context });
  cluster.submit("b", { operation: "put", value: bytesOf("new"), context });
  cluster.run();
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(), ["new"]);
  cluster.finish();
});

test("delete: a later put through any replica recreates the key", () => {
  const cluster = clusterWith("old");
  for (const name of "abc") {
    cluster.delete(name);
    assert.equal(kindOrCode(cluster.put(name, `new at ${name}`)), "stored");
    assert.deepEqual(valuesOf(cluster.get("b")), [`new at ${name}`]);
  }
  cluster.finish();
});

test("delete: without a context, also removes values that the coordinator lacks", () => {
  const cluster = new SmallCluster();
  const id = cluster.submit("a", { operation: "put", value: bytesOf("x") });
  cluster.drop({ kind: "write", to: "c" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  assert.equal(deletedBy(cluster.delete("c")).existed, true);
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(), []);
  cluster.finish();
});

test("delete: an earlier write that arrives late stays deleted", () => {
  const cluster = new SmallCluster();
  cluster.submit("a", { operation: "put", value: bytesOf("x") });
  const late = cluster.drop({ kind: "write", to: "c" });
  cluster.run();
  cluster.delete("b");
  cluster.transit.push(...late);
  cluster.run();
  assert.deepEqual(cluster.at("c").values(), []);
  cluster.finish();
});

test("delete: is stored on W replicas when acknowledged, even if the key was already deleted", () => {
  // The first delete reaches only its coordinator and is not acknowledged.
  const cluster = clusterWith("x");
  const first = cluster.submit("a", { operation: "delete", context: cluster.get("a").context });
  cluster.drop({ kind: "write" });
  cluster.run();
  cluster.advance(2000);
  assert.equal(kindOrCode(cluster.reply(first)), "OUTCOME_UNKNOWN");
  // The second delete sees that tombstone and is acknowledged.
  const second = cluster.submit("a", { operation: "delete" });
  cluster.deliver({ kind: "read" });
  cluster.deliver();
  cluster.drop({ kind: "read-repair" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(second)), "deleted");
  const holders = ["a", "b", "c"].filter((name) => cluster.at(name).record().isTombstone);
  assert.ok(holders.length >= 2, `stored on ${holders.join()}`);
  // The coordinator becomes unreachable, and the other two still see the key as deleted.
  cluster.disconnect("a", "b");
  cluster.disconnect("a", "c");
  assert.equal(kindOrCode(cluster.get("b")), "not-found");
  cluster.finish();
});

test("delete: is not acknowledged based on a tombstone that is not durable yet", () => {
  const cluster = clusterWith("x");
  const { context } = cluster.get("a");
  for (const name of "abc") cluster.at(name).isDiskHeld = true;
  const first = cluster.submit("a", { operation: "delete", context });
  cluster.run();
  const second = cluster.submit("b", { operation: "delete" });
  cluster.run();
  assert.ok(!cluster.replies.has(first) && !cluster.replies.has(second));
  for (const name of "abc") cluster.at(name).isDiskHeld = false;
  cluster.run();
  assert.deepEqual(
    [first, second].map((id) => kindOrCode(cluster.reply(id))),
    ["deleted", "deleted"],
  );
  cluster.finish();
});

test("delete: a late response to the read does not count as an acknowledgment", () => {
  const cluster = clusterWith("x");
  const id = cluster.submit("a", { operation: "delete" });
  cluster.deliver({ to: "b" });
  const late = cluster.drop({ from: "b" });
  assert.equal(late.length, 1);
  while (cluster.waiting({ to: "c" }).length === 0) cluster.advance(10);
  cluster.deliver({ to: "c" });
  cluster.deliver({ from: "c" });
  cluster.complete();
  assert.equal(cluster.waiting({ kind: "write" }).length, 2);
  for (const { message } of late) cluster.receive("b", "a", message);
  assert.ok(!cluster.replies.has(id), "only the coordinator has stored the delete");
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "deleted");
  cluster.finish();
});

test("delete: deletes nothing when too few replicas are reachable", () => {
  const cluster = clusterWith("x");
  cluster.disconnect("a", "b");
  cluster.disconnect("a", "c");
  const { context } = cluster.get("b");
  for (const options of [{}, { context }]) {
    const rejected = cluster.delete("a", options);
    assert.deepEqual(numbersOf(rejected), ["QUORUM_NOT_MET", 2, 1]);
  }
  assert.deepEqual(cluster.at("a").values(), ["x"]);
  cluster.finish();
});

test("delete: a timeout is QUORUM_NOT_MET in the read phase and OUTCOME_UNKNOWN in the write phase", () => {
  const cluster = clusterWith("x");
  const reading = cluster.submit("a", { operation: "delete", timeoutMs: 100 });
  cluster.drop();
  cluster.advance(20);
  cluster.drop();
  cluster.advance(80);
  assert.deepEqual(numbersOf(cluster.reply(reading)), ["QUORUM_NOT_MET", 2, 1]);
  assert.deepEqual(cluster.at("a").values(), ["x"], "nothing was deleted");
  const writing = cluster.submit("a", { operation: "delete", timeoutMs: 100 });
  cluster.deliver({ kind: "read" });
  cluster.deliver({ kind: "digest-match" });
  cluster.complete();
  cluster.drop();
  cluster.advance(100);
  assert.deepEqual(numbersOf(cluster.reply(writing)), ["OUTCOME_UNKNOWN", 2, 1]);
  cluster.finish();
});

test("delete: queries other replicas when the first does not respond in time", () => {
  const cluster = clusterWith("x");
  const id = cluster.submit("a", { operation: "delete" });
  cluster.drop({ kind: "read" });
  cluster.advance(20);
  cluster.run();
  assert.equal(deletedBy(cluster.reply(id)).existed, true);
  cluster.finish();
});

test("delete: fails immediately when a required replica disconnects during the write", () => {
  const cluster = clusterWith("x");
  const { context } = cluster.get("a");
  const id = cluster.submit("a", { operation: "delete", context, w: "all" });
  cluster.acceptWrites("b");
  cluster.disconnect("a", "c");
  assert.equal(kindOrCode(cluster.reply(id)), "OUTCOME_UNKNOWN");
  cluster.finish();
});

test("delete: duplicate acknowledgments count as one replica", () => {
  const cluster = clusterWith("x");
  const id = cluster.submit("a", { operation: "delete", w: 3, context: cluster.get("a").context });
  cluster.drop({ kind: "write", to: "c" });
  cluster.deliver();
  cluster.complete();
  const [written] = cluster.drop({ kind: "write-ack" });
  for (let copy = 0; copy < 4; copy++) cluster.receive("b", "a", written!.message);
  assert.ok(!cluster.replies.has(id));
  cluster.finish();
  assert.equal(kindOrCode(cluster.reply(id)), "OUTCOME_UNKNOWN");
});

test("delete: succeeds despite a damaged local or remote row if W other replicas store it", () => {
  for (const damaged of ["a", "b"]) {
    for (const withContext of [false, true]) {
      const cluster = clusterWith("x");
      const options = withContext ? { context: cluster.get("a").context } : {};
      cluster.at(damaged).damage(KEY);
      assert.equal(
        kindOrCode(cluster.delete("a", options)),
        "deleted",
        `${damaged} ${withContext}`,
      );
      assert.equal(kindOrCode(cluster.get("c")), "not-found");
      cluster.finish();
    }
  }
});

test("delete: a replica with a full disk does not count toward W", () => {
  const cluster = clusterWith("x");
  for (const full of ["a", "b"]) cluster.at(full).disk = "full";
  assert.equal(kindOrCode(cluster.delete("a")), "OUTCOME_UNKNOWN");
  cluster.finish();
});

function clusterWith(text: string): SmallCluster {
  const cluster = new SmallCluster();
  assert.equal(kindOrCode(cluster.put("a", text)), "stored");
  return cluster;
}

function deletedBy(outcome: Outcome): { existed: boolean; held: number; needed: number } {
  assert.ok(outcome.kind === "deleted", kindOrCode(outcome));
  return { existed: outcome.existed, held: outcome.receipt.stored, needed: outcome.receipt.needed };
}

function numbersOf(outcome: Outcome): [code: string, needed: number, got: number] {
  assert.ok(outcome.kind === "failed", outcome.kind);
  return [outcome.code, outcome.needed, outcome.got];
}
