/**
 * One or more scripted scenarios for each safety rule of the layout register. Each fails without
 * its rule, through its own assertions or through the checker that watches every step.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VoteRecovery } from "#src/core/cluster/rebalance/vote-recovery.ts";
import { decodeLayoutRow } from "#src/core/cluster/rebalance/persisted-layout.ts";
import { decodeContent, encodeContent } from "#src/core/cluster/register/content.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { NO_BALLOT } from "#src/core/protocol/ballot.ts";
import {
  acceptOnly,
  attempt,
  declaration,
  describe,
  election,
  force,
  type InFlight,
  kindsOf,
  labelled,
  labelOf,
  layoutOf,
  prepare,
  type ProposalResult,
  RegisterCluster,
  usedCluster,
  votingCluster,
} from "../../support/scenarios/register-cluster.ts";

function ballotOf([sent]: readonly InFlight[]): string {
  assert.ok(sent?.message.kind === "prepare");
  return JSON.stringify(sent.message.ballot);
}

test("rule P1: no two rounds share a ballot, even across a restart", () => {
  const cluster = votingCluster("abc");
  const ballots = new Set<string>();
  for (let boot = 0; boot < 2; boot++) {
    cluster.propose("a", labelled(cluster.first, "x"));
    ballots.add(ballotOf(cluster.take("a", "abc")));
    cluster.expire("a");
    ballots.add(ballotOf(cluster.take("a", "abc")));
    cluster.restart("a");
  }
  assert.equal(ballots.size, 4);
});

test("rule P2: a late prepare does not lower a promise", () => {
  const cluster = votingCluster("abc");
  cluster.propose("a", labelled(cluster.first, "x"));
  const late = cluster.take("a", "b");
  cluster.expire("a");
  cluster.pass("a", "b");
  cluster.drop();
  cluster.restart("b");
  cluster.deliver(late);
  assert.deepEqual(kindsOf(cluster.inFlight), ["behind"]);
});

test("rule P3: an acceptor refuses an accept below its promise", () => {
  const cluster = votingCluster("abc");
  const x = prepare(cluster, "ab", labelled(cluster.first, "x"));
  const late = cluster.take("a", "ab");
  const y = prepare(cluster, "cb", labelled(cluster.first, "y"));
  cluster.deliver(late);
  cluster.run("ab");
  assert.equal(describe(x), "open");
  assert.equal(cluster.finish("cb", y), "ours y@2");
});

test("rule P3: an accept without its prepare is a promise too", () => {
  const cluster = votingCluster("abc");
  prepare(cluster, "ab", labelled(cluster.first, "x"));
  const late = cluster.take("a", "c");
  cluster.drop();
  prepare(cluster, "ba", labelled(cluster.first, "y"));
  cluster.pass("b", "c");
  cluster.deliver(late);
  assert.deepEqual(kindsOf(cluster.take("c", "ab")), ["accepted", "behind"]);
});

test("rule P4: a promise and an acceptance are reported only once they are durable", () => {
  const [cluster, base] = usedCluster("abc");
  cluster.node("b").isDiskHeld = true;
  const x = cluster.propose("a", labelled(base, "x"));
  for (let round = 0; round < 2; round++) {
    cluster.run("ab");
    assert.equal(describe(x), "open");
    cluster.completeWrite("b");
  }
  cluster.run("ab");
  assert.equal(describe(x), "ours x@3");
});

test("rule P4: a repeated accept waits for its own write, and not for an earlier one", () => {
  const [cluster, base] = usedCluster("abc");
  cluster.node("b").isDiskHeld = true;
  cluster.propose("a", labelled(base, "x"));
  cluster.run("ac", "prepare", "promised");
  const [request, accept] = cluster.take("a", "b");
  cluster.deliver([request!, accept!]);
  cluster.completeWrite("b");
  cluster.deliver([accept!]);
  assert.deepEqual(kindsOf(cluster.take("b", "a")), ["promised"]);
  cluster.releaseDisk("b");
  assert.deepEqual(kindsOf(cluster.take("b", "a")), ["accepted", "accepted"]);
});

for (const refusedAt of [0, 1]) {
  const order = refusedAt === 0 ? "after" : "before";
  test(`rule P4: a write that a full disk refuses ${order} the last one ends is repeated`, () => {
    const [cluster, base] = usedCluster("abc");
    const b = cluster.node("b");
    cluster.propose("a", labelled(base, "x"));
    cluster.run("ac", "prepare", "promised");
    const [request, accept] = cluster.take("a", "b");
    b.isDiskHeld = true;
    cluster.deliver([request!]);
    b.isDiskFull = true;
    cluster.deliver([accept!]);
    cluster.completeWrite("b", refusedAt);
    cluster.releaseDisk("b");
    cluster.deliver([accept!]);
    assert.deepEqual(kindsOf(cluster.take("b", "a")), ["promised"]);
    b.isDiskFull = false;
    cluster.deliver([accept!]);
    assert.deepEqual(kindsOf(cluster.take("b", "a")), ["accepted"]);
  });
}

test("rule P5: repeated votes of one acceptor are no majority", () => {
  const [cluster, base] = usedCluster("abc");
  const x = cluster.propose("a", labelled(base, "x"));
  cluster.pass("a", "b");
  const promise = cluster.take("b", "a");
  cluster.deliver([...promise, ...promise]);
  cluster.run("a", "prepare", "promised");
  cluster.pass("a", "b");
  const acceptance = cluster.take("b", "a");
  cluster.deliver([...acceptance, ...acceptance]);
  assert.equal(describe(x), "open");
});

test("rule P5: while the voters change, a layout needs a majority of each set", () => {
  const cluster = votingCluster("abcde", "abc");
  const joint = cluster.choose("abc", election(cluster.first, "abc", "cde"));
  cluster.adopt("abcde", joint);
  assert.equal(attempt(cluster, "abc", labelled(joint, "x")), "unavailable");
  assert.equal(attempt(cluster, "cde", labelled(joint, "y")), "unavailable");
  assert.equal(attempt(cluster, "acd", labelled(joint, "z")), "ours z@3");
});

test("rule P6: a promise for an earlier ballot does not count", () => {
  const [cluster, base] = usedCluster("abc");
  const x = cluster.propose("a", labelled(base, "x"));
  cluster.pass("a", "b");
  const late = cluster.take("b", "a");
  cluster.choose("cb", labelled(base, "y"));
  cluster.expire("a");
  cluster.run("a");
  cluster.deliver(late);
  assert.deepEqual(cluster.take("a", "abc", "accept"), []);
  assert.equal(cluster.finish("ab", x), "other y@3");
});

test("rule P6: neither a promise nor an earlier acceptance counts as an acceptance", () => {
  const [cluster, base] = usedCluster("abc");
  const x = prepare(cluster, "ab", labelled(base, "x"));
  cluster.pass("a", "b");
  const acceptance = cluster.take("b", "a");
  cluster.drop();
  cluster.expire("a");
  cluster.run("ac", "prepare", "promised");
  cluster.run("ab", "prepare", "promised");
  cluster.run("a");
  cluster.deliver(acceptance);
  assert.equal(describe(x), "open");
});

test("rule P6: a response to a read from before a restart does not count", () => {
  const cluster = votingCluster("abc");
  acceptOnly(cluster, "ab", "ab", labelled(cluster.first, "x"));
  cluster.expire("a");
  cluster.pass("a", "b");
  const late = cluster.take("b", "a");
  cluster.restart("a");
  cluster.expire("a");
  cluster.run("a");
  cluster.deliver(late);
  assert.deepEqual(cluster.node("a").found, []);
});

for (const order of ["ab", "ba"]) {
  test(`rule P7: a proposer continues from the highest accepted ballot (order ${order})`, () => {
    const cluster = votingCluster("abcd", "abc");
    acceptOnly(cluster, "ab", "a", labelled(cluster.first, "x"));
    cluster.choose("bc", labelled(cluster.first, "y"));
    const z = cluster.propose("d", labelled(cluster.first, "z"));
    while (z.agreement === undefined) {
      if (!cluster.inFlight.some(({ to }) => to !== "c")) cluster.expire("d");
      cluster.pass("d", "ab");
      for (const name of order) cluster.pass(name, "d");
    }
    assert.equal(describe(z), "other y@2");
  });
}

test("rule P8: a minority's layout is accepted by a majority before a proposal returns it", () => {
  const cluster = votingCluster("abc");
  acceptOnly(cluster, "ab", "a", labelled(cluster.first, "x"));
  assert.equal(attempt(cluster, "ba", labelled(cluster.first, "y")), "other x@2");
  assert.equal(attempt(cluster, "cb", labelled(cluster.first, "z")), "other x@2");
});

test("rule P8: a minority's layout is accepted by a majority before a read returns it", () => {
  const cluster = votingCluster("abc");
  acceptOnly(cluster, "ab", "a", labelled(cluster.first, "x"));
  cluster.wait(12_000, "ab");
  assert.equal(cluster.node("a").found.length, 1);
  assert.equal(attempt(cluster, "cb", labelled(cluster.first, "z")), "other x@2");
});

test("rule P8: the same layout under different ballots is not chosen", () => {
  const cluster = votingCluster("abc");
  const x = labelled(cluster.first, "x");
  acceptOnly(cluster, "ab", "a", x);
  acceptOnly(cluster, "bc", "b", labelled(cluster.first, "y"));
  acceptOnly(cluster, "ca", "c", x);
  assert.equal(attempt(cluster, "ac", labelled(cluster.first, "z")), "other x@2");
  assert.equal(attempt(cluster, "ba", labelled(cluster.first, "z")), "other x@2");
});

test("rule P9: a proposal does not replace a layout of the same or a later epoch", () => {
  const cluster = votingCluster("abc");
  const x = cluster.choose("ab", labelled(cluster.first, "x"));
  assert.equal(attempt(cluster, "cb", labelled(cluster.first, "y")), "other x@2");
  cluster.adopt("a", x);
  cluster.choose("ab", labelled(x, "z"));
  assert.equal(attempt(cluster, "cb", labelled(cluster.first, "y")), "other z@3");
});

test("rule P9: a proposer that has adopted an epoch proposes no other layout for it", () => {
  const cluster = votingCluster("ab", "a");
  const y = cluster.propose("b", labelled(cluster.first, "y"));
  cluster.drop();
  cluster.adopt("b", cluster.choose("a", labelled(cluster.first, "x")));
  cluster.loseDisk("a");
  assert.equal(cluster.finish("ab", y), "other x@2");
});

test("rule P9: a proposal does not replace a layout that it cannot read", () => {
  const cluster = votingCluster("abc");
  const ballot = { counter: 1, proposer: 0 };
  const value = encodeContent({ value: Uint8Array.of(99), operations: [], evictedCounter: 0 });
  const message = { kind: "accept", id: 1, epoch: 1, ballot, value } as const;
  cluster.deliver([{ from: nodeId("c"), to: nodeId("b"), message }]);
  assert.equal(attempt(cluster, "ab", labelled(cluster.first, "x")), "other first@1");
});

test("rule P10: an acceptor refuses requests from earlier and later epochs", () => {
  const cluster = votingCluster("abc");
  const elected = cluster.choose("abc", election(cluster.first));
  cluster.adopt("a", elected);
  cluster.propose("a", labelled(elected, "x"));
  cluster.propose("b", labelled(cluster.first, "y"));
  cluster.pass("a", "b");
  cluster.pass("b", "a", "prepare");
  assert.deepEqual(kindsOf(cluster.take("b", "a")), ["stale-epoch"]);
  assert.deepEqual(kindsOf(cluster.take("a", "b")), ["stale-epoch"]);
});

test("rule P10: a proposal starts again with the voters of a new epoch", () => {
  const cluster = votingCluster("abcde", "abc");
  const x = cluster.propose("a", labelled(cluster.first, "x"));
  cluster.run("a");
  const joint = cluster.choose("bc", election(cluster.first, "abc", "cde"));
  cluster.adopt("abcde", joint);
  assert.deepEqual(
    cluster.inFlight.map(({ to, message }) => [
      to,
      message.kind,
      "epoch" in message && message.epoch,
    ]),
    Array.from("abcde", (to) => [to, "prepare", 2]),
  );
  assert.equal(cluster.finish("abde", x), "other election@2");
});

for (const disk of ["new", "restored"]) {
  test(`rule P11: a voter with a ${disk} disk does not vote`, () => {
    const cluster = votingCluster("abc");
    const copy = new Map(disk === "new" ? [] : cluster.node("b").durable);
    cluster.choose("ab", labelled(cluster.first, "x"));
    cluster.restart("b", copy);
    assert.equal(attempt(cluster, "cb", labelled(cluster.first, "y")), "unavailable");
    cluster.restart("b");
    assert.equal(attempt(cluster, "cb", labelled(cluster.first, "y")), "unavailable");
  });
}

/** c accepts x and loses its disk. The accept reaches a only after c has copied the others. */
function loseDiskDuringAccept(cluster: RegisterCluster, base: Layout, ...seen: Layout[]): void {
  const x = prepare(cluster, "dac", labelled(base, "x"));
  const late = cluster.take("d", "a");
  cluster.run("dc");
  cluster.drop();
  cluster.loseDisk("c");
  for (const layout of seen) cluster.adopt("c", layout);
  cluster.wait(0, "abc");
  cluster.deliver(late);
  assert.equal(cluster.finish("da", x), `ours x@${base.epoch + 1}`);
  assert.equal(attempt(cluster, "bc", labelled(base, "y")), "unavailable");
}

