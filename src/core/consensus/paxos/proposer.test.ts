import assert from "node:assert/strict";
import { test } from "node:test";
import { COUNTER_MAX } from "../../protocol/ballot.ts";
import { keyOf } from "../../model/ring/key.ts";
import type { PreparedBallot } from "./proposer.ts";
import { Proposer } from "./proposer.ts";

const keys = ["x", "y", "z"].map((name) => keyOf("b", name));

function prepared(counter: number, bytes = 100): PreparedBallot {
  return { epoch: 1, ballot: { counter, proposer: 1 }, value: new Uint8Array(bytes) };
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
  proposer.storePrepared(keys[0]!, prepared(5));
  proposer.storePrepared(keys[0]!, prepared(4));
  assert.equal(proposer.takePrepared(keys[0]!, 1)?.ballot.counter, 5);
  assert.equal(proposer.takePrepared(keys[0]!, 1), undefined);
  proposer.storePrepared(keys[0]!, prepared(6));
  assert.equal(proposer.takePrepared(keys[0]!, 2), undefined);
  assert.equal(proposer.takePrepared(keys[0]!, 1), undefined);
});

test("proposer: prepared ballots are limited by size, and the oldest are evicted", () => {
  const proposer = new Proposer(1, 450);
  for (const [at, key] of keys.entries()) proposer.storePrepared(key, prepared(at + 1));
  proposer.storePrepared(keys[2]!, prepared(9, 10_000));
  assert.deepEqual(
    keys.map((key) => proposer.takePrepared(key, 1)?.ballot.counter),
    [undefined, 2, undefined],
  );
});

test("proposer: a prepared ballot is dropped when an acceptor promises a higher one", () => {
  const proposer = new Proposer(1, 1_000);
  const [key] = keys;
  proposer.storePrepared(key!, prepared(5));
  proposer.onPromised(key!, { counter: 5, proposer: 1 });
  assert.equal(proposer.takePrepared(key!, 1)?.ballot.counter, 5);
  proposer.storePrepared(key!, prepared(5));
  proposer.onPromised(key!, { counter: 5, proposer: 2 });
  assert.equal(proposer.takePrepared(key!, 1), undefined);
});
