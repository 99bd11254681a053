import assert from "node:assert/strict";
import { test } from "node:test";
import type { Ballot } from "../../protocol/ballot.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Accept, Prepare, PaxosResponse } from "./messages.ts";
import { Acceptor, NO_VOTE } from "./acceptor.ts";
import { encodeContent } from "./content.ts";
import { copiesNeeded, joinCopies } from "./rejoin.ts";
import type { AcceptorState } from "./acceptor-state.ts";

const b = (counter: number, proposer = 1): Ballot => ({ counter, proposer });
const value = encodeContent({ value: Uint8Array.of(7), operations: [], evictedCounter: 0 });

const stateWith = (promise: Ballot, accepted: Ballot): AcceptorState => ({
  promise,
  accepted,
  value: accepted.counter === 0 ? EMPTY_BYTES : value,
});

function prepare(ballot: Ballot): Prepare {
  return { kind: "prepare", id: 1, epoch: 0, ballot };
}

function accept(ballot: Ballot): Accept {
  return { kind: "accept", id: 1, epoch: 0, ballot, value };
}

function summarize(response: PaxosResponse | undefined): string {
  if (response?.kind !== "vote-rejected") return response?.kind ?? "nothing";
  return `${response.reason} ${response.promise.counter}.${response.promise.proposer}`;
}

test("acceptor: promises a ballot above its promise and its accepted ballot", () => {
  const table: readonly (readonly [AcceptorState | undefined, Ballot, string])[] = [
    [undefined, b(1), "promised"],
    [stateWith(b(4), NO_BALLOT), b(5), "promised"],
    [stateWith(b(4, 2), NO_BALLOT), b(4, 1), "behind 4.2"],
    [stateWith(b(5), b(3)), b(5, 2), "promised"],
    [stateWith(b(5), b(3)), b(4, 9), "behind 5.1"],
    [stateWith(b(5), b(3)), b(3, 2), "behind 5.1"],
    // Delayed duplicates of requests that already got a response.
    [stateWith(b(5), b(3)), b(5), "nothing"],
    [stateWith(b(5), b(3)), b(3), "nothing"],
  ];
  for (const [stored, ballot, expected] of table) {
    const decision = new Acceptor().prepare(stored, prepare(ballot));
    assert.equal(summarize(decision.response), expected);
    assert.deepEqual(decision.stored?.promise, expected === "promised" ? ballot : undefined);
    assert.equal(decision.stored?.accepted, decision.stored && (stored?.accepted ?? NO_BALLOT));
  }
});

test("acceptor: a prepare without a ballot returns the state and stores nothing", () => {
  for (const stored of [stateWith(b(9), NO_BALLOT), stateWith(b(5), b(3))]) {
    const decision = new Acceptor().prepare(stored, prepare(NO_BALLOT));
    assert.equal(summarize(decision.response), "promised");
    assert.equal(decision.stored, undefined);
  }
});

test("acceptor: accepts a ballot that is not below its promise", () => {
  const table: readonly (readonly [AcceptorState | undefined, Ballot, string])[] = [
    [undefined, b(1), "accepted"],
    [stateWith(b(4), NO_BALLOT), b(4), "accepted"],
    [stateWith(b(4), NO_BALLOT), b(3, 9), "behind 4.1"],
    [stateWith(b(5), NO_BALLOT), b(5), "accepted"],
    [stateWith(b(5), b(3)), b(6), "accepted"],
    [stateWith(b(5), b(3)), b(4), "behind 5.1"],
  ];
  for (const [stored, ballot, expected] of table) {
    const decision = new Acceptor().accept(stored, accept(ballot));
    assert.equal(summarize(decision.response), expected);
    if (expected !== "accepted") assert.equal(decision.stored, undefined);
    else {
      assert.deepEqual(decision.stored, { promise: ballot, accepted: ballot, value });
    }
  }
  // The value is already stored, but the first response may have been lost.
  const again = new Acceptor().accept(stateWith(b(5), b(3)), accept(b(3)));
  assert.deepEqual([summarize(again.response), again.stored], ["accepted", undefined]);
});

test("acceptor: rejects requests with not-voting after a possible state loss", () => {
  const acceptor = new Acceptor();
  acceptor.isVoting = false;
  for (const request of [prepare(b(9)), prepare(NO_BALLOT), accept(b(9))]) {
    const decision = acceptor.handle(undefined, request);
    assert.deepEqual(
      [summarize(decision.response), decision.stored],
      ["not-voting 0.0", undefined],
    );
  }
});

test("rejoin: the required copies intersect every majority that included the lost acceptor", () => {
  for (let acceptors = 2; acceptors <= 9; acceptors++) {
    const majority = Math.floor(acceptors / 2) + 1;
    const others = acceptors - 1;
    assert.equal(copiesNeeded(acceptors) + (majority - 1), others + 1);
  }
});

test("rejoin: the proposer ID decides between accepted ballots with the same counter", () => {
  const [lower, higher] = [stateWith(b(5, 1), b(5, 1)), stateWith(b(5, 2), b(5, 2))];
  assert.deepEqual([joinCopies(lower, [higher]), joinCopies(higher, [lower])], [higher, higher]);
});

test("rejoin: joining copies in any order yields the highest promise and the latest value", () => {
  const copies = [stateWith(b(9), b(3)), stateWith(b(5), b(5)), NO_VOTE];
  for (const first of copies) {
    for (const second of copies.filter((copy) => copy !== first)) {
      const third = copies.find((copy) => copy !== first && copy !== second);
      assert.deepEqual(joinCopies(first, [second, third!]), stateWith(b(9), b(5)));
    }
  }
});
