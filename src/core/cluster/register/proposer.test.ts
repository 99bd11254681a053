import assert from "node:assert/strict";
import { test } from "node:test";
import { COUNTER_MAX } from "../../protocol/ballot.ts";
import { Proposer } from "./proposer.ts";

test("proposer: ballots exceed all seen ballots until the counter is exhausted", () => {
  const proposer = new Proposer(7);
  assert.deepEqual(proposer.next(), { counter: 1, proposer: 7 });
  proposer.onSeen({ counter: 40, proposer: 3 });
  proposer.onSeen({ counter: 9, proposer: 3 });
  assert.deepEqual(proposer.next(), { counter: 41, proposer: 7 });
  proposer.onSeen({ counter: COUNTER_MAX, proposer: 3 });
  assert.equal(proposer.next(), undefined);
});
