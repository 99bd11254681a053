import assert from "node:assert/strict";
import { test } from "node:test";
import { callOf } from "#src/core/commands/command.ts";
import { commandNamed } from "#src/core/commands/table.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import { CONFLICT_RULES } from "#src/core/model/buckets/catalogue.ts";
import {
  bytesOf,
  KEY,
  SmallCluster,
  valuesOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";

test("put: a stored value is readable through every replica, under each conflict rule", () => {
  for (const conflicts of CONFLICT_RULES) {
    const cluster = new SmallCluster({ bucket: { conflicts } });
    assert.equal(kindOrCode(cluster.put("a", "one")), "stored");
    for (const name of ["a", "b", "c"]) {
      assert.deepEqual(valuesOf(cluster.get(name)), ["one"]);
      assert.deepEqual(cluster.at(name).values(), ["one"]);
    }
    cluster.finish();
  }
});

test("put: works with every replica count and level", () => {
  for (let owners = 1; owners <= 5; owners++) {
    for (let level = 1; level <= owners; level++) {
      const cluster = new SmallCluster({ owners });
      const stored = cluster.put("a", "one", { w: level });
      assert.equal(stored.kind === "stored" && stored.receipt.needed, level);
      const last = "abcde"[owners - 1]!;
      assert.deepEqual(valuesOf(cluster.get(last, { r: owners + 1 - level })), ["one"]);
      cluster.finish();
    }
  }
});

test("put: 200 blind puts leave one value, through one coordinator or several", () => {
  for (const coordinators of ["a", "abc"]) {
    const cluster = new SmallCluster();
    for (let count = 0; count < 200; count++) {
      const at = coordinators[count % coordinators.length]!;
      assert.equal(kindOrCode(cluster.put(at, `value ${count}`)), "stored");
    }
    assert.deepEqual(valuesOf(cluster.get("b")), ["value 199"]);
    assert.equal(cluster.at("c").record().dots.length, 1);
    cluster.finish();
  }
});

test("put: a replica that misses blind puts holds at most one value per coordinator", () => {
  const cluster = new SmallCluster();
  for (let count = 0; count < 100; count++) {
    const at = "abc"[count % 3]!;
    cluster.submit(at, { operation: "put", value: bytesOf(`${count}`) });
    cluster.complete();
    // One of the three replicas misses each write.
    cluster.drop({ kind: "write", to: "abc"[(count + 2) % 3]! });
    cluster.run();
    for (const name of "abc") assert.ok(cluster.at(name).values().length <= 3);
  }
  assert.ok(valuesOf(cluster.get("a", { r: "all" })).includes("99"));
  cluster.finish();
});

test("put: the second commit of a put keeps an increment that has seen its value", () => {
  const cluster = new SmallCluster();
  cluster.putWithoutA("100");
  const put = cluster.submit("a", { operation: "put", value: bytesOf("5"), w: 3, wallMs: 1e6 });
  const held = cluster.drop({ kind: "write", to: "c" });
  const body = callOf(commandNamed("incr")!, []);
  assert.equal(kindOrCode(cluster.do("a", { operation: "mutate", body })), "reply");
  assert.ok(!cluster.replies.has(put));
  cluster.transit.push(...held);
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(put)), "stored");
  assert.deepEqual(valuesOf(cluster.get("b")), ["6"]);
  cluster.finish();
});

test("put: blind puts in a siblings bucket are concurrent, and none is lost", () => {
  const cluster = new SmallCluster({ bucket: { conflicts: "siblings" } });
  for (let count = 0; count < 10; count++) cluster.put("abc"[count % 3]!, `${count}`);
  const expected = Array.from({ length: 10 }, (_, index) => `${index}`);
  assert.deepEqual(valuesOf(cluster.get("b")).sort(), expected);
  cluster.finish();
});

test("put: two puts with the same context become siblings, and a put that saw both replaces them", () => {
  for (const conflicts of CONFLICT_RULES) {
    const cluster = new SmallCluster({ bucket: { conflicts } });
    const first = contextOf(cluster.put("a", "first"));
    cluster.put("a", "left", { context: first });
    cluster.put("b", "right", { context: first });
    const both = cluster.get("c");
    assert.deepEqual(valuesOf(both).sort(), ["left", "right"]);
    cluster.put("c", "both", { context: contextOf(both) });
    for (const name of "abc") assert.deepEqual(cluster.at(name).values(), ["both"]);
    cluster.finish();
  }
});

