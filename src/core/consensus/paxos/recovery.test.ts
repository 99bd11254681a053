import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { Random } from "../../base/random.ts";
import type { RegisterAnswer, RegisterQuestion } from "./messages.ts";
import { keyOf } from "../../model/ring/key.ts";
import { type NodeId, nodeId } from "../../model/ring/node-id.ts";
import { Acceptor, refusal } from "./acceptor.ts";
import { decodeEnvelope } from "./envelope.ts";
import type { RegisterOutcome } from "./operation.ts";
import { Proposal } from "./proposal.ts";
import { Proposer } from "./proposer.ts";
import { Recovery } from "./recovery.ts";
import type { Electorate } from "./round.ts";
import type { Held } from "./vote.ts";

const [A, B, C, D, E] = ["a", "b", "c", "d", "e"].map(nodeId) as [
  NodeId,
  NodeId,
  NodeId,
  NodeId,
  NodeId,
];
const KEY = keyOf("b", "k");
const NOTHING: Held = { vote: undefined, floor: NO_BALLOT };

interface Letter {
  readonly to: NodeId;
  readonly question: RegisterQuestion;
  readonly hear: (from: NodeId, answer: RegisterAnswer) => void;
}

class Table {
  readonly voters: readonly NodeId[];
  readonly held: Map<NodeId, Held> = new Map();
  readonly epochs: Map<NodeId, number> = new Map();
  letters: Letter[] = [];

  constructor(voters: readonly NodeId[]) {
    this.voters = voters;
  }

  /** Makes of nothing a value, and of anything else nothing new. */
  claim(id: number, counted: number, value: number, epoch = 1): Proposal {
    const change = (current: Uint8Array | undefined): Uint8Array | "keep" =>
      current === undefined ? Uint8Array.of(value) : "keep";
    const hear = (from: NodeId, answer: RegisterAnswer): void => {
      if (answer.kind === "promised") proposal.onPromised(0, from, answer);
      else if (answer.kind === "accepted") proposal.onAccepted(0, from, answer);
      else proposal.onRefused(0, from, answer);
    };
    const proposal: Proposal = new Proposal(
      {
        id,
        key: KEY,
        deadlineAt: 1_000,
        operation: { id, change },
        config: { roundMs: 100, restMs: 10, restMsMax: 40 },
        proposer: proposerAfter(id, counted),
        random: new Random(1),
        isUp: () => true,
        send: (to, question) => this.letters.push({ to, question, hear }),
      },
      this.electorate(epoch),
    );
    proposal.start(0);
    return proposal;
  }

  recover(
    self: NodeId,
    counted: number,
    epoch: number,
    proposer = proposerAfter(9, counted),
  ): Recovery {
    const hear = (from: NodeId, answer: RegisterAnswer): void => recovery.onAnswer(from, answer);
    const recovery: Recovery = new Recovery(
      {
        id: 9,
        key: KEY,
        proposer,
        self,
        isUp: () => true,
        send: (to, question) => this.letters.push({ to, question, hear }),
      },
      this.electorate(epoch),
    );
    recovery.start();
    return recovery;
  }

  electorate(epoch: number): Electorate {
    return { epoch, voters: [this.voters] };
  }

  /** What is under way to these arrives, and so do their answers, until there is no more of it. */
  deliver(...reached: readonly NodeId[]): void {
    for (;;) {
      const letter = this.letters.find(({ to }) => reached.includes(to));
      if (letter === undefined) return;
      this.letters = this.letters.filter((each) => each !== letter);
      const { to, question, hear } = letter;
      const answer = this.#judge(to, question);
      if (answer !== undefined) hear(to, answer);
    }
  }

  /** Keeps what is under way for later. */
  setAside(): readonly Letter[] {
    return this.letters.splice(0);
  }

  #judge(name: NodeId, question: RegisterQuestion): RegisterAnswer | undefined {
    const epoch = this.epochs.get(name) ?? 0;
    if (question.kind !== "remove" && question.epoch < epoch) {
      return refusal(question, "stale-epoch", { epoch });
    }
    this.epochs.set(name, question.epoch);
    const { held, answer } = new Acceptor().judge(this.held.get(name) ?? NOTHING, question);
    if (held !== undefined) this.held.set(name, held);
    return answer;
  }
}

