/** Tests of hint delivery: pacing, rejections, timeouts and termination. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BACKLOG_URGENT } from "../../base/background-scheduler.ts";
import { keyOf } from "../../model/ring/key.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { HINT_PARTITIONS } from "./hint-store.ts";
import { HandoffFixture, joined, SELF, recordOf, type Sent } from "./handoff-fixture.test.ts";

const RECORD = recordOf(1, 10);
const MORE = recordOf(2, 10);
const BOTH = joined(RECORD, MORE);
/** The window of a throttled node. */
const WINDOW = 32;
const THROTTLED = { config: { backgroundPercentMax: 99 } };

/** Creates a fixture with `count` hints for node `a`, which is down. */
function withHints(count: number, options = {}): HandoffFixture {
  const fixture = HandoffFixture.ready(options);
  for (let i = 0; i < count; i++) fixture.store(`k${i}`, "a", RECORD);
  return fixture;
}

/** Acknowledges hints immediately until the window is fully open, and returns those in flight. */
function openWindow(fixture: HandoffFixture): readonly Sent[] {
  for (let size = 4; size < WINDOW; size *= 2) {
    const sent = fixture.take();
    assert.equal(sent.length, size, "the window starts small and doubles");
    for (const each of sent) fixture.accept(each);
    fixture.pass(20);
  }
  return fixture.take();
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
  assert.equal(fixture.deadlines.count, 0);
});

test("hint delivery: the window limits the hints in flight", () => {
  const fixture = withHints(100, THROTTLED);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(2_000);
  const sent = openWindow(fixture);
  assert.equal(sent.length, WINDOW);
  assert.equal(fixture.hintsFor("a")?.state, "delivering");
  for (const each of sent.slice(0, 5)) fixture.accept(each);
  fixture.pass(50);
  assert.equal(fixture.take().length, 5);
});

test("hint delivery: the window shrinks while the target is slow, and grows again afterward", () => {
  const fixture = withHints(2_000, THROTTLED);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(2_000);
  let sent = openWindow(fixture);
  const ackAfter = (ms: number): number => {
    fixture.pass(ms);
    for (const each of sent) fixture.accept(each);
    fixture.pass(20);
    sent = fixture.take();
    return sent.length;
  };
  for (let round = 0; round < 3; round++) assert.equal(ackAfter(0), WINDOW);
  const slow = Array.from({ length: 12 }, () => ackAfter(400));
  assert.ok(slow.at(-1)! <= 2 && slow.at(-1)! >= 1, slow.join(" "));
  const quick = Array.from({ length: 20 }, () => ackAfter(0));
  assert.ok(quick.at(-1)! > 20, quick.join(" "));
});

test("hint delivery: an idle node opens a large window, even if some disk syncs take longer", () => {
  const fixture = withHints(4_000);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(2_000);
  for (const each of openWindow(fixture)) fixture.accept(each);
  const sizes = Array.from({ length: 6 }, () => {
    fixture.pass(90);
    const sent = fixture.take();
    for (const each of sent) fixture.accept(each);
    return sent.length;
  });
  assert.deepEqual(sizes, [64, 128, 256, 512, 1_024, 1_024]);
});

