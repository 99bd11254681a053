/** How hints come home: at what pace, what a refusal or silence does, and what ends a delivery. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HandoffFixture, joined, SELF, recordOf, type Sent } from "./handoff-fixture.test.ts";

const RECORD = recordOf(1, 10);
const MORE = recordOf(2, 10);
const BOTH = joined(RECORD, MORE);
const WINDOW = 32;

/** So many hints for a, which is away. */
function withHints(count: number, options = {}): HandoffFixture {
  const fixture = HandoffFixture.ready(options);
  for (let i = 0; i < count; i++) fixture.store(`k${i}`, "a", RECORD);
  return fixture;
}

function targetsOf(sent: readonly Sent[]): string[] {
  return sent.map(({ to }) => to).sort();
}

test("delivery: a target that is back is left in peace, then told, then all is over", () => {
  const fixture = withHints(3);
  fixture.pass(60_000);
  assert.deepEqual(fixture.take(), [], "it is away");
  fixture.connect("a");
  fixture.pass(99);
  assert.deepEqual(fixture.take(), []);
  assert.equal(fixture.hintsFor("a")?.state, "waiting");
  assert.deepEqual(targetsOf(fixture.serve(500)), ["a", "a", "a"]);
  assert.deepEqual(fixture.count("a"), [0, 0]);
  assert.equal(fixture.deadlines.count, 0);
});

test("delivery: no more are under way than a window holds", () => {
  const fixture = withHints(100);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(2_000);
  const sent = fixture.take();
  assert.equal(sent.length, WINDOW);
  assert.equal(fixture.hintsFor("a")?.state, "delivering");
  for (const each of sent.slice(0, 5)) fixture.accept(each);
  fixture.pass(50);
  assert.equal(fixture.take().length, 5);
});

test("delivery: to one that answers ever more slowly fewer are under way, and more again after", () => {
  const fixture = withHints(2_000);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(2_000);
  let sent = fixture.take();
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

test("delivery: large records are told a few at a time", () => {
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
  assert.equal(fixture.serve(1_000).length, 1, "one that is longer than all of them goes too");
});

test("delivery: so many in a second, after a first burst", () => {
  const fixture = withHints(600, { config: { handoffRowsPerSecond: 100 } });
  fixture.connect("a");
  fixture.deliver();
  const first = fixture.serve(1_000).length;
  assert.ok(first >= 100 && first <= 100 + WINDOW, `${first} in the first second`);
  const second = fixture.serve(1_000).length;
  assert.ok(Math.abs(second - 100) <= 3, `${second} in the second`);
  const rate = fixture.hintsFor("a")!.rowsPerSecond;
  assert.ok(Math.abs(rate - 100) <= 5, `it says ${rate} a second`);
  assert.ok(fixture.hintsFor("a")!.keys > 0);
});

test("delivery: with less time for it there are fewer in a second, and never none", () => {
  const fixture = withHints(300, { config: { handoffRowsPerSecond: 100 } });
  fixture.connect("a");
  fixture.deliver();
  fixture.serve(1_000);
  fixture.share = 0.25;
  const slowed = fixture.serve(2_000).length;
  assert.ok(Math.abs(slowed - 50) <= 3, `${slowed} in two seconds`);
  fixture.share = 1;
  assert.ok(fixture.serve(1_000).length >= 97);
});

test("delivery: who does not answer in time is left alone, and told again later", () => {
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
  assert.equal(fixture.accept(first[0]!), false, "a late answer is nobody's");
  assert.equal(fixture.hintsFor("a")?.keys, 3);
  assert.equal(fixture.serve(3_000).length, 3);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("delivery: after a refusal it rests, with whatever was under way", () => {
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

test("delivery: a damaged row of the target holds up none but itself", () => {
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

test("delivery: what grew while it was under way is told again", () => {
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

test("delivery: what is kept behind the walk is not forgotten when the walk ends", () => {
  const fixture = withHints(1);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  // All partitions are behind: nothing of this one is met any more.
  for (let i = 0; i < 40; i++) fixture.store(`late ${i}`, "a", RECORD);
  assert.equal(fixture.serve(5_000).length, 41);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("delivery: answers that come twice, or from others, are harmless", () => {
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

test("delivery: a target that is lost stops it, and what was under way is told again", () => {
  const fixture = withHints(2);
  fixture.connect("a");
  fixture.deliver();
  fixture.pass(100);
  const [first] = fixture.take();
  fixture.disconnect("a");
  assert.equal(fixture.accept(first!), false);
  fixture.pass(60_000);
  assert.deepEqual(fixture.take(), []);
  assert.equal(fixture.deadlines.count, 0, "nothing goes on for one that is away");
  assert.equal(fixture.hintsFor("a")?.state, "waiting");
  fixture.connect("a");
  assert.equal(fixture.serve(1_000).length, 2);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("delivery: with a disk too full to take a hint off, it is not told at once for ever", () => {
  const fixture = withHints(1);
  fixture.connect("a");
  fixture.disk = "full";
  assert.equal(fixture.serve(9_000).length, 1);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.disk = "durable";
  assert.equal(fixture.serve(11_000).length, 1);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("delivery: who owns nothing any more is not told: most owners of now are enough", () => {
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

test("delivery: a target that has left for ever holds nothing up", () => {
  const fixture = withHints(5);
  for (const name of ["b", "c", "d"]) fixture.connect(name);
  fixture.follow(["b", "c", "d"]);
  assert.equal(fixture.serve(1_000).length, 15);
  assert.deepEqual(fixture.count("a"), [0, 0]);
  assert.equal(fixture.deadlines.count, 0);
});

test("delivery: hints of one that left are brought home after a start, too", () => {
  const before = withHints(5);
  const owners = ["b", "c", "d"];
  const after = new HandoffFixture({ engine: before.engine, owners });
  for (const name of owners) after.connect(name);
  assert.equal(after.serve(1_000).length, 15);
  assert.deepEqual(after.count("a"), [0, 0]);
});

test("delivery: without most owners it waits, and tells nobody in vain", () => {
  const fixture = withHints(50);
  fixture.connect("b");
  fixture.follow(["b", "c", "d"]);
  assert.deepEqual(fixture.serve(30_000), []);
  assert.equal(fixture.hintsFor("a")?.state, "backing-off");
  fixture.connect("c");
  assert.equal(fixture.serve(15_000).length, 150);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("delivery: an owner of now counts itself when its own row is durable, not before", () => {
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

test("delivery: the only owner of now is this node, and its own row is enough", () => {
  const fixture = withHints(1);
  fixture.follow([SELF], ["a", SELF]);
  fixture.pass(1_000);
  assert.deepEqual(fixture.take(), []);
  fixture.handoff.onWriteAck(fixture.now, SELF, fixture.ownStored[0]!.id);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("delivery: an own row that cannot take it does not count", () => {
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
