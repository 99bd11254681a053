/** Session requests: which replicas count, and when a read waits for a write-back. */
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

const SESSION = { session: true } as const;

/** Returns a cluster in which only `a` has the value. */
function heldByOne(text = "x"): SmallCluster {
  const cluster = new SmallCluster();
  const id = cluster.submit("a", { operation: "put", value: bytesOf(text), w: 1 });
  cluster.drop({ kind: "write" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  return cluster;
}

function numbersOf(outcome: Outcome): readonly unknown[] {
  assert.ok(outcome.kind === "failed", outcome.kind);
  return [outcome.code, outcome.needed, outcome.got];
}

function heldIn(outcome: Outcome): number {
  assert.ok(outcome.kind === "found" || outcome.kind === "not-found");
  return outcome.receipt.stored;
}

test("session: a read completes without a write-back when the replicas agree", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "x");
  const id = cluster.submit("a", { operation: "get", ...SESSION });
  cluster.deliver({ kind: "read" });
  assert.equal(cluster.waiting({ kind: "digest-match" }).length, 1);
  cluster.deliver();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  assert.equal(cluster.waiting({ kind: "write" }).length, 0);
  cluster.finish();
});

test("session: a missing key is not-found without a write-back", () => {
  const cluster = new SmallCluster();
  assert.equal(kindOrCode(cluster.get("a", SESSION)), "not-found");
  assert.equal(cluster.at("a").eventsOf("read-written-back").length, 0);
});

test("session: a value on one replica is returned only after a majority has stored it durably", () => {
  const cluster = heldByOne();
  cluster.at("b").isDiskHeld = true;
  cluster.at("c").isDiskHeld = true;
  const id = cluster.submit("a", { operation: "get", ...SESSION });
  const requested = cluster.waiting({ kind: "read" })[0]!.to;
  cluster.run();
  assert.ok(!cluster.replies.has(id), "the write-back is not durable yet");
  assert.deepEqual(cluster.at("a").eventsOf("read-written-back"), [
    { kind: "read-written-back", key: KEY, target: requested },
  ]);
  cluster.at(requested).isDiskHeld = false;
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  assert.equal(heldIn(cluster.reply(id)), requested === "b" ? 0b011 : 0b101);
  // The write-back target does not also receive a read repair.
  assert.equal(cluster.at("a").eventsOf("read-repaired").length, 0);
  cluster.at("b").isDiskHeld = false;
  cluster.at("c").isDiskHeld = false;
  cluster.finish();
});

test("session: a coordinator that lacks the value also waits for its own disk", () => {
  const cluster = heldByOne();
  cluster.at("b").isDiskHeld = true;
  cluster.disconnect("b", "c");
  const id = cluster.submit("b", { operation: "get", ...SESSION });
  cluster.run();
  assert.ok(!cluster.replies.has(id));
  cluster.at("b").isDiskHeld = false;
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  assert.equal(heldIn(cluster.reply(id)), 0b011);
});

