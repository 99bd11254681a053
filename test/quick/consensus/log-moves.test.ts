/** The rules for layout changes of the commit log. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DRAINING, TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import { isHigherBallot, NO_BALLOT } from "#src/core/protocol/ballot.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { BUCKET, matches, PARTITION, SteppedLogs } from "../../support/scenarios/stepped-logs.ts";

/** Node d replaces node c. */
const MOVING = { from: "abc", to: "abd", stage: TRANSFERRING } as const;

test("rule L6: a node that holds a partition for a second time takes a new ballot", () => {
  const cluster = new SteppedLogs();
  const d = cluster.node("d");
  cluster.changeLayout(MOVING);
  assert.equal(d.write("x"), "chosen");
  const used = d.log.promised;
  cluster.changeLayout({ from: "abc" });
  assert.deepEqual([d.log.promised, d.log.tail], [NO_BALLOT, undefined]);
  cluster.changeLayout(MOVING);
  d.lead();
  assert.ok(isHigherBallot(d.log.promised, used));
});

test("rule L6: a node takes a new ballot after a restart, and after the loss of its disk", () => {
  const cluster = new SteppedLogs();
  const d = cluster.node("d");
  cluster.changeLayout(MOVING);
  cluster.isolate("d");
  const ballots = [() => {}, () => d.restart(), () => d.loseDisk()].map((fault) => {
    fault();
    d.lead();
    return d.log.promised;
  });
  assert.ok(isHigherBallot(ballots[1]!, ballots[0]!));
  assert.equal(new Set(ballots.map(({ proposer }) => proposer)).size, 3);
});

test("rule L31: an acceptor votes neither in an earlier epoch nor in a later one", () => {
  const cluster = new SteppedLogs();
  const [a, b, c] = cluster.nodes;
  assert.equal(a.write("x"), "chosen");
  const { promised, tail } = c.log;
  cluster.changeLayout(MOVING, "bc");
  let isConfirmed = false;
  a.logs.termOf(PARTITION)!.confirm(Infinity, () => (isConfirmed = true));
  assert.equal(a.write("y"), undefined);
  assert.ok(!isConfirmed);
  a.restart();
  assert.ok(!a.lead());
  cluster.changeLayout({ from: "abc" }, "b");
  assert.ok(!b.lead());
  assert.deepEqual([c.log.promised, c.log.tail], [promised, tail]);
  assert.ok(c.reports.includes("epoch 3 at b") && !c.reports.includes("epoch 1 at a"));
});

test("rule L31: a new epoch ends a term and an election", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  assert.ok(a.lead());
  a.adopt(cluster.layout);
  assert.ok(a.isLeading, "a layout with the same epoch of the partition changes nothing");
  cluster.changeLayout(MOVING);
  assert.ok(!a.isLeading);
  const promises = cluster.hold({ kind: "log-promised" });
  b.lead();
  const { tail } = b.log;
  cluster.changeLayout({ ...MOVING, stage: DRAINING }, "b");
  promises.release();
  assert.deepEqual(b.log.tail, tail);
});

for (const stage of [TRANSFERRING, DRAINING] as const) {
  test(`rule L32: in stage ${stage}, an entry needs majorities of the old and the new owners`, () => {
    for (const [silent, fate] of [["bc"], ["bd"], ["b", "chosen"], ["cd", "chosen"]]) {
      const cluster = new SteppedLogs();
      cluster.changeLayout(MOVING);
      assert.ok(cluster.node("d").move().isDone);
      cluster.changeLayout({ ...MOVING, stage });
      assert.ok(cluster.node("a").lead());
      cluster.isolate(silent!);
      assert.equal(cluster.node("a").write("x"), fate, `without ${silent}`);
    }
  });
}

test("rule L32: after most owners were declared lost, a leader needs all survivors", () => {
  const cluster = new SteppedLogs("abc");
  cluster.changeLayout({ from: "abcvwxy", lost: "vwxy" });
  const cut = cluster.isolate("c");
  assert.ok(!cluster.node("a").lead());
  cut.release();
  assert.ok(cluster.node("a").isLeading);
});

test("rule L33: a new owner puts the tail on a majority of the new owners", () => {
  const cluster = new SteppedLogs();
  const [a, b, , d] = cluster.nodes;
  const cut = cluster.isolate("b");
  assert.equal(a.write("x"), "chosen");
  cut.stop();
  cluster.changeLayout(MOVING);
  const acceptances = cluster.hold({ kind: "log-accepted" });
  const slow = cluster.hold({ from: "ac", kind: "log-state-response" });
  const move = d.move();
  assert.ok(!move.isDone, "one of three owners without a log proves nothing");
  slow.release();
  cluster.runFor(600);
  assert.ok(!move.isDone && !d.hasVote);
  acceptances.release();
  cluster.runFor(300);
  assert.ok(move.isDone && d.hasVote);
  cluster.changeLayout({ from: "abd" });
  a.crash();
  assert.ok(b.lead() && b.rows.has("x"));
});

