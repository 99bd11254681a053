/** The rules that keep a log from undoing a delete. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DRAINING } from "#src/core/model/ring/changes/layout-change.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { FAST_GC } from "../../support/scenarios/gc-cluster.ts";
import { KEY, type LogCluster, logCluster } from "../../support/scenarios/log-cluster.ts";
import {
  BUCKET,
  PARTITION,
  SteppedLogs,
  type SteppedNode,
} from "../../support/scenarios/stepped-logs.ts";

const OPTIONS = { tombstoneGc: FAST_GC, config: { antiEntropyIntervalMs: 1_000 } };

function isCollectedWithin({ sim, key }: LogCluster, within: number): boolean {
  return sim.runUntil(() => sim.nodes.every((id) => sim.row(id, key) === undefined), { within });
}

/** Returns those of the keys "x", "y" and "z" whose collection the node blocks. */
function blockedBy({ logs }: SteppedNode): string {
  return ["x", "y", "z"].filter((name) => logs.holds(PARTITION, keyOf(BUCKET, name))).join("");
}

test("rule L35: a tombstone stays while a node that has missed the delete has the put in its log", () => {
  const cluster = logCluster(OPTIONS);
  const { sim, first, second, third, run, put, get, hold, check } = cluster;
  assert.equal(put(first, "1"), "ok");
  const cut = hold({ to: third, where: ({ kind }) => kind.startsWith("log-") });
  assert.equal(run(first, { kind: "delete", key: KEY }).status, "ok");
  assert.ok(!isCollectedWithin(cluster, 10_000));
  cut.stop();
  assert.ok(isCollectedWithin(cluster, 10_000));
  sim.node(first).crash();
  assert.deepEqual(get(second), []);
  check();
});

test("rule L35: a node blocks the keys of both entries, and reports them when they arrive", () => {
  const cluster = new SteppedLogs();
  const [a, b, c] = cluster.nodes;
  c.crash();
  for (const name of ["x", "y"]) a.write(name);
  c.restart();
  a.write("z");
  assert.deepEqual([a, b, c].map(blockedBy), ["yz", "yz", "yz"]);
  assert.deepEqual(b.reports, ["logged x", "logged y", "logged z"]);
  assert.deepEqual(c.reports, ["logged y", "logged z"]);
  cluster.runFor(1_000);
  assert.deepEqual([a, b, c].map(blockedBy), ["", "", ""]);
});

for (const [afterMs, keys] of [
  [0, "xy"],
  [100, "y"],
] as const) {
  test(`rule L35: a node blocks ${keys} for as long as its log stays, also after a restart or a recovery`, () => {
    const cluster = new SteppedLogs("abcd");
    const [a, b, c] = cluster.nodes;
    for (const name of ["x", "y"]) a.write(name);
    cluster.runFor(afterMs);
    cluster.hold({ kind: "log-accept" }, { kind: "log-prepare" });
    // Node b is then a holder, but no owner.
    cluster.changeLayout({ from: "abcd", to: "acd", stage: DRAINING });
    b.restart();
    c.loseDisk();
    c.reports.length = 0;
    c.endRefill();
    assert.ok(c.reports.includes("logged y"));
    for (const ms of [0, 3_000]) {
      cluster.runFor(ms);
      assert.deepEqual([b, c].map(blockedBy), [keys, keys]);
      assert.ok(b.logs.holdsBucket(BUCKET) && !b.logs.holdsBucket("other"));
    }
  });
}

test("rule L36: an entry that arrives after the collection does not bring the value back", () => {
  const cluster = logCluster(OPTIONS);
  const { sim, key, first, third, run, put, hold, lead, check } = cluster;
  lead(first);
  const late = hold({ to: third, kind: "log-accept" });
  assert.equal(put(first, "1"), "ok");
  assert.equal(run(first, { kind: "delete", key: KEY }).status, "ok");
  assert.ok(isCollectedWithin(cluster, 10_000));
  late.deliver(2);
  assert.equal(sim.row(third, key), undefined);
  check();
});

for (const oldest of [1, 2]) {
  const title = oldest === 1 ? "goes on in the oldest valid" : "ends with its";

  test(`rule L36: an election ${title} GC epoch`, () => {
    const cluster = new SteppedLogs();
    const b = cluster.node("b");
    const promises = cluster.hold({ kind: "log-promised" });
    b.lead();
    b.gcEpoch = 2;
    b.logs.abortBefore(cluster.now, oldest);
    promises.release();
    assert.equal(b.isLeading, oldest === 1);
  });

  test(`rule L36: a recovery ${title} GC epoch`, () => {
    const cluster = new SteppedLogs("abcd");
    const [a, b] = cluster.nodes;
    for (const name of ["x", "y"]) a.write(name);
    const state = cluster.hold({ from: "c", kind: "log-state-response" });
    const earlier = cluster.hold({ from: "d", kind: "log-state-response" });
    b.loseDisk();
    b.endRefill();
    b.gcEpoch = 2;
    cluster.runFor(1_000);
    // The responses to the repeated requests have a later tail, without deltas.
    earlier.held.length = cluster.layout.partitionCount;
    earlier.release();
    b.logs.abortBefore(cluster.now, oldest);
    state.release();
    assert.equal(b.hasVote, oldest === 1);
    cluster.runFor(300);
    assert.ok(b.hasVote);
    assert.equal(b.rows.has("x"), oldest === 1);
  });
}

test("rule L36: a message has the GC epoch in which it was produced", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  const message = { kind: "log-state-request", partition: PARTITION, epoch: 1, id: 1 } as const;
  for (; a.gcEpoch < 3; a.gcEpoch++) a.receive({ from: b.id, to: a.id, gcEpoch: 1, message });
  cluster.settle();
  assert.deepEqual(
    cluster.sent.filter(({ to }) => to === "b").map(({ gcEpoch }) => gcEpoch),
    [1, 2],
  );
});
