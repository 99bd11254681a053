/** Tests of hint delivery: pacing, rejections, timeouts and termination. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BACKLOG_URGENT } from "../../base/background-scheduler.ts";
import { keyOf } from "../../model/keys/key.ts";
import { nodeId } from "../../model/node-id.ts";
import { HINT_PARTITIONS } from "./hint-store.ts";
import { HandoffFixture, joined, SELF, recordOf, type Sent } from "./handoff.fixture.ts";

const RECORD = recordOf(1, 10);
const MORE = recordOf(2, 10);
const BOTH = joined(RECORD, MORE);

/** Creates a fixture with `count` hints for node `a`, which is down. */
function withHints(count: number, options = {}): HandoffFixture {
  const fixture = HandoffFixture.ready(options);
  for (let i = 0; i < count; i++) fixture.store(`k${i}`, "a", RECORD);
  return fixture;
}

function targetsOf(sent: readonly Sent[]): string[] {
  return sent.map(({ to }) => to).sort();
}

test("hint delivery: waits for the delay after a reconnect, delivers, and then stops", () => {
  const fixture = withHints(3);
  fixture.pass(60_000);
  assert.deepEqual(fixture.take(), [], "the target is down");
  fixture.connect("a");
  fixture.pass(99);
  assert.deepEqual(fixture.take(), []);
  assert.equal(fixture.hintsFor("a")?.state, "waiting");
  assert.deepEqual(targetsOf(fixture.serve(500)), ["a", "a", "a"]);
  assert.deepEqual(fixture.count("a"), [0, 0]);
  fixture.pass(11_000);
  assert.equal(fixture.deadlines.count, 0);
});

test("hint delivery: the window restricts large records, but does not block them", () => {
  const fixture = HandoffFixture.ready();
  const large = recordOf(1, 1024 * 1024);
  for (let i = 0; i < 33; i++) fixture.store(`k${i}`, "a", large);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(2_000);
  assert.equal(fixture.sent.length, 1);
  assert.equal(fixture.serve(1_000).length, 33);
  const huge = recordOf(1, 8 * 1024 * 1024);
  fixture.disconnect("a");
  fixture.store("huge", "a", huge);
  // Neither these attempts nor the delivered records may use up the limit on open records.
  for (let attempt = 0; attempt < 4; attempt++) {
    fixture.connect("a");
    fixture.pass(300);
    fixture.disconnect("a");
  }
  fixture.take();
  fixture.connect("a");
  assert.equal(fixture.serve(1_000).length, 1, "a record larger than the window is sent too");
});

test("hint delivery: an idle node has no rate limit", () => {
  const fixture = withHints(3_000);
  fixture.connect("a");
  fixture.deliver();
  assert.equal(fixture.serve(200).length, 3_000);
});

test("hint delivery: keeps to the operator's cap, and reports its rate", () => {
  const fixture = withHints(1_500, { config: { backgroundPercentMax: 1 } });
  fixture.connect("a");
  fixture.deliver();
  const perSecond = fixture.serve(3_000).length / 3;
  assert.ok(perSecond > 150 && perSecond < 330, `${perSecond} per second`);
  const rate = fixture.hintsFor("a")!.rowsPerSecond;
  assert.ok(rate > 150 && rate < 330, `reported ${rate} per second`);
});

test("hint delivery: only hints that are being delivered count as a backlog", () => {
  const fixture = withHints(100, { config: { hintBytesPerTargetMax: 10_000 } });
  const backlog = (): number => {
    return fixture.scheduler.report(fixture.now).find(({ kind }) => kind === "hints")!.backlog;
  };
  assert.equal(backlog(), 0, "the target is down");
  fixture.connect("a");
  fixture.pass(1_000);
  assert.equal(backlog(), fixture.count("a")[1] / 10_000);
  fixture.pass(6_000);
  assert.equal(backlog(), 0, "the target does not respond");
  fixture.serve(11_000);
  assert.deepEqual([backlog(), fixture.count("a")[0]], [0, 0]);
});

