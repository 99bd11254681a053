/** What is kept and for how long, and what operators see of it and change. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../model/ring/key.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { RateMeter } from "./delivery.ts";
import { HandoffFixture, recordOf } from "./handoff-fixture.test.ts";

const RECORD = recordOf(1, 10);
const HINT_WINDOW_MS = 60_000;

test("handoff: for who is away too long nothing more is kept, from its loss on", () => {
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
  assert.equal(fixture.hintsFor("a")?.keys, 2, "what is kept stays");
  fixture.connect("a");
  assert.equal(fixture.serve(1_000).length, 2);
  fixture.disconnect("a");
  assert.equal(fixture.store("m", "a", RECORD), "durable");
});

test("handoff: an absence that is noticed twice began the first time", () => {
  const fixture = HandoffFixture.ready();
  fixture.connect("a");
  fixture.disconnect("a");
  fixture.store("k", "a", RECORD);
  fixture.pass(5_000);
  fixture.disconnect("a");
  assert.equal(fixture.hintsFor("a")?.downMs, 5_000);
  // Somebody says that it lives, and there is no way to it yet.
  fixture.handoff.onConnected(fixture.now, nodeId("a"));
  assert.equal(fixture.hintsFor("a")?.downMs, 5_000);
  fixture.connect("a");
  assert.equal(fixture.hintsFor("a")?.downMs, undefined);
});

test("handoff: after a start an absence begins with the start", () => {
  const before = HandoffFixture.ready();
  before.store("k", "a", RECORD);
  const after = HandoffFixture.ready({ engine: before.engine });
  after.pass(5_000);
  const downMs = after.hintsFor("a")?.downMs ?? 0;
  assert.ok(downMs >= 5_000 && downMs <= 6_000, `${downMs}`);
});

test("handoff: a list is in order, and says when it is not whole", () => {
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

test("handoff: deliver begins at once, for all or for the one that is named", () => {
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
  assert.equal(fixture.hintsFor("c")?.keys, 1, "who is away is waited for");
});

test("handoff: deliver ends a rest, and does not disturb a delivery", () => {
  const fixture = HandoffFixture.ready();
  fixture.store("k", "a", RECORD);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const [first] = fixture.take();
  fixture.deliver();
  fixture.reject(first!, "full");
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.deliver();
  assert.equal(fixture.serve(100).length, 1);
});

test("handoff: drop forgets what is kept for one target, and nothing else", () => {
  const fixture = HandoffFixture.ready();
  for (let i = 0; i < 1_000; i++) fixture.store(`k${i}`, "a", RECORD);
  for (let i = 0; i < 10; i++) fixture.store(`k${i}`, "b", RECORD);
  const [dropping, hinted] = fixture.drop("a").targets;
  assert.deepEqual([dropping?.target, dropping?.keys, dropping?.state], ["a", 1_000, "dropping"]);
  assert.deepEqual([hinted?.target, hinted?.keys, hinted?.state], ["b", 10, "waiting"]);
  fixture.pass(1_000);
  assert.equal(fixture.hintsFor("a"), undefined);
  assert.equal(fixture.hintsFor("b")?.keys, 10);
  assert.equal(fixture.handoff.recordFor(keyOf("b", "k1"), nodeId("a")), undefined);
  assert.notEqual(fixture.handoff.recordFor(keyOf("b", "k1"), nodeId("b")), undefined);
  assert.equal(fixture.deadlines.count, 0);
});

test("handoff: drop ends a delivery that is under way, and late answers change nothing", () => {
  const fixture = HandoffFixture.ready();
  for (let i = 0; i < 100; i++) fixture.store(`k${i}`, "a", RECORD);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const [first] = fixture.take();
  fixture.drop("a");
  fixture.drop("a");
  assert.equal(fixture.accept(first!), false);
  assert.equal(fixture.deliver("a").targets[0]?.state, "dropping");
  assert.deepEqual(fixture.serve(1_000), []);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("handoff: a drop before all is counted drops all", () => {
  const before = HandoffFixture.ready();
  for (let i = 0; i < 100; i++) before.store(`k${i}`, "a", RECORD);
  const after = new HandoffFixture({ engine: before.engine });
  assert.equal(after.drop("a").targets[0]?.state, "dropping");
  after.pass(1_000);
  assert.deepEqual(after.execute({ kind: "list" }), { isCounted: true, targets: [] });
  assert.equal(after.engine.stats().keys, 0);
});

test("handoff: what a full disk does not let go of stays listed", () => {
  const fixture = HandoffFixture.ready();
  fixture.store("k", "a", RECORD);
  fixture.disk = "full";
  fixture.drop("a");
  fixture.pass(1_000);
  assert.deepEqual([fixture.hintsFor("a")?.keys, fixture.hintsFor("a")?.state], [1, "waiting"]);
});

test("handoff: to drop or deliver what nobody keeps does nothing", () => {
  const fixture = HandoffFixture.ready();
  assert.deepEqual(fixture.drop("a").targets, []);
  assert.deepEqual(fixture.deliver("a").targets, []);
  assert.equal(fixture.deadlines.count, 0);
});

test("rate: of about the last second", () => {
  const rate = new RateMeter();
  assert.equal(rate.perSecond(10_000), 0);
  for (let at = 10_000; at < 11_000; at += 25) rate.add(at);
  assert.equal(rate.perSecond(10_999), 40);
  assert.equal(rate.perSecond(11_500), 20);
  for (let at = 11_000; at < 11_500; at += 50) rate.add(at);
  assert.equal(rate.perSecond(11_500), 30);
  assert.equal(rate.perSecond(13_000), 0);
});
