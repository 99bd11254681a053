import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { Random } from "../../base/random.ts";
import type { PaxosResponse, PaxosRequest } from "./messages.ts";
import { keyOf } from "../../model/ring/key.ts";
import { type NodeId, nodeId } from "../../model/ring/node-id.ts";
import { Acceptor, rejection } from "./acceptor.ts";
import { decodeEnvelope } from "./envelope.ts";
import type { RegisterOutcome } from "./operation.ts";
import { Proposal } from "./proposal.ts";
import { Proposer } from "./proposer.ts";
import { RegisterRecovery } from "./recovery.ts";
import type { AcceptorSet } from "./round.ts";
import type { StoredRegister } from "./acceptor-state.ts";

const [A, B, C, D, E] = ["a", "b", "c", "d", "e"].map(nodeId) as [
  NodeId,
  NodeId,
  NodeId,
  NodeId,
  NodeId,
];
const KEY = keyOf("b", "k");
const NOTHING: StoredRegister = { vote: undefined, floor: NO_BALLOT };

interface PendingMessage {
  readonly to: NodeId;
  readonly request: PaxosRequest;
  readonly onResponse: (from: NodeId, response: PaxosResponse) => void;
}

class Harness {
  readonly voters: readonly NodeId[];
  readonly stored: Map<NodeId, StoredRegister> = new Map();
  readonly epochs: Map<NodeId, number> = new Map();
  messages: PendingMessage[] = [];

  constructor(voters: readonly NodeId[]) {
    this.voters = voters;
  }

  /** Proposes a change that sets the value only if it is absent. */
  claim(id: number, counted: number, value: number, epoch = 1): Proposal {
    const change = (current: Uint8Array | undefined): Uint8Array | "keep" =>
      current === undefined ? Uint8Array.of(value) : "keep";
    const onResponse = (from: NodeId, response: PaxosResponse): void => {
      if (response.kind === "promised") proposal.onPromised(0, from, response);
      else if (response.kind === "accepted") proposal.onAccepted(0, from, response);
      else proposal.onRejected(0, from, response);
    };
    const proposal: Proposal = new Proposal(
      {
        id,
        key: KEY,
        deadlineAt: 1_000,
        operation: { id, change },
        config: { roundTimeoutMs: 100, backoffMs: 10, backoffMsMax: 40 },
        proposer: proposerAfter(id, counted),
        random: new Random(1),
        isUp: () => true,
        send: (to, request) => this.messages.push({ to, request, onResponse }),
      },
      this.acceptorSet(epoch),
    );
    proposal.start(0);
    return proposal;
  }

  recover(
    self: NodeId,
    counted: number,
    epoch: number,
    proposer = proposerAfter(9, counted),
  ): RegisterRecovery {
    const onResponse = (from: NodeId, response: PaxosResponse): void =>
      recovery.onResponse(from, response);
    const recovery: RegisterRecovery = new RegisterRecovery(
      {
        id: 9,
        key: KEY,
        proposer,
        self,
        isUp: () => true,
        send: (to, request) => this.messages.push({ to, request, onResponse }),
      },
      this.acceptorSet(epoch),
    );
    recovery.start();
    return recovery;
  }

  acceptorSet(epoch: number): AcceptorSet {
    return { epoch, voters: [this.voters] };
  }

  /** Delivers requests to `reached`, and their responses, until none are left. */
  deliver(...reached: readonly NodeId[]): void {
    for (;;) {
      const message = this.messages.find(({ to }) => reached.includes(to));
      if (message === undefined) return;
      this.messages = this.messages.filter((each) => each !== message);
      const { to, request, onResponse } = message;
      const response = this.#handle(to, request);
      if (response !== undefined) onResponse(to, response);
    }
  }

  /** Removes the pending messages, for later delivery. */
  deferred(): readonly PendingMessage[] {
    return this.messages.splice(0);
  }

  #handle(name: NodeId, request: PaxosRequest): PaxosResponse | undefined {
    const epoch = this.epochs.get(name) ?? 0;
    if (request.kind !== "remove" && request.epoch < epoch) {
      return rejection(request, "stale-epoch", { epoch });
    }
    this.epochs.set(name, request.epoch);
    const { stored, response } = new Acceptor().handle(this.stored.get(name) ?? NOTHING, request);
    if (stored !== undefined) this.stored.set(name, stored);
    return response;
  }
}

