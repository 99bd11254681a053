/** The rules for the recovery of a lost vote. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DRAINING, TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import { higherBallot } from "#src/core/protocol/ballot.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { KEY, logCluster } from "../../support/scenarios/log-cluster.ts";
import {
  idsOf,
  matches,
  PARTITION,
  SteppedLogs,
  type SteppedNode,
} from "../../support/scenarios/stepped-logs.ts";

const RESET = `log-reset ${PARTITION}`;
/** Long enough for two repetitions of a request for a node's state. */
const POLLS_MS = 600;

/** Returns a cluster in which the writes "x" and "y" of leader a have reached all logs. */
function written(owners = "abc"): SteppedLogs {
  const cluster = new SteppedLogs(owners);
  for (const name of ["x", "y"]) assert.equal(cluster.node("a").write(name), "chosen");
  return cluster;
}

function replaceDisks(...nodes: readonly SteppedNode[]): void {
  for (const node of nodes) node.loseDisk();
  for (const node of nodes) node.endRefill();
}

const LOSSES: Readonly<Record<string, (node: SteppedNode) => void>> = {
  "a new disk": (node) => node.loseDisk(),
  "a restored disk": (node) => {
    const backup = new Map(node.disk);
    node.loseDisk();
    for (const [key, row] of backup) node.disk.set(key, row);
  },
  "a damaged promise": (node) => node.disk.set(node.log.promiseKey, DAMAGED),
  "a damaged entry": (node) => node.disk.set(node.log.entryKeys[0]!, DAMAGED),
  "a missing entry": (node) => node.disk.delete(node.log.entryKeys[1]!),
};

for (const [loss, inflict] of Object.entries(LOSSES)) {
  test(`rule L26: an owner with ${loss} neither votes nor leads until it has recovered`, () => {
    const cluster = written();
    const [a, b, c] = cluster.nodes;
    const states = cluster.hold({ kind: "log-state-response" });
    inflict(b);
    b.restart();
    if (b.isRefilling) b.endRefill();
    const sentBefore = cluster.sent.length;
    const cut = cluster.hold({ to: "c", kind: "log-accept" }, { to: "c", kind: "log-confirm" });
    let isConfirmed = false;
    a.logs.termOf(PARTITION)!.confirm(Infinity, () => (isConfirmed = true));
    assert.equal(a.write("z"), undefined);
    assert.ok(!isConfirmed && !b.lead() && !b.logs.shouldLead(cluster.now, PARTITION));
    cluster.hold({ from: "c", to: "a" });
    assert.ok(!c.lead());
    const sent = cluster.sent.slice(sentBefore).filter(({ from }) => from === b.id);
    assert.deepEqual(new Set(sent.map(({ message }) => message.kind)), new Set(["log-rejected"]));
    assert.ok(b.logs.recovery.lost().includes(PARTITION));
    cut.stop();
    states.release();
    b.restart();
    assert.ok(b.hasVote && b.logs.recovery.hasAllVotes);
  });
}

test("rule L26: a new disk stays without a vote through restarts and layout changes", () => {
  const cluster = written();
  const a = cluster.node("a");
  a.loseDisk();
  cluster.changeLayout({ from: "abc", to: "abd", stage: TRANSFERRING });
  cluster.changeLayout({ from: "abc", to: "a", stage: TRANSFERRING });
  cluster.changeLayout({ from: "abc" });
  a.restart();
  cluster.runFor(POLLS_MS);
  assert.ok(!a.hasVote && !a.logs.recovery.hasAllVotes);
});

test("rule L26: while a partition moves, only the holders that are not owners vote without recovery", () => {
  for (const [stage, voter] of [
    [TRANSFERRING, "d"],
    [DRAINING, "c"],
  ] as const) {
    const cluster = written();
    for (const node of cluster.nodes) node.loseDisk();
    cluster.changeLayout({ from: "abc", to: "abd", stage });
    const voters = cluster.nodes.filter(({ logs }) => logs.shouldLead(cluster.now, PARTITION));
    assert.deepEqual(
      voters.map(({ id }) => id),
      [voter],
    );
  }
});

