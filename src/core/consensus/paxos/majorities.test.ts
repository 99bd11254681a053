import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "../../model/ring/node-id.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import type { Voters } from "./majorities.ts";
import { everyVoter, Majorities } from "./majorities.ts";

const [A, B, C, D, E] = ["a", "b", "c", "d", "e"].map(nodeId) as [
  NodeId,
  NodeId,
  NodeId,
  NodeId,
  NodeId,
];

test("majorities: what follows from every combination of answers, of one set and of two", () => {
  const electorates: readonly Voters[] = [
    [[A]],
    [[A, B, C]],
    [[A, B, C, D]],
    [
      [A, B, C],
      [C, D, E],
    ],
  ];
  for (const voters of electorates) {
    const all = everyVoter(voters);
    for (let said = 0; said < 3 ** all.length; said++) {
      const words = new Map(all.map((acceptor, at) => [acceptor, Math.floor(said / 3 ** at) % 3]));
      for (const isWhole of [false, true]) {
        const tally = isWhole
          ? new Majorities(voters, (set) => set.length)
          : new Majorities(voters);
        for (const [acceptor, word] of words) {
          if (word === 1) tally.accept(acceptor);
          if (word === 2) tally.reject(acceptor);
        }
        const needed = (set: readonly NodeId[]): number =>
          isWhole ? set.length : Math.floor(set.length / 2) + 1;
        const count = (set: readonly NodeId[], word: number): number =>
          set.filter((acceptor) => words.get(acceptor) === word).length;
        const label = `${voters.join(" and ")}, ${[...words.values()].join()}, whole ${isWhole}`;
        const isMet = voters.every((set) => count(set, 1) >= needed(set));
        const isLost = voters.some((set) => set.length - count(set, 2) < needed(set));
        assert.equal(tally.isMet, isMet, label);
        assert.equal(tally.isImpossible, isLost, label);
        assert.equal(tally.isComplete, ![...words.values()].includes(0), label);
        assert.ok(isMet === tally.lack.got >= tally.lack.needed, label);
      }
    }
  }
});

test("majorities: an acceptor that says yes twice is one, and its yes stands", () => {
  const tally = new Majorities([[A, B, C]]);
  tally.accept(A);
  tally.accept(A);
  tally.reject(A);
  assert.deepEqual(tally.lack, { needed: 2, got: 1 });
  tally.reject(B);
  tally.accept(B);
  assert.ok(tally.isMet);
});

test("majorities: who does not vote does not count", () => {
  const tally = new Majorities([[A, B, C]]);
  tally.accept(D);
  tally.accept(E);
  assert.ok(!tally.isMet);
});