function proposerAfter(id: number, counted: number): Proposer {
  const proposer = new Proposer(id, 0);
  proposer.onSeen({ counter: counted, proposer: 0 });
  return proposer;
}

function valueOf(held: Held): number | undefined {
  const { vote } = held;
  return vote === undefined ? undefined : decodeEnvelope(vote.value)?.value?.[0];
}

function isClaimed(outcome: RegisterOutcome | undefined): boolean {
  return outcome?.kind === "changed";
}

/**
 * `a` promises 30 to a slow proposal, and loses its disk. It recovers, and takes part in a quick
 * one. Then the rest of the slow one arrives, which still counts the promise.
 */
function claimTwice(epochAfter: number): readonly [slow: boolean, quick: boolean] {
  const table = new Table([A, B, C]);
  const slow = table.claim(1, 29, 1);
  table.deliver(A);
  const late = table.setAside();
  table.held.delete(A);
  const recovery = table.recover(A, 0, epochAfter);
  table.deliver(B, C);
  const { outcome } = recovery;
  assert.ok(outcome !== undefined && outcome !== "failed");
  table.held.set(A, outcome);
  const quick = table.claim(2, 10, 2, epochAfter);
  table.deliver(A, C);
  table.letters = [...late];
  table.deliver(A, B, C);
  return [isClaimed(slow.outcome), isClaimed(quick.outcome)];
}

test("recovery: in a new epoch, what was promised before the loss does not count", () => {
  assert.deepEqual(claimTwice(2), [false, true]);
  // Two have found nothing there, and both were told so: this is what the epoch is for.
  assert.deepEqual(claimTwice(1), [true, true]);
});

test("recovery: what a majority with the lost one has accepted is found", () => {
  const table = new Table([A, B, C, D, E]);
  const claim = table.claim(1, 0, 7);
  table.deliver(A, B, C);
  assert.ok(isClaimed(claim.outcome));
  table.setAside();
  table.held.delete(A);
  const recovery = table.recover(A, 5, 2);
  table.deliver(D, E);
  assert.equal(recovery.outcome, undefined, "two of the four others may both know nothing");
  table.deliver(C, D, E);
  const held = recovery.outcome;
  assert.ok(held !== undefined && held !== "failed");
  assert.equal(valueOf(held), 7);
  // What one of them alone had is held by all who were asked.
  for (const name of [C, D, E]) assert.equal(valueOf(table.held.get(name)!), 7, name);
});

test("recovery: what all others agree on is not accepted anew, and a promise is kept", () => {
  const table = new Table([A, B, C]);
  table.claim(1, 0, 7);
  table.deliver(A, B, C);
  const before = table.held.get(B)!.vote!.accepted;
  const recovery = table.recover(A, 5, 2);
  table.deliver(B, C);
  const { vote } = recovery.outcome as Held;
  assert.deepEqual(vote!.accepted, before);
  assert.deepEqual(vote!.promise, { counter: 6, proposer: 9 });
});

test("recovery: fails when somebody refuses, and knows more the next time", () => {
  const table = new Table([A, B, C]);
  table.claim(1, 20, 7);
  table.deliver(A, B, C);
  const recovery = table.recover(A, 0, 2);
  table.deliver(B, C);
  assert.equal(recovery.outcome, "failed");
  const alone = new Table([A]).recover(A, 0, 2);
  assert.equal(alone.outcome, "failed", "nobody else is there to ask");
});

test("recovery: the next try is not behind again when others have gone on meanwhile", () => {
  const table = new Table([A, B, C]);
  const proposer = proposerAfter(9, 0);
  const failures = [20, 5_000].map((counted) => {
    table.claim(counted, counted, 7, 2);
    table.deliver(B, C);
    const recovery = table.recover(A, 0, 2, proposer);
    table.deliver(B, C);
    return recovery.outcome === "failed";
  });
  assert.deepEqual(failures, [true, false]);
});