test("rule L33: the new owners outbid a leader whose first entry is only in its own log", () => {
  const cluster = new SteppedLogs();
  const [a, , , d] = cluster.nodes;
  cluster.hold({ from: "a", to: "b" }, { from: "a", kind: "log-accept" });
  a.lead();
  assert.ok(a.log.tail);
  cluster.isolate("a");
  cluster.changeLayout(MOVING);
  const move = d.move();
  cluster.runFor(1_000);
  assert.ok(move.isDone);
  assert.ok(isHigherBallot(d.log.promised, a.log.tail.ballot));
});

test("rule L33: a move asks every survivor after most owners were declared lost", () => {
  const cluster = new SteppedLogs("abcde");
  const [a, b, c, d, e] = cluster.nodes;
  const cut = cluster.isolate("b");
  assert.equal(a.write("x"), "chosen");
  cut.stop();
  for (const node of [d, e]) node.crash();
  c.loseDisk();
  cluster.changeLayout({ from: "abxyz", to: "abc", stage: TRANSFERRING, lost: "xyz" });
  c.endRefill();
  const slow = cluster.hold({ from: "a", kind: "log-state-response" });
  const move = c.move();
  assert.ok(!move.isDone);
  slow.release();
  cluster.runFor(1_000);
  assert.ok(move.isDone && b.rows.has("x"));
});

test("rule L33: an old owner that has lost its log does not show that there is none", () => {
  const cluster = new SteppedLogs();
  const [a, b, , d] = cluster.nodes;
  const cut = cluster.isolate("c");
  assert.equal(a.write("x"), "chosen");
  cut.stop();
  cluster.isolate("a");
  b.loseDisk();
  b.endRefill();
  cluster.changeLayout({ from: "abc", to: "bcd", stage: TRANSFERRING });
  const move = d.move();
  cluster.runFor(600);
  assert.ok(!move.isDone);
});

test("rule L33: another new owner does not show that there is no log", () => {
  const cluster = new SteppedLogs("abce");
  cluster.changeLayout({ from: "abc" });
  const cut = cluster.isolate("b");
  assert.equal(cluster.node("a").write("x"), "chosen");
  cut.stop();
  cluster.isolate("ac");
  cluster.changeLayout({ from: "abc", to: "bde", stage: TRANSFERRING });
  assert.ok(!cluster.node("d").move().isDone);
});

test("rule L33: an old owner whose log is damaged does not show that there is none", () => {
  const cluster = new SteppedLogs("ab");
  const [a, b] = cluster.nodes;
  assert.equal(a.write("x"), "chosen");
  for (const key of [a.log.promiseKey, ...a.log.entryKeys]) a.disk.set(key, DAMAGED);
  b.crash();
  a.restart();
  cluster.changeLayout({ from: "ab", to: "ad", stage: TRANSFERRING });
  assert.ok(!a.move().isDone && !cluster.node("d").move().isDone);
});

test("rule L33: a move ends only through responses and a term of its own epoch", () => {
  for (const kind of ["log-state-request", "log-state-response", "log-promised"] as const) {
    const cluster = new SteppedLogs();
    const [a, , , d] = cluster.nodes;
    if (kind === "log-promised") a.write("x");
    cluster.changeLayout(MOVING, kind === "log-state-request" ? "d" : "abcd");
    const late = cluster.hold({ kind });
    const move = d.move();
    if (kind !== "log-state-request") cluster.changeLayout(MOVING);
    // This postpones the timer that would forget the outdated move.
    d.logs.recovery.move(cluster.now, 0, () => {});
    late.release();
    cluster.runFor(600);
    assert.ok(!move.isDone && !d.hasVote, kind);
    if (kind === "log-state-response") assert.equal(d.nextDeadline, Infinity);
  }
});

test("rule L33: the move of an old owner does not give it back a vote that it has lost", () => {
  const cluster = new SteppedLogs();
  const a = cluster.node("a");
  a.loseDisk();
  cluster.changeLayout(MOVING);
  assert.ok(a.move().isDone && !a.hasVote);
});

test("rule L34: a new owner that has lost its disk outbids an election that counts its promise", () => {
  const cluster = new SteppedLogs();
  const [a, , , d] = cluster.nodes;
  cluster.changeLayout(MOVING);
  cluster.hold({ from: "a", to: "b" }, { from: "a", kind: "log-accept" });
  const late = cluster.hold({ from: "a", to: "c" });
  a.lead();
  cluster.hold({ from: "a", to: "d" }, { from: "d", to: "a" });
  d.loseDisk("a");
  assert.ok(d.move().isDone);
  late.release();
  // Nodes b and d know nothing of this ballot, and will be a quorum after the move.
  assert.equal(a.log.tail, undefined);
});

