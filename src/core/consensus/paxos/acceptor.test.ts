import assert from "node:assert/strict";
import { test } from "node:test";
import type { Ballot } from "../../protocol/ballot.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Accept, Prepare, RegisterAnswer } from "./messages.ts";
import { keyOf } from "../../model/ring/key.ts";
import { Acceptor } from "./acceptor.ts";
import { encodeEnvelope } from "./envelope.ts";
import { copiesNeeded, joinCopies } from "./rejoining.ts";
import type { Held } from "./vote.ts";

const key = keyOf("b", "k");
const b = (counter: number, proposer = 1): Ballot => ({ counter, proposer });
const value = encodeEnvelope({ value: Uint8Array.of(7), operations: [], forgotten: 0 });
const tombstone = encodeEnvelope({ value: undefined, operations: [], forgotten: 0 });

const nothing = (floor: Ballot = NO_BALLOT): Held => ({ vote: undefined, floor });
const holding = (promise: Ballot, accepted: Ballot, bytes = value): Held => ({
  vote: { promise, accepted, value: accepted.counter === 0 ? EMPTY_BYTES : bytes },
  floor: NO_BALLOT,
});

function prepare(ballot: Ballot): Prepare {
  return { kind: "prepare", id: 1, epoch: 0, key, ballot };
}

function accept(ballot: Ballot, next = ballot.counter): Accept {
  return { kind: "accept", id: 1, epoch: 0, key, ballot, next, value };
}

function said(answer: RegisterAnswer | undefined): string {
  if (answer?.kind !== "vote-refused") return answer?.kind ?? "nothing";
  return `${answer.reason} ${answer.promise.counter}.${answer.promise.proposer}`;
}

test("acceptor: promises what is above all that it has promised and accepted", () => {
  const table: readonly (readonly [Held, Ballot, string])[] = [
    [nothing(), b(1), "promised"],
    [nothing(b(4)), b(5), "promised"],
    [nothing(b(4, 2)), b(4, 1), "behind 4.2"],
    [holding(b(5), b(3)), b(5, 2), "promised"],
    [holding(b(5), b(3)), b(4, 9), "behind 5.1"],
    [holding(b(5), b(3)), b(3, 2), "behind 5.1"],
    // Late copies of a question that was answered.
    [holding(b(5), b(3)), b(5), "nothing"],
    [holding(b(5), b(3)), b(3), "nothing"],
  ];
  for (const [held, ballot, expected] of table) {
    const ruling = new Acceptor().prepare(held, prepare(ballot));
    assert.equal(said(ruling.answer), expected);
    assert.deepEqual(ruling.held?.vote?.promise, expected === "promised" ? ballot : undefined);
    assert.equal(ruling.held?.vote?.accepted.counter, ruling.held && (held.vote ? 3 : 0));
  }
});

test("acceptor: who asks under no ballot is told, and nothing is stored", () => {
  for (const held of [nothing(b(9)), holding(b(5), b(3))]) {
    const ruling = new Acceptor().prepare(held, prepare(NO_BALLOT));
    assert.equal(said(ruling.answer), "promised");
    assert.equal(ruling.held, undefined);
  }
});

test("acceptor: accepts what is not below its promise, and promises the next with it", () => {
  const table: readonly (readonly [Held, Ballot, string])[] = [
    [nothing(), b(1), "accepted"],
    [nothing(b(4)), b(4), "accepted"],
    [nothing(b(4)), b(3, 9), "behind 4.1"],
    [holding(b(5), NO_BALLOT), b(5), "accepted"],
    [holding(b(5), b(3)), b(6), "accepted"],
    [holding(b(5), b(3)), b(4), "behind 5.1"],
  ];
  for (const [held, ballot, expected] of table) {
    const ruling = new Acceptor().accept(held, accept(ballot, ballot.counter + 2));
    assert.equal(said(ruling.answer), expected);
    if (expected !== "accepted") assert.equal(ruling.held, undefined);
    else {
      const promise = b(ballot.counter + 2, ballot.proposer);
      assert.deepEqual(ruling.held?.vote, { promise, accepted: ballot, value });
    }
  }
  // It holds this already: the answer may have been lost.
  const again = new Acceptor().accept(holding(b(5), b(3)), accept(b(3)));
  assert.deepEqual([said(again.answer), again.held], ["accepted", undefined]);
});

test("acceptor: removes exactly the tombstone that all have accepted, and raises its floor", () => {
  const remove = (held: Held): Held | undefined => new Acceptor().remove(held, b(5)).held;
  assert.deepEqual(remove(holding(b(5), b(5), tombstone)), { vote: undefined, floor: b(5) });
  const higher = { ...holding(b(5), b(5), tombstone), floor: b(8) };
  assert.deepEqual(remove(higher), { vote: undefined, floor: b(8) });
  assert.equal(remove(holding(b(5), b(5))), undefined, "a value");
  assert.equal(remove(holding(b(6), b(5), tombstone)), undefined, "somebody is about to write");
  assert.equal(remove(holding(b(5), b(4), tombstone)), undefined, "another tombstone");
  assert.equal(remove(nothing()), undefined);
});

test("acceptor: one that may have forgotten something says so, and promises nothing", () => {
  const acceptor = new Acceptor();
  acceptor.isVoting = false;
  for (const question of [prepare(b(9)), prepare(NO_BALLOT), accept(b(9))]) {
    const ruling = acceptor.judge(nothing(), question);
    assert.deepEqual([said(ruling.answer), ruling.held], ["not-voting 0.0", undefined]);
  }
  const remove = { kind: "remove", epoch: 0, key, ballot: b(5) } as const;
  const ruling = acceptor.judge(holding(b(5), b(5), tombstone), remove);
  assert.deepEqual(ruling, { held: undefined, answer: undefined });
});

test("rejoining: so many copies that one shares an acceptor with every majority it was part of", () => {
  for (let acceptors = 2; acceptors <= 9; acceptors++) {
    const majority = Math.floor(acceptors / 2) + 1;
    const others = acceptors - 1;
    assert.equal(copiesNeeded(acceptors) + (majority - 1), others + 1);
  }
});

test("rejoining: the highest promise, the last value and the highest floor, in any order", () => {
  const copies: readonly Held[] = [
    holding(b(9), b(3)),
    { ...holding(b(5), b(5), tombstone), floor: b(2) },
    nothing(b(4)),
  ];
  const expected: Held = {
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
  assert.deepEqual(joinCopies([holding(b(1), NO_BALLOT), nothing(b(4))]).vote?.promise, b(4));
});