test("rule L26: a new disk gets no lasting vote from an old layout in which it is the sole owner", () => {
  const cluster = written();
  const a = cluster.node("a");
  a.layout = new SteppedLogs("a").layout;
  a.loseDisk();
  cluster.changeLayout({ from: "abc" });
  assert.ok(!a.hasVote);
});

test("rule L26: a node has all its votes only once a crash cannot undo its recovery", () => {
  const b = written().node("b");
  b.loseDisk();
  b.isDiskStalled = true;
  b.endRefill();
  assert.ok(b.hasVote && !b.logs.recovery.hasAllVotes);
  b.restart();
  assert.ok(!b.hasVote);
});

for (const slow of "ac") {
  test(`rule L27: recovery waits for ${slow}, and adopts the highest promise and the latest tail`, () => {
    const cluster = written();
    const [a, b, c] = cluster.nodes;
    cluster.hold({ from: "a", to: "c" }, { from: "c", to: "a" });
    assert.equal(a.write("z"), "chosen");
    cluster.hold({ kind: "log-promised" });
    c.lead();
    const state = cluster.hold({ from: slow, kind: "log-state-response" });
    replaceDisks(b);
    assert.ok(!b.hasVote);
    state.release();
    assert.ok(b.hasVote && !b.reports.includes(RESET));
    assert.deepEqual([b.log.promised, b.log.tail], [c.log.promised, a.log.tail]);
    assert.deepEqual([...b.rows], ["y"], "only the entry before the last one is surely chosen");
  });
}

test("rule L27: recovery adopts the promise and the tail of a holder that has no vote itself", () => {
  const cluster = written("abcde");
  const [a, b] = cluster.nodes;
  cluster.hold({ kind: "log-accept" }, { kind: "log-prepare" });
  a.write("z");
  a.restart();
  a.lead();
  a.logs.recovery.onRowLost(cluster.now, PARTITION);
  replaceDisks(b);
  assert.deepEqual([b.log.promised, b.log.tail], [a.log.promised, a.log.tail]);
});

test("rule L27: recovery replaces its own tail with a later one", () => {
  const cluster = written();
  const [a, b] = cluster.nodes;
  cluster.hold({ to: "b", kind: "log-accept" });
  for (const name of ["z", "after the first recovery"]) {
    assert.equal(a.write(name), "chosen");
    b.logs.recovery.onRowLost(cluster.now, PARTITION);
    b.endRefill();
    assert.deepEqual(b.log.tail, a.log.tail);
  }
});

for (const slow of "ac") {
  test(`rule L27: recovery adopts the higher of two ballots with one counter (${slow} is slow)`, () => {
    const cluster = new SteppedLogs();
    const [a, b, c] = cluster.nodes;
    cluster.hold({ kind: "log-prepare" });
    for (const node of [a, c]) node.lead();
    const state = cluster.hold({ from: slow, kind: "log-state-response" });
    replaceDisks(b);
    state.release();
    assert.deepEqual(b.log.promised, higherBallot(a.log.promised, c.log.promised));
  });
}

test("rule L27: recovery waits again for a skipped owner that no longer leaves", () => {
  const cluster = written("abcde");
  const [a, b] = cluster.nodes;
  a.crash();
  cluster.changeLayout({ from: "abcde", leaving: "a" });
  const states = cluster.hold({ kind: "log-state-response" });
  b.isVolatile = true;
  b.loseDisk();
  b.endRefill({ without: idsOf("a") });
  cluster.changeLayout({ from: "abcde" });
  states.release();
  cluster.runFor(POLLS_MS);
  assert.ok(!b.hasVote);
});

test("rule L27: recovery adopts a promise although no log has an entry", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  cluster.hold({ kind: "log-promised" }, { to: "c", kind: "log-prepare" });
  a.lead();
  replaceDisks(b);
  assert.ok(b.hasVote);
  assert.deepEqual(b.log.promised, a.log.promised);
});