test("rule L34: an election asks a new owner as soon as a majority of the owners has promised", () => {
  const cluster = new SteppedLogs();
  cluster.changeLayout(MOVING);
  cluster.isolate("b");
  assert.ok(cluster.node("a").lead());
});

test("log move: a partition without a log moves without one, once half of its owners say so", () => {
  const cluster = new SteppedLogs("abce");
  const [a, b, c, d] = cluster.nodes;
  for (const node of [a, b, c]) node.crash();
  cluster.changeLayout({ from: "abce", to: "abde", stage: TRANSFERRING });
  const move = d.move();
  cluster.runFor(600);
  assert.ok(!move.isDone);
  assert.ok(!cluster.sent.some((sent) => matches({ to: "abc" }, sent)));
  a.restart();
  cluster.runFor(1);
  assert.ok(move.isDone && d.hasVote && d.logs.recovery.hasAllVotes);
  assert.ok(cluster.nodes.every(({ logs }) => !logs.hasLogs));
});

test("log move: an old owner counts itself, and a new one repeats its requests", () => {
  const cluster = new SteppedLogs("ab");
  cluster.changeLayout({ from: "abxyz", to: "abd", stage: TRANSFERRING, lost: "xyz" });
  assert.ok(cluster.node("a").move().isDone);
  const lost = cluster.isolate("a");
  const move = cluster.node("d").move();
  lost.stop();
  cluster.runFor(300);
  assert.ok(move.isDone);
});

test("log move: a new owner that already leads does not take another ballot", () => {
  const cluster = new SteppedLogs();
  const d = cluster.node("d");
  cluster.changeLayout(MOVING);
  assert.ok(d.lead());
  const { promised } = d.log;
  assert.ok(d.move().isDone);
  assert.deepEqual(d.log.promised, promised);
});

test("log move: a sole owner votes without recovery, and keeps that vote when others join", () => {
  const cluster = new SteppedLogs("a");
  const [a, b] = cluster.nodes;
  a.loseDisk();
  assert.equal(a.write("x"), "chosen");
  cluster.changeLayout({ from: "a", to: "ab", stage: TRANSFERRING });
  assert.ok(a.lead() && b.logs.hasLogs);
  assert.ok(!b.hasVote && b.move().isDone);
  cluster.hold({ kind: "log-state-request" });
  cluster.changeLayout({ from: "ab" });
  assert.equal(b.write("y"), "chosen");
  assert.deepEqual([...b.rows], ["x", "y"]);
});

test("log move: a node keeps its log while it holds the partition, and has no vote afterwards", () => {
  const cluster = new SteppedLogs();
  const [a, , c, d] = cluster.nodes;
  assert.equal(a.write("x"), "chosen");
  cluster.changeLayout(MOVING);
  assert.ok(d.move().isDone);
  cluster.changeLayout({ ...MOVING, stage: DRAINING });
  assert.ok(c.log.tail && d.log.tail);
  cluster.changeLayout({ from: "abd" });
  assert.ok(!c.lead() && !c.logs.shouldLead(cluster.now, PARTITION));
  assert.deepEqual([c.log.promised, c.log.tail], [NO_BALLOT, undefined]);
  assert.ok(!c.logs.holdsBucket(BUCKET));
  assert.deepEqual(c.logs.unmergedRows(BUCKET), []);
  assert.equal(c.logs.unmergedEntry(PARTITION), undefined);
  cluster.runFor(1_000);
  assert.equal(c.nextDeadline, Infinity);
});

test("rule L26: a new disk gets no vote from an old layout in which others join its sole copy", () => {
  const cluster = new SteppedLogs("a");
  const [a, , c] = cluster.nodes;
  assert.equal(a.write("x"), "chosen");
  cluster.changeLayout({ from: "a", to: "abc", stage: TRANSFERRING });
  const joint = cluster.layout;
  cluster.isolate("b");
  assert.ok(c.move().isDone);
  cluster.changeLayout({ from: "abc" }, "ac");
  assert.equal(c.write("y"), "chosen");
  // The node learns its layout from b, which has missed the end of the change.
  a.layout = joint;
  a.loseDisk();
  assert.ok(!a.hasVote);
  a.adopt(cluster.layout);
  assert.ok(!a.hasVote);
});

test("rule L33: an owner with a new disk does not count, even if no node that is up knows of a log", () => {
  const cluster = new SteppedLogs();
  const [a, , c, d] = cluster.nodes;
  const missed = cluster.isolate("b");
  assert.equal(a.write("x"), "chosen");
  a.crash();
  missed.stop();
  c.loseDisk();
  c.endRefill({ without: [a.id], hasLogs: false });
  cluster.changeLayout({ from: "abc", to: "bcd", stage: TRANSFERRING });
  const move = d.move();
  cluster.runFor(1_000);
  assert.ok(!move.isDone);
});
