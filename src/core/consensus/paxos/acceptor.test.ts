import assert from "node:assert/strict";
import { test } from "node:test";
import type { Ballot } from "../../protocol/ballot.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Accept, Prepare, PaxosResponse } from "./messages.ts";
import { keyOf } from "../../model/ring/key.ts";
import { Acceptor } from "./acceptor.ts";
import { encodeEnvelope } from "./envelope.ts";
import { copiesNeeded, joinCopies } from "./rejoin.ts";
import type { StoredRegister } from "./acceptor-state.ts";

const key = keyOf("b", "k");
const b = (counter: number, proposer = 1): Ballot => ({ counter, proposer });
const value = encodeEnvelope({ value: Uint8Array.of(7), operations: [], evictedCounter: 0 });
const tombstone = encodeEnvelope({ value: undefined, operations: [], evictedCounter: 0 });

const nothing = (floor: Ballot = NO_BALLOT): StoredRegister => ({ vote: undefined, floor });
const stateWith = (promise: Ballot, accepted: Ballot, bytes = value): StoredRegister => ({
  vote: { promise, accepted, value: accepted.counter === 0 ? EMPTY_BYTES : bytes },
  floor: NO_BALLOT,
});

function prepare(ballot: Ballot): Prepare {
  return { kind: "prepare", id: 1, epoch: 0, key, ballot };
}

function accept(ballot: Ballot, next = ballot.counter): Accept {
  return { kind: "accept", id: 1, epoch: 0, key, ballot, next, value };
}

function summarize(response: PaxosResponse | undefined): string {
  if (response?.kind !== "vote-rejected") return response?.kind ?? "nothing";
  return `${response.reason} ${response.promise.counter}.${response.promise.proposer}`;
}

test("acceptor: promises a ballot above its promise and its accepted ballot", () => {
  const table: readonly (readonly [StoredRegister, Ballot, string])[] = [
    [nothing(), b(1), "promised"],
    [nothing(b(4)), b(5), "promised"],
    [nothing(b(4, 2)), b(4, 1), "behind 4.2"],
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
    assert.deepEqual(decision.stored?.vote?.promise, expected === "promised" ? ballot : undefined);
    assert.equal(decision.stored?.vote?.accepted.counter, decision.stored && (stored.vote ? 3 : 0));
  }
});

test("acceptor: a prepare without a ballot returns the state and stores nothing", () => {
  for (const stored of [nothing(b(9)), stateWith(b(5), b(3))]) {
    const decision = new Acceptor().prepare(stored, prepare(NO_BALLOT));
    assert.equal(summarize(decision.response), "promised");
    assert.equal(decision.stored, undefined);
  }
});

test("acceptor: accepts a ballot that is not below its promise, and promises the next one", () => {
  const table: readonly (readonly [StoredRegister, Ballot, string])[] = [
    [nothing(), b(1), "accepted"],
    [nothing(b(4)), b(4), "accepted"],
    [nothing(b(4)), b(3, 9), "behind 4.1"],
    [stateWith(b(5), NO_BALLOT), b(5), "accepted"],
    [stateWith(b(5), b(3)), b(6), "accepted"],
    [stateWith(b(5), b(3)), b(4), "behind 5.1"],
  ];
  for (const [stored, ballot, expected] of table) {
    const decision = new Acceptor().accept(stored, accept(ballot, ballot.counter + 2));
    assert.equal(summarize(decision.response), expected);
    if (expected !== "accepted") assert.equal(decision.stored, undefined);
    else {
      const promise = b(ballot.counter + 2, ballot.proposer);
      assert.deepEqual(decision.stored?.vote, { promise, accepted: ballot, value });
    }
  }
  // The value is already stored, but the first response may have been lost.
  const again = new Acceptor().accept(stateWith(b(5), b(3)), accept(b(3)));
  assert.deepEqual([summarize(again.response), again.stored], ["accepted", undefined]);
});

test("acceptor: removes only the tombstone with the given ballot, and raises the floor", () => {
  const remove = (stored: StoredRegister): StoredRegister | undefined =>
    new Acceptor().remove(stored, b(5)).stored;
  assert.deepEqual(remove(stateWith(b(5), b(5), tombstone)), { vote: undefined, floor: b(5) });
  const higher = { ...stateWith(b(5), b(5), tombstone), floor: b(8) };
  assert.deepEqual(remove(higher), { vote: undefined, floor: b(8) });
  assert.equal(remove(stateWith(b(5), b(5))), undefined, "a value");
  assert.equal(remove(stateWith(b(6), b(5), tombstone)), undefined, "a higher ballot is promised");
  assert.equal(
    remove(stateWith(b(5), b(4), tombstone)),
    undefined,
    "a tombstone with another ballot",
  );
  assert.equal(remove(nothing()), undefined);
});

test("acceptor: rejects requests with not-voting after a possible state loss", () => {
  const acceptor = new Acceptor();
  acceptor.isVoting = false;
  for (const request of [prepare(b(9)), prepare(NO_BALLOT), accept(b(9))]) {
    const decision = acceptor.handle(nothing(), request);
    assert.deepEqual(
      [summarize(decision.response), decision.stored],
      ["not-voting 0.0", undefined],
    );
  }
  const remove = { kind: "remove", epoch: 0, key, ballot: b(5) } as const;
  const decision = acceptor.handle(stateWith(b(5), b(5), tombstone), remove);
  assert.deepEqual(decision, { stored: undefined, response: undefined });
});

test("rejoin: the required copies intersect every majority that included the lost acceptor", () => {
  for (let acceptors = 2; acceptors <= 9; acceptors++) {
    const majority = Math.floor(acceptors / 2) + 1;
    const others = acceptors - 1;
    assert.equal(copiesNeeded(acceptors) + (majority - 1), others + 1);
  }
});

test("rejoin: joining copies in any order yields the highest promise, value and floor", () => {
  const copies: readonly StoredRegister[] = [
    stateWith(b(9), b(3)),
    { ...stateWith(b(5), b(5), tombstone), floor: b(2) },
    nothing(b(4)),
  ];
  const expected: StoredRegister = {
    vote: { promise: b(9), accepted: b(5), value: tombstone },
    floor: b(4),
  };
  for (const first of copies) {
    for (const second of copies.filter((copy) => copy !== first)) {
      const third = copies.find((copy) => copy !== first && copy !== second)!;
      assert.deepEqual(joinCopies([first, second, third]), expected);
    }
  }
  assert.deepEqual(joinCopies([nothing(b(1)), nothing(b(4))]), nothing(b(4)));
  assert.deepEqual(joinCopies([stateWith(b(1), NO_BALLOT), nothing(b(4))]).vote?.promise, b(4));
});