test("rule L27: recovery keeps the promise and the tail that only its own log has", () => {
  const cluster = written();
  const [a] = cluster.nodes;
  cluster.hold({ kind: "log-accept" }, { kind: "log-prepare" });
  a.write("z");
  a.restart();
  a.lead();
  const { promised, tail } = a.log;
  a.logs.recovery.onRowLost(cluster.now, PARTITION);
  a.endRefill();
  assert.ok(a.hasVote);
  assert.deepEqual([a.log.promised, a.log.tail], [promised, tail]);
});

test("rule L27: recovery waits for a holder that is down, even if that is no owner", () => {
  const cluster = written();
  const [, b, , d] = cluster.nodes;
  cluster.changeLayout({ from: "abc", to: "abd", stage: TRANSFERRING, leaving: "d" });
  cluster.hold({ from: "d", kind: "log-accept" });
  d.lead();
  assert.deepEqual(d.log.tail?.ballot, d.log.promised);
  d.crash();
  replaceDisks(b);
  cluster.runFor(POLLS_MS);
  assert.deepEqual(b.logs.recovery.execute(cluster.now, "force"), {
    partitions: 2,
    forced: 2,
    waits: [{ node: "d", reason: "down", partitions: 2 }],
  });
  cluster.runFor(POLLS_MS);
  assert.ok(!b.hasVote);
  d.restart();
  cluster.runFor(1);
  assert.ok(b.hasVote);
  assert.deepEqual(b.log.tail, d.log.tail);
});

test("rule L27: recovery goes on waiting for a holder that goes down before it responds", () => {
  const cluster = written();
  const [a, b] = cluster.nodes;
  const lost = cluster.hold({ to: "a" });
  replaceDisks(b);
  a.crash();
  lost.stop();
  cluster.runFor(POLLS_MS);
  assert.ok(!b.hasVote);
});

for (const loss of ["disk", "row"]) {
  test(`rule L27: a response from before the loss of a ${loss} does not count`, () => {
    const cluster = written();
    const [a, b] = cluster.nodes;
    const early = cluster.hold({ kind: "log-state-response" });
    replaceDisks(b);
    early.stop();
    cluster.runFor(POLLS_MS);
    assert.ok(b.hasVote);
    assert.equal(a.write("z"), "chosen");
    cluster.hold({ kind: "log-state-request" });
    if (loss === "disk") b.loseDisk();
    else b.logs.recovery.onRowLost(cluster.now, PARTITION);
    b.endRefill();
    early.release();
    assert.ok(!b.hasVote);
  });
}

test("rule L27: recovery starts over in a new epoch", () => {
  const cluster = written();
  const [, b, , d] = cluster.nodes;
  const early = cluster.hold({ kind: "log-state-response" });
  replaceDisks(b);
  early.stop();
  cluster.changeLayout({ from: "abc" });
  early.release();
  assert.ok(!b.hasVote);
  cluster.changeLayout({ from: "abc", to: "acd", stage: TRANSFERRING }, "acd");
  assert.equal(d.write("z"), "chosen");
  cluster.runFor(POLLS_MS);
  assert.ok(!b.hasVote, "the others do not respond in an epoch that is not their own");
  b.adopt(cluster.layout);
  cluster.runFor(1);
  assert.ok(b.hasVote);
  assert.deepEqual(b.log.tail, d.log.tail);
});

test("rule L27: recovery does not end while the node may lack the latest layout", () => {
  const cluster = written();
  const b = cluster.node("b");
  b.mayBeBehind = true;
  replaceDisks(b);
  assert.ok(!b.hasVote);
  b.mayBeBehind = false;
  cluster.runFor(POLLS_MS);
  assert.ok(b.hasVote);
});