test("hint delivery: the byte limit restricts large records to a few at a time", () => {
  const fixture = HandoffFixture.ready();
  const large = recordOf(1, 1024 * 1024);
  for (let i = 0; i < 20; i++) fixture.store(`k${i}`, "a", large);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(2_000);
  assert.equal(fixture.sent.length, 4);
  assert.equal(fixture.serve(1_000).length, 20);
  const huge = recordOf(1, 8 * 1024 * 1024);
  fixture.disconnect("a");
  fixture.store("huge", "a", huge);
  fixture.connect("a");
  assert.equal(fixture.serve(1_000).length, 1, "a record larger than the byte limit is sent too");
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

test("hint delivery: backs off after a timeout, and retries later", () => {
  const fixture = withHints(3);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const first = fixture.take();
  assert.equal(first.length, 3);
  fixture.pass(5_100);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.pass(9_000);
  assert.deepEqual(fixture.take(), []);
  assert.equal(fixture.accept(first[0]!), false, "a late acknowledgment is ignored");
  assert.equal(fixture.hintsFor("a")?.keys, 3);
  assert.equal(fixture.serve(3_000).length, 3);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: backs off after a rejection, and abandons the hints in flight", () => {
  for (const reason of ["full", "stale-epoch", "epochs-exhausted", "not-owner"] as const) {
    const fixture = withHints(3);
    fixture.connect("a");
    fixture.deliver();
    fixture.pass(100);
    const [first, second] = fixture.take();
    fixture.reject(first!, reason);
    assert.equal(fixture.hintsFor("a")?.state, "backing-off", reason);
    assert.equal(fixture.accept(second!), false);
    assert.equal(fixture.serve(9_000).length, 0);
    assert.equal(fixture.serve(3_000).length, 3);
    assert.deepEqual(fixture.count("a"), [0, 0]);
  }
});

test("hint delivery: a damaged row on the target delays only its own hint", () => {
  const fixture = withHints(100);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  fixture.reject(fixture.sent.shift()!, "damaged");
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
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  fixture.handoff.onWriteAck(fixture.now, nodeId("a"), fixture.take()[0]!.message.id);
  // The last pass ends before the removal of the delivered hint is durable.
  for (let ms = 0; ms < 100; ms++) fixture.deadlines.advance(++fixture.now);
  fixture.complete();
  fixture.pass(11_000);
  assert.equal(fixture.handoff.hintCount, 0);
});

test("hint delivery: a hint that changed while in flight is sent again", () => {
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
    again.map(({ message }) => message.delta),
    [BOTH],
  );
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: hints stored behind the scan are delivered by another pass", () => {
  const fixture = withHints(1);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  // The scan has passed all partitions, so this pass does not find the new hints.
  for (let i = 0; i < 40; i++) fixture.store(`late ${i}`, "a", RECORD);
  assert.equal(fixture.serve(5_000).length, 41);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: duplicate responses and responses from other nodes are ignored", () => {
  const fixture = withHints(2);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const [first, second] = fixture.take();
  fixture.accept({ ...first!, to: "b" });
  assert.equal(fixture.hintsFor("a")?.keys, 2);
  assert.equal(fixture.accept(first!), true);
  assert.equal(fixture.accept(first!), false);
  fixture.reject(first!, "full");
  assert.equal(fixture.hintsFor("a")?.keys, 1);
  assert.equal(fixture.hintsFor("a")?.state, "delivering");
  fixture.accept(second!);
  assert.deepEqual(fixture.count("a"), [0, 0]);
  assert.deepEqual(
    fixture.events.filter(({ kind }) => kind === "hint-delivered").map(({ kind }) => kind),
    ["hint-delivered", "hint-delivered"],
  );
});

test("hint delivery: stops when the target disconnects, and resends after it reconnects", () => {
  const fixture = withHints(2);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const [first] = fixture.take();
  fixture.disconnect("a");
  assert.equal(fixture.accept(first!), false);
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

test("hint delivery: if the target is no longer a replica, a majority of the new replicas suffices", () => {
  const fixture = withHints(1);
  fixture.follow(["b", "c", "d"], ["a", "b", "c", "d"]);
  for (const name of ["a", "b", "c", "d"]) fixture.connect(name);
  fixture.deliver();
  fixture.pass(100);
  const sent = fixture.take();
  assert.deepEqual(targetsOf(sent), ["b", "c", "d"]);
  fixture.accept(sent[0]!);
  assert.equal(fixture.hintsFor("a")?.keys, 1);
  fixture.reject(sent[1]!, "full");
  fixture.accept(sent[2]!);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: a target that has left the cluster does not block delivery", () => {
  const fixture = withHints(5);
  for (const name of ["b", "c", "d"]) fixture.connect(name);
  fixture.follow(["b", "c", "d"]);
  assert.equal(fixture.serve(1_000).length, 15);
  assert.deepEqual(fixture.count("a"), [0, 0]);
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
  assert.equal(fixture.serve(15_000).length, 150);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: the local replica counts only once its row is durable", () => {
  const fixture = withHints(1);
  fixture.connect("b");
  fixture.follow(["b", "c", SELF], ["a", "b", "c", SELF]);
  fixture.pass(1_000);
  const sent = fixture.take();
  assert.deepEqual(targetsOf(sent), ["b", "c"]);
  fixture.accept(sent[0]!);
  assert.equal(fixture.hintsFor("a")?.keys, 1);
  const [own] = fixture.ownStored;
  assert.ok(own !== undefined && fixture.ownStored.length === 1);
  assert.equal(fixture.handoff.onWriteAck(fixture.now, SELF, own.id), true);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: the local row suffices if this node is the only replica", () => {
  const fixture = withHints(1);
  fixture.follow([SELF], ["a", SELF]);
  fixture.pass(1_000);
  assert.deepEqual(fixture.take(), []);
  fixture.handoff.onWriteAck(fixture.now, SELF, fixture.ownStored[0]!.id);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint delivery: a local replica that rejects the hint does not count", () => {
  const fixture = withHints(1);
  fixture.ownRejection = "damaged";
  fixture.follow([SELF], ["a", SELF]);
  fixture.pass(1_000);
  assert.equal(fixture.hintsFor("a")?.keys, 1);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.ownRejection = undefined;
  fixture.pass(11_000);
  fixture.handoff.onWriteAck(fixture.now, SELF, fixture.ownStored.at(-1)!.id);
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
    if (cause === "dropped") fixture.drop("a");
    fixture.serve(3_000);
    fixture.connect("a");
    assert.deepEqual([fixture.count("a")[0], lagMs()], [0, 3_000]);
    fixture.repairedAt = fixture.now;
    assert.equal(lagMs(), 0);
  });
}
