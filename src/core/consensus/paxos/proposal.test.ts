import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { Random } from "../../base/random.ts";
import type { RegisterQuestion } from "./messages.ts";
import { keyOf } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { Acceptor } from "./acceptor.ts";
import type { Voters } from "./majorities.ts";
import type { Change, ChangeOperation, RegisterOutcome } from "./operation.ts";
import { Proposal } from "./proposal.ts";
import { Proposer } from "./proposer.ts";
import { Removal } from "./removal.ts";
import type { Held } from "./vote.ts";

const [A, B, C, D] = ["a", "b", "c", "d"].map(nodeId) as [NodeId, NodeId, NodeId, NodeId];
const KEY = keyOf("b", "k");
const CONFIG = { roundMs: 100, restMs: 10, restMsMax: 40 };
const TIMEOUT_MS = 1_000;
const EVERYBODY = [A, B, C, D];

/** Acceptors that hold what they held, and a way to let questions through to some of them. */
class Table {
  readonly held: Map<NodeId, Held> = new Map();
  readonly away: Set<NodeId> = new Set();
  readonly sent: { readonly to: NodeId; readonly question: RegisterQuestion }[] = [];
  now = 0;
  #nextId = 1;

  propose(proposer: Proposer, operation?: ChangeOperation, voters: Voters = [[A, B, C]]): Proposal {
    const proposal = new Proposal(
      {
        id: this.#nextId++,
        key: KEY,
        deadlineAt: this.now + TIMEOUT_MS,
        operation,
        config: CONFIG,
        proposer,
        random: new Random(1),
        isUp: (acceptor) => !this.away.has(acceptor),
        send: (to, question) => this.sent.push({ to, question }),
      },
      { epoch: 1, voters },
    );
    proposal.start(this.now);
    return proposal;
  }

