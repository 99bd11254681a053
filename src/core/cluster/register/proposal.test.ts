import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { COUNTER_MAX } from "../../protocol/ballot.ts";
import type { PaxosRequest, VoteRejected } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";
import { nodeId } from "../../model/node-id.ts";
import { Acceptor, rejection } from "./acceptor.ts";
import type { VoterSets } from "./joint-quorum.ts";
import type { ChangeFunction, RegisterOperation, RegisterOutcome } from "./operation.ts";
import { Proposal } from "./proposal.ts";
import { Proposer } from "./proposer.ts";
import type { AcceptorState } from "./acceptor-state.ts";

const [A, B, C, D] = ["a", "b", "c", "d"].map(nodeId) as [NodeId, NodeId, NodeId, NodeId];
const CONFIG = { roundTimeoutMs: 100, backoffMs: 10, backoffMsMax: 40 };
const TIMEOUT_MS = 1_000;
const ALL_ACCEPTORS = [A, B, C, D];

/** In-memory acceptors, with control over which of them receive each request. */
class Harness {
  readonly stored: Map<NodeId, AcceptorState> = new Map();
  readonly down: Set<NodeId> = new Set();
  readonly sent: { readonly to: NodeId; readonly request: PaxosRequest }[] = [];
  now = 0;
  #nextId = 1;

  propose(
    proposer: Proposer,
    operation?: RegisterOperation,
    voters: VoterSets = [[A, B, C]],
  ): Proposal {
    const proposal = new Proposal(
      {
        id: this.#nextId++,
        deadlineAt: this.now + TIMEOUT_MS,
        operation,
        config: CONFIG,
        proposer,
        random: new Random(1),
        isUp: (acceptor) => !this.down.has(acceptor),
        send: (to, request) => this.sent.push({ to, request }),
      },
      { epoch: 1, voters },
    );
    proposal.start(this.now);
    return proposal;
  }

  /** Delivers pending requests to `reached`, drops the rest, and gives `target` the responses. */
  deliver(
    target: Proposal | undefined,
    reached: readonly NodeId[] = ALL_ACCEPTORS,
  ): readonly string[] {
    const kinds = this.sent.map(({ request }) => request.kind);
    for (const { to, request } of this.sent.splice(0)) {
      if (!reached.includes(to)) continue;
      const stored = this.stored.get(to);
      const decision = new Acceptor().handle(stored, request);
      if (decision.stored !== undefined) this.stored.set(to, decision.stored);
      const { response } = decision;
      if (response === undefined || target === undefined) continue;
      if (response.kind === "promised") target.onPromised(this.now, to, response);
      else if (response.kind === "accepted") target.onAccepted(this.now, to, response);
      else target.onRejected(this.now, to, response);
    }
    return [...new Set(kinds)];
  }

  finish(proposal: Proposal, reached: readonly NodeId[] = ALL_ACCEPTORS): RegisterOutcome {
    while (proposal.outcome === undefined) {
      this.deliver(proposal, reached);
      if (proposal.outcome !== undefined || this.sent.length > 0) continue;
      this.now = Math.max(this.now, proposal.dueAt);
      proposal.onDeadline(this.now);
    }
    return proposal.outcome;
  }
}

const to =
  (value: number): ChangeFunction =>
  () =>
    Uint8Array.of(value);
const from =
  (expected: number, value: number): ChangeFunction =>
  (current) =>
    current?.[0] === expected ? Uint8Array.of(value) : "keep";
const unchanged = (value: number): RegisterOutcome => ({
  kind: "kept",
  value: Uint8Array.of(value),
});
const changed = (value: number): RegisterOutcome => ({
  kind: "changed",
  value: Uint8Array.of(value),
});

test("proposal: a change takes two rounds", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  const first = harness.propose(proposer, { id: 1, change: to(1) });
  assert.deepEqual(harness.deliver(first), ["prepare"]);
  assert.deepEqual(harness.deliver(first), ["accept"]);
  assert.deepEqual(first.outcome, changed(1));
});

test("proposal: a read of a chosen value takes one round and stores nothing", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  assert.deepEqual(harness.finish(harness.propose(proposer)), { kind: "kept", value: undefined });
  assert.equal(harness.stored.size, 0);
  harness.finish(harness.propose(proposer, { id: 1, change: to(1) }));
  const before = new Map(harness.stored);
  const read = harness.propose(proposer);
  assert.deepEqual(harness.deliver(read), ["prepare"]);
  assert.deepEqual(read.outcome, unchanged(1));
  assert.deepEqual(harness.stored, before);
});

