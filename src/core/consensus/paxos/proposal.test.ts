import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { Random } from "../../base/random.ts";
import type { PaxosRequest } from "./messages.ts";
import { keyOf } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { Acceptor } from "./acceptor.ts";
import type { VoterSets } from "./joint-quorum.ts";
import type { ChangeFunction, RegisterOperation, RegisterOutcome } from "./operation.ts";
import { Proposal } from "./proposal.ts";
import { Proposer } from "./proposer.ts";
import { RegisterRemoval } from "./removal.ts";
import type { StoredRegister } from "./acceptor-state.ts";

const [A, B, C, D] = ["a", "b", "c", "d"].map(nodeId) as [NodeId, NodeId, NodeId, NodeId];
const KEY = keyOf("b", "k");
const CONFIG = { roundTimeoutMs: 100, backoffMs: 10, backoffMsMax: 40 };
const TIMEOUT_MS = 1_000;
const ALL_ACCEPTORS = [A, B, C, D];

/** In-memory acceptors, with control over which of them receive each request. */
class Harness {
  readonly stored: Map<NodeId, StoredRegister> = new Map();
  readonly down: Set<NodeId> = new Set();
  readonly sent: { readonly to: NodeId; readonly request: PaxosRequest }[] = [];
  readonly slow: NodeId[] = [];
  spares: readonly NodeId[] = [];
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
        key: KEY,
        deadlineAt: this.now + TIMEOUT_MS,
        operation,
        config: CONFIG,
        spares: { select: () => this.spares, onSlow: (acceptor) => void this.slow.push(acceptor) },
        proposer,
        random: new Random(1),
        isUp: (acceptor) => !this.down.has(acceptor),
        send: (to, request) => this.sent.push({ to, request }),
      },
      { epoch: 1, voters },
    );
    proposal.start(this.now, this.stored.get(B)?.vote);
    return proposal;
  }

  removal(proposer: Proposer): RegisterRemoval {
    const deps = { id: this.#nextId++, key: KEY, proposer, isUp: () => true };
    const send = (to: NodeId, request: PaxosRequest): unknown => this.sent.push({ to, request });
    const removal = new RegisterRemoval({ ...deps, send }, { epoch: 1, voters: [[A, B, C]] });
    removal.start();
    return removal;
  }

  /** Delivers pending requests to `reached`, drops the rest, and delivers the responses. */
  deliver(
    target: Proposal | RegisterRemoval,
    reached: readonly NodeId[] = ALL_ACCEPTORS,
  ): readonly string[] {
    const kinds = this.sent.map(({ request }) => request.kind);
    for (const { to, request } of this.sent.splice(0)) {
      if (!reached.includes(to)) continue;
      const stored = this.stored.get(to) ?? { vote: undefined, floor: NO_BALLOT };
      const decision = new Acceptor().handle(stored, request);
      if (decision.stored !== undefined) this.stored.set(to, decision.stored);
      const { response } = decision;
      if (response === undefined) continue;
      if (target instanceof RegisterRemoval) {
        if (response.kind === "promised") target.onPromised(to, response);
        else if (response.kind === "accepted") target.onAccepted(to, response);
        else target.onRejected(to, response);
      } else if (response.kind === "promised") target.onPromised(this.now, to, response);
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
const changed = (value: number, isDuplicate = false): RegisterOutcome => ({
  kind: "changed",
  value: Uint8Array.of(value),
  isDuplicate,
});

test("proposal: a change takes two rounds, and the same proposer's next change takes one", () => {
  const harness = new Harness();
  const proposer = new Proposer(1, 1_000);
  const first = harness.propose(proposer, { id: 1, change: to(1) });
  assert.deepEqual(harness.deliver(first), ["prepare"]);
  assert.deepEqual(harness.deliver(first), ["accept"]);
  assert.deepEqual(first.outcome, changed(1));
  const second = harness.propose(proposer, { id: 2, change: from(1, 2) });
  assert.deepEqual(harness.deliver(second), ["accept"]);
  assert.deepEqual(second.outcome, changed(2));
});

test("proposal: a prepared ballot is used only once, regardless of the result", () => {
  const harness = new Harness();
  const proposer = new Proposer(1, 1_000);
  harness.finish(harness.propose(proposer, { id: 1, change: to(1) }));
  const second = harness.propose(proposer, { id: 2, change: to(2) });
  assert.deepEqual(harness.deliver(second, [A]), ["accept"]);
  const third = harness.propose(proposer, { id: 3, change: to(3) });
  assert.deepEqual(harness.deliver(third), ["prepare"]);
});

test("proposal: a prepared ballot is not used unless a majority of each voter set is up", () => {
  const cases: readonly VoterSets[] = [
    [[A, B, C]],
    [
      [A, B, D],
      [A, B, C],
    ],
  ];
  for (const voters of cases) {
    const harness = new Harness();
    const proposer = new Proposer(1, 1_000);
    harness.finish(harness.propose(proposer, { id: 1, change: to(1) }, voters));
    harness.down.add(A).add(C);
    const proposal = harness.propose(proposer, { id: 2, change: to(2) }, voters);
    assert.equal(proposal.outcome?.kind, "unavailable");
    assert.deepEqual(harness.deliver(proposal), ["prepare"]);
  }
});

test("proposal: a read asks a spare only if the others are slow, down or disagree", () => {
  const harness = new Harness();
  const proposer = new Proposer(1, 0);
  const asked = (): readonly NodeId[] => harness.sent.map((sent) => sent.to);
  harness.spares = [C];
  harness.finish(harness.propose(proposer, { id: 1, change: to(1) }));
  const agreed = harness.propose(proposer);
  assert.deepEqual(asked(), [A, B]);
  harness.deliver(agreed);
  assert.deepEqual([agreed.outcome, asked()], [unchanged(1), []]);

  const slow = harness.propose(proposer);
  harness.deliver(slow, [A]);
  slow.onDeadline(slow.dueAt);
  assert.deepEqual([harness.slow, asked()], [[B], [C]]);
  harness.deliver(slow);
  assert.deepEqual(slow.outcome, unchanged(1));

  harness.finish(harness.propose(proposer, { id: 2, change: to(2) }), [A, C]);
  const disagreed = harness.propose(proposer);
  harness.deliver(disagreed);
  assert.deepEqual(asked(), [C]);
  harness.deliver(disagreed);
  assert.deepEqual(disagreed.outcome, unchanged(2));

  harness.down.add(B);
  harness.propose(proposer);
  assert.deepEqual(asked(), [A, C]);
});

test("proposal: a read of a chosen value takes one round and stores nothing", () => {
  const harness = new Harness();
  const proposer = new Proposer(1, 0);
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
  const proposer = new Proposer(1, 0);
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
  const [mine, other] = [new Proposer(1, 0), new Proposer(2, 0)];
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
  const proposer = new Proposer(1, 0);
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

test("proposal: a retried change is applied once, even through another proposer", () => {
  const harness = new Harness();
  const [mine, other] = [new Proposer(1, 0), new Proposer(2, 0)];
  const change = harness.propose(mine, { id: 1, change: to(1) });
  harness.deliver(change);
  harness.deliver(change, [A]);
  const unknown = harness.finish(change, []);
  assert.ok(unknown.kind === "unknown");
  const { since } = unknown;
  const again = { id: 1, change: to(1), since };
  assert.deepEqual(harness.finish(harness.propose(other, again), [A, B]), changed(1, true));
  harness.finish(harness.propose(other, { id: 2, change: to(2) }));
  assert.deepEqual(harness.finish(harness.propose(other, again)), changed(2, true));
  for (let id = 3; id <= 9; id++) harness.finish(harness.propose(other, { id, change: to(id) }));
  assert.deepEqual(
    harness.finish(harness.propose(other, again)),
    unknown,
    "the operation was evicted from the history",
  );
  assert.deepEqual(harness.finish(harness.propose(other)), unchanged(9));
});

test("proposal: a retry that changed nothing prevents an earlier attempt from applying", () => {
  const harness = new Harness();
  const create: RegisterOperation = {
    id: 1,
    change: (current) => (current === undefined ? Uint8Array.of(1) : "keep"),
  };
  const [proposer, other] = [new Proposer(1, 0), new Proposer(2, 0)];
  const early = harness.propose(proposer, create);
  harness.finish(harness.propose(other, { id: 2, change: to(2) }));
  assert.deepEqual(harness.finish(harness.propose(other, { ...create, since: 1 })), unchanged(2));
  harness.finish(harness.propose(other, { id: 3, change: () => undefined }));
  assert.deepEqual(harness.finish(early), { kind: "kept", value: undefined });
});

test("proposal: a joint configuration requires a majority of each set", () => {
  const harness = new Harness();
  const proposer = new Proposer(1, 0);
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
  const proposer = new Proposer(1, 0);
  harness.finish(harness.propose(proposer, { id: 1, change: to(1) }));
  assert.deepEqual(
    harness.finish(harness.propose(proposer, undefined, [[A, B, C], [D]])),
    unchanged(1),
  );
  assert.deepEqual(harness.finish(harness.propose(proposer, undefined, [[D]])), unchanged(1));
});

test("proposal: responses from an earlier epoch do not count", () => {
  const harness = new Harness();
  const proposal = harness.propose(new Proposer(1, 0), { id: 1, change: to(1) });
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

test("removal: removes a tombstone that all acceptors accept, and raises the floor to its ballot", () => {
  const harness = new Harness();
  const proposer = new Proposer(1, 0);
  harness.finish(harness.propose(proposer, { id: 1, change: to(1) }));
  const early = harness.removal(proposer);
  harness.deliver(early);
  assert.equal(early.outcome, "kept");
  harness.finish(harness.propose(proposer, { id: 2, change: () => undefined }));
  const isolated = harness.removal(proposer);
  harness.deliver(isolated);
  harness.deliver(isolated, [A, B]);
  assert.equal(isolated.outcome, undefined, "one acceptor has not responded");
  const removal = harness.removal(proposer);
  for (const kind of ["prepare", "accept", "remove"]) {
    assert.deepEqual(harness.deliver(removal), [kind]);
  }
  assert.equal(removal.outcome, "removed");
  for (const { vote, floor } of harness.stored.values()) {
    assert.equal(vote, undefined);
    assert.ok(floor.counter > 0);
  }
  assert.deepEqual(harness.finish(harness.propose(proposer)), { kind: "kept", value: undefined });
});