for (const full of ["rows", "logs"] as const) {
  test(`rule L27: recovery does not end while the disk has no space for its ${full}`, () => {
    const cluster = written();
    const [a, b] = cluster.nodes;
    b.full = full;
    replaceDisks(b);
    assert.ok(!b.hasVote);
    b.full = undefined;
    cluster.hold({ kind: "log-accept" });
    const { tail } = a.log;
    cluster.runFor(POLLS_MS);
    assert.ok(b.hasVote && b.rows.has("x"));
    assert.deepEqual(b.log.tail, tail);
  });
}

test("rule L27: a node that has a log recovers it although the refill has found no other", () => {
  const cluster = written();
  const b = cluster.node("b");
  b.logs.recovery.onRowLost(cluster.now, PARTITION);
  cluster.hold({ kind: "log-state-request" });
  b.endRefill({ hasLogs: false });
  assert.ok(!b.hasVote);
});

test("rule L28: a new disk does not vote until the only other copy of a write is back", () => {
  const { sim, first, second, third, put, get, check } = logCluster({
    rebalance: { downTimeoutMs: 2_000 },
    config: { hintBytesMax: 0, hintBytesPerTargetMax: 0 },
  });
  assert.equal(put(first, "1"), "ok");
  sim.node(first).crash();
  assert.equal(put(second, "2"), "ok");
  sim.runFor(1_000);
  for (const node of [second, third]) sim.node(node).crash();
  sim.node(first).restart();
  sim.node(second).restart("lost");
  sim.runFor(10_000);
  assert.equal(sim.node(second).refillReport?.remaining, 0, "the refill has skipped a replica");
  assert.equal(get(first), undefined);

  sim.node(third).restart();
  assert.ok(sim.runUntil(() => sim.node(second).hasAcceptorState, { within: 10_000 }));
  sim.node(third).crash();
  assert.deepEqual(get(first), ["2"]);
  check();
});

test("rule L28: recovery repeats a refill that has skipped a replica", () => {
  const cluster = written();
  const b = cluster.node("b");
  b.loseDisk();
  cluster.runFor(POLLS_MS);
  assert.ok(!cluster.sent.some((sent) => matches({ kind: "log-state-request" }, sent)));
  // The only replica that the refill has read may have missed every log.
  b.endRefill({ without: idsOf("a"), hasLogs: false, isEmpty: true });
  assert.ok(!b.hasVote && b.isRefilling);
  cluster.runFor(POLLS_MS);
  assert.ok(!b.hasVote);
  b.endRefill();
  assert.ok(b.hasVote);
});

test("rule L28: a node that has restarted does not know that its refill was complete", () => {
  const cluster = written();
  const b = cluster.node("b");
  const requests = cluster.hold({ kind: "log-state-request" });
  replaceDisks(b);
  requests.stop();
  b.restart();
  cluster.runFor(1);
  assert.ok(!b.hasVote && b.isRefilling);
});

test("rule L28: a refill may skip only the replicas that were declared lost", () => {
  for (const without of ["d", "de"]) {
    const cluster = written("abcde");
    const [, b, , d] = cluster.nodes;
    d.crash();
    cluster.changeLayout({ from: "abcde", lost: "d" });
    b.loseDisk();
    b.endRefill({ without: idsOf(without) });
    assert.equal(b.hasVote, without === "d");
    assert.equal(b.reports.includes(RESET), b.hasVote, "the lost node may have been the leader");
  }
});

