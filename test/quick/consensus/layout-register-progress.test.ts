/** Scenarios in which the layout register must make progress, and report it in time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Layout } from "#src/core/model/ring/layout.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import {
  acceptOnly,
  attempt,
  declaration,
  describe,
  election,
  force,
  kindsOf,
  labelled,
  labelOf,
  layoutOf,
  planned,
  prepare,
  PROPOSAL_TIMEOUT_MS,
  RegisterCluster,
  usedCluster,
  votingCluster,
} from "../../support/scenarios/register-cluster.ts";

test("layout register: an idle node has no deadline, and stores nothing for a peer's read", () => {
  const [cluster] = usedCluster("abcd", "abc");
  for (const name of "abcd") assert.equal(cluster.node(name).register.nextDeadline, Infinity);
  cluster.restart("a");
  cluster.node("a").isDiskHeld = true;
  cluster.loseDisk("d");
  cluster.pass("d", "a");
  assert.deepEqual(kindsOf(cluster.take("a", "d")), ["copy-response"]);
});

test("layout register: the voters of a new cluster vote although one fails after its requests", () => {
  const cluster = new RegisterCluster("abc");
  cluster.pass("c", "ab");
  assert.equal(attempt(cluster, "ab", labelled(cluster.first, "x")), "ours x@2");
});

test("layout register: a promise during the start of a new cluster needs no election", () => {
  const cluster = new RegisterCluster("abc");
  cluster.run("ab");
  cluster.run("ac");
  cluster.propose("a", labelled(cluster.first, "x"));
  cluster.run("a");
  cluster.node("b").register.onPeerConnected(0, nodeId("c"));
  cluster.run("ab", "copy-request", "copy-response");
  cluster.run("bc");
  assert.ok(cluster.hasVote("b"));
});

test("layout register: five new voters vote once they have all met", () => {
  const cluster = new RegisterCluster("abcde");
  cluster.run("abcd");
  assert.ok(!cluster.hasVote("a"));
  cluster.run();
  assert.ok(cluster.hasVote("a"));
});

test("layout register: only the first change after an election needs a second prepare", () => {
  const cluster = votingCluster("abc");
  const preparesFor = (next: Layout): number => {
    const result = cluster.propose("a", next);
    let count = 0;
    while (result.agreement === undefined) {
      const sent = cluster.take("abc", "abc");
      count += kindsOf(sent).filter((kind) => kind === "prepare").length;
      cluster.deliver(sent);
    }
    cluster.adopt("abc", next);
    return count / 3;
  };
  const x = labelled(cluster.first, "x");
  const elected = election(x);
  const layouts = [cluster.first, x, elected, labelled(elected, "y")];
  assert.deepEqual(layouts.map(preparesFor), [1, 2, 1, 2]);
});

test("layout register: copies are requested every second, and when a voter connects", () => {
  const cluster = new RegisterCluster("abcd", "abc");
  const { register } = cluster.node("a");
  const receivers = (): string =>
    cluster
      .take("a", "abcd")
      .map(({ to }) => to)
      .join("");
  assert.equal(receivers(), "bc");
  register.onPeerConnected(0, nodeId("d"));
  register.advance(999);
  assert.equal(receivers(), "");
  register.onPeerConnected(0, nodeId("b"));
  assert.equal(receivers(), "bc");
  cluster.expire("a");
  assert.deepEqual([cluster.now, receivers()], [1_000, "bc"]);
});

test("layout register: a member can be elected once its empty state is durable", () => {
  const cluster = new RegisterCluster("abcd", "abc");
  const d = cluster.node("d");
  const state = () => [d.register.hasVote, d.register.isVoting, d.votingChanges];
  d.isDiskFull = true;
  cluster.run();
  assert.deepEqual(state(), [true, false, 0]);
  d.isDiskFull = false;
  d.isDiskHeld = true;
  cluster.wait(2_000);
  assert.deepEqual(state(), [true, false, 0]);
  cluster.releaseDisk("d");
  assert.deepEqual(state(), [true, true, 1]);
  assert.equal(cluster.node("a").votingChanges, 0);
});

test("layout register: a voter has its vote once its state is durable", () => {
  const cluster = new RegisterCluster("abc");
  cluster.node("a").isDiskHeld = true;
  cluster.run();
  assert.ok(!cluster.hasVote("a"));
  cluster.releaseDisk("a");
  assert.ok(cluster.hasVote("a"));
});

test("layout register: a member needs no election to be electable in a used cluster", () => {
  const [cluster] = usedCluster("abcd", "abc");
  cluster.loseDisk("d");
  cluster.run("abd");
  assert.ok(cluster.node("d").register.isVoting);
});

test("layout register: a voter asks for an election only until one has been held", () => {
  const [cluster, base] = usedCluster("abc");
  cluster.loseDisk("c");
  const c = cluster.node("c");
  assert.ok(c.register.isVoting);
  cluster.run();
  assert.deepEqual([c.register.isVoting, c.votingChanges], [false, 1]);
  cluster.adopt("abc", cluster.choose("ab", election(base)));
  assert.deepEqual([c.register.isVoting, c.register.hasVote], [true, false]);
  cluster.wait(0);
  assert.ok(c.register.hasVote);
});

test("layout register: a layout that elects nobody does not discard the copies", () => {
  const [cluster, base] = usedCluster("abc");
  cluster.loseDisk("c");
  cluster.run("ac");
  cluster.adopt("c", base);
  cluster.run("bc");
  assert.ok(!cluster.node("c").register.isVoting);
});

test("layout register: a member that is no voter refuses requests", () => {
  const cluster = votingCluster("ab", "a");
  cluster.propose("a", labelled(cluster.first, "x"));
  cluster.deliver(cluster.take("a", "a").map((sent) => ({ ...sent, to: nodeId("b") })));
  assert.deepEqual(kindsOf(cluster.inFlight), ["not-owner"]);
});

test("layout register: a voter reads an unconfirmed layout after ten seconds, until it succeeds", () => {
  const cluster = votingCluster("abc");
  cluster.choose("ab", labelled(cluster.first, "x"));
  const { found, register } = cluster.node("b");
  assert.equal(register.nextDeadline, 10_000);
  cluster.wait(12_000, "b");
  cluster.drop();
  assert.equal(register.nextDeadline, 22_000);
  cluster.wait(11_000, "bc");
  assert.deepEqual(found.map(labelOf), ["x@2"]);
});

test("layout register: a read reports no layout that the node has adopted meanwhile", () => {
  const cluster = votingCluster("abc");
  const x = cluster.choose("abc", labelled(cluster.first, "x"));
  cluster.expire("b");
  cluster.adopt("b", x);
  cluster.wait(0, "b");
  cluster.run();
  assert.deepEqual(cluster.node("b").found, []);
});

test("layout register: a member that is no voter does not read a layout that it has accepted", () => {
  const [cluster] = usedCluster("abcde", "abc");
  force(cluster, "cde", "ab");
  assert.equal(cluster.node("d").register.nextDeadline, Infinity);
});

test("layout register: a node that is not in the layout requests no copies", () => {
  const cluster = new RegisterCluster("ab", "a");
  cluster.adopt("b", cluster.choose("a", planned("a", 2)));
  cluster.expire("b");
  assert.deepEqual([cluster.inFlight, cluster.node("b").register.nextDeadline], [[], Infinity]);
});

test("layout register: a voter without state answers a member's request for copies", () => {
  const cluster = new RegisterCluster("abcd", "abc");
  cluster.take("abc", "abc");
  cluster.pass("d", "abc");
  cluster.pass("abc", "d");
  assert.ok(cluster.node("d").register.isVoting);
});

test("layout register: a new layout and a new connection cause no write of the state", () => {
  const [cluster, base] = usedCluster("abc");
  cluster.adopt("a", cluster.choose("abc", labelled(base, "x")));
  const a = cluster.node("a");
  a.isDiskHeld = true;
  cluster.wait(0);
  a.register.onPeerConnected(0, nodeId("b"));
  assert.deepEqual(a.writes, []);
});

test("layout register: a proposal that expires while it waits does not start another", () => {
  const cluster = votingCluster("abc");
  for (const ms of [1_000, 1_000, 1]) cluster.propose("a", labelled(cluster.first, "x"), ms);
  cluster.drop();
  cluster.expire("a");
  assert.deepEqual([cluster.now, cluster.inFlight], [1, []]);
});

test("layout register: after an election, only proposals for the new layout start", () => {
  const cluster = votingCluster("abc");
  const elected = cluster.choose("bc", election(cluster.first));
  const results = [cluster.propose("a", labelled(cluster.first, "x"))];
  cluster.node("a").register.propose(0, labelled(cluster.first, "y"), 1_000, (_at, agreement) => {
    results.push({ agreement });
    cluster.down.clear();
    for (const label of "vw") results.push(cluster.propose("a", labelled(elected, label)));
  });
  cluster.down.add("b").add("c");
  cluster.adopt("a", elected);
  assert.deepEqual(results.map(describe), ["unavailable", "other election@2", "open", "open"]);
});

test("layout register: no election can be forced if every member is lost", () => {
  const cluster = votingCluster("abc");
  cluster.down.add("b").add("c");
  const result = cluster.propose("a", declaration(cluster.first, "abc", "z"));
  assert.deepEqual(result.agreement, { kind: "unavailable", needed: 1, got: 0 });
});

test("layout register: one proposal runs at a time, and the newest waiting one runs next", () => {
  const cluster = votingCluster("abc");
  const first = cluster.propose("a", cluster.first);
  const results = ["x", "y"].map((label) => cluster.propose("a", labelled(cluster.first, label)));
  const expired = cluster.propose("a", labelled(cluster.first, "z"), 0);
  assert.equal(cluster.inFlight.length, 3);
  cluster.wait(0);
  assert.deepEqual([first, ...results, expired].map(describe), [
    "ours first@1",
    "other y@2",
    "ours y@2",
    "unavailable",
  ]);
});

test("layout register: a waiting proposal ends when a later layout is adopted", () => {
  const cluster = votingCluster("abc");
  const results = ["x", "y"].map((label) => cluster.propose("a", labelled(cluster.first, label)));
  cluster.drop();
  cluster.adopt("a", cluster.choose("bc", labelled(cluster.first, "z")));
  assert.deepEqual(results.map(describe), ["open", "other z@2"]);
  assert.deepEqual(cluster.inFlight, []);
  assert.equal(cluster.finish("abc", results[0]!), "other z@2");
  cluster.wait(PROPOSAL_TIMEOUT_MS);
});

test("layout register: a proposal fails at once when most voters disconnect or cannot vote", () => {
  const cluster = votingCluster("abc");
  cluster.loseDisk("b");
  cluster.drop();
  const x = cluster.propose("a", labelled(cluster.first, "x"));
  cluster.run("ab");
  assert.equal(describe(x), "open");
  cluster.node("a").register.onPeerLost(0, nodeId("c"));
  assert.equal(describe(x), "unavailable");
});

test("layout register: a rejected proposer exceeds the promise after a short delay", () => {
  const cluster = votingCluster("abc");
  cluster.finish("b", cluster.propose("b", labelled(cluster.first, "x")));
  prepare(cluster, "bc", labelled(cluster.first, "x"));
  cluster.drop();
  cluster.restart("b");
  const y = cluster.propose("a", labelled(cluster.first, "y"));
  cluster.wait(4);
  assert.equal(describe(y), "ours y@2");
});

test("layout register: a forced election ends when a later layout is adopted", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  const x = cluster.choose("ab", labelled(base, "x"));
  cluster.down.add("a").add("b");
  const result = cluster.propose("c", declaration(base, "ab"));
  cluster.pass("c", "c");
  cluster.adopt("c", x);
  assert.equal(cluster.finish("cd", result), "other x@3");
});

test("layout register: a forced election does not go on with the voters of a later one", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  const elected = cluster.choose("ab", election(base));
  cluster.down.add("a").add("b");
  cluster.propose("d", declaration(base, "ab"));
  cluster.drop();
  cluster.adopt("d", elected);
  assert.deepEqual(cluster.inFlight, []);
});

test("layout register: the rejection of a forced ballot names the epoch of a real layout", () => {
  const [cluster, base] = usedCluster("abcd", "abc");
  cluster.finish("c", cluster.propose("c", labelled(base, "x")));
  cluster.down.add("a").add("b");
  cluster.propose("d", declaration(base, "ab"));
  // The first request is the regular prepare, which c would reject too.
  cluster.deliver(cluster.take("d", "c").slice(1));
  cluster.run("cd", "prepare", "promised");
  const epochs = cluster.take("c", "d").map(({ message }) => "epoch" in message && message.epoch);
  assert.deepEqual(epochs, [base.epoch]);
});

test("layout register: a majority that is up declares a voter lost without a new election", () => {
  const [cluster] = usedCluster("abc");
  assert.equal(layoutOf(force(cluster, "bc", "a")).votersSince, 1);
});

test("layout register: a forced election prefers the surviving voters", () => {
  const [cluster] = usedCluster("abcd", "bcd");
  assert.deepEqual(layoutOf(force(cluster, "ad", "bc")).voters, [["d"]]);
});

for (const isRestarted of [false, true]) {
  const when = isRestarted ? "ten seconds after a restart" : "at once";
  test(`layout register: a survivor that has lost its disk votes ${when} if it is forced in`, () => {
    const cluster = votingCluster("abcde", "abc");
    acceptOnly(cluster, "ab", "a", labelled(cluster.first, "x"));
    cluster.loseDisk("c");
    const forced = layoutOf(force(cluster, "cde", "ab"));
    cluster.adopt("cde", forced);
    if (isRestarted) cluster.restart("c");
    cluster.wait(isRestarted ? 10_000 : 0, "cde");
    assert.ok(cluster.hasVote("c"));
  });
}

test("layout register: a sole survivor that has lost its disk can change the layout again", () => {
  const cluster = votingCluster("abc");
  cluster.loseDisk("c");
  const forced = layoutOf(force(cluster, "c", "ab"));
  cluster.adopt("c", forced);
  cluster.wait(0, "c");
  assert.equal(attempt(cluster, "c", labelled(forced, "x")), "ours x@3");
});

test("layout register: a recovering voter does not wait for a voter that is declared lost", () => {
  const [cluster, base] = usedCluster("abc");
  cluster.adopt("bc", layoutOf(force(cluster, "bc", "a")));
  cluster.loseDisk("c");
  cluster.adopt("c", declaration(base, "a"));
  cluster.wait(11_000, "bc");
  assert.ok(cluster.hasVote("c"));
});