test("hint delivery: a slow target gets no hint twice", () => {
  const fixture = withHints(3);
  fixture.connect("a");
  fixture.pass(30_000);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  assert.equal(fixture.serve(100).length, 3);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: backs off if the target stores nothing, and abandons the hints in flight", () => {
  const fixture = withHints(1_100);
  fixture.connect("a");
  fixture.pass(1_000);
  const sent = fixture.take();
  for (const each of sent.splice(0, 1_024)) fixture.reject(each);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.accept(sent[0]!);
  assert.equal(fixture.serve(9_000).length, 0);
  assert.equal(fixture.serve(3_000).length, 1_100);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: a damaged row on the target delays only its own hint", () => {
  const fixture = withHints(100);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  fixture.reject(fixture.sent.shift()!);
  assert.equal(fixture.serve(2_000).length, 99);
  assert.equal(fixture.hintsFor("a")?.keys, 1);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  assert.equal(fixture.serve(11_000).length, 1);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: the count of a lost hint is reset, even after a slow removal", () => {
  const fixture = withHints(2);
  const key = keyOf("b", "k0");
  const partition = HINT_PARTITIONS + fixture.layout.partitioner.of(key);
  fixture.engine.write([{ partition, key, row: undefined }], 0);
  fixture.deliver();
  fixture.pass(100);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  fixture.take()[0]!.respond(true);
  // The last pass ends before the removal of the delivered hint is durable.
  for (let ms = 0; ms < 100; ms++) fixture.deadlines.advance(++fixture.now);
  fixture.complete();
  fixture.pass(11_000);
  assert.equal(fixture.handoff.hintCount, 0);
});

