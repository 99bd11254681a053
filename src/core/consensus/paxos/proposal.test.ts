import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import type { PaxosRequest } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { Acceptor } from "./acceptor.ts";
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

  /** Delivers pending requests to `reached`, drops the rest, and delivers the responses. */
  deliver(target: Proposal, reached: readonly NodeId[] = ALL_ACCEPTORS): readonly string[] {
    const kinds = this.sent.map(({ request }) => request.kind);
    for (const { to, request } of this.sent.splice(0)) {
      if (!reached.includes(to)) continue;
      const stored = this.stored.get(to);
      const decision = new Acceptor().handle(stored, request);
      if (decision.stored !== undefined) this.stored.set(to, decision.stored);
      const { response } = decision;
      if (response === undefined) continue;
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
