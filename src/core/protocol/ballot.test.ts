import assert from "node:assert/strict";
import { test } from "node:test";
import type { Ballot } from "./ballot.ts";
import { COUNTER_MAX, higherBallot, isHigherBallot, isSameBallot, NO_BALLOT } from "./ballot.ts";
import { PROPOSER_ID_LIMIT, readBallot, writeBallot } from "./ballot.ts";
import { ByteReader, ByteWriter } from "../base/bytes.ts";

const ascending: readonly Ballot[] = [
  NO_BALLOT,
  { counter: 1, proposer: 0 },
  { counter: 1, proposer: PROPOSER_ID_LIMIT - 1 },
  { counter: 2, proposer: 7 },
  { counter: COUNTER_MAX, proposer: 0 },
];

test("ballot: ballots are totally ordered, by counter first", () => {
  for (const [index, left] of ascending.entries()) {
    for (const [other, right] of ascending.entries()) {
      assert.equal(isHigherBallot(left, right), index > other);
      assert.equal(isSameBallot(left, right), index === other);
      assert.equal(higherBallot(left, right), ascending[Math.max(index, other)]);
    }
  }
});

test("ballot: encoding round-trips, and NO_BALLOT takes one byte", () => {
  for (const ballot of ascending) {
    const writer = new ByteWriter();
    writeBallot(writer, ballot);
    const bytes = writer.finish();
    assert.equal(bytes.length === 1, ballot.counter === 0);
    const reader = new ByteReader(bytes);
    assert.deepEqual(readBallot(reader), ballot);
    assert.ok(reader.finished);
    const part = new ByteReader(bytes, 0, bytes.length - 1);
    readBallot(part);
    assert.ok(part.failed);
  }
});

test("ballot: a counter above the maximum is malformed", () => {
  const writer = new ByteWriter();
  writeBallot(writer, { counter: COUNTER_MAX + 1, proposer: 1 });
  const reader = new ByteReader(writer.finish());
  readBallot(reader);
  assert.ok(reader.failed);
});