test("session: divergent replicas all receive the merged result", () => {
  const cluster = heldByOne("one");
  const id = cluster.submit("b", { operation: "put", value: bytesOf("two"), w: 1 });
  cluster.drop({ kind: "write" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  cluster.disconnect("a", "c");
  assert.deepEqual(valuesOf(cluster.get("a", SESSION)).sort(), ["one", "two"]);
  for (const owner of ["a", "b"]) {
    assert.deepEqual(cluster.at(owner).values().sort(), ["one", "two"], owner);
  }
});

test("session: a write-back moves to another replica if the first is lost, slow or full", () => {
  for (const fault of ["lost", "silent", "full"] as const) {
    const cluster = heldByOne();
    const id = cluster.submit("a", { operation: "get", ...SESSION });
    cluster.deliver({ kind: "read" });
    const responder = cluster.waiting({ kind: "read-response" })[0]!.from;
    if (fault === "full") cluster.at(responder).disk = "full";
    cluster.deliver({ kind: "read-response" });
    if (fault === "lost") cluster.disconnect("a", responder);
    if (fault === "silent") {
      cluster.drop({ kind: "write" });
      cluster.advance(200);
    }
    cluster.run();
    assert.deepEqual(valuesOf(cluster.reply(id)), ["x"], fault);
    assert.equal(heldIn(cluster.reply(id)), responder === "b" ? 0b101 : 0b011, fault);
  }
});

test("session: a read fails with needed and got when too few replicas can store the value", () => {
  const cluster = heldByOne();
  for (const owner of ["b", "c"]) cluster.at(owner).disk = "full";
  const outcome = cluster.get("a", SESSION);
  assert.deepEqual(numbersOf(outcome), ["QUORUM_NOT_MET", 2, 1]);
});

test("session: a write-back that times out is QUORUM_NOT_MET", () => {
  const cluster = heldByOne();
  const id = cluster.submit("a", { operation: "get", timeoutMs: 500, ...SESSION });
  cluster.deliver({ kind: "read" });
  cluster.deliver({ kind: "read-response" });
  for (let ms = 0; ms < 500; ms++) {
    cluster.drop({ kind: "write" });
    cluster.advance(1);
  }
  assert.deepEqual(numbersOf(cluster.reply(id)), ["QUORUM_NOT_MET", 2, 1]);
});

test("session: a replica with an unreadable row counts for neither the read nor the write-back", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "x");
  cluster.at("b").damage(KEY);
  cluster.disconnect("a", "c");
  const outcome = cluster.get("a", SESSION);
  assert.deepEqual(numbersOf(outcome), ["QUORUM_NOT_MET", 2, 1]);
});

test("session: a level below a majority is raised, and a higher level is unchanged", () => {
  const cluster = new SmallCluster({ config: { r: "one", w: "one" } });
  for (const [level, needed] of [
    ["default", 2],
    ["one", 2],
    [2, 2],
    ["all", 3],
  ] as const) {
    const stored = cluster.put("a", "x", { w: level, ...SESSION });
    assert.equal(stored.kind === "stored" && stored.receipt.needed, needed, `${level}`);
    const found = cluster.get("b", { r: level, ...SESSION });
    assert.equal(found.kind === "found" && found.receipt.needed, needed, `${level}`);
    const gone = cluster.delete("c", { r: level, w: level, ...SESSION });
    assert.equal(gone.kind === "deleted" && gone.receipt.needed, needed, `${level}`);
  }
});

test("session: fallbacks do not count", () => {
  const sloppy = { hintBytesMax: 1e6, hintBytesPerTargetMax: 1e6 } as const;
  const cluster = new SmallCluster({ others: 2, config: sloppy });
  cluster.put("a", "x");
  for (const owner of ["b", "c"]) cluster.disconnect("a", owner);
  assert.deepEqual(valuesOf(cluster.get("a", { r: 1 })), ["x"]);
  assert.equal(kindOrCode(cluster.put("a", "y")), "stored", "an ordinary put uses fallbacks");
  assert.deepEqual(numbersOf(cluster.put("a", "z", SESSION)), ["QUORUM_NOT_MET", 2, 1]);
  assert.deepEqual(numbersOf(cluster.get("a", SESSION)), ["QUORUM_NOT_MET", 2, 1]);
  assert.deepEqual(numbersOf(cluster.delete("a", SESSION)), ["QUORUM_NOT_MET", 2, 1]);
});

test("session: a forwarded read also writes back", () => {
  const cluster = new SmallCluster({ others: 1 });
  const id = cluster.submit("a", { operation: "put", value: bytesOf("x"), w: 1 });
  cluster.drop({ kind: "write" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  const outcome = cluster.get("x", SESSION);
  assert.deepEqual(valuesOf(outcome), ["x"]);
  assert.ok(outcome.kind === "found" && outcome.receipt.coordinator !== "x");
  assert.equal(cluster.at(outcome.receipt.coordinator).eventsOf("read-written-back").length, 1);
});

test("session: a later read sees at least as much as an earlier one, through any replica", () => {
  for (const [reader, down] of [
    ["b", "c"],
    ["c", "b"],
  ] as const) {
    const cluster = heldByOne();
    assert.deepEqual(valuesOf(cluster.get(reader, SESSION)), ["x"]);
    // The replica that took the write becomes unreachable before any other repair happens.
    cluster.drop();
    cluster.disconnect("a", reader);
    cluster.disconnect("a", down);
    assert.deepEqual(valuesOf(cluster.get(down, SESSION)), ["x"]);
  }
});
