import assert from "node:assert/strict";
import { test } from "node:test";
import { levelCount } from "../model/buckets/level.ts";
import { bitCount } from "../base/bit-count.ts";
import { QuorumTracker } from "./quorum.ts";

test("quorum tracker: is correct for every combination of responses from up to five replicas", () => {
  for (let replicas = 1; replicas <= 5; replicas++) {
    for (let needed = 1; needed <= replicas; needed++) {
      for (let responses = 0; responses < 3 ** replicas; responses++) {
        const tracker = new QuorumTracker(replicas, needed);
        const states = Array.from(
          { length: replicas },
          (_, replica) => Math.floor(responses / 3 ** replica) % 3,
        );
        for (const [replica, state] of states.entries()) {
          if (state === 1) tracker.accept(replica);
          if (state === 2) tracker.reject(replica);
        }
        const yes = states.filter((state) => state === 1).length;
        const no = states.filter((state) => state === 2).length;
        const label = `${needed} of ${replicas}: ${states.join()}`;
        assert.equal(tracker.got, yes, label);
        assert.equal(tracker.isMet, yes >= needed, label);
        assert.equal(tracker.isImpossible, replicas - no < needed, label);
        assert.equal(tracker.isComplete, yes + no === replicas, label);
        assert.ok(!(tracker.isMet && tracker.isImpossible), label);
        for (const [replica, state] of states.entries()) {
          assert.equal(tracker.isPending(replica), state === 0, label);
        }
      }
    }
  }
});

test("quorum tracker: is correct for every combination of replicas and fallbacks, in one or two sets", () => {
  const [PENDING, ACKED, FAILED, AWAITED, HINTED, BOTH] = [0, 1, 2, 3, 4, 5];
  for (const masks of [[0b1111], [0b0111, 0b1011]]) {
    for (const primaries of [1, 2]) {
      const sets = masks.map((mask) => ({ mask, needed: 2, primaries }));
      for (let combination = 0; combination < 6 ** 4; combination++) {
        const tracker = new QuorumTracker(4, 2, primaries, sets.length > 1 ? sets : undefined);
        const states = [0, 1, 2, 3].map((replica) => Math.floor(combination / 6 ** replica) % 6);
        for (const [replica, state] of states.entries()) {
          if (state >= FAILED) tracker.reject(replica);
          if (state >= AWAITED) tracker.expectFallback(replica);
          if (state >= HINTED) tracker.acceptFallback(replica);
          if (state === ACKED || state === BOTH) tracker.accept(replica);
        }
        const isQuorum = (replicas: number[], fallbacks: number[]): boolean =>
          masks.every((mask) => {
            const members = states.filter((_, replica) => (mask & (1 << replica)) !== 0);
            const direct = members.filter((state) => replicas.includes(state)).length;
            const hints = members.filter((state) => fallbacks.includes(state)).length;
            return direct >= primaries && direct + hints >= 2;
          });
        const isRight =
          tracker.isMet === isQuorum([ACKED, BOTH], [HINTED]) &&
          tracker.isImpossible === !isQuorum([PENDING, ACKED, BOTH], [AWAITED, HINTED]) &&
          tracker.isComplete === states.every((state) => state !== PENDING && state !== AWAITED);
        if (!isRight) assert.fail(`${masks.length} sets, ${primaries} primaries: ${states.join()}`);
      }
    }
  }
});

test("quorum tracker: a duplicate acknowledgment counts once", () => {
  const tracker = new QuorumTracker(3, 2);
  tracker.accept(1);
  tracker.accept(1);
  assert.deepEqual([tracker.got, tracker.isMet], [1, false]);
  tracker.accept(2);
  assert.deepEqual([tracker.got, tracker.isMet], [2, true]);
});

test("quorum tracker: an acknowledgment overrides a failure, but not the reverse", () => {
  const tracker = new QuorumTracker(3, 3);
  tracker.reject(0);
  assert.ok(tracker.isImpossible);
  tracker.accept(0);
  tracker.reject(0);
  assert.deepEqual([tracker.acked, tracker.failed, tracker.isImpossible], [1, 0, false]);
});

test("quorum tracker: supports up to 31 replicas and rejects invalid sizes", () => {
  const tracker = new QuorumTracker(31, 31);
  for (let replica = 0; replica < 31; replica++) {
    assert.ok(!tracker.isMet && tracker.isPending(replica));
    tracker.accept(replica);
  }
  assert.ok(tracker.isMet && tracker.isComplete);
  assert.throws(() => new QuorumTracker(32, 1), /1 to 31 replicas, got 32/);
  assert.throws(() => new QuorumTracker(0, 0), /1 to 31 replicas, got 0/);
  assert.throws(() => new QuorumTracker(3, 4), /quorum: 4 of 3 replicas/);
  assert.throws(() => new QuorumTracker(3, 0), /quorum: 0 of 3 replicas/);
});

test("levelCount: resolves named and numeric levels for any replica count", () => {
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

test("bitCount: counts the bits of any 32-bit mask", () => {
  for (let bit = 0; bit < 32; bit++) {
    assert.equal(bitCount(1 << bit), 1);
    assert.equal(bitCount((1 << bit) - 1), bit);
  }
  assert.equal(bitCount(0), 0);
  assert.equal(bitCount(-1), 32);
});