function proposerAfter(id: number, counted: number): Proposer {
  const proposer = new Proposer(id, 0);
  proposer.onSeen({ counter: counted, proposer: 0 });
  return proposer;
}

function valueOf(stored: StoredRegister): number | undefined {
  const { vote } = stored;
  return vote === undefined ? undefined : decodeEnvelope(vote.value)?.value?.[0];
}

function isClaimed(outcome: RegisterOutcome | undefined): boolean {
  return outcome?.kind === "changed";
}

/**
 * Acceptor `a` promises ballot 30 to a slow proposal and loses its disk. It recovers and votes for
 * a quick proposal. Then the slow proposal's remaining messages arrive, and it still counts the
 * promise.
 */
function claimTwice(epochAfter: number): readonly [slow: boolean, quick: boolean] {
  const harness = new Harness([A, B, C]);
  const slow = harness.claim(1, 29, 1);
  harness.deliver(A);
  const late = harness.deferred();
  harness.stored.delete(A);
  const recovery = harness.recover(A, 0, epochAfter);
  harness.deliver(B, C);
  const { outcome } = recovery;
  assert.ok(outcome !== undefined && outcome !== "failed");
  harness.stored.set(A, outcome);
  const quick = harness.claim(2, 10, 2, epochAfter);
  harness.deliver(A, C);
  harness.messages = [...late];
  harness.deliver(A, B, C);
  return [isClaimed(slow.outcome), isClaimed(quick.outcome)];
}

test("recovery: a promise from before the loss does not count in the new epoch", () => {
  assert.deepEqual(claimTwice(2), [false, true]);
  // Without a new epoch, both claims succeed. This is why the fence is needed.
  assert.deepEqual(claimTwice(1), [true, true]);
});

test("recovery: finds a value chosen by a majority that included the lost acceptor", () => {
  const harness = new Harness([A, B, C, D, E]);
  const claim = harness.claim(1, 0, 7);
  harness.deliver(A, B, C);
  assert.ok(isClaimed(claim.outcome));
  harness.deferred();
  harness.stored.delete(A);
  const recovery = harness.recover(A, 5, 2);
  harness.deliver(D, E);
  assert.equal(recovery.outcome, undefined, "two of the four others may both lack the value");
  harness.deliver(C, D, E);
  const stored = recovery.outcome;
  assert.ok(stored !== undefined && stored !== "failed");
  assert.equal(valueOf(stored), 7);
  // The value that only one of them had is now held by all three.
  for (const name of [C, D, E]) assert.equal(valueOf(harness.stored.get(name)!), 7, name);
});

test("recovery: a unanimous value is not accepted again, and the promise is stored", () => {
  const harness = new Harness([A, B, C]);
  harness.claim(1, 0, 7);
  harness.deliver(A, B, C);
  const before = harness.stored.get(B)!.vote!.accepted;
  const recovery = harness.recover(A, 5, 2);
  harness.deliver(B, C);
  const { vote } = recovery.outcome as StoredRegister;
  assert.deepEqual(vote!.accepted, before);
  assert.deepEqual(vote!.promise, { counter: 6, proposer: 9 });
});

test("recovery: fails if an acceptor rejects the ballot or there is no other acceptor", () => {
  const harness = new Harness([A, B, C]);
  harness.claim(1, 20, 7);
  harness.deliver(A, B, C);
  const recovery = harness.recover(A, 0, 2);
  harness.deliver(B, C);
  assert.equal(recovery.outcome, "failed");
  const alone = new Harness([A]).recover(A, 0, 2);
  assert.equal(alone.outcome, "failed", "there is no other acceptor");
});

test("recovery: a retry succeeds even if other proposers have advanced in the meantime", () => {
  const harness = new Harness([A, B, C]);
  const proposer = proposerAfter(9, 0);
  const failures = [20, 5_000].map((counted) => {
    harness.claim(counted, counted, 7, 2);
    harness.deliver(B, C);
    const recovery = harness.recover(A, 0, 2, proposer);
    harness.deliver(B, C);
    return recovery.outcome === "failed";
  });
  assert.deepEqual(failures, [true, false]);
});
