/** A healthy cluster collects every tombstone and expired value, whatever has happened before. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import { GcEpochs } from "#src/core/repair/tombstone-gc/gc-epochs.ts";
import { watchBytes } from "#src/core/repair/tombstone-gc/messages.ts";
import { gcLayout, K, L, SteppedGc } from "../../support/scenarios/stepped-gc.ts";

/** A round of tombstones takes two GC epochs. This is far below the timeout of a round. */
const ROUND_MS = 15_000;

/** Returns a cluster that has finished its first scan, and has no rows. */
function idleCluster(): SteppedGc {
  const cluster = new SteppedGc("value");
  cluster.runFor(3_000);
  for (const { disk } of cluster.members) disk.rows.clear();
  return cluster;
}

function deleteKeys(cluster: SteppedGc, count: number, length = 4): void {
  for (let n = 0; n < count; n++) {
    const key = keyOf("b", String(n).padStart(length, "0"));
    for (const owner of [cluster.a, cluster.b]) owner.write(key, "tombstone");
  }
}

function assertCollectsAll(cluster: SteppedGc, ms = ROUND_MS): void {
  cluster.runFor(ms);
  assert.equal(cluster.left, "");
}

test("gc progress: any number of rounds wait for the same two GC epochs", () => {
  const cluster = idleCluster();
  Object.assign(cluster.config, { keysMax: 1 });
  deleteKeys(cluster, 20);
  cluster.runFor(ROUND_MS);
  assert.equal(cluster.a.disk.rows.size, 0);
});

test("gc progress: long keys are divided into rounds that fit into the smallest frame", () => {
  const cluster = idleCluster();
  deleteKeys(cluster, 40, 2_000);
  cluster.runFor(ROUND_MS);
  assert.equal(cluster.a.disk.rows.size, 0);
  for (const { message } of cluster.sentOf("gc-watch")) {
    assert.ok(message.kind === "gc-watch" && message.rows.length <= 33);
  }
});

test("gc progress: rounds stay within the memory of the members, and return it when they end", () => {
  const cluster = idleCluster();
  // The members have room for eight rounds, and the leader's share is two of them.
  const roundBytes = watchBytes([{ key: keyOf("b", "0000"), high: 0, low: 0 }]);
  Object.assign(cluster.config, { keysMax: 1, watchedBytesMax: 8 * roundBytes });
  deleteKeys(cluster, 10);
  for (let epoch = 2; epoch < 7; epoch++) {
    cluster.runFor(4_000);
    for (const member of cluster.members) member.adopt(gcLayout(epoch));
  }
  cluster.runFor(7 * ROUND_MS);
  assert.deepEqual([cluster.a.disk.rows.size, cluster.sentOf("gc-rejected")], [0, []]);
});

test("gc progress: a round goes on once the rows of its confirmation are loaded", () => {
  const cluster = new SteppedGc();
  cluster.runUntilSent("gc-epoch-request");
  cluster.a.loading.isDone = false;
  cluster.runFor(12_000);
  cluster.a.loading.isDone = true;
  assertCollectsAll(cluster, 100);
});

test("gc progress: a round that gets no response is given up, and its rows enter a new one", () => {
  const cluster = new SteppedGc();
  cluster.isHeld = ({ to }) => to === "x";
  cluster.runFor(80_000);
  const ids = cluster.sentOf("gc-watch").map(({ message }) => "id" in message && message.id);
  assert.equal(new Set(ids).size, 2);
});

test("gc progress: the removal of a member ends the poll that waits for it", () => {
  const cluster = new SteppedGc();
  cluster.runUntilSent("gc-epoch-request");
  cluster.isHeld = ({ to }) => to === "x";
  for (const owner of [cluster.a, cluster.b]) owner.adopt(gcLayout(2, 2, "ab"));
  assertCollectsAll(cluster);
});

test("gc progress: the rows that wait for a member are collected after its removal", () => {
  const cluster = new SteppedGc();
  cluster.a.down = "x";
  cluster.runFor(5_000);
  for (const owner of [cluster.a, cluster.b]) owner.adopt(gcLayout(2, 2, "ab"));
  assertCollectsAll(cluster);
});

test("gc progress: a new search finds the tombstones that a bucket move has brought", () => {
  const cluster = idleCluster();
  for (const { disk } of [cluster.a, cluster.b]) disk.rows.set(K, "tombstone");
  cluster.a.gc.searchAgain(cluster.now);
  assertCollectsAll(cluster);
});

test("gc progress: a tombstone whose removal the disk has rejected is collected later", () => {
  const cluster = new SteppedGc();
  cluster.runUntilSent("gc-collect");
  cluster.a.disk.rows.set(K, "tombstone");
  cluster.runFor(0);
  cluster.b.write(K, "tombstone");
  assertCollectsAll(cluster);
});

test("gc progress: a row that is due but not collectable is reported, and is checked again", () => {
  const cluster = new SteppedGc("early");
  cluster.runFor(5_000);
  assert.deepEqual([...new Set(cluster.a.visited)], [K, L]);
  for (const { disk } of [cluster.a, cluster.b]) disk.rows.set(K, "expired");
  assertCollectsAll(cluster);
});

test("gc progress: an expired value that had to wait is removed later", () => {
  for (const expiry of ["later", "needs-members"] as const) {
    const cluster = new SteppedGc("expired");
    Object.assign(cluster.a, { expiry, down: expiry === "later" ? "" : "x" });
    cluster.runFor(5_000);
    Object.assign(cluster.a, { expiry: "round", down: "" });
    assertCollectsAll(cluster);
  }
});

test("gc progress: the next owner removes expired values only while the first one is down", () => {
  const cluster = new SteppedGc("expired");
  const { b, x } = cluster;
  for (const member of cluster.members) member.adopt(gcLayout(2, 3));
  for (const key of [K, L]) x.write(key, "expired");
  cluster.isHeld = ({ from, to }) => from === "a" || to === "a";
  cluster.runFor(5_000);
  assert.ok(cluster.sent.every(({ from }) => from === "a"));
  b.down = x.down = "a";
  cluster.runFor(5_000);
  assert.deepEqual(cluster.collected, ["B expired k", "B expired l", "x expired k", "x expired l"]);
});

test("gc progress: an expiry through the commit log is repeated until the row is gone", () => {
  for (const row of ["tombstone", undefined] as const) {
    const cluster = new SteppedGc("expired");
    const { a, b } = cluster;
    Object.assign(cluster.config, { keysMax: 2 });
    Object.assign(a, { expiry: "log", rowAfterLog: "expired" });
    cluster.runFor(5_000);
    a.rowAfterLog = row;
    for (const key of [K, L]) b.write(key, row);
    assertCollectsAll(cluster, 2 * ROUND_MS);
  }
});

test("gc progress: the row of the GC epoch may use the reserve of a full disk", () => {
  assert.equal(new GcEpochs({ get: () => undefined }).row().canUseReserve, true);
});