test("put: every replica returns concurrent values with the newest first", () => {
  const cluster = new SmallCluster();
  for (const [at, text, wallMs] of [
    ["a", "late", 9000],
    ["b", "early", 8000],
  ] as const) {
    cluster.submit(at, { operation: "put", value: bytesOf(text), wallMs, w: 1 });
  }
  cluster.run();
  for (const name of "abc") {
    assert.equal(cluster.at(name).record().dots.length, 2);
    assert.deepEqual(valuesOf(cluster.get(name)), ["late", "early"]);
  }
  cluster.put("b", "next", { wallMs: 10 });
  assert.deepEqual(valuesOf(cluster.get("a")), ["next"], "both are replaced");
  assert.equal(cluster.at("c").record().dots.length, 1);
  cluster.finish();
});

test("put: a value with a timestamp far in the future can still be overwritten", () => {
  for (const conflicts of CONFLICT_RULES) {
    const cluster = new SmallCluster({ bucket: { conflicts } });
    const stored = cluster.put("a", "from the future", { wallMs: 2 ** 47 });
    cluster.put("b", "now", { wallMs: 1000, context: contextOf(stored) });
    assert.deepEqual(valuesOf(cluster.get("c")), ["now"]);
    cluster.finish();
  }
});

test("put: the returned context is sufficient for the client's next put", () => {
  const cluster = new SmallCluster();
  let context = contextOf(cluster.put("a", "0"));
  for (let count = 1; count < 20; count++) {
    context = contextOf(cluster.put("abc"[count % 3]!, `${count}`, { context }));
  }
  assert.deepEqual(valuesOf(cluster.get("a")), ["19"]);
  cluster.finish();
});

test("put: the context of a blind put in a siblings bucket covers only that put", () => {
  const cluster = new SmallCluster({ bucket: { conflicts: "siblings" } });
  cluster.put("a", "theirs");
  const mine = contextOf(cluster.put("a", "mine"));
  cluster.put("b", "mine again", { context: mine });
  assert.deepEqual(valuesOf(cluster.get("c")).sort(), ["mine again", "theirs"]);
  cluster.finish();
});

test("put: an empty value is stored and returned", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "");
  assert.deepEqual(valuesOf(cluster.get("b")), [""]);
  cluster.finish();
});

test("rule D18: a put is acknowledged only when W distinct replicas have stored it durably", () => {
  const cluster = new SmallCluster();
  const id = cluster.submit("a", { operation: "put", value: bytesOf("x"), w: 2 });
  const [toB] = cluster.drop({ kind: "write", to: "b" });
  cluster.drop({ kind: "write", to: "c" });
  for (const member of cluster.members.values()) member.isDiskHeld = true;
  cluster.run();
  cluster.transit.push(toB!);
  cluster.run();
  cluster.at("b").isDiskHeld = false;
  cluster.run();
  assert.ok(!cluster.replies.has(id), "the coordinator's disk write has not completed");
  cluster.at("a").isDiskHeld = false;
  cluster.complete();
  const stored = cluster.reply(id);
  assert.equal(stored.kind, "stored");
  assert.deepEqual(stored.kind === "stored" && stored.receipt, {
    coordinator: "a",
    epoch: 1,
    needed: 2,
    answered: 0b011,
    stored: 0b011,
    hinted: 0,
    siblings: 1,
  });
  cluster.finish();
});

test("rule D13: duplicate acknowledgments count as one replica", () => {
  const cluster = new SmallCluster();
  const id = cluster.submit("a", { operation: "put", value: bytesOf("x"), w: 3 });
  cluster.drop({ kind: "write", to: "c" });
  cluster.deliver();
  cluster.complete();
  const [written] = cluster.drop({ kind: "write-ack", from: "b" });
  for (let copy = 0; copy < 5; copy++) cluster.receive("b", "a", written!.message);
  assert.ok(!cluster.replies.has(id));
  cluster.advance(2000);
  assert.equal(kindOrCode(cluster.reply(id)), "OUTCOME_UNKNOWN");
  cluster.finish();
});

test("put: a duplicated write is stored once", () => {
  const cluster = new SmallCluster();
  cluster.submit("a", { operation: "put", value: bytesOf("x") });
  const [write] = cluster.waiting({ kind: "write", to: "b" });
  cluster.transit.push(write!, write!);
  cluster.run();
  assert.equal(cluster.at("b").record().dots.length, 1);
  assert.deepEqual(valuesOf(cluster.get("b")), ["x"]);
  cluster.finish();
});

test("put: stores nothing when too few replicas are reachable", () => {
  const cluster = new SmallCluster();
  cluster.disconnect("a", "b");
  cluster.disconnect("a", "c");
  const rejected = cluster.put("a", "x");
  assert.deepEqual(numbersOf(rejected), ["QUORUM_NOT_MET", 2, 1]);
  for (const name of "abc") assert.equal(cluster.at(name).record().context.length, 0);
  assert.equal(kindOrCode(cluster.put("a", "x", { w: 1 })), "stored");
  cluster.finish();
});