test("rule P12: a voter that lost its disk waits for an election", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  loseDiskDuringAccept(cluster, base, base);
  assert.equal(cluster.node("c").register.isVoting, false);
});

test("rule P12: it waits even if the lost vote was for the cluster's first change", () => {
  const cluster = votingCluster("abcd", "abc");
  loseDiskDuringAccept(cluster, cluster.first);
});

test("rule P12: an election from before the loss does not count, although it is learned later", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  const elected = cluster.choose("abc", election(base));
  cluster.adopt("abcd", elected);
  loseDiskDuringAccept(cluster, elected, base, elected);
});

test("rule P12: an election that the others have only accepted does not count either", () => {
  const [cluster, base] = usedCluster("abc");
  const elected = cluster.choose("ca", election(base));
  cluster.adopt("c", elected);
  cluster.loseDisk("c");
  cluster.run();
  cluster.adopt("abc", elected);
  cluster.wait(0);
  assert.ok(!cluster.hasVote("c"));
  cluster.adopt("abc", cluster.choose("ab", election(elected)));
  cluster.wait(0);
  assert.ok(cluster.hasVote("c"));
});

test("rule P12: a request that arrives before the copies does not end the wait", () => {
  const [cluster, base] = usedCluster("abc");
  cluster.loseDisk("c");
  const requests = cluster.take("c", "ab");
  for (const name of "ab") cluster.propose(name, labelled(base, name));
  cluster.pass("ab", "c");
  assert.ok(!cluster.hasVote("c"));
  cluster.deliver(requests);
  cluster.run();
  assert.ok(!cluster.hasVote("c"));
});

