import assert from "node:assert/strict";
import { test } from "node:test";
import { bitCount, levelCount, QuorumTracker } from "./quorum.ts";

test("tally: what follows from who said yes and who said no, for every combination up to five owners", () => {
  for (let replicas = 1; replicas <= 5; replicas++) {
    for (let needed = 1; needed <= replicas; needed++) {
      for (let responses = 0; responses < 3 ** replicas; responses++) {
        const tracker = new QuorumTracker(replicas, needed);
        const tokens = Array.from(
          { length: replicas },
          (_, replica) => Math.floor(responses / 3 ** replica) % 3,
        );
        for (const [replica, token] of tokens.entries()) {
          if (token === 1) tracker.accept(replica);
          if (token === 2) tracker.reject(replica);
        }
        const yes = tokens.filter((token) => token === 1).length;
        const no = tokens.filter((token) => token === 2).length;
        const label = `${needed} of ${replicas}: ${tokens.join()}`;
        assert.equal(tracker.got, yes, label);
        assert.equal(tracker.isMet, yes >= needed, label);
        assert.equal(tracker.isImpossible, replicas - no < needed, label);
        assert.equal(tracker.isComplete, yes + no === replicas, label);
        assert.ok(!(tracker.isMet && tracker.isImpossible), label);
        for (const [replica, token] of tokens.entries()) {
          assert.equal(tracker.isPending(replica), token === 0, label);
        }
      }
    }
  }
});

test("tally: an owner that says yes twice is one owner", () => {
  const tracker = new QuorumTracker(3, 2);
  tracker.accept(1);
  tracker.accept(1);
  assert.deepEqual([tracker.got, tracker.isMet], [1, false]);
  tracker.accept(2);
  assert.deepEqual([tracker.got, tracker.isMet], [2, true]);
});

test("tally: a yes after a no stands, a no after a yes does not", () => {
  const tracker = new QuorumTracker(3, 3);
  tracker.reject(0);
  assert.ok(tracker.isImpossible);
  tracker.accept(0);
  tracker.reject(0);
  assert.deepEqual([tracker.acked, tracker.failed, tracker.isImpossible], [1, 0, false]);
});

test("tally: up to thirty-one owners, the last of them too", () => {
  const tracker = new QuorumTracker(31, 31);
  for (let replica = 0; replica < 31; replica++) {
    assert.ok(!tracker.isMet && tracker.isPending(replica));
    tracker.accept(replica);
  }
  assert.ok(tracker.isMet && tracker.isComplete);
  assert.throws(() => new QuorumTracker(32, 1), /32 owners do not fit/);
  assert.throws(() => new QuorumTracker(0, 0), /0 owners/);
  assert.throws(() => new QuorumTracker(3, 4), /needed 4 of 3/);
  assert.throws(() => new QuorumTracker(3, 0), /needed 0 of 3/);
});

test("levels: words and numbers for any number of owners", () => {
  const table = [
    [1, 1, 1, 1],
    [2, 1, 2, 2],
    [3, 1, 2, 3],
    [4, 1, 3, 4],
    [5, 1, 3, 5],
    [16, 1, 9, 16],
  ] as const;
  for (const [replicas, one, quorum, all] of table) {
    assert.equal(levelCount("one", replicas), one);
    assert.equal(levelCount("quorum", replicas), quorum);
    assert.equal(levelCount("all", replicas), all);
    for (let count = 1; count <= replicas; count++) {
      assert.equal(levelCount(count, replicas), count);
    }
    for (const level of [0, -1, replicas + 1, 1.5, Number.NaN, Infinity, "two" as never]) {
      assert.equal(levelCount(level, replicas), undefined);
    }
  }
});

test("bitCount: counts the bits of all words that masks can be", () => {
  for (let bit = 0; bit < 32; bit++) {
    assert.equal(bitCount(1 << bit), 1);
    assert.equal(bitCount((1 << bit) - 1), bit);
  }
  assert.equal(bitCount(0), 0);
  assert.equal(bitCount(-1), 32);
});
