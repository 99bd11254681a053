/** What the commit logs tell scans, change feeds, bucket moves and the coordinator. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DIRECT_TOKENS } from "#src/core/commit-log/direct-commits.ts";
import { MERGE_WAIT_MS_MAX } from "#src/core/commit-log/commit-logs.ts";
import { handlingMs } from "#src/core/commit-log/messages.ts";
import { type Key, userKeyOf } from "#src/core/model/keys/key.ts";
import {
  BUCKET,
  matches,
  PARTITION,
  SteppedLogs,
  type SteppedNode,
} from "../../support/scenarios/stepped-logs.ts";

function unmergedAt({ logs }: SteppedNode, bucket = BUCKET): readonly string[] {
  return logs.unmergedRows(bucket).map(({ key }) => userKeyOf(key));
}

test("commit logs: a scan learns of an acknowledged entry that is not in the rows", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  const sequenceAt = ({ logs }: SteppedNode) => logs.unmergedEntry(PARTITION)?.sequence;
  cluster.runFor(MERGE_WAIT_MS_MAX);
  for (const name of ["x", "y"]) a.write(name);
  assert.deepEqual([unmergedAt(a), unmergedAt(b), unmergedAt(b, "other")], [[], ["y"], []]);
  assert.deepEqual([a, b].map(sequenceAt), [undefined, b.log.tail!.sequence]);
  cluster.runFor(100);
  assert.deepEqual([unmergedAt(b), sequenceAt(b)], [[], undefined]);
});

test("commit logs: an entry that was found at the start is due later, and then stays unmerged", () => {
  const cluster = new SteppedLogs();
  const [a, b, c] = cluster.nodes;
  a.write("x");
  for (const node of [a, b, c]) node.crash();
  cluster.runFor(MERGE_WAIT_MS_MAX);
  b.restart();
  const { promised, tail } = b.log;
  const dueAt = cluster.now + MERGE_WAIT_MS_MAX + handlingMs(tail!);
  cluster.runFor(2 * MERGE_WAIT_MS_MAX);
  const entry = b.logs.unmergedEntry(PARTITION);
  assert.deepEqual([entry?.sequence, entry?.dueAt], [tail!.sequence, dueAt]);
  assert.deepEqual(b.log.promised, promised, "it takes no ballot without a quorum");
});

test("commit logs: a change feed starts after the last commit that is in the rows", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  assert.deepEqual(a.logs.progress(BUCKET), []);
  a.lead();
  assert.deepEqual(b.logs.progress(BUCKET), [
    { partition: PARTITION, sequence: 1, isActive: false },
  ]);
  const tokens = ["x", "y"].map((name) => a.write(name) && a.logs.termOf(PARTITION)!.token);
  assert.deepEqual(
    [b, a].map(({ logs }) => logs.progress(BUCKET)),
    tokens.map((sequence) => [{ partition: PARTITION, sequence, isActive: true }]),
  );
  assert.equal(a.logs.progress("other")[0]!.isActive, false);
});

test("commit logs: a bucket that moves gets a fence after all tokens and calls in the logs", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  assert.equal(b.logs.latestMs, 0);
  a.write("x");
  const term = a.logs.termOf(PARTITION)!;
  assert.equal(b.logs.latestMs, Math.ceil((term.token + 1 + DIRECT_TOKENS) / 1_000));
  const call = {
    timeMs: 2 * b.logs.latestMs,
    nonce: 1,
    caller: 0,
    keyHash: 0,
    isResent: false,
    ageMs: 0,
  };
  a.write("y", { call, outcome: new Uint8Array(1) });
  assert.equal(b.logs.latestMs, call.timeMs);
});

test("commit logs: a bucket that moves waits until a term has settled the earlier entries", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  assert.ok(b.logs.complete(cluster.now, PARTITION));
  a.write("x");
  const acceptances = cluster.hold({ kind: "log-accepted" });
  for (let call = 0; call < 2; call++) {
    assert.ok(!b.logs.complete(cluster.now, PARTITION));
    cluster.settle();
  }
  acceptances.release();
  assert.ok(b.logs.complete(cluster.now, PARTITION) && b.rows.has("x"));
});

test("commit logs: one holder completes an abandoned log, after a second", () => {
  const cluster = new SteppedLogs();
  const [a, b, c] = cluster.nodes;
  a.write("x");
  a.crash();
  cluster.runFor(1_400);
  assert.ok(!b.isLeading && !c.isLeading);
  cluster.runFor(1_600);
  assert.ok(b.isLeading && c.rows.has("x") && !c.logs.holdsBucket(BUCKET));
  assert.ok(!cluster.sent.some((sent) => matches({ from: "c", kind: "log-prepare" }, sent)));
  assert.equal(c.nextDeadline, Infinity);
});

test("commit logs: a holder that is cut off from an active leader does not preempt it", () => {
  const cluster = new SteppedLogs();
  const [a, , c] = cluster.nodes;
  a.write("x");
  cluster.hold({ from: "a", to: "c" }, { from: "c", to: "a" });
  for (let count = 0; count < 8; count++) {
    cluster.runFor(400);
    assert.ok(a.isLeading && !c.isLeading);
    assert.equal(a.write("y"), "chosen");
  }
  assert.ok(cluster.sent.some((sent) => matches({ from: "c", kind: "log-prepare" }, sent)));
  assert.ok(c.lead(), "a request may take the ballot");
});

test("commit logs: a node whose disk was full passes its requests on for a second", () => {
  const cluster = new SteppedLogs();
  const a = cluster.node("a");
  const state = () => [a.logs.shouldLead(cluster.now, PARTITION), a.logs.isFull(cluster.now, 0)];
  a.lead();
  a.full = "logs";
  assert.equal(a.write("x"), "dropped");
  cluster.runFor(999);
  assert.deepEqual(state(), [false, true]);
  cluster.runFor(1);
  assert.deepEqual(state(), [true, false]);
});

test("commit logs: a leader stops counting the rows of a peer that may have a new disk", () => {
  for (const event of ["onPeerLost", "onConnected"] as const) {
    const cluster = new SteppedLogs();
    const [a, b] = cluster.nodes;
    a.write("x");
    a.logs[event](cluster.now, b.id);
    assert.equal(a.logs.termOf(PARTITION)!.responders, 0b101);
  }
});

test("commit logs: a leader asks for a repair while its rows differ from those of the others", () => {
  const cluster = new SteppedLogs();
  const [a, b, c] = cluster.nodes;
  const confirm = (): boolean => {
    a.logs.termOf(PARTITION)!.confirm(Infinity, () => {});
    cluster.settle();
    return a.logs.needsRepair(PARTITION);
  };
  for (const node of [b, c]) node.rows.add("x");
  a.lead();
  assert.ok(confirm());
  a.rows.add("x");
  assert.ok(!confirm() && a.logs.termOf(PARTITION)!.agreement.isReached());
});

test("rule L12: a term ends when its node accepts an entry of a ballot that it has not promised", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  a.write("x");
  cluster.hold({ to: "a", kind: "log-prepare" });
  assert.ok(b.lead() && !a.isLeading);
});

test("rule L16: the repair of a damaged row ends the term", () => {
  const cluster = new SteppedLogs();
  const a = cluster.node("a");
  a.write("x");
  a.logs.onRowRepaired(cluster.now, PARTITION);
  assert.ok(!a.isLeading);
});

test("commit logs: the messages of one tick share an envelope of at most 128 KiB", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  const call = { timeMs: 1, nonce: 1, caller: 0, keyHash: 0, isResent: false, ageMs: 0 };
  a.write("x", { call, outcome: new Uint8Array(50 * 1_024) });
  const message = { kind: "log-state-request", partition: PARTITION, epoch: 1, id: 1 } as const;
  cluster.envelopeCount = 0;
  for (let count = 0; count < 3; count++) a.receive({ from: b.id, to: a.id, gcEpoch: 1, message });
  cluster.settle();
  assert.equal(cluster.envelopeCount, 2);
});

test("commit logs: a connection to a node that holds nothing leaves the term alone", () => {
  const [a, , , d] = new SteppedLogs().nodes;
  a.lead();
  d.restart();
  assert.ok(a.isLeading);
});

test("commit logs: a holder without entries promises a ballot that no request needs", () => {
  const cluster = new SteppedLogs();
  const a = cluster.node("a");
  a.logs.awaitTerm(cluster.now, PARTITION, cluster.now);
  cluster.settle();
  assert.ok(a.isLeading);
});

test("commit logs: a message about a partition that does not exist is ignored", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  const partition = PARTITION + 1;
  const epoch = cluster.layout.epochOf(partition);
  const message = { kind: "log-state-request", partition, epoch, id: 1 } as const;
  a.receive({ from: b.id, to: a.id, gcEpoch: 1, message });
  cluster.settle();
  assert.deepEqual(cluster.sent, []);
});

test("rule L38: a leader with other voters answers no get without a confirmation", () => {
  const [a] = new SteppedLogs().nodes;
  a.write("x");
  assert.equal(a.logs.isFinal(PARTITION, `${BUCKET}/x` as Key), false);
});

test("rule X14: a node that has copied the entries of other holders counts as having skipped", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  b.loseDisk();
  cluster.runFor(1_000);
  a.write("x");
  b.endRefill();
  assert.ok(b.hasVote);
  assert.equal(b.logs.msSinceSkip(cluster.now), 0);
});