test("rule P12: a forced election that is not confirmed does not end the wait", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  const elected = cluster.choose("abc", election(base));
  cluster.adopt("abc", elected);
  cluster.loseDisk("c");
  cluster.drop();
  cluster.down.add("a").add("b");
  cluster.propose("d", declaration(base, "ab"));
  // c receives only the read of the forced election, which follows the regular prepare.
  cluster.deliver(cluster.take("d", "c").slice(1));
  cluster.drop();
  cluster.adopt("c", elected);
  cluster.wait(0, "abc");
  assert.ok(!cluster.hasVote("c"));
});

for (const state of ["lags", "has copied an election"]) {
  test(`rule P12: a forced election that fails does not end the wait of a voter that ${state}`, () => {
    const [cluster, used] = usedCluster("abcd", "abc");
    const elected = cluster.choose("abc", election(used));
    const base = state === "lags" ? elected : used;
    cluster.adopt("abd", base);
    cluster.loseDisk("c");
    cluster.run();
    cluster.down.add("a").add("b");
    cluster.propose("d", declaration(base, "ab"));
    cluster.run("cd", "prepare", "promised", "vote-rejected");
    cluster.drop();
    cluster.adopt("abc", elected);
    cluster.wait(0, "abc");
    assert.ok(!cluster.hasVote("c"));
  });
}

