import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../model/node-id.ts";
import { ScriptedLeader, tailOf } from "./leader.fixture.ts";
import { BLIND_RESENDS, ResendLimit } from "./voters.ts";

const HIGHER = { counter: 7, proposer: 2 };

test("leader: an election asks the peers that are up and have not promised, until it has a quorum", () => {
  const node = new ScriptedLeader(5);
  node.down.add("e");
  node.awaitTerm();
  assert.deepEqual(node.takeSent(), ["b prepare 1", "c prepare 1", "d prepare 1"]);
  node.promise("b");
  node.reject("c", "other-epoch", HIGHER);
  node.reject("d", "full");
  node.promise("stranger");
  node.advance(100);
  assert.deepEqual(node.takeSent(), ["c prepare 1", "d prepare 1"]);
  node.promise("d");
  assert.equal(node.takeSent()[0], "b accept 0 [] with previous");
  assert.ok(node.tail.entry.token > node.tail.sequence);
});

test("leader: an election stops when no request waits for it any more", () => {
  const node = new ScriptedLeader();
  node.awaitTerm(100);
  node.advance(100);
  assert.equal(node.takeSent().length, 4);
  node.advance(1_000);
  assert.deepEqual(node.takeSent(), []);
  assert.ok(node.leader.isIdle);
});

test("leader: a term resumes only the requests that still wait", () => {
  const node = new ScriptedLeader();
  node.awaitTerm(10);
  node.advance(20);
  node.awaitTerm();
  node.promise("b");
  node.accept("b");
  assert.deepEqual(node.takeEvents(), ["leading"]);
});

test("leader: a request replaces an optional election, and joins any other", () => {
  const node = new ScriptedLeader(2);
  for (let count = 0; count < 2; count++) node.leader.awaitTerm(0, Infinity);
  assert.deepEqual(node.takeSent(), ["b prepare 1 optional"]);
  node.awaitTerm();
  node.awaitTerm();
  assert.deepEqual(node.takeSent(), ["b prepare 2"]);
});

test("leader: a higher promise ends the election, and the next ballot is above it", () => {
  const node = new ScriptedLeader(2);
  node.awaitTerm();
  node.takeSent();
  node.leader.onPromised(0, { counter: 1, proposer: 0 });
  node.advance(1);
  assert.deepEqual(node.takeSent(), []);
  node.reject("b", "preempted", HIGHER);
  node.advance(1);
  assert.deepEqual(node.takeSent(), ["b prepare 8"]);
});

test("leader: a node without a vote or without space sends no ballot", () => {
  const node = new ScriptedLeader(2);
  node.canVote = false;
  node.awaitTerm();
  node.advance(20);
  assert.deepEqual(node.takeSent(), []);
  node.canVote = true;
  node.logSpace = "none";
  node.advance(20);
  assert.deepEqual([node.takeSent(), node.takeEvents()[0]], [[], "full"]);
  node.logSpace = "reserve";
  node.advance(300);
  assert.match(node.takeSent()[0]!, /^b prepare/);
});

test("leader: a new epoch of its partition ends an election or a term at once, and no other does", () => {
  for (const isLeading of [false, true]) {
    const node = new ScriptedLeader(2);
    if (isLeading) node.lead();
    node.leader.awaitTerm(0, Infinity, () => {});
    node.takeSent();
    for (const ballot of [2, 3]) {
      node.layout.epoch++;
      node.leader.onLayout(node.now);
      node.advance(1);
      assert.deepEqual(node.takeSent(), []);
      node.layout.partitionEpoch++;
      node.leader.onLayout(node.now);
      node.advance(1);
      assert.deepEqual(node.takeSent(), [`b prepare ${ballot}`]);
    }
  }
});

test("leader: an election of an expired GC epoch does not propose the tail that it has collected", () => {
  const node = new ScriptedLeader(5);
  node.leader.abortBefore(0, 1);
  node.awaitTerm();
  node.promise("b", tailOf(0, 5, "x", "y"));
  node.leader.abortBefore(0, 0);
  node.advance(1);
  assert.equal(node.env.store.log(0).promised.counter, 1);
  node.leader.abortBefore(node.now, 1);
  node.advance(1);
  for (const voter of ["c", "d"]) node.promise(voter);
  assert.deepEqual(node.tail.entry.rows, []);
});