test("proposal: a value held by a minority is accepted by a majority before it is returned", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  harness.finish(harness.propose(proposer, { id: 1, change: to(1) }));
  const lost = harness.propose(proposer, { id: 2, change: to(2) });
  harness.deliver(lost);
  harness.deliver(lost, [A]);
  // B and C agree on the first value. A holds a later one.
  assert.deepEqual(harness.finish(harness.propose(proposer), [B, C]), unchanged(1));
  assert.deepEqual(harness.finish(harness.propose(proposer), [A, B]), unchanged(2));
  assert.deepEqual(harness.finish(harness.propose(proposer), [B, C]), unchanged(2));
});

test("proposal: a condition that turns false supersedes the partly accepted change", () => {
  const harness = new Harness();
  const [mine, other] = [new Proposer(1), new Proposer(2)];
  harness.finish(harness.propose(mine, { id: 1, change: to(1) }));
  const change = harness.propose(mine, { id: 2, change: from(1, 2) });
  harness.deliver(change);
  harness.deliver(change, [A]);
  assert.deepEqual(
    harness.finish(harness.propose(other, { id: 3, change: to(3) }), [B, C]),
    changed(3),
  );
  assert.deepEqual(harness.finish(change, [B, C]), unchanged(3));
  assert.deepEqual(harness.finish(harness.propose(other), [A, B]), unchanged(3));
});

test("proposal: without a majority the outcome is unavailable or unknown", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  harness.down.add(A).add(B);
  const needs = { needed: 2, got: 0 };
  const unreachable = harness.propose(proposer, { id: 1, change: to(1) });
  assert.deepEqual(unreachable.outcome, { kind: "unavailable", ...needs }, "fails immediately");
  harness.down.clear();
  const unresponsive = harness.finish(harness.propose(proposer, { id: 2, change: to(2) }), []);
  assert.deepEqual(unresponsive, { kind: "unavailable", ...needs });
  assert.equal(harness.now, TIMEOUT_MS);
  const change = harness.propose(proposer, { id: 3, change: to(3) });
  harness.deliver(change);
  const unknown = harness.finish(change, [C]);
  assert.equal(unknown.kind, "unknown");
});

test("proposal: a change that another proposer has completed is not applied again", () => {
  for (const [laterChanges, outcome] of [
    [1, changed(2)],
    [8, { kind: "unknown" }],
  ] as const) {
    const harness = new Harness();
    const [mine, other] = [new Proposer(1), new Proposer(2)];
    const change = harness.propose(mine, { id: 1, change: to(1) });
    harness.deliver(change);
    harness.deliver(change, [A]);
    // Eight later changes evict the operation from the history.
    for (let id = 2; id < 2 + laterChanges; id++) {
      harness.finish(harness.propose(other, { id, change: from(id - 1, id) }), [A, B]);
    }
    assert.deepEqual(harness.finish(change), outcome);
    assert.deepEqual(harness.finish(harness.propose(other)), unchanged(1 + laterChanges));
  }
});

test("proposal: a joint configuration requires a majority of each set", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  const voters = [
    [A, B, C],
    [B, C, D],
  ];
  const operation = { id: 1, change: to(1) };
  const alone = harness.propose(proposer, operation, voters);
  assert.equal(harness.finish(alone, [A, B]).kind, "unavailable");
  assert.deepEqual(
    harness.finish(harness.propose(proposer, operation, voters), [A, B, D]),
    changed(1),
  );
});

test("proposal: a read in a joint configuration copies the value to the new set", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  harness.finish(harness.propose(proposer, { id: 1, change: to(1) }));
  assert.deepEqual(
    harness.finish(harness.propose(proposer, undefined, [[A, B, C], [D]])),
    unchanged(1),
  );
  assert.deepEqual(harness.finish(harness.propose(proposer, undefined, [[D]])), unchanged(1));
});