for (const when of ["before", "after"]) {
  test(`rule P13: copies from before an election do not count if they arrive ${when} it`, () => {
    const [cluster, base] = usedCluster("abc");
    cluster.loseDisk("c");
    cluster.adopt("c", base);
    cluster.run();
    cluster.expire("c");
    cluster.pass("c", "ab");
    const copies = cluster.take("ab", "c");
    if (when === "before") cluster.deliver(copies);
    cluster.adopt("abc", cluster.choose("ab", election(base)));
    cluster.deliver(copies);
    cluster.expire("c");
    cluster.deliver(copies);
    assert.ok(!cluster.hasVote("c"));
    cluster.run();
    assert.ok(cluster.hasVote("c"));
  });
}

test("rule P13: copies that were requested before a restart do not count", () => {
  const cluster = new RegisterCluster("abc");
  cluster.pass("c", "ab");
  const late = cluster.take("ab", "c", "copy-response");
  cluster.run();
  cluster.choose("ac", labelled(cluster.first, "x"));
  cluster.loseDisk("c");
  cluster.deliver(late);
  assert.ok(!cluster.hasVote("c"));
});

test("rule P13: a request for copies from before an election is no copy", () => {
  const [cluster, base] = usedCluster("abc");
  for (const name of "bc") cluster.loseDisk(name);
  const late = cluster.take("b", "c");
  cluster.wait(10_000);
  cluster.loseDisk("c");
  cluster.run();
  cluster.adopt("abc", cluster.choose("ab", election(base)));
  cluster.deliver(late);
  cluster.wait(0, "ac");
  assert.ok(!cluster.hasVote("c"));
});