test("rule D19: a timeout after sending is OUTCOME_UNKNOWN, and the write may have taken effect", () => {
  const cluster = new SmallCluster();
  const id = cluster.submit("a", { operation: "put", value: bytesOf("x"), timeoutMs: 300 });
  cluster.deliver({ kind: "write", to: "b" });
  cluster.complete();
  cluster.drop({});
  cluster.advance(299);
  assert.ok(!cluster.replies.has(id));
  cluster.advance(1);
  assert.deepEqual(numbersOf(cluster.reply(id)), ["OUTCOME_UNKNOWN", 2, 1]);
  cluster.advance(1_000);
  assert.deepEqual(valuesOf(cluster.get("b")), ["x"]);
  cluster.finish();
});

test("put: fails immediately when a required replica disconnects", () => {
  const cluster = new SmallCluster();
  const id = cluster.submit("a", { operation: "put", value: bytesOf("x"), w: "all" });
  cluster.at("a").complete();
  cluster.acceptWrites("b");
  cluster.disconnect("a", "c");
  assert.deepEqual(numbersOf(cluster.reply(id)), ["OUTCOME_UNKNOWN", 3, 2]);
  cluster.finish();
});

test("put: an acknowledgment from a replica considered disconnected counts", () => {
  const cluster = new SmallCluster();
  const id = cluster.submit("a", { operation: "put", value: bytesOf("x"), w: 2 });
  cluster.deliver({ kind: "write" });
  cluster.at("b").complete();
  const [written] = cluster.drop({ kind: "write-ack", from: "b" });
  cluster.disconnect("a", "b");
  cluster.receive("b", "a", written!.message);
  assert.ok(!cluster.replies.has(id));
  cluster.at("a").complete();
  assert.deepEqual(cluster.at("a").values(), ["x"]);
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  cluster.finish();
});

test("put: a local or remote replica with a full disk does not count toward W", () => {
  for (const [full, w, expected] of [
    ["a", 2, "stored"],
    ["a", 3, "OUTCOME_UNKNOWN"],
    ["b", 2, "stored"],
    ["b", 3, "OUTCOME_UNKNOWN"],
  ] as const) {
    const cluster = new SmallCluster();
    cluster.at(full).disk = "full";
    assert.equal(kindOrCode(cluster.put("a", "x", { w })), expected, `${full} ${w}`);
    assert.deepEqual(cluster.at(full).values(), []);
    cluster.finish();
  }
});

test("put: a replica with an unreadable row rejects the puts of another coordinator", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "old");
  cluster.at("a").damage(KEY);
  assert.equal(kindOrCode(cluster.put("b", "new")), "stored");
  assert.equal(kindOrCode(cluster.put("b", "newer", { w: "all" })), "OUTCOME_UNKNOWN");
  cluster.finish();
});

function contextOf(outcome: Outcome): Uint8Array {
  assert.ok(outcome.kind !== "failed", kindOrCode(outcome));
  return outcome.context;
}

function numbersOf(outcome: Outcome): [code: string, needed: number, got: number] {
  assert.ok(outcome.kind === "failed");
  return [outcome.code, outcome.needed, outcome.got];
}

test("rule D3: a coordinator whose disk was full never reuses a dot", (t) => {
  keepFullCoordinator(t);
  const cluster = new SmallCluster();
  assert.equal(kindOrCode(cluster.put("a", "before")), "stored");
  cluster.at("a").disk = "full";
  assert.equal(kindOrCode(cluster.put("a", "while full")), "stored");
  cluster.at("a").disk = "durable";
  assert.equal(kindOrCode(cluster.put("a", "after", { w: "all" })), "stored");
  const dots = cluster.at("a").eventsOf("dot-minted");
  const names = dots.map(({ high, low, epoch, n }) => `${high} ${low} ${epoch} ${n}`);
  // The row on a never saw the second write, so the third one meets it and commits twice.
  assert.deepEqual([names.length, new Set(names).size], [4, 4]);
  assert.deepEqual(valuesOf(cluster.get("a", { r: "all" })), ["after"]);
  cluster.finish();
});

test("put: each replica coordinates its own requests", () => {
  const cluster = new SmallCluster();
  for (const at of "abc") {
    for (const outcome of [cluster.put(at, at), cluster.get(at)]) {
      assert.equal(outcome.kind !== "failed" && outcome.receipt.coordinator, at);
    }
  }
  cluster.finish();
});
