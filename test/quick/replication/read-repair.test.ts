import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import {
  bytesOf,
  KEY,
  SmallCluster,
  valuesOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";

test("read repair: updates a replica that missed a write", () => {
  for (const reader of ["a", "c"]) {
    const cluster = new SmallCluster();
    putWithout(cluster, "c", "x");
    const outcome = cluster.get(reader, { r: "all" });
    assert.deepEqual(valuesOf(outcome), ["x"]);
    assert.ok(
      outcome.kind === "found" && outcome.receipt.stored === 0b011,
      "c did not have the value at the time of the read",
    );
    assert.deepEqual(cluster.at("c").values(), ["x"]);
    assert.deepEqual(cluster.at(reader).eventsOf("read-repaired"), [
      { kind: "read-repaired", key: KEY, target: "c", late: false },
    ]);
    assertAgreed(cluster);
  }
});

test("read repair: merges replicas that each missed a different write", () => {
  const cluster = new SmallCluster();
  putWithout(cluster, "c", "one");
  const id = cluster.submit("c", { operation: "put", value: bytesOf("two"), w: 1 });
  cluster.drop({ kind: "write" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  assert.deepEqual(valuesOf(cluster.get("b", { r: "all" })).sort(), ["one", "two"]);
  assertAgreed(cluster);
});

test("read repair: repairs a replica that responds after the read has completed", () => {
  const cluster = new SmallCluster();
  putWithout(cluster, "c", "x");
  const { id, late } = readWithLate(cluster, "c");
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  assert.deepEqual(cluster.at("c").values(), []);
  cluster.transit.push(...late);
  cluster.run();
  assert.deepEqual(cluster.at("c").values(), ["x"]);
  assert.ok(
    cluster
      .at("a")
      .eventsOf("read-repaired")
      .every((event) => event.late),
  );
  assertAgreed(cluster);
});

test("read repair: a newer late response repairs the earlier responders, including the coordinator", () => {
  const cluster = new SmallCluster();
  const put = cluster.submit("c", { operation: "put", value: bytesOf("x"), w: 1 });
  cluster.drop({ kind: "write" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(put)), "stored");
  const { id, late } = readWithLate(cluster, "c");
  assert.equal(kindOrCode(cluster.reply(id)), "not-found");
  cluster.transit.push(...late);
  cluster.run();
  assertAgreed(cluster);
  assert.deepEqual(cluster.at("a").values(), ["x"]);
});

test("read repair: repairs a late replica that matched the coordinator's stale row", () => {
  const cluster = new SmallCluster();
  // Only b has the value. a reads b promptly, and c, which is as empty as a, late.
  const put = cluster.submit("b", { operation: "put", value: bytesOf("x"), w: 1 });
  cluster.drop({ kind: "write" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(put)), "stored");
  const { id, late } = readWithLate(cluster, "c");
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  assert.ok(late.every(({ message }) => message.kind === "read"));
  cluster.transit.push(...late);
  cluster.run();
  assertAgreed(cluster);
});

test("read repair: propagates a delete and does not resurrect the value", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "x");
  const id = cluster.submit("a", { operation: "delete", context: cluster.get("a").context });
  cluster.drop({ kind: "write", to: "c" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "deleted");
  assert.deepEqual(cluster.at("c").values(), ["x"]);
  assert.equal(kindOrCode(cluster.get("c", { r: "all" })), "not-found");
  assertAgreed(cluster);
});

test("read repair: repairs a damaged row on any replica", () => {
  for (const damaged of ["a", "b", "c"]) {
    const cluster = new SmallCluster();
    cluster.put("b", "x");
    cluster.at(damaged).damage(KEY);
    assert.deepEqual(valuesOf(cluster.get("a", { r: 2 })), ["x"], damaged);
    if (cluster.at(damaged).isDamaged(KEY)) cluster.get(damaged);
    assert.deepEqual(cluster.at(damaged).values(), ["x"], damaged);
    assert.equal(kindOrCode(cluster.put(damaged, "y", { w: 3 })), "stored");
    assertAgreed(cluster);
  }
});

test("read repair: repairs a damaged row whose replica responds late", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "x");
  cluster.at("c").damage(KEY);
  const { id, late } = readWithLate(cluster, "c");
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
  cluster.transit.push(...late);
  cluster.run();
  assert.deepEqual(cluster.at("c").values(), ["x"]);
  assertAgreed(cluster);
});

test("read repair: a late or duplicate repair does not affect newer writes", () => {
  const cluster = new SmallCluster();
  putWithout(cluster, "c", "old");
  cluster.submit("a", { operation: "get", r: "all" });
  cluster.deliver({ kind: "read" });
  cluster.deliver();
  const repairs = cluster.drop({ kind: "read-repair" });
  assert.equal(repairs.length, 1);
  cluster.run();
  cluster.put("b", "new");
  cluster.transit.push(...repairs, ...repairs);
  cluster.run();
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(), ["new"]);
  assertAgreed(cluster);
});

/** Runs a put that one replica misses. */
function putWithout(cluster: SmallCluster, without: string, text: string): void {
  const id = cluster.submit("a", { operation: "put", value: bytesOf(text) });
  cluster.drop({ kind: "write", to: without });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  cluster.advance(2000);
}

/**
 * Runs a read on `a` that queries all three replicas, and holds back the request to one of them.
 */
function readWithLate(
  cluster: SmallCluster,
  lateOwner: string,
): { id: number; late: ReturnType<SmallCluster["drop"]> } {
  const id = cluster.submit("a", { operation: "get", r: 2 });
  const held = cluster.drop({ kind: "read" });
  cluster.advance(20);
  held.push(...cluster.drop({ kind: "read" }));
  const late = held.filter(({ to }) => to === lateOwner);
  assert.equal(late.length, 1);
  cluster.transit.push(...held.filter(({ to }) => to !== lateOwner));
  cluster.run();
  return { id, late };
}

function assertAgreed(cluster: SmallCluster): void {
  cluster.finish();
  const records = ["a", "b", "c"].map((name) => encodeRecord(cluster.at(name).record()));
  assert.deepEqual(records[1], records[0]);
  assert.deepEqual(records[2], records[0]);
}
