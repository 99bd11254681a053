import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "../../model/node-id.ts";
import { nodeId } from "../../model/node-id.ts";
import type { VoterSets } from "./joint-quorum.ts";
import { allVoters, JointQuorum } from "./joint-quorum.ts";

const [A, B, C, D, E] = ["a", "b", "c", "d", "e"].map(nodeId) as [
  NodeId,
  NodeId,
  NodeId,
  NodeId,
  NodeId,
];

test("joint quorum: evaluates every combination of votes for one and two sets", () => {
  const voterSets: readonly VoterSets[] = [
    [[A]],
    [[A, B, C]],
    [[A, B, C, D]],
    [
      [A, B, C],
      [C, D, E],
    ],
  ];
  for (const voters of voterSets) {
    const all = allVoters(voters);
    for (let votes = 0; votes < 3 ** all.length; votes++) {
      const ballots = new Map(
        all.map((acceptor, at) => [acceptor, Math.floor(votes / 3 ** at) % 3]),
      );
      const tally = new JointQuorum(voters);
      for (const [acceptor, entry] of ballots) {
        if (entry === 1) tally.accept(acceptor);
        if (entry === 2) tally.reject(acceptor);
      }
      const needed = (set: readonly NodeId[]): number => Math.floor(set.length / 2) + 1;
      const count = (set: readonly NodeId[], entry: number): number =>
        set.filter((acceptor) => ballots.get(acceptor) === entry).length;
      const label = `${voters.join(" and ")}, ${[...ballots.values()].join()}`;
      const isMet = voters.every((set) => count(set, 1) >= needed(set));
      const isLost = voters.some((set) => set.length - count(set, 2) < needed(set));
      assert.equal(tally.isMet, isMet, label);
      assert.equal(tally.isImpossible, isLost, label);
      assert.equal(tally.isComplete, ![...ballots.values()].includes(0), label);
      assert.ok(isMet === tally.shortfall.got >= tally.shortfall.needed, label);
    }
  }
});

test("joint quorum: a duplicate yes counts once, and a yes overrides a no", () => {
  const tally = new JointQuorum([[A, B, C]]);
  tally.accept(A);
  tally.accept(A);
  tally.reject(A);
  assert.deepEqual(tally.shortfall, { needed: 2, got: 1 });
  tally.reject(B);
  tally.accept(B);
  assert.ok(tally.isMet);
});

test("joint quorum: votes from non-voters do not count", () => {
  const tally = new JointQuorum([[A, B, C]]);
  tally.accept(D);
  tally.accept(E);
  assert.ok(!tally.isMet);
});