test("rule L29: after most owners have lost their logs, each of them waits for the operator", () => {
  const cluster = written();
  const [a, b, c] = cluster.nodes;
  replaceDisks(b, c);
  cluster.runFor(POLLS_MS);
  assert.deepEqual(b.logs.recovery.execute(cluster.now, "list"), {
    partitions: 1,
    forced: 0,
    waits: [{ node: "c", reason: "no-state", partitions: 1 }],
  });
  cluster.runFor(POLLS_MS);
  assert.ok(!b.hasVote && !c.hasVote && b.logs.recovery.needsForce);
  assert.equal(b.logs.recovery.execute(cluster.now, "force").forced, 1);
  cluster.runFor(POLLS_MS);
  assert.ok(b.hasVote && b.reports.includes(RESET) && !b.logs.recovery.needsForce);
  assert.ok(c.hasVote, "most owners have a log again");

  // The operator has accepted only that one loss.
  c.loseDisk();
  b.logs.recovery.onRowLost(cluster.now, PARTITION);
  a.logs.recovery.execute(cluster.now, "force");
  a.logs.recovery.onRowLost(cluster.now, PARTITION);
  for (const node of [a, b]) node.endRefill();
  assert.ok(!a.hasVote && !b.hasVote);
});

test("rule L29: the operator accepts only the losses that have already happened", () => {
  const cluster = written();
  const [, b, c] = cluster.nodes;
  cluster.hold({ partition: 0 });
  replaceDisks(b);
  assert.equal(b.logs.recovery.execute(cluster.now, "force").forced, 1);
  c.loseDisk();
  b.logs.recovery.onRowLost(cluster.now, PARTITION);
  b.endRefill();
  assert.ok(!b.hasVote);
});

test("rule L29: half of the owners are enough, because they overlap every majority", () => {
  const [, b, c] = written("abcd").nodes;
  replaceDisks(b, c);
  assert.ok(b.hasVote && c.hasVote && !b.reports.includes(RESET));
});

test("rule L29: the logs of holders that are not owners do not make up for those of owners", () => {
  const cluster = written();
  const [, b, , d] = cluster.nodes;
  cluster.changeLayout({ from: "abc", to: "abd", stage: TRANSFERRING });
  assert.ok(d.move().isDone);
  cluster.changeLayout({ from: "abc", to: "abd", stage: DRAINING });
  replaceDisks(b, d);
  assert.ok(!b.hasVote);
});

for (const inMemory of ["b", "c", "bc"]) {
  test(`rule L29: a log is reset without the operator only if no disk can return (${inMemory})`, () => {
    const cluster = written();
    const [, b, c] = cluster.nodes;
    for (const id of inMemory) cluster.node(id).isVolatile = true;
    replaceDisks(b, c);
    assert.equal(b.hasVote, inMemory === "bc");
    assert.equal(b.reports.includes(RESET), b.hasVote);
  });
}

test("rule L29: an operator accepts the loss by declaring an owner lost, but not another node", () => {
  for (const lost of ["c", "e"]) {
    const cluster = written();
    const [, b, c] = cluster.nodes;
    c.loseDisk();
    cluster.changeLayout({ from: "abc", lost: `d${lost}` });
    replaceDisks(b);
    assert.equal(b.hasVote, lost === "c");
  }
});

test("rule L29: nodes without a data directory give up on an owner that is down and leaving", () => {
  const cluster = written();
  const [, b, c] = cluster.nodes;
  c.crash();
  b.isVolatile = true;
  replaceDisks(b);
  cluster.runFor(POLLS_MS);
  assert.ok(!b.hasVote);
  cluster.changeLayout({ from: "abc", leaving: "c" });
  cluster.runFor(1);
  assert.ok(b.hasVote && b.reports.includes(RESET));
});

test("rule L27: recovery asks a holder that was declared lost, as long as that is up", () => {
  const cluster = written();
  const b = cluster.node("b");
  cluster.changeLayout({ from: "abc", lost: "a" });
  const state = cluster.hold({ from: "a", kind: "log-state-response" });
  replaceDisks(b);
  assert.ok(!b.hasVote);
  state.release();
  assert.ok(b.hasVote && !b.reports.includes(RESET));
});