test("layout register: a copy that arrives after the recovery is ignored", (t) => {
  const cluster = new RegisterCluster("abc");
  cluster.pass("c", "ab");
  const copies = cluster.take("ab", "c", "copy-response");
  cluster.deliver(copies);
  cluster.run();
  cluster.choose("ac", labelled(cluster.first, "x"));
  // A late copy could give the voter a value that its present promise forbids.
  const { mock } = t.mock.method(VoteRecovery.prototype, "onCopy");
  cluster.deliver(copies);
  assert.deepEqual([cluster.hasVote("c"), mock.callCount()], [true, 0]);
});

/** c loses its disk, and the other voters hold an election, which everybody adopts. */
function electAfterLoss(cluster: RegisterCluster, base: Layout, others: string): Layout {
  cluster.loseDisk("c");
  cluster.run();
  const elected = cluster.choose(others, election(base));
  cluster.adopt(cluster.all, elected);
  return elected;
}

test("rule P14: a recovering voter needs copies from a majority, and takes the latest value", () => {
  const [cluster, base] = usedCluster("abcde");
  const elected = electAfterLoss(cluster, base, "abd");
  cluster.choose("abd", labelled(elected, "x"));
  cluster.wait(0, "ace");
  assert.ok(!cluster.hasVote("c"));
  cluster.run("bc");
  assert.ok(cluster.hasVote("c"));
  cluster.restart("c");
  cluster.drop();
  cluster.propose("a", elected);
  cluster.pass("a", "c");
  const { message } = cluster.take("c", "a")[0]!;
  assert.ok(message.kind === "promised");
  assert.equal(labelOf(decodeLayoutRow(decodeContent(message.value)!.value!)!), "x@4");
});

test("rule P14: a recovering voter takes the highest promise", () => {
  const [cluster, base] = usedCluster("abc");
  const elected = electAfterLoss(cluster, base, "ab");
  cluster.wait(0, "ab");
  prepare(cluster, "ab", labelled(elected, "x"));
  const late = cluster.take("a", "c", "accept");
  cluster.drop();
  cluster.expire("a");
  cluster.run("a");
  cluster.drop();
  cluster.wait(0);
  cluster.drop();
  cluster.deliver(late);
  assert.deepEqual(kindsOf(cluster.inFlight), ["behind"]);
});

test("rule P14: the empty copy of another voter that lost its disk does not count", () => {
  const [cluster, base] = usedCluster("abcde");
  const elected = cluster.choose("acd", election(base));
  cluster.adopt("acd", elected);
  cluster.choose("acd", labelled(elected, "x"));
  for (const name of "cd") cluster.loseDisk(name);
  cluster.wait(1_000, "bcde");
  cluster.adopt("bcde", elected);
  cluster.wait(1_000, "bcde");
  assert.equal(attempt(cluster, "bcde", labelled(elected, "y")), "unavailable");
});

test("rule P14: a cluster counts as new only with the copies of all voters", () => {
  const cluster = votingCluster("abcde");
  cluster.choose("cde", labelled(cluster.first, "x"));
  for (const name of "cd") cluster.loseDisk(name);
  cluster.wait(1_000, "abcd");
  assert.equal(attempt(cluster, "abcd", labelled(cluster.first, "y")), "unavailable");
});

test("rule P14: a copy is kept although its sender loses its disk afterwards", () => {
  const [cluster, base] = usedCluster("abc");
  cluster.choose("bc", labelled(base, "x"));
  cluster.loseDisk("c");
  cluster.run("bc");
  cluster.loseDisk("b");
  cluster.pass("b", "c");
  cluster.wait(11_000, "ac");
  assert.equal(attempt(cluster, "ac", labelled(base, "y")), "other x@3");
});