  removal(proposer: Proposer): Removal {
    const setup = { id: this.#nextId++, key: KEY, proposer, isUp: () => true };
    const send = (to: NodeId, question: RegisterQuestion): unknown =>
      this.sent.push({ to, question });
    const removal = new Removal({ ...setup, send }, { epoch: 1, voters: [[A, B, C]] });
    removal.start();
    return removal;
  }

  /** Everything under way arrives at these and nowhere else; what they say arrives as well. */
  deliver(target: Proposal | Removal, reached: readonly NodeId[] = EVERYBODY): readonly string[] {
    const kinds = this.sent.map(({ question }) => question.kind);
    for (const { to, question } of this.sent.splice(0)) {
      if (!reached.includes(to)) continue;
      const held = this.held.get(to) ?? { vote: undefined, floor: NO_BALLOT };
      const ruling = new Acceptor().judge(held, question);
      if (ruling.held !== undefined) this.held.set(to, ruling.held);
      const { answer } = ruling;
      if (answer === undefined) continue;
      if (target instanceof Removal) {
        if (answer.kind === "promised") target.onPromised(to, answer);
        else if (answer.kind === "accepted") target.onAccepted(to, answer);
        else target.onRefused(to, answer);
      } else if (answer.kind === "promised") target.onPromised(this.now, to, answer);
      else if (answer.kind === "accepted") target.onAccepted(this.now, to, answer);
      else target.onRefused(this.now, to, answer);
    }
    return [...new Set(kinds)];
  }

  finish(proposal: Proposal, reached: readonly NodeId[] = EVERYBODY): RegisterOutcome {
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
  (value: number): Change =>
  () =>
    Uint8Array.of(value);
const from =
  (expected: number, value: number): Change =>
  (current) =>
    current?.[0] === expected ? Uint8Array.of(value) : "keep";
const kept = (value: number): RegisterOutcome => ({ kind: "kept", value: Uint8Array.of(value) });
const changed = (value: number, isRepeated = false): RegisterOutcome => ({
  kind: "changed",
  value: Uint8Array.of(value),
  isRepeated,
});

test("proposal: a change takes two rounds, and the next of the same proposer one", () => {
  const table = new Table();
  const proposer = new Proposer(1, 1_000);
  const first = table.propose(proposer, { id: 1, change: to(1) });
  assert.deepEqual(table.deliver(first), ["prepare"]);
  assert.deepEqual(table.deliver(first), ["accept"]);
  assert.deepEqual(first.outcome, changed(1));
  const second = table.propose(proposer, { id: 2, change: from(1, 2) });
  assert.deepEqual(table.deliver(second), ["accept"]);
  assert.deepEqual(second.outcome, changed(2));
});

test("proposal: a turn is used once, whatever comes of it", () => {
  const table = new Table();
  const proposer = new Proposer(1, 1_000);
  table.finish(table.propose(proposer, { id: 1, change: to(1) }));
  const second = table.propose(proposer, { id: 2, change: to(2) });
  assert.deepEqual(table.deliver(second, [A]), ["accept"]);
  const third = table.propose(proposer, { id: 3, change: to(3) });
  assert.deepEqual(table.deliver(third), ["prepare"]);
});

test("proposal: a read of what a majority holds takes one round, and stores nothing", () => {
  const table = new Table();
  const proposer = new Proposer(1, 0);
  assert.deepEqual(table.finish(table.propose(proposer)), { kind: "kept", value: undefined });
  assert.equal(table.held.size, 0);
  table.finish(table.propose(proposer, { id: 1, change: to(1) }));
  const before = new Map(table.held);
  const read = table.propose(proposer);
  assert.deepEqual(table.deliver(read), ["prepare"]);
  assert.deepEqual(read.outcome, kept(1));
  assert.deepEqual(table.held, before);
});

test("proposal: what few have accepted is accepted by a majority before it is told", () => {
  const table = new Table();
  const proposer = new Proposer(1, 0);
  table.finish(table.propose(proposer, { id: 1, change: to(1) }));
  const lost = table.propose(proposer, { id: 2, change: to(2) });
  table.deliver(lost);
  table.deliver(lost, [A]);
  // B and C agree on the first; with A, somebody holds more than they do.
  assert.deepEqual(table.finish(table.propose(proposer), [B, C]), kept(1));
  assert.deepEqual(table.finish(table.propose(proposer), [A, B]), kept(2));
  assert.deepEqual(table.finish(table.propose(proposer), [B, C]), kept(2));
});

test("proposal: a condition that turns false ends what was accepted before", () => {
  const table = new Table();
  const [mine, other] = [new Proposer(1, 0), new Proposer(2, 0)];
  table.finish(table.propose(mine, { id: 1, change: to(1) }));
  const change = table.propose(mine, { id: 2, change: from(1, 2) });
  table.deliver(change);
  table.deliver(change, [A]);
  assert.deepEqual(
    table.finish(table.propose(other, { id: 3, change: to(3) }), [B, C]),
    changed(3),
  );
  assert.deepEqual(table.finish(change, [B, C]), kept(3));
  assert.deepEqual(table.finish(table.propose(other), [A, B]), kept(3));
});

test("proposal: without a majority nothing has happened, or nobody knows", () => {
  const table = new Table();
  const proposer = new Proposer(1, 0);
  table.away.add(A).add(B);
  const needs = { needed: 2, got: 0 };
  const hopeless = table.propose(proposer, { id: 1, change: to(1) });
  assert.deepEqual(hopeless.outcome, { kind: "unavailable", ...needs }, "at once");
  table.away.clear();
  const silent = table.finish(table.propose(proposer, { id: 2, change: to(2) }), []);
  assert.deepEqual(silent, { kind: "unavailable", ...needs });
  assert.equal(table.now, TIMEOUT_MS);
  const change = table.propose(proposer, { id: 3, change: to(3) });
  table.deliver(change);
  const unknown = table.finish(change, [C]);
  assert.equal(unknown.kind, "unknown");
});

test("proposal: a change that is tried again is done once, also by another proposer", () => {
  const table = new Table();
  const [mine, other] = [new Proposer(1, 0), new Proposer(2, 0)];
  const change = table.propose(mine, { id: 1, change: to(1) });
  table.deliver(change);
  table.deliver(change, [A]);
  const unknown = table.finish(change, []);
  assert.ok(unknown.kind === "unknown");
  const { since } = unknown;
  const again = { id: 1, change: to(1), since };
  assert.deepEqual(table.finish(table.propose(other, again), [A, B]), changed(1, true));
  table.finish(table.propose(other, { id: 2, change: to(2) }));
  assert.deepEqual(table.finish(table.propose(other, again)), changed(2, true));
  for (let id = 3; id <= 9; id++) table.finish(table.propose(other, { id, change: to(id) }));
  assert.deepEqual(table.finish(table.propose(other, again)), unknown, "too many came between");
  assert.deepEqual(table.finish(table.propose(other)), kept(9));
});

test("proposal: what had nothing to change when it was tried again is not done by an earlier try", () => {
  const table = new Table();
  const create: ChangeOperation = {
    id: 1,
    change: (current) => (current === undefined ? Uint8Array.of(1) : "keep"),
  };
  const [proposer, other] = [new Proposer(1, 0), new Proposer(2, 0)];
  const early = table.propose(proposer, create);
  table.finish(table.propose(other, { id: 2, change: to(2) }));
  assert.deepEqual(table.finish(table.propose(other, { ...create, since: 1 })), kept(2));
  table.finish(table.propose(other, { id: 3, change: () => undefined }));
  assert.deepEqual(table.finish(early), { kind: "kept", value: undefined });
});

test("proposal: while one set takes over from another, a majority of each is needed", () => {
  const table = new Table();
  const proposer = new Proposer(1, 0);
  const voters = [
    [A, B, C],
    [B, C, D],
  ];
  const operation = { id: 1, change: to(1) };
  const alone = table.propose(proposer, operation, voters);
  assert.equal(table.finish(alone, [A, B]).kind, "unavailable");
  assert.deepEqual(table.finish(table.propose(proposer, operation, voters), [A, B, D]), changed(1));
});

test("proposal: a read carries the value over to those who take over", () => {
  const table = new Table();
  const proposer = new Proposer(1, 0);
  table.finish(table.propose(proposer, { id: 1, change: to(1) }));
  assert.deepEqual(table.finish(table.propose(proposer, undefined, [[A, B, C], [D]])), kept(1));
  assert.deepEqual(table.finish(table.propose(proposer, undefined, [[D]])), kept(1));
});

test("proposal: in a new epoch the answers of the one before count no more", () => {
  const table = new Table();
  const proposal = table.propose(new Proposer(1, 0), { id: 1, change: to(1) });
  table.deliver(proposal, [A]);
  proposal.onElectorate(table.now, { epoch: 2, voters: [[A, B, D]] });
  assert.deepEqual(
    table.sent.map(({ to: target, question }) => [target, question.epoch]),
    [A, B, D].map((acceptor) => [acceptor, 2]),
  );
  table.deliver(proposal, [B]);
  assert.equal(table.sent.length, 0);
  assert.deepEqual(table.finish(proposal), changed(1));
});

test("removal: a tombstone that all accept is gone, and its ballot is the floor", () => {
  const table = new Table();
  const proposer = new Proposer(1, 0);
  table.finish(table.propose(proposer, { id: 1, change: to(1) }));
  const early = table.removal(proposer);
  table.deliver(early);
  assert.equal(early.outcome, "kept");
  table.finish(table.propose(proposer, { id: 2, change: () => undefined }));
  const lonely = table.removal(proposer);
  table.deliver(lonely);
  table.deliver(lonely, [A, B]);
  assert.equal(lonely.outcome, undefined, "one has not answered");
  const removal = table.removal(proposer);
  for (const kind of ["prepare", "accept", "remove"]) {
    assert.deepEqual(table.deliver(removal), [kind]);
  }
  assert.equal(removal.outcome, "removed");
  for (const { vote, floor } of table.held.values()) {
    assert.equal(vote, undefined);
    assert.ok(floor.counter > 0);
  }
  assert.deepEqual(table.finish(table.propose(proposer)), { kind: "kept", value: undefined });
});
