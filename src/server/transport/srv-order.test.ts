import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../core/base/random.ts";
import { orderSrvTargets, type SrvTarget } from "./srv-order.ts";

function target(name: string, priority: number, weight: number): SrvTarget {
  return { name, port: 7_400, priority, weight };
}

function names(targets: readonly SrvTarget[]): string {
  return targets.map(({ name }) => name).join(" ");
}

test("SRV order: priority comes before weight, regardless of the input order", () => {
  const targets = [target("late", 9, 100), target("b", 1, 0), target("mid", 5, 1)];
  for (const listed of [targets, targets.toReversed()]) {
    assert.equal(names(orderSrvTargets(listed, () => 0.99)), "b mid late");
  }
  assert.deepEqual(
    orderSrvTargets([], () => 0),
    [],
  );
});

test("SRV order: within a priority, the order depends only on the random numbers", () => {
  const targets = [target("a", 1, 0), target("b", 1, 1), target("c", 1, 3)];
  assert.equal(names(orderSrvTargets(targets, () => 0)), "a b c");
  assert.equal(names(orderSrvTargets(targets, () => 0.6)), "c b a");
  assert.equal(names(orderSrvTargets(targets.toReversed(), () => 0.6)), "c b a");
  assert.equal(names(orderSrvTargets(targets, () => 0.2)), "b c a");
});

test("SRV order: picks the first target in proportion to its weight", () => {
  const random = new Random("weights");
  const targets = [target("a", 1, 10), target("b", 1, 30), target("c", 1, 60)];
  const firsts = new Map<string, number>();
  for (let run = 0; run < 10_000; run++) {
    const [{ name }] = orderSrvTargets(targets, () => random.fraction()) as [SrvTarget];
    firsts.set(name, (firsts.get(name) ?? 0) + 1);
  }
  for (const [name, share] of [
    ["a", 0.1],
    ["b", 0.3],
    ["c", 0.6],
  ] as const) {
    assert.ok(Math.abs(firsts.get(name)! / 10_000 - share) < 0.03, `${name} ${firsts.get(name)}`);
  }
});