test("rule L30: a damaged row that is repaired from a lagging replica does not count", () => {
  const { sim, client, first, second, third, put, get, check } = logCluster({
    config: { hintBytesMax: 0, hintBytesPerTargetMax: 0 },
  });
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  sim.node(first).crash();
  assert.equal(put(second, "2"), "ok");
  sim.runFor(1_000);
  assert.ok(sim.node(second).damage(client.keyOf(KEY)));
  for (const node of [second, third]) sim.node(node).crash();
  for (const node of [first, second]) sim.node(node).restart();
  assert.ok(sim.runUntil(() => !sim.node(second).isDamaged(client.keyOf(KEY)), { within: 60_000 }));
  assert.equal(get(first), undefined);
  sim.node(third).restart();
  sim.runFor(5_000);
  assert.deepEqual(get(first), ["2"]);
  check();
});

test("rule L30: a node that loses a row has no vote until it is refilled, even after a restart", () => {
  const cluster = written();
  const [, b, , d] = cluster.nodes;
  cluster.changeLayout({ from: "abc", to: "abd", stage: TRANSFERRING });
  assert.equal(d.write("z"), "chosen");
  b.logs.recovery.onRowLost(cluster.now, PARTITION);
  cluster.settle();
  assert.ok(!b.hasVote && b.isRefilling);
  assert.ok(!d.isLeading, "the leader has counted the rows of that node");
  b.restart();
  assert.ok(!b.hasVote);
  b.endRefill();
  assert.ok(b.hasVote);
});

test("rule L30: a refill does not count if a row is lost while it runs", () => {
  const cluster = written();
  const b = cluster.node("b");
  b.loseDisk();
  b.logs.recovery.onRowLost(cluster.now, PARTITION);
  b.endRefill();
  assert.ok(!b.hasVote && b.isRefilling);
  b.endRefill();
  assert.ok(b.hasVote);
});

test("rule L30: a new owner that loses a row before its move has ended must recover", () => {
  const cluster = written("abcd");
  const d = cluster.node("d");
  cluster.changeLayout({ from: "abc" });
  cluster.changeLayout({ from: "abc", to: "abd", stage: TRANSFERRING });
  d.logs.recovery.onRowLost(cluster.now, PARTITION);
  assert.ok(d.move().isDone && !d.hasVote);
});

test("rule L30: a refill from before the loss of a row does not count", () => {
  for (const hasNewDisk of [false, true]) {
    const cluster = written();
    const b = cluster.node("b");
    const states = cluster.hold({ kind: "log-state-response" });
    if (hasNewDisk) b.loseDisk();
    else b.logs.recovery.onRowLost(cluster.now, PARTITION);
    b.endRefill();
    b.logs.recovery.onRowLost(cluster.now, PARTITION);
    states.release();
    b.endRefill({ without: idsOf("a") });
    assert.ok(!b.hasVote && b.isRefilling);
  }
});

for (const kind of ["log-promised", "log-accepted"] as const) {
  test(`rule L30: a node that loses a row while it waits for ${kind} does not lead`, () => {
    const cluster = written();
    const b = cluster.node("b");
    const votes = cluster.hold({ kind });
    b.lead(Infinity);
    b.logs.recovery.onRowLost(cluster.now, PARTITION);
    votes.release();
    cluster.runFor(50);
    assert.ok(!b.isLeading);
    b.endRefill();
    cluster.runFor(50);
    assert.ok(b.isLeading);
  });
}

test("rule L30: a node that loses a row withholds the votes that were waiting for its disk", () => {
  const cluster = written();
  const [a, b] = cluster.nodes;
  a.restart();
  b.isDiskStalled = true;
  assert.ok(a.lead());
  b.logs.recovery.onRowLost(cluster.now, PARTITION);
  cluster.settle();
  b.isDiskStalled = false;
  cluster.settle();
  assert.equal(a.logs.termOf(PARTITION)?.responders, 0b101);
});

test("log recovery: a node that has accepted no entry keeps its vote when it loses a row", () => {
  const cluster = new SteppedLogs();
  const b = cluster.node("b");
  b.logs.recovery.onRowLost(cluster.now, PARTITION);
  assert.ok(b.hasVote && !b.isRefilling);
});