test("rule P14: a voter that is leaving, but is not lost, must send its copy", () => {
  const [cluster, used] = usedCluster("abc");
  const base = cluster.choose("abc", declaration(used, "", "bc"));
  cluster.adopt("abc", base);
  electAfterLoss(cluster, base, "ab");
  cluster.wait(20_000, "bc");
  assert.ok(!cluster.hasVote("c"));
});

test("rule P15: without a majority, voters wait until every member has been up for ten seconds", () => {
  const [cluster] = usedCluster("abcd", "abc");
  cluster.down.add("d");
  for (const name of "bc") cluster.loseDisk(name);
  cluster.wait(20_000);
  cluster.down.clear();
  cluster.wait(8_000);
  cluster.down.add("d");
  cluster.wait(1_000);
  cluster.down.clear();
  cluster.wait(10_000);
  assert.ok(!cluster.hasVote("b"));
  cluster.wait(1_000);
  assert.ok(cluster.hasVote("b") && cluster.hasVote("c"));
});

test("rule P15: the ten seconds start again with each new layout", () => {
  const [cluster, base] = usedCluster("abc");
  for (const name of "bc") cluster.loseDisk(name);
  cluster.wait(9_000);
  cluster.adopt("bc", base);
  cluster.wait(9_000);
  assert.ok(!cluster.hasVote("b"));
});

test("rule P15: the wait needs the copy of every voter", () => {
  const [cluster] = usedCluster("abcde");
  cluster.loseDisk("e");
  cluster.wait(20_000, "bcde");
  assert.ok(!cluster.hasVote("e"));
});

for (const member of "def") {
  test(`rule P16: no election is forced while ${member} has a later layout or is silent`, () => {
    const [cluster, base] = usedCluster("abcdef", "abc");
    const x = cluster.choose("ab", labelled(base, "x"));
    assert.equal(describe(force(cluster, "cdef".replace(member, ""), "ab")), "unavailable");
    cluster.adopt(member, x);
    assert.equal(describe(force(cluster, "cdef", "ab")), "unavailable");
  });
}

for (const lag of [0, 1]) {
  test(`rule P16: a member that lags by ${lag} and knows of a later layout does not confirm`, () => {
    const cluster = votingCluster("abcd", "abc");
    const base = cluster.choose("abc", labelled(cluster.first, "w"));
    cluster.adopt(lag === 0 ? "abcd" : "abc", base);
    cluster.choose("ab", labelled(base, "x"));
    cluster.node("d").isBehind = true;
    assert.equal(describe(force(cluster, "cd", "ab")), "unavailable");
  });
}

test("rule P16: no election is forced unless a voter is newly declared lost", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  assert.equal(describe(force(cluster, "c", "d")), "unavailable");
  cluster.down.clear();
  const declared = cluster.choose("abc", declaration(base, "a"));
  cluster.adopt("abcd", declared);
  cluster.down.add("a").add("c");
  const result = cluster.propose("b", labelled(declared, "x"));
  assert.equal(describe(result), "unavailable");
  assert.deepEqual(kindsOf(cluster.inFlight), ["prepare"]);
});

test("rule P16: a member that is leaving, but is not lost, must confirm too", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  cluster.down.add("a").add("b");
  assert.equal(attempt(cluster, "c", declaration(base, "ab", "c")), "unavailable");
});

test("rule P16: an earlier removal of the voters does not prevent declaring them lost", () => {
  const [cluster, used] = usedCluster("abc");
  cluster.adopt("abc", cluster.choose("abc", declaration(used, "", "c")));
  assert.equal(describe(force(cluster, "c", "ab")), "ours lost@4");
});

test("rule P17: a voter that is leaving, but is not lost, is a surviving voter", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  cluster.choose("ac", labelled(base, "x"));
  cluster.down.add("a").add("b");
  assert.equal(attempt(cluster, "dc", declaration(base, "ab", "d")), "other x@3");
});

test("rule P17: during a change of voters, the survivors are those of the old set", () => {
  const [cluster, base] = usedCluster("abcde", "bcd");
  const joint = cluster.choose("bcd", election(base, "bcd", "e"));
  cluster.adopt("abcde", joint);
  cluster.choose("ebd", labelled(joint, "x"));
  assert.equal(describe(force(cluster, "ad", "bce")), "other x@4");
});