test("rule H5: a hint that changed while in flight is sent again", () => {
  const fixture = withHints(1);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const [first] = fixture.take();
  fixture.store("k0", "a", MORE);
  fixture.accept(first!);
  assert.equal(fixture.hintsFor("a")?.keys, 1);
  const again = fixture.serve(1_000);
  assert.deepEqual(
    again.map(({ record }) => record),
    [BOTH],
  );
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("rule H11: hints stored behind the scan are delivered by another pass", () => {
  const fixture = withHints(1);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  // The scan has passed all partitions, so this pass does not find the new hints.
  for (let i = 0; i < 40; i++) fixture.store(`late ${i}`, "a", RECORD);
  assert.equal(fixture.serve(5_000).length, 41);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: stops when the target disconnects, and resends after it reconnects", () => {
  const fixture = withHints(2);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const [first] = fixture.take();
  fixture.disconnect("a");
  fixture.accept(first!);
  fixture.pass(60_000);
  assert.deepEqual(fixture.take(), []);
  assert.equal(fixture.deadlines.count, 0, "no timer runs for a target that is down");
  assert.equal(fixture.hintsFor("a")?.state, "waiting");
  fixture.connect("a");
  assert.equal(fixture.serve(1_000).length, 2);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: backs off if the disk is too full to remove a delivered hint", () => {
  const fixture = withHints(1);
  fixture.connect("a");
  fixture.disk = "full";
  assert.equal(fixture.serve(9_000).length, 1);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.disk = "durable";
  assert.equal(fixture.serve(11_000).length, 1);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("rule H6: if the target is no longer a replica, a majority of the new replicas suffices", () => {
  const fixture = withHints(1);
  fixture.follow(["b", "c", "d"], ["a", "b", "c", "d"]);
  for (const name of ["a", "b", "c", "d"]) fixture.connect(name);
  fixture.deliver();
  fixture.pass(100);
  const sent = fixture.take();
  assert.deepEqual(targetsOf(sent), ["b", "c", "d"]);
  fixture.accept(sent[0]!);
  assert.equal(fixture.hintsFor("a")?.keys, 1);
  fixture.reject(sent[1]!);
  fixture.accept(sent[2]!);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: a target that has left the cluster does not block delivery", () => {
  const fixture = withHints(5);
  for (const name of ["b", "c", "d"]) fixture.connect(name);
  fixture.follow(["b", "c", "d"]);
  assert.equal(fixture.serve(1_000).length, 15);
  assert.deepEqual(fixture.count("a"), [0, 0]);
  fixture.pass(11_000);
  assert.equal(fixture.deadlines.count, 0);
});

test("hint delivery: hints for a removed member are also delivered after a restart", () => {
  const before = withHints(5);
  const owners = ["b", "c", "d"];
  const after = new HandoffFixture({ engine: before.engine, owners });
  for (const name of owners) after.connect(name);
  assert.equal(after.serve(1_000).length, 15);
  assert.deepEqual(after.count("a"), [0, 0]);
});

test("hint delivery: sends nothing until a majority of the new replicas is reachable", () => {
  const fixture = withHints(50);
  fixture.connect("b");
  fixture.follow(["b", "c", "d"]);
  assert.deepEqual(fixture.serve(30_000), []);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.connect("c");
  assert.equal(fixture.serve(15_000).length, 100);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: the local replica counts only once its row is durable", () => {
  const fixture = withHints(1);
  fixture.connect("b");
  fixture.follow(["b", "c", SELF], ["a", "b", "c", SELF]);
  fixture.pass(1_000);
  const sent = fixture.take();
  assert.deepEqual(targetsOf(sent), ["b", SELF]);
  fixture.accept(sent.find(({ to }) => to === "b")!);
  assert.equal(fixture.hintsFor("a")?.keys, 1);
  fixture.accept(sent.find(({ to }) => to === SELF)!);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: the local row suffices if this node is the only replica", () => {
  const fixture = withHints(1);
  fixture.follow([SELF], ["a", SELF]);
  fixture.pass(1_000);
  assert.deepEqual(targetsOf(fixture.serve(1)), [SELF]);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: a local replica that rejects the hint does not count", () => {
  const fixture = withHints(1);
  fixture.follow([SELF], ["a", SELF]);
  fixture.pass(1_000);
  fixture.reject(fixture.take()[0]!);
  fixture.pass(100);
  assert.equal(fixture.hintsFor("a")?.keys, 1);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.serve(11_000);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

/** Puts this node in eu and the owners in us. */
function separateRegions(fixture: HandoffFixture): void {
  fixture.layout.regionOf = (id) => (id === SELF ? "eu" : "us");
}

test("hint delivery: the backlog of another region does not reach the write stall", () => {
  const fixture = withHints(100, { config: { hintBytesPerTargetMax: 4_000 } });
  separateRegions(fixture);
  fixture.connect("a");
  fixture.pass(1_000);
  assert.ok(fixture.count("a")[1] > 3_000);
  const report = fixture.scheduler.report(fixture.now).find(({ kind }) => kind === "hints")!;
  assert.equal(report.backlog, BACKLOG_URGENT);
});

for (const cause of ["dropped", "expired"]) {
  test(`hint delivery: a target stays behind after its hints are ${cause}`, () => {
    const fixture = HandoffFixture.ready({ config: { hintExpiryMs: 2_000 } });
    separateRegions(fixture);
    fixture.handoff.start(fixture.now - 1);
    const lagMs = (): number => fixture.now - fixture.handoff.behindSince(fixture.now, nodeId("a"));
    for (const node of ["a", "b", "c"]) fixture.connect(node);
    assert.ok(lagMs() > 0, "an earlier boot may have had writes without hints");
    fixture.repairedAt = fixture.now;
    assert.equal(lagMs(), 0);
    fixture.disconnect("a");
    fixture.store("k", "a", RECORD);
    fixture.missed.length = 0;
    if (cause === "dropped") fixture.drop("a");
    fixture.serve(3_000);
    assert.equal(fixture.missed.length, cause === "dropped" ? 2 : 1, "a drop starts and ends");
    fixture.connect("a");
    assert.deepEqual([fixture.count("a")[0], lagMs()], [0, 3_000]);
    fixture.repairedAt = fixture.now;
    assert.equal(lagMs(), 0);
  });
}