test("log recovery: a cluster without any log recovers without a message, and stores no log", () => {
  const cluster = new SteppedLogs();
  const [, b, c] = cluster.nodes;
  for (const node of [b, c]) node.loseDisk();
  assert.equal(b.logs.recovery.execute(cluster.now, "list").partitions, 0);
  b.endRefill({ hasLogs: false });
  assert.ok(b.hasVote && cluster.sent.length === 0);
  c.endRefill({ without: idsOf("a"), hasLogs: false });
  assert.ok(c.hasVote && !c.logs.recovery.usesLogs && !c.reports.includes(RESET));
});

test("log recovery: a node does not wait for a member of a new cluster that has never started", () => {
  const cluster = written();
  const [, b, c] = cluster.nodes;
  c.crash();
  b.isVolatile = true;
  b.loseDisk();
  b.endRefill({ without: idsOf("c"), isNewCluster: true });
  assert.ok(b.logs.recovery.needsForce, "an entry exists, so the absent member may have a disk");
  assert.deepEqual(b.logs.recovery.lost(), [PARTITION]);
});

test("log recovery: late responses do not change the log of a node that has its vote again", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  const requests = cluster.hold({ kind: "log-state-request" });
  b.loseDisk();
  b.endRefill({ without: [a.id], hasLogs: false });
  b.endRefill({ hasLogs: false });
  assert.equal(b.write("x"), "chosen");
  requests.release();
  assert.equal(b.write("y"), "chosen");
});

test("log recovery: a node that is leaving reports no reset when it recovers", () => {
  const cluster = written();
  const b = cluster.node("b");
  cluster.changeLayout({ from: "abc", leaving: "b" });
  b.isVolatile = true;
  replaceDisks(b);
  assert.ok(b.hasVote && !b.reports.includes(RESET));
});

test("log recovery: a partition that has moved away no longer waits for the operator", () => {
  const cluster = written();
  const [, b, c] = cluster.nodes;
  replaceDisks(b, c);
  cluster.changeLayout({ from: "ade" });
  cluster.runFor(POLLS_MS);
  assert.ok(!b.logs.recovery.needsForce && b.nextDeadline === Infinity);
});

test("log recovery: a log that is damaged on every owner starts empty", () => {
  const cluster = written("ab");
  const [a, b] = cluster.nodes;
  for (const node of [a, b]) node.crash();
  for (const node of [a, b]) {
    for (const key of [node.log.promiseKey, ...node.log.entryKeys]) node.disk.set(key, DAMAGED);
    node.restart();
  }
  cluster.runFor(POLLS_MS);
  for (const node of [a, b]) assert.ok(!node.log.isDamaged && !node.reports.includes(RESET));
  assert.equal(a.write("z"), "chosen");
});

test("rule L15: a leader that has missed the news of a lost row hears it when the refill ends", () => {
  const cluster = written();
  const [a, b, c] = cluster.nodes;
  c.crash();
  const lost = cluster.hold({ kind: "log-rejected" });
  b.logs.recovery.onRowLost(cluster.now, PARTITION);
  cluster.settle();
  lost.stop();
  assert.ok(a.isLeading);
  b.endRefill({ without: [c.id] });
  assert.ok(!a.isLeading);
});

test("rule L27: recovery keeps the promise and the tail of a holder that loses them afterwards", () => {
  const cluster = written();
  const [a, b, c] = cluster.nodes;
  const missed = cluster.hold({ to: "c" });
  a.restart();
  assert.equal(a.write("z"), "chosen");
  missed.stop();
  const { promised, tail } = b.log;
  b.logs.recovery.onRowLost(cluster.now, PARTITION);
  replaceDisks(a);
  b.loseDisk();
  cluster.runFor(POLLS_MS);
  assert.notDeepEqual(c.log.promised, promised);
  a.logs.recovery.execute(cluster.now, "force");
  cluster.runFor(1);
  assert.deepEqual([a.log.promised, a.log.tail], [promised, tail]);
});
