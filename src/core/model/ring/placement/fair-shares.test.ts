import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { fairShares } from "./fair-shares.ts";
import type { LayoutNode } from "../layout.ts";
import { nodeId } from "../../node-id.ts";
import { zonesOf } from "./zones.ts";
import { scaled } from "../../../base/sweep-size.fixture.ts";

interface Member {
  readonly weight: number;
  readonly zone: string;
  readonly owned: number;
}

function shares(members: readonly Member[], partitionCount: number, replicas: number): number[] {
  const nodes: LayoutNode[] = members.map(({ weight, zone }, index) => ({
    id: nodeId(`n${1000 + index}`),
    address: `n${index}:1`,
    weight,
    zone,
  }));
  const zones = zonesOf(nodes, replicas);
  const owned = Uint32Array.from(members, (member) => member.owned);
  const ownersEach = Math.min(replicas, nodes.length);
  return [...fairShares({ nodes, partitionCount, ownersEach, zones, owned })];
}

function weighing(...weights: readonly number[]): Member[] {
  return weights.map((weight) => ({ weight, zone: "", owned: 0 }));
}

test("fair shares: equal weights give shares that differ by at most one", () => {
  assert.deepEqual(shares(weighing(1, 1, 1, 1), 256, 3), [192, 192, 192, 192]);
  assert.deepEqual(shares(weighing(1, 1, 1, 1, 1), 256, 3), [154, 154, 154, 153, 153]);
});

test("fair shares: are proportional to weight and capped at the partition count", () => {
  assert.deepEqual(shares(weighing(2, 1, 1), 256, 1), [128, 64, 64]);
  assert.deepEqual(shares(weighing(1, 1, 1, 5), 256, 3), [171, 171, 170, 256]);
  assert.deepEqual(shares(weighing(1, 2, 1_000_000), 256, 3), [256, 256, 256]);
});

test("fair shares: the excess of a full zone goes to the other zones", () => {
  const zoned = ["a", "b", "b", "b", "b"].map((zone) => ({ weight: 1, zone, owned: 0 }));
  assert.deepEqual(shares(zoned, 256, 2), [256, 64, 64, 64, 64]);
  const heavy = [
    { weight: 9, zone: "a", owned: 0 },
    { weight: 9, zone: "a", owned: 0 },
  ];
  assert.deepEqual(shares([...heavy, ...zoned.slice(1)], 256, 2), [128, 128, 64, 64, 64, 64]);
});

test("fair shares: the rounding remainder stays with its current owners", () => {
  const members = weighing(1, 1, 1, 1, 1).map((member, index) => ({
    ...member,
    owned: [153, 153, 154, 154, 154][index]!,
  }));
  assert.deepEqual(shares(members, 256, 3), [153, 153, 154, 154, 154]);
});

test("fair shares: sum exactly, respect all limits, and cannot be improved by a move", async () => {
  const member = fc.record({
    weight: fc.oneof(fc.constant(1), fc.integer({ min: 1, max: 20 }), fc.constant(1_000_000)),
    zone: fc.constantFrom("a", "b", "c", "d"),
    owned: fc.nat(64),
  });
  const members = fc.array(member, { minLength: 1, maxLength: 12 });
  await fc.assert(
    fc.property(members, fc.constantFrom(16, 64), fc.integer({ min: 1, max: 7 }), assertFair),
    { numRuns: scaled(2000) },
  );
});

function assertFair(members: readonly Member[], partitionCount: number, replicas: number): void {
  const result = shares(members, partitionCount, replicas);
  const total = (some: readonly number[]): number => some.reduce((sum, share) => sum + share, 0);
  assert.equal(total(result), partitionCount * Math.min(replicas, members.length));
  const nodes = members.map(({ zone }, index) => ({
    id: nodeId(`${index}`),
    address: "",
    weight: 1,
    zone,
  }));
  const zoneMax = zonesOf(nodes, replicas).limit * partitionCount;
  const zoneTotal = (zone: string): number =>
    total(result.filter((_, index) => members[index]!.zone === zone));
  for (const [index, one] of members.entries()) {
    assert.ok(result[index]! <= partitionCount);
    assert.ok(zoneTotal(one.zone) <= zoneMax);
    const canGrow = result[index]! < partitionCount;
    for (const [otherIndex, other] of members.entries()) {
      const zoneAllows = one.zone === other.zone || zoneTotal(one.zone) < zoneMax;
      if (!canGrow || !zoneAllows) continue;
      // Moving one partition from `other` to `one` must not improve fairness.
      const otherLess = (result[otherIndex]! - 1) * one.weight;
      const oneMore = (result[index]! + 1) * other.weight;
      assert.ok(otherLess < oneMore, `${result.join()} at ${index}, ${otherIndex}`);
    }
  }
}