test("rule P17: a forced election finds a layout that a surviving voter has accepted", () => {
  const [cluster, base] = usedCluster("abcde", "abc");
  cluster.choose("ac", labelled(base, "x"));
  cluster.down.add("a").add("b");
  const result = cluster.propose("d", declaration(base, "ab"));
  cluster.run("cd");
  // c has confirmed, and the other two elected voters would be a majority without it.
  cluster.run("de");
  assert.equal(describe(result), "open");
  assert.equal(cluster.finish("cde", result), "other x@3");
});

test("rule P17: a forced layout needs a majority of the elected voters, and names them", () => {
  const [cluster, base] = usedCluster("abcde", "abc");
  cluster.down.add("a").add("b");
  const result = cluster.propose("c", declaration(base, "ab"));
  cluster.run("cde", "prepare", "promised", "vote-rejected");
  cluster.run("c");
  assert.equal(describe(result), "open");
  assert.equal(cluster.finish("cd", result), "ours lost@3");
  const { voters, votersSince } = layoutOf(result);
  assert.deepEqual([voters, votersSince], [[["c", "d", "e"]], 3]);
});

test("rule P18: a former voter's old layout does not outrank a forced one", () => {
  const cluster = votingCluster("abcd", "b");
  // b votes for several ballots, and then hands over to a.
  let base = cluster.first;
  for (let step = 0; step < 4; step++) {
    base = cluster.choose("b", labelled(base, "w"));
    cluster.adopt("abcd", base);
  }
  for (const sets of [["b", "a"], ["a"]]) {
    base = cluster.choose("ba", election(base, ...sets));
    cluster.adopt("abcd", base);
  }
  cluster.down.add("a");
  const result = cluster.propose("c", declaration(base, "a"));
  cluster.run("bc");
  cluster.finish("cd", result);
  const forced = layoutOf(result);
  cluster.adopt("bcd", forced);
  const x = cluster.choose("cd", labelled(forced, "x"));
  cluster.adopt("c", x);
  assert.equal(attempt(cluster, "bd", labelled(forced, "y")), `other x@${x.epoch}`);
});

test("rule P19: a voter without state does not store its votes in a forced election", () => {
  const [cluster, base] = usedCluster("abcde", "abc");
  cluster.loseDisk("c");
  cluster.adopt("c", base);
  assert.equal(describe(force(cluster, "cde", "ab")), "ours lost@3");
  cluster.restart("c");
  assert.ok(!cluster.hasVote("c"));
});

test("rule P19: a vote in a forced election is stored once the state is recovered", () => {
  const cluster = new RegisterCluster("abcd", "abc");
  cluster.node("d").isDiskHeld = true;
  cluster.run();
  cluster.down.add("a").add("b").add("c");
  const result = cluster.propose("d", declaration(cluster.first, "abc"));
  cluster.run("d");
  assert.equal(describe(result), "open");
  cluster.releaseDisk("d");
  assert.equal(cluster.finish("d", result), "ours lost@2");
});

test("rule P20: a proposal that has sent its layout is never reported as unavailable", () => {
  const [cluster, base] = usedCluster("abc");
  const x = prepare(cluster, "ab", declaration(base, "b"));
  cluster.pass("a", "b");
  cluster.drop();
  cluster.down.add("b").add("c");
  assert.equal(cluster.finish("a", x), "unknown");
  cluster.down.clear();
  assert.equal(attempt(cluster, "cb", labelled(base, "y")), "other lost@3");
});

test("rule P20: a proposal recognizes its layout after another node has completed it", () => {
  const cluster = votingCluster("abc");
  const x = prepare(cluster, "ab", labelled(cluster.first, "x"));
  cluster.pass("a", "b");
  cluster.drop();
  assert.equal(attempt(cluster, "cb", labelled(cluster.first, "y")), "other x@2");
  assert.equal(cluster.finish("abc", x), "ours x@2");
});

test("rule P21: a voter without state does not help to confirm the current layout", () => {
  const [cluster, base] = usedCluster("abc");
  assert.equal(attempt(cluster, "ca", base), "ours w@2");
  cluster.choose("ab", labelled(base, "x"));
  cluster.loseDisk("b");
  assert.equal(attempt(cluster, "cb", base), "unavailable");
  assert.equal(attempt(cluster, "ca", base), "other x@3");
});

test("rule P21: a layout is not confirmed if its successor is adopted meanwhile", () => {
  const [cluster, base] = usedCluster("abc");
  const result = cluster.propose("c", base);
  cluster.drop();
  cluster.adopt("c", cluster.choose("ab", labelled(base, "x")));
  assert.equal(cluster.finish("ac", result), "other x@3");
});

