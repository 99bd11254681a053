/** Tests of the hint window and the admin commands for hints. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../model/keys/key.ts";
import { nodeId } from "../../model/node-id.ts";
import type { JournalWriter } from "../../journal/appender.ts";
import { HandoffFixture, recordOf } from "./handoff.fixture.ts";

const RECORD = recordOf(1, 10);
const HINT_WINDOW_MS = 60_000;

test("handoff: stores no new hints once the target has been down for longer than the hint window", () => {
  const fixture = HandoffFixture.ready({ config: { hintWindowMs: HINT_WINDOW_MS } });
  fixture.connect("a");
  fixture.disconnect("a");
  fixture.pass(HINT_WINDOW_MS - 1_000);
  assert.equal(fixture.store("k", "a", RECORD), "durable");
  fixture.pass(1_000);
  assert.equal(fixture.store("l", "a", RECORD), "durable");
  fixture.pass(1);
  assert.equal(fixture.store("m", "a", RECORD), "full");
  assert.equal(fixture.store("k", "a", RECORD), "full");
  assert.equal(fixture.hintsFor("a")?.keys, 2, "existing hints are kept");
  fixture.connect("a");
  assert.equal(fixture.serve(1_000).length, 2);
  fixture.disconnect("a");
  assert.equal(fixture.store("m", "a", RECORD), "durable");
});

test("handoff: downtime counts from the first of several disconnects", () => {
  const fixture = HandoffFixture.ready();
  fixture.connect("a");
  fixture.disconnect("a");
  fixture.store("k", "a", RECORD);
  fixture.pass(5_000);
  fixture.disconnect("a");
  assert.equal(fixture.hintsFor("a")?.downMs, 5_000);
  // Membership reports the node as alive, but there is no connection yet.
  fixture.handoff.onPeerUp(fixture.now, nodeId("a"));
  assert.equal(fixture.hintsFor("a")?.downMs, 5_000);
  fixture.connect("a");
  assert.equal(fixture.hintsFor("a")?.downMs, undefined);
});

test("handoff: after a restart, downtime counts from the restart", () => {
  const before = HandoffFixture.ready();
  before.store("k", "a", RECORD);
  const after = HandoffFixture.ready({ engine: before.engine });
  after.pass(5_000);
  const downMs = after.hintsFor("a")?.downMs ?? 0;
  assert.ok(downMs >= 5_000 && downMs <= 6_000, `${downMs}`);
});

test("handoff: list is sorted by target and reports an unfinished startup count", () => {
  const fixture = HandoffFixture.ready();
  for (const target of ["c", "a", "b"]) fixture.store("k", target, RECORD);
  const { isCounted, targets } = fixture.execute({ kind: "list" });
  assert.equal(isCounted, true);
  assert.deepEqual(
    targets.map(({ target, keys, state, rowsPerSecond }) => [target, keys, state, rowsPerSecond]),
    ["a", "b", "c"].map((target) => [target, 1, "waiting", 0]),
  );
  const again = new HandoffFixture({ engine: fixture.engine });
  assert.equal(again.execute({ kind: "list" }).isCounted, false);
});

test("handoff: deliver starts immediately, for all targets or for one", () => {
  const fixture = HandoffFixture.ready({ config: { hintDeliveryDelayMs: 60_000 } });
  for (const target of ["a", "b", "c"]) fixture.store("k", target, RECORD);
  for (const target of ["a", "b"]) fixture.connect(target);
  assert.equal(fixture.serve(1_000).length, 0);
  fixture.deliver("a");
  assert.deepEqual(
    fixture.serve(1_000).map(({ to }) => to),
    ["a"],
  );
  fixture.deliver();
  assert.deepEqual(
    fixture.serve(1_000).map(({ to }) => to),
    ["b"],
  );
  assert.equal(fixture.hintsFor("c")?.keys, 1, "hints for a down target are kept");
});

test("handoff: deliver ends a backoff and does not disturb a running delivery", () => {
  const fixture = HandoffFixture.ready();
  fixture.store("k", "a", RECORD);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const [first] = fixture.take();
  fixture.deliver();
  fixture.reject(first!);
  fixture.pass(100);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.deliver();
  assert.equal(fixture.serve(100).length, 1);
});

test("handoff: drop deletes the hints of one target only", () => {
  const fixture = HandoffFixture.ready();
  for (let i = 0; i < 1_000; i++) fixture.store(`k${i}`, "a", RECORD);
  for (let i = 0; i < 10; i++) fixture.store(`k${i}`, "b", RECORD);
  const [dropping, hinted] = fixture.drop("a").targets;
  assert.deepEqual([dropping?.target, dropping?.keys, dropping?.state], ["a", 1_000, "dropping"]);
  assert.deepEqual([hinted?.target, hinted?.keys, hinted?.state], ["b", 10, "waiting"]);
  fixture.pass(1_000);
  assert.equal(fixture.hintsFor("a"), undefined);
  assert.equal(fixture.hintsFor("b")?.keys, 10);
  assert.equal(fixture.handoff.recordOf(keyOf("b", "k10")), undefined);
  assert.notEqual(fixture.handoff.recordOf(keyOf("b", "k1")), undefined);
  assert.equal(fixture.deadlines.count, 0);
});

test("handoff: drop stops a running delivery, and late acknowledgments are ignored", () => {
  const fixture = HandoffFixture.ready();
  for (let i = 0; i < 100; i++) fixture.store(`k${i}`, "a", RECORD);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const [first] = fixture.take();
  fixture.drop("a");
  fixture.drop("a");
  fixture.accept(first!);
  assert.equal(fixture.deliver("a").targets[0]?.state, "dropping");
  assert.deepEqual(fixture.serve(1_000), []);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("handoff: a drop during the startup count deletes all hints of the target", () => {
  const before = HandoffFixture.ready();
  for (let i = 0; i < 100; i++) before.store(`k${i}`, "a", RECORD);
  const after = new HandoffFixture({ engine: before.engine });
  assert.equal(after.drop("a").targets[0]?.state, "dropping");
  after.pass(1_000);
  assert.deepEqual(after.execute({ kind: "list" }), { isCounted: true, targets: [] });
  assert.equal(after.engine.stats().keys, 0);
});

test("handoff: hints that a full disk cannot remove stay listed", () => {
  const fixture = HandoffFixture.ready();
  fixture.store("k", "a", RECORD);
  fixture.disk = "full";
  fixture.drop("a");
  fixture.pass(1_000);
  assert.deepEqual([fixture.hintsFor("a")?.keys, fixture.hintsFor("a")?.state], [1, "waiting"]);
  fixture.drop("a");
  fixture.connect("a");
  assert.equal(fixture.serve(300).length, 1, "their delivery follows the drop");
});

test("handoff: drop and deliver do nothing for a target without hints", () => {
  const fixture = HandoffFixture.ready();
  assert.deepEqual(fixture.drop("a").targets, []);
  assert.deepEqual(fixture.deliver("a").targets, []);
  assert.equal(fixture.deadlines.count, 0);
});

test("handoff: a local hint of a transaction is journaled whole", () => {
  const entrySizes: number[] = [];
  const journals: JournalWriter = {
    covers: () => true,
    persist: (effects, writes, token, { rows }) => {
      entrySizes.push(rows.length);
      return effects.persist(writes, token);
    },
    append: () => assert.fail("the entry is stored with the hints"),
  };
  const { handoff, now } = HandoffFixture.ready({ journals });
  for (const keys of [["k"], ["l", "m"]]) {
    const rows = keys.map((key) => ({ key: keyOf("b", key), delta: RECORD }));
    handoff.storeLocalHint(now, rows, nodeId("a"), now);
  }
  assert.deepEqual(entrySizes, [2]);
});