test("proposal: responses from an earlier epoch do not count", () => {
  const harness = new Harness();
  const proposal = harness.propose(new Proposer(1), { id: 1, change: to(1) });
  harness.deliver(proposal, [A]);
  proposal.onAcceptorSet(harness.now, { epoch: 2, voters: [[A, B, D]] });
  assert.deepEqual(
    harness.sent.map(({ to: target, request }) => [target, request.epoch]),
    [A, B, D].map((acceptor) => [acceptor, 2]),
  );
  harness.deliver(proposal, [B]);
  assert.equal(harness.sent.length, 0);
  assert.deepEqual(harness.finish(proposal), changed(1));
});

test("proposal: a change that keeps a chosen value takes one round", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  harness.finish(harness.propose(proposer, { id: 1, change: to(1) }));
  const change = harness.propose(proposer, { id: 2, change: from(7, 8) });
  harness.deliver(change);
  assert.deepEqual(change.outcome, unchanged(1));
});

test("proposal: a change that is reported as not applied cannot be found later", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  harness.finish(harness.propose(proposer, { id: 1, change: to(1) }));
  // Only A accepts 2, and then the change from 2 to 3. B and C still agree on 1.
  let change!: Proposal;
  for (const id of [2, 3]) {
    change = harness.propose(proposer, { id, change: from(id - 1, id) });
    harness.deliver(change, [A, B]);
    harness.deliver(change, [A]);
  }
  assert.deepEqual(harness.finish(change, [B, C]), unchanged(1));
  assert.deepEqual(harness.finish(harness.propose(proposer), [A, B]), unchanged(1));
});

test("proposal: a change that is found chosen needs no further accept", () => {
  const harness = new Harness();
  const change = harness.propose(new Proposer(1), { id: 1, change: to(1) });
  harness.deliver(change);
  harness.deliver(undefined, [A, B]);
  change.onDeadline(change.dueAt);
  harness.deliver(change);
  assert.deepEqual(change.outcome, changed(1));
});

for (const [laterChanges, outcome] of [
  [7, changed(9)],
  [8, { kind: "unknown" }],
] as const) {
  test(`proposal: a second attempt ends as ${outcome.kind} after ${laterChanges} later changes`, () => {
    const harness = new Harness();
    const [mine, other] = [new Proposer(1), new Proposer(2)];
    const change = harness.propose(mine, { id: 1, change: to(2) });
    harness.deliver(change);
    harness.deliver(change, []);
    harness.finish(harness.propose(other, { id: 2, change: to(1) }));
    change.onDeadline(change.dueAt);
    harness.deliver(change);
    harness.deliver(change, [A]);
    for (let id = 3; id < 3 + laterChanges; id++) {
      harness.finish(harness.propose(other, { id, change: from(id - 1, id) }), [A, B]);
    }
    assert.deepEqual(harness.finish(change), outcome);
  });
}

test("proposal: a first attempt may have been evicted although a second one was sent", () => {
  const harness = new Harness();
  const [mine, other] = [new Proposer(1), new Proposer(2)];
  const change = harness.propose(mine, { id: 1, change: to(1) });
  harness.deliver(change);
  harness.deliver(change, [A]);
  change.onDeadline(change.dueAt);
  harness.deliver(change, [B, C]);
  harness.deliver(change, []);
  other.onSeen({ counter: 2, proposer: 1 });
  for (let id = 2; id < 10; id++) {
    harness.finish(harness.propose(other, { id, change: from(id - 1, id) }), [A, B]);
  }
  assert.deepEqual(harness.finish(change), { kind: "unknown" });
});

test("proposal: a promise with an unreadable value counts as a rejection", () => {
  const harness = new Harness();
  const ballot = { counter: 1, proposer: 0 };
  for (const acceptor of [A, B]) {
    harness.stored.set(acceptor, { promise: ballot, accepted: ballot, value: Uint8Array.of(9) });
  }
  const change = harness.propose(new Proposer(1), { id: 1, change: to(1) });
  harness.deliver(change);
  assert.deepEqual(harness.sent, []);
  assert.ok(change.dueAt <= CONFIG.backoffMs);
});

