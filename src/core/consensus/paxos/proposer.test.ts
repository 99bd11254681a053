import assert from "node:assert/strict";
import { test } from "node:test";
import { COUNTER_MAX } from "../../protocol/ballot.ts";
import type { AcceptorState } from "./acceptor-state.ts";
import { Proposer } from "./proposer.ts";

/** The state after an accept that promised the next ballot. */
function promised(counter: number, proposer = 1): AcceptorState {
  const accepted = { counter: counter - 1, proposer };
  return { promise: { counter, proposer }, accepted, value: new Uint8Array(1) };
}

test("proposer: ballots exceed all seen ballots until the counter is exhausted", () => {
  const proposer = new Proposer(7, 0);
  assert.deepEqual(proposer.next(), { counter: 1, proposer: 7 });
  proposer.onSeen({ counter: 40, proposer: 3 });
  proposer.onSeen({ counter: 9, proposer: 3 });
  assert.deepEqual(proposer.next(), { counter: 41, proposer: 7 });
  proposer.onSeen({ counter: COUNTER_MAX, proposer: 3 });
  assert.equal(proposer.next(), undefined);
});

test("proposer: a prepared ballot is taken once, and only in its epoch", () => {
  const proposer = new Proposer(1, 1_000);
  assert.equal(proposer.takePrepared(promised(5), 0), false);
  proposer.storePrepared(promised(5).promise, 0);
  assert.equal(proposer.takePrepared(promised(5), 1), false);
  assert.equal(proposer.takePrepared(promised(5), 0), true);
  assert.equal(proposer.takePrepared(promised(5), 0), false);
});

test("proposer: only the latest prepared ballots are recorded", () => {
  const proposer = new Proposer(1, 2_048);
  const states = [5, 2_000, 4_000].map((counter) => promised(counter));
  for (const { promise } of states) proposer.storePrepared(promise, 1);
  assert.deepEqual(
    states.map((state) => proposer.takePrepared(state, 1)),
    [false, true, true],
  );
});

test("proposer: a ballot is not prepared if the acceptor has promised another", () => {
  const proposer = new Proposer(1, 1_000);
  proposer.storePrepared(promised(5).promise, 1);
  assert.equal(proposer.takePrepared(promised(5, 2), 1), false);
  assert.equal(proposer.takePrepared(promised(6), 1), false);
});