test("rule P21: an empty register is not confirmed by a voter without state", () => {
  const cluster = votingCluster("abc");
  cluster.choose("ab", labelled(cluster.first, "x"));
  cluster.loseDisk("b");
  assert.equal(attempt(cluster, "cb", cluster.first), "unavailable");
});

test("rule P22: a voter that restarts with a layout from before its election stores no state", () => {
  const cluster = votingCluster("abcd", "abc");
  const joint = cluster.choose("ab", election(cluster.first, "abc", "abd"));
  cluster.adopt("abd", joint);
  cluster.loseDisk("d");
  cluster.wait(2_000);
  assert.equal(cluster.node("d").register.isVoting, false);
  cluster.adopt("d", joint);
  assert.ok(!cluster.hasVote("d"));
});

for (const set of ["abc", "cde"]) {
  test(`rule P22: during a change of voters, the copies of only ${set} are not enough`, () => {
    const [cluster, base] = usedCluster("abcdef", "abc");
    const joint = cluster.choose("abc", election(base, "abc", "cde"));
    cluster.loseDisk("f");
    cluster.adopt("abcdef", joint);
    cluster.drop();
    cluster.wait(0, `${set}f`);
    assert.equal(cluster.node("f").register.isVoting, false);
    cluster.run();
    assert.equal(cluster.node("f").register.isVoting, true);
  });
}

test("rule P22: a member takes over no votes, because no election has preceded its copies", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  cluster.loseDisk("d");
  cluster.run();
  const joint = cluster.choose("abc", election(base, "abc", "d"));
  cluster.adopt("ad", joint);
  cluster.propose("a", joint);
  cluster.pass("a", "d");
  const { message } = cluster.take("d", "a")[0]!;
  assert.deepEqual(message.kind === "promised" && message.accepted, NO_BALLOT);
});

for (const fault of ["isDiskHeld", "isDiskFull"] as const) {
  test(`rule P23: a voter enters an epoch only once its layout is durable (${fault})`, () => {
    const [cluster, base] = usedCluster("abc");
    const elected = cluster.choose("abc", election(base));
    cluster.node("b")[fault] = true;
    cluster.adopt("ab", elected);
    cluster.propose("a", labelled(elected, "x"));
    cluster.pass("a", "b");
    assert.deepEqual(kindsOf(cluster.take("b", "a")), ["stale-epoch"]);
  });
}

/**
 * Only `voter` promises a high ballot of `proposer`, and then loses its disk and recovers. Returns
 * the open proposal, and its prepares that are still in flight to the other voters.
 */
function losePromise(
  cluster: RegisterCluster,
  proposer: string,
  voter: string,
  next: Layout,
): [ProposalResult, InFlight[]] {
  const result = cluster.propose(proposer, next, 60_000);
  for (let round = 0; round < 5; round++) {
    cluster.drop();
    cluster.expire(proposer);
  }
  cluster.pass(proposer, voter);
  cluster.pass(voter, proposer);
  const late = cluster.take(proposer, cluster.all);
  cluster.loseDisk(voter);
  cluster.run();
  assert.ok(cluster.node(voter).register.isVoting);
  return [result, late];
}

test("rule P24: a promise that a voter of a new cluster has lost does not fork the layout", () => {
  const cluster = votingCluster("abcd", "abc");
  const [x, late] = losePromise(cluster, "d", "c", labelled(cluster.first, "x"));
  cluster.choose("bc", labelled(cluster.first, "y"));
  cluster.deliver(late.filter(({ to }) => to === "a"));
  assert.equal(cluster.finish("dac", x), "other y@2");
});

test("rule P24: a promise that a new voter has lost does not fork the layout", () => {
  const [cluster, base] = usedCluster("abcde", "a");
  const joint = cluster.choose("a", election(base, "a", "bcd"));
  cluster.adopt("ce", joint);
  const [, late] = losePromise(cluster, "e", "c", labelled(joint, "x"));
  cluster.adopt("abcd", joint);
  const final = cluster.choose("bacd", election(joint, "bcd"));
  // e finds the final election, and has d accept it again under its high ballot.
  cluster.deliver(late.filter(({ to }) => to === "a" || to === "d"));
  cluster.run("ed");
  cluster.run("ea", "promised");
  cluster.run("ed");
  cluster.adopt("bcd", final);
  cluster.choose("bc", labelled(final, "y"));
  assert.equal(attempt(cluster, "dc", labelled(final, "z")), "other y@5");
});