test("proposal: a read of a disputed value waits briefly, and only while it may be chosen", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  const change = harness.propose(proposer, { id: 1, change: to(1) });
  harness.deliver(change);
  harness.deliver(change, [A]);
  const waiting = harness.propose(proposer);
  harness.deliver(waiting, [A, B]);
  assert.deepEqual([harness.sent, waiting.dueAt], [[], CONFIG.roundTimeoutMs / 8]);
  waiting.onDisconnected(0, C);
  assert.deepEqual(harness.deliver(waiting, []), ["prepare"]);
  // Of four acceptors, three would have to hold the value.
  const hopeless = harness.propose(proposer, undefined, [ALL_ACCEPTORS]);
  harness.deliver(hopeless, [A, B, C]);
  assert.deepEqual(harness.deliver(hopeless, []), ["prepare"]);
});

test("proposal: the timeout doubles after a silent round, and the backoff after a rejected one", () => {
  const harness = new Harness();
  const change = harness.propose(new Proposer(1), { id: 1, change: to(1) });
  const expire = (): number => {
    harness.now = change.dueAt;
    change.onDeadline(harness.now);
    return change.dueAt - harness.now;
  };
  change.onDeadline(CONFIG.roundTimeoutMs - 1);
  assert.equal(harness.sent.splice(0).length, 3);
  assert.equal(expire(), 2 * CONFIG.roundTimeoutMs);
  const random = new Random(1);
  let late!: VoteRejected;
  for (const backoffMs of [10, 20, 40, 40]) {
    late = rejection(harness.sent.splice(0)[0]!.request, "behind");
    for (const acceptor of [A, B, C]) change.onRejected(harness.now, acceptor, late);
    change.onDisconnected(harness.now, C);
    assert.equal(change.dueAt, harness.now + random.fraction() * backoffMs);
    assert.equal(Math.round(expire()), 2 * CONFIG.roundTimeoutMs);
  }
  for (const acceptor of [A, B]) change.onRejected(harness.now, acceptor, late);
  assert.deepEqual(harness.finish(change), changed(1));
  assert.ok(harness.sent.length === 0 && harness.stored.get(A)!.promise.counter === 6);
});

test("proposal: a change in doubt is retried until its deadline while the acceptors are down", () => {
  const harness = new Harness();
  const change = harness.propose(new Proposer(1), { id: 1, change: to(1) });
  harness.down.add(B).add(C);
  harness.deliver(change);
  assert.ok(change.dueAt <= CONFIG.backoffMs);
  harness.down.clear();
  assert.deepEqual(harness.finish(change), changed(1));
});

test("proposal: it fails if the ballots are exhausted, and ignores all input once it has ended", () => {
  const harness = new Harness();
  const proposer = new Proposer(1);
  const done = harness.propose(proposer, { id: 1, change: to(1) });
  harness.finish(done);
  for (const acceptor of [A, B]) done.onDisconnected(0, acceptor);
  done.onAcceptorSet(0, { epoch: 2, voters: [[A]] });
  done.onDeadline(TIMEOUT_MS);
  assert.deepEqual([done.outcome, done.dueAt, harness.sent], [changed(1), Infinity, []]);
  proposer.onSeen({ counter: COUNTER_MAX, proposer: 2 });
  assert.equal(harness.propose(proposer, { id: 2, change: to(2) }).outcome?.kind, "unavailable");
});

test("proposal: the proposer ID decides between accepted ballots with the same counter", () => {
  const harness = new Harness();
  for (const [id, promised, accepted] of [
    [1, [A, B], [A]],
    [2, [B, C], [B]],
  ] as const) {
    const change = harness.propose(new Proposer(id), { id, change: to(id) });
    harness.deliver(change, promised);
    harness.deliver(change, accepted);
  }
  assert.deepEqual(harness.finish(harness.propose(new Proposer(3)), [A, B]), unchanged(2));
  assert.deepEqual(harness.finish(harness.propose(new Proposer(4)), [A, C]), unchanged(2));
});

test("proposal: a late response to its read is no promise", () => {
  const harness = new Harness();
  const read = harness.propose(new Proposer(1));
  const late = harness.sent.splice(0);
  read.onDeadline(read.dueAt);
  harness.sent.splice(0, Infinity, ...late);
  harness.deliver(read);
  assert.equal(read.outcome, undefined);
});

test("proposal: a change that was sent in an earlier epoch stays in doubt", () => {
  const harness = new Harness();
  const change = harness.propose(new Proposer(1), { id: 1, change: to(1) });
  harness.deliver(change);
  change.onAcceptorSet(harness.now, { epoch: 2, voters: [[A, B, D]] });
  assert.deepEqual(harness.finish(change, []), { kind: "unknown" });
});