/** Returns the shortest backoff of a leader that wins an election, and is then preempted twice. */
function backoffMsAfter(electionMs: number, regions: string[]): number {
  const node = new ScriptedLeader();
  node.layout.regions = regions;
  node.awaitTerm();
  node.now = electionMs;
  node.promise("b");
  node.leader.resign(electionMs);
  assert.equal(node.env.deadlines.earliest, electionMs);
  node.env.deadlines.advance(electionMs);
  node.leader.resign(electionMs);
  return node.env.deadlines.earliest - electionMs;
}

test("leader: the backoff follows the round trips, and not an election that a fault has delayed", () => {
  assert.equal(backoffMsAfter(20, ["near"]), 40);
  assert.equal(backoffMsAfter(200, ["near", "far"]), 400);
  assert.equal(backoffMsAfter(900, ["near"]), 8);
});

test("leader: across regions, the backoff also follows the round trips of lost elections", () => {
  const backoffMsIn = (regions: string[]): number => {
    const node = new ScriptedLeader();
    node.layout.regions = regions;
    node.awaitTerm();
    for (const [at, counter] of [
      [200, 5],
      [201, 9],
    ] as const) {
      node.env.deadlines.advance((node.now = at));
      node.reject("b", "preempted", { counter, proposer: 2 });
    }
    return node.env.deadlines.earliest! - node.now;
  };
  assert.deepEqual([backoffMsIn(["near", "far"]), backoffMsIn(["near"])], [400, 8]);
});

test("leader: without a request, it gives up once another node has a higher ballot", () => {
  const node = new ScriptedLeader();
  node.leader.awaitTerm(node.now, Infinity);
  node.takeSent();
  node.reject("b", "preempted", { counter: 5, proposer: 2 });
  assert.ok(node.leader.contestedUntil > node.now);
  node.advance(1_000);
  assert.deepEqual([node.takeSent(), node.leader.contestedUntil > node.now], [[], false]);
});

const [B, C] = [nodeId("b"), nodeId("c")];

/** Plays the other logs of the node, which use up the blind resends at the time `at`. */
function exhaustResends(node: ScriptedLeader, at: number): void {
  for (const peer of [B, C]) {
    for (let count = 0; count < BLIND_RESENDS.count; count++) node.env.resends.take(at, peer, at);
  }
}

test("resend limit: a peer gets a few resends per period, unless it has answered a later request", () => {
  const limit = new ResendLimit();
  const taken = (now: number, peer = B): number =>
    Array.from({ length: 10 }).filter(() => limit.take(now, peer, 5)).length;
  assert.deepEqual([taken(100), taken(199), taken(199, C), taken(200)], [4, 0, 4, 4]);
  limit.onAnswered(B, 5);
  assert.equal(taken(200), 0);
  for (const firstSentAt of [6, 4]) limit.onAnswered(B, firstSentAt);
  assert.deepEqual([taken(200), taken(200, C)], [10, 0]);
});

test("leader: the resend limit holds back repeated requests, but no first or rejected one", () => {
  const node = new ScriptedLeader();
  exhaustResends(node, 50);
  node.awaitTerm();
  assert.deepEqual(node.takeSent(), ["b prepare 1", "c prepare 1"]);
  node.advance(100);
  assert.deepEqual(node.takeSent(), []);
  node.promise("b");
  assert.equal(node.takeSent().length, 2);
  node.advance(50);
  exhaustResends(node, 150);
  node.reject("c", "other-epoch");
  node.advance(60);
  assert.deepEqual(node.takeSent(), ["c accept 0 [] with previous"]);
});

test("leader: a vote lets the other logs resend only what they had sent before its request", () => {
  const node = new ScriptedLeader();
  const mayResend = (...times: number[]): boolean[] => {
    return times.map((firstSentAt) => node.env.resends.take(node.now, B, firstSentAt));
  };
  exhaustResends(node, 0);
  node.advance(10);
  node.awaitTerm();
  node.advance(10);
  node.promise("b");
  assert.deepEqual(mayResend(9, 10), [true, false]);
  node.advance(10);
  node.accept("b");
  assert.deepEqual(mayResend(19, 20), [true, false]);
});
